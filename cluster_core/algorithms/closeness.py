"""Closeness centrality by multi-source breadth-first search (Then et al., 2014).

A node has one word, with a bit for each of 64 sources, so their searches share each pass over the
edges.
"""

from typing import Final

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.algorithms.traversal import expand
from cluster_core.columns.primitives.arrays import Array

__all__ = ["closeness", "closeness_bytes"]

_SOURCES: Final = 64


def closeness_bytes(graph: EdgeList) -> int:
    return 160 * graph.nodes + 24 * graph.edges + 80 * min(graph.edges, STEP_ITEMS)


def closeness(graph: EdgeList, *, is_scaled: bool = False) -> Steps[Array]:
    """Return the inverse of the mean number of hops to each node, from the others that reach it.

    ``is_scaled`` multiplies that by their share of all other nodes (Wasserman and Faust).
    """
    lists = yield from compressed(graph._replace(weights=None), simple=True)
    reaching, hops = np.zeros((2, graph.nodes))
    for begin in range(0, graph.nodes, _SOURCES):
        frontier = np.arange(begin, min(begin + _SOURCES, graph.nodes))
        seen, depth = np.zeros(graph.nodes, np.uint64), 0
        seen[frontier] = np.uint64(1) << np.arange(len(frontier), dtype=np.uint64)
        while len(frontier):
            arrived, depth = np.zeros_like(seen), depth + 1
            for tails, heads, _ in expand(lists, frontier):
                np.bitwise_or.at(arrived, heads, seen.take(tails))
                yield array_work(4 * len(heads))
            arrived &= ~seen
            seen |= arrived
            frontier = arrived.nonzero()[0]
            counts = np.bitwise_count(arrived.take(frontier)).astype(np.float64)
            reaching[frontier] += counts
            hops[frontier] += depth * counts
            yield array_work(graph.nodes)
    scores: Array = reaching / np.maximum(hops, 1)
    return scores * reaching / max(graph.nodes - 1, 1) if is_scaled else scores
