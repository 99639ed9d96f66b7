"""Unique indexes (uniqueness constraints): the keys that only one vertex may own.

A *unique index* covers a label and one or more properties. A vertex with the label and all of the
properties has a *unique key*: the index id and the SHA-256 of the values' order keys. Thus 1 equals
1.0 but not true, and long values with a common prefix stay distinct. A missing value, or a list
that contains null, yields no key.

Each key has an entry whose value is the owning vertex. The entry is stored in the partition that
the key hashes to, which is rarely the vertex's. A write that changes a vertex's keys is therefore a
distributed transaction, with one part for the vertex and one for each key.

**Invariant.** Once an index is ready, each vertex with its label and all of its properties owns the
entry for those values, and each entry has one owner.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from types import MappingProxyType
from typing import Final

from cluster_core.common.types import ID_BYTES, EntityId, partition_of
from cluster_core.graph.indexes import IndexDefinition, Indexes, IndexState, maintained
from cluster_core.graph.ordering import order_key
from cluster_core.graph.values import Value

__all__ = [
    "DROPPED",
    "NO_UNIQUE_INDEXES",
    "UniqueIndexes",
    "UniqueKey",
    "index_of",
    "lock_of",
    "partition_of_key",
    "unique_indexes",
    "unique_key",
    "unique_keys",
    "with_labels",
]

UniqueKey = bytes
"""The index id (4 bytes) and the hash of the values (32 bytes)."""

_INDEX_BYTES: Final = 4

UniqueIndexes = Mapping[str, tuple[tuple[int, tuple[str, ...]], ...]]
"""The unique indexes of each label, as (id, properties)."""

DROPPED: Final = "the unique index was dropped, but not all servers know yet; try again"
"""Error for a lookup by a server that has not seen the drop. The index may have a successor."""

NO_UNIQUE_INDEXES: Final[UniqueIndexes] = MappingProxyType({})


def unique_indexes(definitions: Iterable[IndexDefinition]) -> UniqueIndexes:
    """Return the unique indexes that writes must enforce: those BUILDING or READY."""
    by_label: dict[str, list[tuple[int, tuple[str, ...]]]] = {}
    for one in definitions:
        if one.unique and one.state in (IndexState.BUILDING, IndexState.READY):
            by_label.setdefault(one.label, []).append((one.id, one.unique))
    return {label: tuple(sorted(found)) for label, found in by_label.items()}


def with_labels(
    plain: Indexes,
    unique: UniqueIndexes,
    labels: Iterable[str],
    definitions: Collection[IndexDefinition],
) -> tuple[Indexes, UniqueIndexes]:
    """Return copies of both mappings in which ``labels`` have exactly ``definitions``."""
    new_plain, new_unique = dict(plain), dict(unique)
    for label in labels:
        new_plain.pop(label, None)
        new_unique.pop(label, None)
    new_plain.update(maintained(definitions))
    new_unique.update(unique_indexes(definitions))
    return new_plain, new_unique


def unique_key(index: int, values: Iterable[Value]) -> UniqueKey | None:
    """Return the key for ``values``, given in the index's property order, or None if one is
    null.
    """
    hashed = name = index.to_bytes(_INDEX_BYTES, "big")
    for value in values:
        if value is None or (type(value) is list and None in value):
            return None
        hashed += order_key(value)
    return name + sha256(hashed).digest()


def unique_keys(
    indexes: UniqueIndexes, labels: Iterable[str], properties: Mapping[str, Value]
) -> set[UniqueKey]:
    """Return all unique keys of a vertex with this content."""
    found = set()
    for label in labels:
        for index, names in indexes.get(label, ()):
            if key := unique_key(index, map(properties.get, names)):
                found.add(key)
    return found


def index_of(key: UniqueKey) -> int:
    return int.from_bytes(key[:_INDEX_BYTES], "big")


def lock_of(key: UniqueKey) -> EntityId:
    """Return the lock id of a key. It shares the space of entity ids; a collision is unlikely and
    only causes a wait.
    """
    return key[_INDEX_BYTES : _INDEX_BYTES + ID_BYTES]


def partition_of_key(key: UniqueKey, partition_count: int) -> int:
    return partition_of(key[_INDEX_BYTES:], partition_count)
