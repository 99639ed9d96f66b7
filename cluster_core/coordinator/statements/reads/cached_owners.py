"""Lookups by unique key in the column cache, for a server that lacks replicas of some partitions.

Such a lookup takes up to two requests to other servers. The cache answers it without an advance if
it is complete for the owner's partition alone, which most partitions are under a trickle of writes.
A value index only suggests the owner. The result rests on two checks:

1. The vertex has the key in the snapshot.
2. A partition that has applied the snapshot still serves lookups by the index. A dropped index is
   enforced until none does, so no other vertex has the key.

The cache never proves that a key is unused.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from cluster_core.columns.generation import Generation, WantedIndex
from cluster_core.columns.tables.table import as_ids
from cluster_core.columns.tables.value_index import ValueIndex
from cluster_core.common.types import group_of
from cluster_core.coordinator.derived.column_cache import ColumnCache
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.indexes.unique import unique_key
from cluster_core.graph.model.values import Value
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.local_lookup import is_dropped
from cluster_core.scan.scatter_gather import as_vertex
from cluster_core.scan.tasks import Stored

__all__ = ["cached_owners"]

KEYS_MAX: Final = 8
"""More keys share their requests, and are unlikely to be all in complete partitions."""


def cached_owners(
    cache: ColumnCache,
    reads: Reads,
    point: ReadPoint,
    index: IndexDefinition,
    wanted: Sequence[Sequence[Value]],
) -> list[Stored]:
    """Return the owner of each of ``wanted`` at ``point``, or nothing if one is not known here."""
    if len(wanted) > KEYS_MAX or len(index.unique) > 1 or (generation := cache.peek(point)) is None:
        return []
    owners = []
    for values in wanted:
        stored = _candidate(generation, point, index, values[0])
        if stored is None or not cache.is_complete(reads.partitions.of(stored.id), point):
            return []
        vertex = as_vertex(stored)
        key = unique_key(index.id, map(vertex.properties.get, index.unique))
        if index.label not in vertex.labels or key != unique_key(index.id, values):
            return []
        owners.append(stored)
    return owners if _is_enforced(reads, point, index) else []


def _candidate(
    generation: Generation, point: ReadPoint, index: IndexDefinition, value: Value
) -> Stored | None:
    """Return a vertex that has had ``value`` at some time, in its cached version at ``point``."""
    table = generation.vertices
    built = generation.built(WantedIndex(table, (index.label,), index.property, ()))
    if not isinstance(built, ValueIndex) or not (row := built.last_row(value)):
        return None
    rows = table.rows_at(table.numbers_of(np.array([row])), point.timestamp)
    if not (record := table.resident_payload(int(rows[0]))) or not table.topology.has(rows):
        return None
    if (written := int(table.written.take(rows)[0])) > point.timestamp:
        return None
    return Stored(as_ids(table.id.take(rows))[0], written, record)


def _is_enforced(reads: Reads, point: ReadPoint, index: IndexDefinition) -> bool:
    for partition in point.applied:
        if not reads.unsettled([partition], point):
            return not is_dropped(reads.engine, group_of(partition), index.id)
    return False
