"""Traversal: the expansion of a frontier, and breadth-first search in the order of its visits."""

from collections.abc import Iterator
from itertools import repeat
from typing import Final

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps
from cluster_core.columns.primitives.arrays import Array, cuts, spread

__all__ = ["breadth_first", "breadth_first_bytes", "expand"]

_VISIT_WORK: Final = 5


def expand(lists: Csr, frontier: Array) -> Iterator[tuple[Array, Array, Array]]:
    """Yield the tails, heads and places of the edges that leave ``frontier``, in bounded runs.

    A number beyond the last node stands for a node in a further copy of the graph.
    """
    nodes = frontier % lists.nodes
    begins = lists.offsets.take(nodes)
    degrees, copies = lists.offsets.take(nodes + 1) - begins, frontier - nodes
    for cut in cuts(degrees, repeat(STEP_ITEMS)):
        owners, places = spread(begins[cut], degrees[cut])
        heads = copies[cut].take(owners) + lists.targets.take(places)
        yield frontier[cut].take(owners), heads, places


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
