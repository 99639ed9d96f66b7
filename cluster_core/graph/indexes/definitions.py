"""Secondary indexes: label and property index entries, and index definitions.

The *label index* always exists and has one LABEL entry for each label of an entity. A *property
index* is declared on (label, property). It has exactly one PROPERTY entry for each vertex and edge
with the label, under the property's value, or under null if the property is missing. A *composite*
index has several properties, whose keys are concatenated. Entries are versioned like entities, so
an index can serve any snapshot at which it was complete.

Range, text and point indexes have the same entries. A *lookup* index only names the label index: no
entity has its empty label, so it has no entries of its own. A *search* index, vector or full-text,
has the empty label too, so neither writes nor the planners see it. Its labels are in its
:class:`SearchSchema`, and each server derives its content (``search/``).

A definition is stored in the meta group, which records the declaration, and in each partition's
log, which records that partition's progress. There its state only moves forward::

    (none) ──▶ BUILDING ──▶ READY
       └─────────┴──────────┴──▶ DROPPING ──▶ GONE (a few bytes, kept forever)

**Invariant.** Every write evaluated after a partition's BUILDING entry maintains the index. The
backfill covers all earlier writes, and READY follows the backfill in the same log. A read at or
above READY's timestamp therefore finds every entity. This holds across leader changes, because a
leader applies all definitions in its log before it evaluates a write.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, Any, Final

import msgspec

from cluster_core.common.types import GroupId, Name, NodeId, Timestamp
from cluster_core.graph.indexes.kinds import kind_named
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = [
    "EXPIRY_MS_MAX",
    "NO_INDEXES",
    "PRESENT",
    "VALUE_BYTES_MAX",
    "Builder",
    "ExpiryMs",
    "IndexDefinition",
    "IndexState",
    "Indexes",
    "SearchSchema",
    "content_labels",
    "declared_kind",
    "decode_definition",
    "default_name",
    "encode_definition",
    "entry_changes",
    "entry_keys",
    "entry_value",
    "has_expiry",
    "has_node_keys",
    "has_rule",
    "indexed_by",
    "indexed_names",
    "is_constraint",
    "is_enforced",
    "is_extended_constraint",
    "is_plain",
    "kinds_of",
    "maintained",
    "name_of",
    "properties_of",
    "target_of",
    "value_key",
    "without_expiry",
]

PRESENT: Final = b"\1"
"""The value of a live entry. All information is in the key."""

VALUE_BYTES_MAX: Final = 512
"""Maximum length of a value's key in an entry. Longer values are truncated, and compared against
the record.
"""

EXPIRY_MS_MAX: Final = 365_250 * 86_400_000
ExpiryMs = Annotated[int, msgspec.Meta(ge=0, le=EXPIRY_MS_MAX)]

Builder = tuple[NodeId, bytes]
"""The server that commits a batch of schema changes, and its token for that commit."""

IndexedBy = str | tuple[str, ...]
"""The property of an index, or the properties of a composite one."""

Indexes = Mapping[str, tuple[tuple[IndexedBy, int], ...]]
"""The property indexes that writes maintain: (properties, index id) pairs for each label."""

NO_INDEXES: Final[Indexes] = MappingProxyType({})


class IndexState(IntEnum):
    """Lifecycle state of an index. In the meta group, READY means ready in every partition."""

    BUILDING = 1
    READY = 2
    DROPPING = 3
    GONE = 4


class SearchSchema(msgspec.Struct, frozen=True, gc=False):
    """The labels or relationship types of a search index, and its normalized options."""

    labels: tuple[str, ...]
    provider: str
    config: tuple[tuple[str, bool | int | float | str | None], ...]


class IndexDefinition(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Definition of a property index, a unique index (``unique.py``) or a property constraint
    (``constraints.py``). An ``id`` is never reused.
    """

    id: int
    label: str
    property: str
    state: IndexState
    since: Timestamp
    """The time at which it entered this state. Reads at or after the time of READY may use it."""
    unique: tuple[str, ...] = ()
    """All properties of a unique index, sorted. ``property`` is the first."""
    name: str = ""
    """The name given in Cypher, if any."""
    for_relationships: bool = False
    """Declared in Cypher for a relationship type. A non-unique index also has vertices."""
    bulk_claims: bool = False
    """A unique index that was declared when all servers kept the rules of bulk key claims
    (``catalog/schema/key_assignment.py``).
    """
    kind: str = "range"
    """A name from ``kinds.py``, but ``range`` for a uniqueness constraint."""
    composite: tuple[str, ...] = ()
    """The properties in the declared order, if there are several or this is a search index.

    In a vector index, those after the first are its filter properties.
    """
    property_type: str = ""
    """The types that a type constraint allows, such as ``INTEGER | LIST<STRING NOT NULL>``."""
    search: SearchSchema | None = None
    still_enforced: bool = False
    """In a partition, a DROPPING unique index that refuses lookups but that writes still obey."""
    expires_after_ms: ExpiryMs | None = None
    """The expiry policy (``catalog/schema/expiry_policies.py``). Only the meta group's counts."""
    expires_zoneless: bool = False
    """True if the policy covers dates and local datetimes. One set before cluster version 14 does
    not, since an upgrade must not begin to delete data.
    """
    builder: Builder | None = None
    """Set while a constraint is provisional (``catalog/schema/index_batches.py``). Only the meta
    group's counts.
    """


