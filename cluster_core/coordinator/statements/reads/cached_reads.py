"""Read set of cached reads: turns a transaction's read log into entries of the read tracker."""

from __future__ import annotations

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.read_log import ReadLog
from cluster_core.columns.table import as_ids
from cluster_core.common.types import partition_of
from cluster_core.coordinator.statements.reads.read_tracker import LISTED_MAX, ReadTracker
from cluster_core.graph.model.records import EDGE, VERTEX

__all__ = ["track_log"]


def track_log(log: ReadLog, tracker: ReadTracker, partition_count: int) -> None:
    for of_vertices, labels, where in log.searches:
        tracker.search(VERTEX if of_vertices else EDGE, labels, where)
    for key, arrays in log.ids.items():
        ids = _distinct(arrays)
        if not isinstance(key, int):
            direction, types = key
            if ids is not None:
                tracker.edges_of(as_ids(ids), direction, types)
                continue
            for labels in [()] if types is None else [(it,) for it in types]:
                tracker.search(EDGE, labels, None)
        elif ids is None:
            tracker.search(key, (), None)
        else:
            names, homes = (ids, ids) if key == VERTEX else ids.T
            partitions = [partition_of(it, partition_count) for it in as_ids(homes)]
            tracker.entities(key, zip(as_ids(names), partitions, strict=True))


def _distinct(arrays: list[Array] | None) -> Array | None:
    """Return the distinct ids or rows of ids, or None if they are too many to list."""
    if arrays is None:
        return None
    ids = np.concatenate(arrays)
    if ids.ndim == 1:
        ids = np.unique(ids)
    else:  # np.unique is slow for rows. This may leave duplicates among equal edge ids.
        ids = ids.take(ids[:, 0].argsort(kind="stable"), axis=0)
        ids = np.concatenate([ids[:1], ids[1:][(ids[1:] != ids[:-1]).any(axis=1)]])
    return ids if len(ids) <= LISTED_MAX else None
