"""Read set of cached reads: turns a transaction's read log into entries of the read tracker.

Reads are listed one by one while the read set has room. The largest classes are widened to
predicate reads of their labels or types instead, which leave the rest of the graph free to change.

The read set covers all vertices after many reads without a label, all edges after many expansions
without a type, and either when it has too many predicate reads. It can thus be wider than on the
store, so every fourth attempt to commit reads the store.
"""

from collections import Counter
from collections.abc import Collection
from itertools import chain
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, distinct
from cluster_core.columns.reads.read_log import EntityClass, Lists, ReadLog
from cluster_core.columns.reads.traversal import SIDES
from cluster_core.columns.tables.table import as_ids
from cluster_core.common.partitions import Partitions
from cluster_core.coordinator.statements.reads.read_tracker import PREDICATES_MAX, ReadTracker
from cluster_core.graph.model.records import EDGE, VERTEX

__all__ = ["track_log"]

_LABEL_SETS_MAX: Final = 4
"""More label sets are widened to their common labels, as a read set has few predicate reads."""


def track_log(log: ReadLog, tracker: ReadTracker, partitions: Partitions, listed_max: int) -> None:
    """Move the reads of ``log`` to ``tracker``, whose limit on each of vertices, edges and
    adjacency lists is ``listed_max``."""
    whole = [key for key, arrays in log.ids.items() if arrays is None]
    widened = _fewest([it for key in whole for it in _classes_of(key)])
    read = [
        (key, _distinct(arrays))
        for key, arrays in log.ids.items()
        if arrays and not all(_is_covered(it, widened) for it in _classes_of(key))
    ]
    for key, ids in sorted(read, key=lambda it: len(it[1])):
        if not _list(key, ids, tracker, partitions, listed_max):
            widened += _classes_of(key)
    for kind, labels in (widened := _fewest(widened)):
        tracker.search(kind, labels, None)
    for searched, where in log.searches:
        if not _is_covered(searched, widened):
            tracker.search(*searched, where)
    log.clear()


def _list(
    key: EntityClass | Lists, ids: Array, tracker: ReadTracker, partitions: Partitions, most: int
) -> bool:
    """Enter the reads one by one. Return False, and enter none, if they are too many."""
    if isinstance(key, EntityClass):
        if len(ids) > tracker.room(key.kind, most):
            return False
        names, homes = (ids, ids) if key.kind == VERTEX else ids.T
        placed = zip(as_ids(names), partitions.of_each(as_ids(homes)), strict=True)
        tracker.entities(key.kind, placed)
        return True
    direction, types = key
    if len(ids) * len(SIDES[direction]) * len(_classes_of(key)) > tracker.room(None, most):
        return False
    tracker.edges_of(as_ids(ids), direction, types)
    return True


def _classes_of(key: EntityClass | Lists) -> list[EntityClass]:
    """Return the classes that hold all entities that reads under ``key`` may find."""
    if isinstance(key, EntityClass):
        return [key]
    types = key[1]
    return [EntityClass(EDGE, ())] if types is None else [EntityClass(EDGE, (it,)) for it in types]


def _is_covered(read: EntityClass, widened: Collection[EntityClass]) -> bool:
    return any(it.kind == read.kind and {*read.labels}.issuperset(it.labels) for it in widened)


def _fewest(classes: list[EntityClass]) -> list[EntityClass]:
    """Return a few classes that cover ``classes``."""
    left, chosen = sorted(set(classes), key=lambda it: (len(it.labels), it)), list[EntityClass]()
    while left:
        widest, label_sets = left[0], [it.labels for it in left if it.kind == VERTEX]
        if len(chosen) >= PREDICATES_MAX:
            widest = EntityClass(widest.kind, ())
        elif len(label_sets) > _LABEL_SETS_MAX and all(label_sets):
            widest = EntityClass(VERTEX, (Counter(chain(*label_sets)).most_common(1)[0][0],))
        chosen.append(widest)
        left = [it for it in left if not _is_covered(it, [widest])]
    return chosen


def _distinct(arrays: list[Array]) -> Array:
    """Return the distinct ids or rows of ids."""
    ids = np.concatenate(arrays)
    if ids.ndim == 1:
        return distinct(ids)
    # np.unique is slow for rows. This may leave duplicates among equal edge ids.
    ids = ids.take(ids[:, 0].argsort(kind="stable"), axis=0)
    return np.concatenate([ids[:1], ids[1:][(ids[1:] != ids[:-1]).any(axis=1)]])
