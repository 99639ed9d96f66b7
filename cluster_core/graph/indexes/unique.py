"""Unique indexes (uniqueness constraints): the keys that only one vertex may own.

A *unique index* covers a label and one or more properties. A vertex with the label and all of the
properties has a *unique key*: the index id and the SHA-256 of the values' order keys. Thus 1 equals
1.0 but not true, and long values with a common prefix stay distinct. A missing value, NaN, or a
list that contains null yields no key. As in Neo4j, a list that contains NaN has one.

Each key has an entry whose value is the owning vertex. The entry is stored in the partition that
the key hashes to, which is rarely the vertex's. A write that changes a vertex's keys is therefore a
distributed transaction, with one part for the vertex and one for each key.

**Invariant.** Once an index is ready, each vertex with its label and all of its properties owns the
entry for those values, and each entry has one owner.

A unique index on a relationship type has the same keys, which edges own (``edge_keys.py``).
"""

import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from hashlib import sha256
from itertools import filterfalse, groupby, repeat
from operator import attrgetter, itemgetter
from types import MappingProxyType
from typing import Final, Protocol

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, EntityId, Name
from cluster_core.graph.indexes.definitions import IndexDefinition, Indexes, is_enforced, maintained
from cluster_core.graph.model.ordering import NAN_KEY, order_key
from cluster_core.graph.model.values import Value, value_to_json

__all__ = [
    "DROPPED",
    "NO_UNIQUE_INDEXES",
    "KeyMemo",
    "UniqueIndexes",
    "UniqueKey",
    "describe_key",
    "edge_indexes",
    "edge_owner",
    "index_of",
    "indexes_of",
    "is_edge_owner",
    "keys_in_index",
    "keys_of_each",
    "lock_of",
    "partition_of_key",
    "partitions_of_keys",
    "replacing",
    "unique_indexes",
    "unique_key",
    "unique_keys",
    "unused_key",
    "with_labels",
]

UniqueKey = bytes
"""The index id (4 bytes) and the hash of the values (32 bytes)."""

_LITERAL_MAX: Final = 100
_INDEX_BYTES: Final = 4
_MEMO_ROWS_MIN: Final = 32
_MEMO_KEYS_MAX: Final = 20_000
_MEMO_TEXT_MAX: Final = 200

_ALWAYS_KEYED: Final = frozenset((int, str))
_INDEX_PART: Final = itemgetter(slice(_INDEX_BYTES))
_LABELS: Final = attrgetter("labels")
_PROPERTIES: Final = attrgetter("properties")


UniqueIndexes = Mapping[str, tuple[tuple[int, tuple[str, ...]], ...]]
"""The unique indexes of each label, as (id, properties)."""

DROPPED: Final = "the unique index was dropped, but not all servers know yet; try again"
"""Error for a lookup by a server that has not seen the drop. The index may have a successor."""

NO_UNIQUE_INDEXES: Final[UniqueIndexes] = MappingProxyType({})


def unique_indexes(definitions: Iterable[IndexDefinition]) -> UniqueIndexes:
    """Return the unique indexes that writes of vertices must enforce."""
    return _by_label(one for one in definitions if not one.for_relationships)


def edge_indexes(definitions: Iterable[IndexDefinition]) -> UniqueIndexes:
    """Like :func:`unique_indexes`, for writes of edges."""
    return _by_label(one for one in definitions if one.for_relationships)


def _by_label(definitions: Iterable[IndexDefinition]) -> UniqueIndexes:
    by_label: dict[str, list[tuple[int, tuple[str, ...]]]] = {}
    for one in definitions:
        if one.unique and is_enforced(one):
            by_label.setdefault(one.label, []).append((one.id, one.unique))
    return {label: tuple(sorted(found)) for label, found in by_label.items()}


def with_labels(
    plain: Indexes,
    unique: UniqueIndexes,
    labels: Collection[str],
    definitions: Collection[IndexDefinition],
) -> tuple[Indexes, UniqueIndexes]:
    """Return copies of both mappings in which ``labels`` have exactly ``definitions``."""
    return (
        replacing(plain, labels, maintained(definitions)),
        replacing(unique, labels, unique_indexes(definitions)),
    )


def replacing[T](old: Mapping[str, T], labels: Iterable[str], new: Mapping[str, T]) -> dict[str, T]:
    """Return a copy of ``old`` that has the entries ``new`` instead of those of ``labels``."""
    copy = dict(old)
    for label in labels:
        copy.pop(label, None)
    copy.update(new)
    return copy


def unique_key(index: int, values: Iterable[Value]) -> UniqueKey | None:
    """Return the key for ``values``, given in the index's property order, or None if one is
    null or NaN.
    """
    hashed = name = index.to_bytes(_INDEX_BYTES, "big")
    for value in values:
        if value is None or (type(value) is list and None in value):
            return None
        if (part := order_key(value)) == NAN_KEY:
            return None
        hashed += part
    return name + sha256(hashed).digest()


