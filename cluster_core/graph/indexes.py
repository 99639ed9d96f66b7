"""Secondary indexes: label and property index entries, and index definitions.

The *label index* always exists and has one LABEL entry for each label of an entity. A *property
index* is declared on (label, property). It has exactly one PROPERTY entry for each vertex and edge
with the label, under the property's value, or under null if the property is missing. Entries are
versioned like entities, so an index can serve any snapshot at which it was complete.

A definition is stored in the meta group, which records the declaration, and in each partition's
log, which records that partition's progress. There its state only moves forward::

    (none) ──▶ BUILDING ──▶ READY
       └─────────┴──────────┴──▶ DROPPING ──▶ GONE (a few bytes, kept forever)

**Invariant.** Every write evaluated after a partition's BUILDING entry maintains the index. The
backfill covers all earlier writes, and READY follows the backfill in the same log. A read at or
above READY's timestamp therefore finds every entity. This holds across leader changes, because a
leader applies all definitions in its log before it evaluates a write.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Any, Final

import msgspec

from cluster_core.common.types import GroupId, Name, Timestamp
from cluster_core.graph.ordering import order_key
from cluster_core.graph.values import Value
from cluster_core.storage import keys

__all__ = [
    "NO_INDEXES",
    "PRESENT",
    "VALUE_BYTES_MAX",
    "IndexDefinition",
    "IndexState",
    "Indexes",
    "content_labels",
    "decode_definition",
    "encode_definition",
    "entry_changes",
    "entry_keys",
    "maintained",
    "value_key",
]

PRESENT: Final = b"\1"
"""The value of a live entry. All information is in the key."""

VALUE_BYTES_MAX: Final = 512
"""Maximum length of a value's key in an entry. Longer values are truncated, and compared against
the record.
"""

Indexes = Mapping[str, tuple[tuple[str, int], ...]]
"""The property indexes that writes maintain: (property, index id) pairs for each label."""

NO_INDEXES: Final[Indexes] = MappingProxyType({})


class IndexState(IntEnum):
    """Lifecycle state of an index. In the meta group, READY means ready in every partition."""

    BUILDING = 1
    READY = 2
    DROPPING = 3
    GONE = 4


class IndexDefinition(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Definition of a property index or a unique index (``unique.py``). An ``id`` is never
    reused.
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
    """Declared in Cypher for a relationship type. Informational: it also indexes vertices."""
    bulk_claims: bool = False
    """A unique index that was declared when all servers kept the rules of bulk key claims
    (``catalog/key_claims.py``).
    """


encode_definition: Final = msgspec.msgpack.Encoder().encode
decode_definition: Final[Callable[[bytes], IndexDefinition]] = msgspec.msgpack.Decoder(
    IndexDefinition
).decode


def maintained(definitions: Iterable[IndexDefinition]) -> Indexes:
    """Return the property indexes that writes must maintain: those BUILDING or READY."""
    by_label: dict[str, list[tuple[str, int]]] = {}
    for definition in definitions:
        if not definition.unique and definition.state in (IndexState.BUILDING, IndexState.READY):
            found = by_label.setdefault(definition.label, [])
            found.append((definition.property, definition.id))
    return {label: tuple(sorted(found)) for label, found in by_label.items()}


def value_key(value: Value) -> bytes:
    """Return the order key of ``value``, truncated to :data:`VALUE_BYTES_MAX`.

    Full keys are prefix-free, so truncated and full keys together are too.
    """
    return order_key(value)[:VALUE_BYTES_MAX]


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
            for property_name, index in indexes.get(label, ()):
                value = value_key(properties.get(property_name))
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
