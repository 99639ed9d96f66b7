"""Read set of cached reads: turns the read log of a view into entries of the read tracker."""

from __future__ import annotations

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.table import Table
from cluster_core.columns.view import GraphView
from cluster_core.common.types import partition_of
from cluster_core.coordinator.statements.read_tracker import LISTED_MAX, ReadTracker
from cluster_core.graph.records import EDGE, VERTEX

__all__ = ["track_view"]


def track_view(view: GraphView, tracker: ReadTracker, partition_count: int) -> None:
    for of_vertices, labels, where in view.reads.searches:
        tracker.search(VERTEX if of_vertices else EDGE, labels, where)
    for key, arrays in view.reads.numbers.items():
        numbers = _distinct(arrays)
        if not isinstance(key, Table):
            direction, types = key
            if numbers is not None:
                tracker.edges_of(view.vertices.ids(numbers), direction, types)
                continue
            for labels in [()] if types is None else [(it,) for it in types]:
                tracker.search(EDGE, labels, None)
        elif numbers is None:
            tracker.search(VERTEX if key is view.vertices else EDGE, (), None)
        else:
            kind = VERTEX if key is view.vertices else EDGE
            homes = numbers if kind == VERTEX else view.generation.source.take(numbers)
            partitions = [partition_of(it, partition_count) for it in view.vertices.ids(homes)]
            tracker.entities(kind, zip(key.ids(numbers), partitions, strict=True))


def _distinct(arrays: list[Array] | None) -> Array | None:
    """Return the numbers other than null, or None if they are too many to list."""
    if arrays is None:
        return None
    numbers = np.unique(np.concatenate(arrays))
    return numbers[numbers != 0] if len(numbers) <= LISTED_MAX else None