_BASIC_FIELDS: Final = IndexDefinition.__struct_fields__.index("kind")
_FULL_FIELDS: Final = IndexDefinition.__struct_fields__.index("expires_after_ms")
_DEFAULTS: Final = msgspec.structs.astuple(IndexDefinition(0, "", "", IndexState.GONE, 0))

_encode: Final = msgspec.msgpack.Encoder().encode
decode_definition: Final[Callable[[bytes], IndexDefinition]] = msgspec.msgpack.Decoder(
    IndexDefinition
).decode


def encode_definition(index: IndexDefinition) -> bytes:
    """Encode a definition, without the fields from ``kind`` on if they all have their defaults.

    The unused fields from the policy on are left out too. Peers and stored backups compare hashes
    of these bytes, so they must not change.
    """
    fields = msgspec.structs.astuple(index)
    is_basic = fields[_BASIC_FIELDS:] == _DEFAULTS[_BASIC_FIELDS:]
    while len(fields) > _FULL_FIELDS and fields[-1] is _DEFAULTS[len(fields) - 1]:
        fields = fields[:-1]
    return _encode(fields[:_BASIC_FIELDS] if is_basic else fields)


def has_expiry(index: IndexDefinition) -> bool:
    return index.expires_after_ms is not None and index.state is IndexState.READY


def without_expiry(index: IndexDefinition) -> IndexDefinition:
    return msgspec.structs.replace(index, expires_after_ms=None, expires_zoneless=False)


def has_node_keys(index: IndexDefinition) -> bool:
    return bool(index.unique) and not index.for_relationships


def has_rule(index: IndexDefinition) -> bool:
    """Return True for a property constraint. Only a key, which is also unique, has entries."""
    return kind_named(index.kind).has_rule


def is_constraint(index: IndexDefinition) -> bool:
    return bool(index.unique) or has_rule(index)


def is_enforced(index: IndexDefinition) -> bool:
    """Return True if writes must maintain the keys of a unique index."""
    return index.state < IndexState.DROPPING or index.still_enforced


def is_extended_constraint(index: IndexDefinition) -> bool:
    """Return True for any constraint other than the uniqueness of nodes."""
    return has_rule(index) or (bool(index.unique) and index.for_relationships)


def kinds_of(index: IndexDefinition) -> tuple[int, ...]:
    """Return the kinds of entities that a definition covers."""
    if not is_constraint(index):
        return VERTEX, EDGE
    return (EDGE,) if index.for_relationships else (VERTEX,)


def properties_of(index: IndexDefinition) -> tuple[str, ...]:
    """Return the properties in the declared order."""
    return index.composite or index.unique or ((index.property,) if index.property else ())