def keys_in_index(index: int, columns: Sequence[Sequence[Value]]) -> list[UniqueKey | None]:
    """Like :func:`unique_key` for many rows, given as one column for each property."""
    if len(columns) > 1 or not _ALWAYS_KEYED.issuperset(map(type, columns[0])):
        return list(map(unique_key, repeat(index), zip(*columns, strict=True)))
    name = index.to_bytes(_INDEX_BYTES, "big")
    return [name + sha256(name + part).digest() for part in map(order_key, columns[0])]


class KeyMemo:
    """The keys that one transaction has hashed. Its lookups, locks and checks need the same."""

    def __init__(self) -> None:
        self._known: dict[int, dict[Value, UniqueKey | None]] = {}

    def keys_in_index(
        self, index: int, columns: Sequence[Sequence[Value]]
    ) -> list[UniqueKey | None]:
        values = columns[0]
        is_long = len(columns) == 1 and len(values) >= _MEMO_ROWS_MIN
        if not (is_long and _ALWAYS_KEYED.issuperset(map(type, values))):
            return keys_in_index(index, columns)
        known = self._known.setdefault(index, {})
        if unknown := list(filterfalse(known.__contains__, dict.fromkeys(values))):
            texts = [it for it in unknown if type(it) is str]
            if len(known) >= _MEMO_KEYS_MAX or max(map(len, texts), default=0) > _MEMO_TEXT_MAX:
                return keys_in_index(index, columns)
            known.update(zip(unknown, keys_in_index(index, [unknown]), strict=True))
        return list(map(known.__getitem__, values))


class _Content(Protocol):
    @property
    def labels(self) -> tuple[str, ...] | None: ...
    @property
    def properties(self) -> dict[str, Value] | None: ...


def keys_of_each(
    indexes: UniqueIndexes, vertices: Iterable[_Content], memo: KeyMemo | None = None
) -> list[tuple[UniqueKey | None, ...]]:
    """Return the keys of each loaded vertex in ascending order, with None for each index on its
    labels in which it has no key.
    """
    found: list[tuple[UniqueKey | None, ...]] = []
    hashed = keys_in_index if memo is None else memo.keys_in_index
    for labels, alike in groupby(vertices, _LABELS):
        maps, by_index = list(map(_PROPERTIES, alike)), []
        for index, names in sorted(sum(map(indexes.get, labels, repeat(())), ())):
            columns = [list(map(dict.get, maps, repeat(name))) for name in names]
            by_index.append(hashed(index, columns))
        found += zip(*by_index, strict=True) if by_index else repeat((), len(maps))
    return found


def unused_key(index: int) -> UniqueKey:
    """Return a key of the index that no values hash to."""
    return index.to_bytes(_INDEX_BYTES, "big") + bytes(sha256().digest_size)


def unique_keys(
    indexes: UniqueIndexes, labels: Iterable[str], properties: Mapping[str, Value]
) -> set[UniqueKey]:
    """Return all unique keys of an entity with this content."""
    found = set()
    for label in labels:
        for index, names in indexes.get(label, ()):
            if key := unique_key(index, map(properties.get, names)):
                found.add(key)
    return found


def describe_key(names: Collection[str], values: Mapping[str, Value] | None = None) -> str:
    """Name a key in an error, in Neo4j's words: "property `name` = 'Ada'". Long values are cut."""
    parts = [f"`{it}`" if values is None else f"`{it}` = {_literal(values[it])}" for it in names]
    return f"{'property' if len(parts) == 1 else 'properties'} {', '.join(parts)}"


def _literal(value: Value) -> str:
    text = repr(value) if type(value) is str else json.dumps(value, default=value_to_json)
    return text if len(text) <= _LITERAL_MAX else f"{text[:_LITERAL_MAX]}…"


def edge_owner(edge: Name, source: Name) -> bytes:
    """Return the value of an edge's entries: its id, and its source's id for routing."""
    return edge[:ID_BYTES] + source[:ID_BYTES]


def is_edge_owner(owner: bytes) -> bool:
    """A vertex's entries hold its full digest, which is longer."""
    return len(owner) == 2 * ID_BYTES


def index_of(key: UniqueKey) -> int:
    return int.from_bytes(key[:_INDEX_BYTES], "big")


def indexes_of(keys: Iterable[UniqueKey]) -> list[int]:
    """Return the distinct indexes of ``keys``."""
    return list(map(int.from_bytes, dict.fromkeys(map(_INDEX_PART, keys))))


lock_of: Final[Callable[[UniqueKey], EntityId]] = itemgetter(
    slice(_INDEX_BYTES, _INDEX_BYTES + ID_BYTES)
)
"""Returns the lock id of a key. It shares the space of entity ids; a collision is unlikely and only
causes a wait.
"""


def partition_of_key(key: UniqueKey, partitions: Partitions) -> int:
    return partitions.of(key[_INDEX_BYTES:])


def partitions_of_keys(keys: Iterable[UniqueKey], partitions: Partitions) -> list[int]:
    return partitions.of_each(map(lock_of, keys))
