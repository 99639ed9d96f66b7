"""Unique keys: values that only one vertex may have.

A *unique index* is on a label and one or several properties. A vertex with the label and all of the
properties has a *unique key* there: the index, and the SHA-256 of the values' order keys. So 1 is
1.0 and not true, and long values may begin alike. A missing value, or a list with null in it, makes
none.

Each key has an entry, whose value is the vertex that owns it. The entry lives in the partition that
the key names, which is seldom the vertex's own. So a write that gives a vertex other keys is a
transaction of both: the part for the vertex says which keys it moves, and each of them is a part.

**Invariant.** Once an index is ready, each vertex with its label and all its properties owns the
entry of these values, and an entry has one owner.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256
from types import MappingProxyType
from typing import Final

from cluster_core.common.types import ID_BYTES, EntityId, partition_of
from cluster_core.graph.indexes import IndexDefinition, IndexState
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
]

UniqueKey = bytes
"""The id of the index (4), and the hash of the values (32)."""

_INDEX_BYTES: Final = 4

UniqueIndexes = Mapping[str, tuple[tuple[int, tuple[str, ...]], ...]]
"""For each label its unique indexes: id and properties."""

DROPPED: Final = "the unique index was dropped, and this is not known everywhere; try again"
"""Said where a key is asked for by who has not heard of it: the index may have a successor."""

NO_UNIQUE_INDEXES: Final[UniqueIndexes] = MappingProxyType({})


def unique_indexes(definitions: Iterable[IndexDefinition]) -> UniqueIndexes:
    """Those that writes must obey: every unique index that is built or being built."""
    by_label: dict[str, list[tuple[int, tuple[str, ...]]]] = {}
    for one in definitions:
        if one.unique and one.state in (IndexState.BUILDING, IndexState.READY):
            by_label.setdefault(one.label, []).append((one.id, one.unique))
    return {label: tuple(sorted(found)) for label, found in by_label.items()}


def unique_key(index: int, values: Sequence[Value]) -> UniqueKey | None:
    """The key of ``values``, in the order of the index's properties; None where they make none."""
    if any(value is None or (type(value) is list and None in value) for value in values):
        return None
    name = index.to_bytes(_INDEX_BYTES, "big")
    return name + sha256(name + b"".join(map(order_key, values))).digest()


def unique_keys(
    indexes: UniqueIndexes, labels: Iterable[str], properties: Mapping[str, Value]
) -> set[UniqueKey]:
    """All keys of a vertex with this content."""
    found = {
        unique_key(index, [properties.get(name) for name in names])
        for label in labels
        for index, names in indexes.get(label, ())
    }
    return {key for key in found if key is not None}


def index_of(key: UniqueKey) -> int:
    return int.from_bytes(key[:_INDEX_BYTES], "big")


def lock_of(key: UniqueKey) -> EntityId:
    """What is locked for a key, among the ids of entities: none is likely to be the same, and who
    meets one waits for nothing worse than another write."""
    return key[_INDEX_BYTES : _INDEX_BYTES + ID_BYTES]


def partition_of_key(key: UniqueKey, partition_count: int) -> int:
    return partition_of(key[_INDEX_BYTES:], partition_count)