def target_of(index: IndexDefinition) -> tuple[object, ...]:
    """Return a key that is equal for equivalent indexes. Only one of them can be declared.

    A key excludes a uniqueness constraint on the same properties, and a type excludes other types.
    """
    kind = "unique" if index.unique else index.kind
    label = index.label if index.search is None else frozenset(index.search.labels)
    return label, kind, index.for_relationships, index.unique, indexed_by(index)


def indexed_by(index: IndexDefinition) -> IndexedBy:
    return index.unique or index.composite or index.property


def is_plain(index: IndexDefinition) -> bool:
    """Return True if it needs no version gate: unique on nodes, or a range on one property."""
    is_extended = index.for_relationships if index.unique else index.composite
    return index.kind == "range" and not is_extended


def declared_kind(index: IndexDefinition) -> str:
    """Return the name of the index's row in ``kinds.py``."""
    return "unique" if index.unique and index.kind == "range" else index.kind


def name_of(index: IndexDefinition) -> str:
    if index.name:
        return index.name
    label = index.label if index.search is None else "_".join(index.search.labels)
    return default_name(declared_kind(index), label, properties_of(index), index.for_relationships)


def default_name(kind: str, label: str, properties: Sequence[str], for_relationships: bool) -> str:
    """Return the name of an index or constraint that was declared without one."""
    if kind == "lookup":
        return "lookup_types" if for_relationships else "lookup_labels"
    names = sorted(properties) if kind_named(kind).is_unique else properties
    return "_".join(("index" if kind == "range" else kind, label, *names))


def maintained(definitions: Iterable[IndexDefinition]) -> Indexes:
    """Return the property indexes that writes must maintain: those BUILDING or READY."""
    by_label: dict[str, list[tuple[IndexedBy, int]]] = {}
    for definition in sorted(definitions, key=lambda it: (it.property, it.id)):
        has_entries = definition.search is None and not is_constraint(definition)
        if has_entries and definition.state < IndexState.DROPPING:
            found = by_label.setdefault(definition.label, [])
            found.append((indexed_by(definition), definition.id))
    return {label: tuple(found) for label, found in by_label.items()}


def value_key(value: Value) -> bytes:
    """Return the order key of ``value``, truncated to :data:`VALUE_BYTES_MAX`.

    Full keys are prefix-free, so truncated and full keys together are too.
    """
    return order_key(value)[:VALUE_BYTES_MAX]


def entry_value(names: IndexedBy, properties: Mapping[str, Value]) -> bytes:
    """Return the key under which an index on ``names`` lists an entity with ``properties``."""
    if isinstance(names, str):
        return order_key(properties.get(names))[:VALUE_BYTES_MAX]
    return b"".join(order_key(properties.get(name)) for name in names)[:VALUE_BYTES_MAX]


def indexed_names(labels: Sequence[str], indexes: Indexes) -> Iterator[str]:
    """Yield the properties that :func:`entry_keys` reads."""
    for label in labels:
        for names, _ in indexes.get(label, ()):
            yield from (names,) if isinstance(names, str) else names


def entry_keys(
    group: GroupId,
    kind: int,
    name: Name,
    labels: Sequence[str],
    properties: Mapping[str, Value],
    indexes: Indexes,
) -> list[bytes]:
    """Return the keys of all index entries for an entity with this content."""
    found = [keys.labelled(group, kind, label, name) for label in labels]
    if indexes:
        for label in labels:
            for names, index in indexes.get(label, ()):
                value = entry_value(names, properties)
                found.append(keys.valued(group, index, kind, value, name))
    return found


def entry_changes(before: Sequence[bytes], after: Sequence[bytes]) -> list[tuple[bytes, bytes]]:
    """Return the writes that turn the entries ``before`` into the entries ``after``."""
    left = [(key, b"") for key in before if key not in after]
    came = [(key, PRESENT) for key in after if key not in before]
    return left + came


def content_labels(content: Mapping[str, Any]) -> Sequence[str]:
    """Return the labels in a decoded block. An edge has exactly one."""
    labels: Sequence[str] | None = content.get("labels")
    return (content["label"],) if labels is None else labels
