"""The keys that follow from records: all that a graph needs beside them.

A write gets them one by one from ``evaluate.py``, under locks. Whoever has the records of another
cluster gets the same from here, for any number of partitions:

- :func:`version_pairs` and :func:`edge_pairs` need nothing but one version. Their keys end in its
  time, so they may be written in any order, and again.
- :func:`entries_of` are those by which a version is found while it lives. A version that replaces
  another one changes them by :func:`~cluster_core.graph.indexes.entry_changes`.

Each key begins with its group. A unique key, and the entry that leads back from the target of an
edge, are seldom of the partition that has the record.
"""

from __future__ import annotations

from cluster_core.common.types import (
    Digest,
    EntityId,
    GroupId,
    Name,
    Timestamp,
    group_of,
    id_of,
    partition_of,
)
from cluster_core.graph.indexes import PRESENT, Indexes, entry_keys
from cluster_core.graph.records import (
    VERTEX,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.graph.unique import UniqueIndexes, partition_of_key, unique_keys
from cluster_core.storage import keys

__all__ = ["Pair", "edge_keys", "edge_pairs", "entries_of", "version_pairs"]

Pair = tuple[bytes, bytes]


def version_pairs(
    group: GroupId, entity: Digest, version: Digest | None, written: Timestamp, record: bytes
) -> list[Pair]:
    """Of a version in the entity's partition; a deletion has no ``version``, an empty record."""
    pairs = [(keys.versioned(keys.entity(group, entity), written), record)]
    if version is not None and version != entity:
        pairs.append((keys.version(group, version), id_of(entity)))
    return pairs


def edge_pairs(
    edge: Name,
    label: str,
    source: Name,
    target: Name,
    written: Timestamp,
    partition_count: int,
    *,
    lives: bool,
) -> list[Pair]:
    """The entries at both ends of an edge that is there from ``written`` on, or no longer."""
    out, back = edge_keys(edge, label, source, target, partition_count)
    time, value = keys.versioned(b"", written), PRESENT if lives else b""
    return [(out + time, value), (back + time, value)]


def edge_keys(
    edge: Name, label: str, source: Name, target: Name, partition_count: int
) -> tuple[bytes, bytes]:
    """Of those entries, without a time."""
    near, far = (group_of(partition_of(end, partition_count)) for end in (source, target))
    return (
        keys.out_edge(near, source, label, target, edge),
        keys.in_edge(far, target, label, source, edge),
    )


def entries_of(
    group: GroupId,
    entity: EntityId,
    record: bytes,
    indexes: Indexes,
    unique: UniqueIndexes,
    partition_count: int,
) -> list[Pair]:
    """Labels, values and unique keys of a version, keys without a time. Its properties are read
    only where an index wants them."""
    kind, labels = record_kind(record), record_labels(record)
    is_keyed = kind == VERTEX and not unique.keys().isdisjoint(labels)
    is_read = is_keyed or not indexes.keys().isdisjoint(labels)
    properties = record_properties(record) if is_read else {}
    pairs = [(key, PRESENT) for key in entry_keys(group, kind, entity, labels, properties, indexes)]
    if is_keyed:
        owner = record_entity(entity, record)
        pairs += [
            (keys.unique(group_of(partition_of_key(key, partition_count)), key), owner)
            for key in sorted(unique_keys(unique, labels, properties))
        ]
    return pairs
