"""Traversal: the expansion of a frontier, and breadth-first search from one node or from all."""

from collections.abc import Iterator
from itertools import repeat
from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array, cuts, spread

__all__ = [
    "WORD_SOURCES",
    "Level",
    "breadth_first",
    "breadth_first_bytes",
    "expand",
    "levels",
    "levels_bytes",
]

WORD_SOURCES: Final = 64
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


class Level(NamedTuple):
    """The nodes at one distance from any of :data:`WORD_SOURCES` consecutive sources."""

    first_source: int
    depth: int
    nodes: Array
    arrivals: Array
    """A word for each of ``nodes``, with a bit for each source at that distance."""


def levels_bytes(graph: EdgeList) -> int:
    return 112 * graph.nodes + 24 * graph.edges + 80 * min(graph.edges, STEP_ITEMS)


def levels(lists: Csr) -> Iterator[int | Level]:
    """Search from every node. Yield the work of each step, and between them each level from 1.

    This is multi-source breadth-first search (Then et al., 2014). A node has one word, with a bit
    for each of 64 sources, so their searches share each pass over the edges.
    """
    for begin in range(0, lists.nodes, WORD_SOURCES):
        frontier = np.arange(begin, min(begin + WORD_SOURCES, lists.nodes))
        seen, depth = np.zeros(lists.nodes, np.uint64), 0
        seen[frontier] = np.uint64(1) << np.arange(len(frontier), dtype=np.uint64)
        while len(frontier):
            arrived, depth = np.zeros_like(seen), depth + 1
            for tails, heads, _ in expand(lists, frontier):
                np.bitwise_or.at(arrived, heads, seen.take(tails))
                yield array_work(4 * len(heads))
            arrived &= ~seen
            seen |= arrived
            frontier = arrived.nonzero()[0]
            yield Level(begin, depth, frontier, arrived.take(frontier))
            yield array_work(lists.nodes)
