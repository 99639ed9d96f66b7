"""Breadth-first search that returns the order of its visits."""

from __future__ import annotations

from typing import Final

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import Steps
from cluster_core.columns.arrays import Array

__all__ = ["breadth_first", "breadth_first_bytes"]

_VISIT_WORK: Final = 5


def breadth_first_bytes(graph: EdgeList) -> int:
    return 48 * graph.nodes + 32 * graph.edges


def breadth_first(graph: EdgeList, source: int, targets: Array, depth_max: int) -> Steps[Array]:
    """Return the nodes up to the first of ``targets``. A negative ``depth_max`` is no limit."""
    lists = yield from compressed(graph, simple=True)
    queue, depths = np.empty(graph.nodes, np.int32), np.full(graph.nodes, -1, np.int32)
    is_target = np.zeros(graph.nodes, np.bool_)
    queue[0], depths[source], is_target[targets] = source, 0, True
    head, tail = 0, 1
    while head < tail:
        node, head = queue.item(head), head + 1
        if is_target[node]:
            break
        neighbours = lists.targets[lists.offsets[node] : lists.offsets[node + 1]]
        if depths.item(node) != depth_max:
            new = neighbours[depths.take(neighbours) < 0]
            queue[tail : tail + len(new)], depths[new] = new, depths[node] + 1
            tail += len(new)
        yield _VISIT_WORK + len(neighbours) // 100
    return queue[:head]
