"""Derived keys: the adjacency, index and version entries that follow from entity records.

A normal write gets these keys from ``evaluate.py``, under locks. Code that ingests the records of
another cluster derives the same keys here, for any partition count:

- :func:`version_pairs` and :func:`edge_pairs` need only one version. Versioned keys end in its
  timestamp, so they can be written in any order and more than once.
- :func:`entries_of` gives the index entries of a live version. When one version replaces another,
  :func:`~cluster_core.graph.indexes.definitions.entry_changes` gives the difference.

Each key begins with its group. A unique key and an edge's IN entry usually belong to a different
partition than the record.
"""

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    Digest,
    EntityId,
    GroupId,
    Name,
    Timestamp,
    group_of,
    id_of,
)
from cluster_core.graph.indexes.definitions import PRESENT, Indexes, entry_keys
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    edge_owner,
    partition_of_key,
    unique_keys,
)
from cluster_core.graph.model.records import (
    VERTEX,
    edge_ends,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.storage import keys

__all__ = ["Pair", "edge_keys", "edge_pairs", "entries_of", "version_pairs"]

Pair = tuple[bytes, bytes]


def version_pairs(
    group: GroupId, entity: Digest, version: Digest | None, written: Timestamp, record: bytes
) -> list[Pair]:
    """Return a version's pairs in the entity's partition. A deletion has no ``version`` and an
    empty record.
    """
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
    partitions: Partitions,
    *,
    lives: bool,
) -> list[Pair]:
    """Return the adjacency entries at both ends of an edge created or deleted at ``written``."""
    out, back = edge_keys(edge, label, source, target, partitions)
    time, value = keys.versioned(b"", written), PRESENT if lives else b""
    return [(out + time, value), (back + time, value)]


def edge_keys(
    edge: Name, label: str, source: Name, target: Name, partitions: Partitions
) -> tuple[bytes, bytes]:
    """Return the OUT and IN keys of an edge, without timestamps."""
    near, far = (partitions.group_of(end) for end in (source, target))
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
    partitions: Partitions,
    edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
) -> list[Pair]:
    """Return a version's label, property and unique index entries, without timestamps.

    The properties are decoded only if an index needs them.
    """
    kind, labels = record_kind(record), record_labels(record)
    unique = unique if kind == VERTEX else edge_indexes
    is_keyed = not unique.keys().isdisjoint(labels)
    is_read = is_keyed or not indexes.keys().isdisjoint(labels)
    properties = record_properties(record) if is_read else {}
    pairs = [(key, PRESENT) for key in entry_keys(group, kind, entity, labels, properties, indexes)]
    if is_keyed:
        ends = edge_ends(record)
        owner = edge_owner(entity, ends[0]) if ends else record_entity(entity, record)
        pairs += [
            (keys.unique(group_of(partition_of_key(key, partitions)), key), owner)
            for key in sorted(unique_keys(unique, labels, properties))
        ]
    return pairs
