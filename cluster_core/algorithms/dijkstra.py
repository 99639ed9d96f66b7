"""Dijkstra's shortest paths from one source.

scipy's search holds the interpreter lock to its end, and cannot stop at a target. This one can.
"""

from heapq import heapify, heappop, heappush
from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, compressed
from cluster_core.algorithms.steps import Steps
from cluster_core.columns.primitives.arrays import Array

__all__ = ["PathTree", "dijkstra", "dijkstra_bytes", "dijkstra_layout"]

_HEAP_ENTRY_BYTES: Final = 130
_EDGES_PER_WORK: Final = 4


class PathTree(NamedTuple):
    """Shortest paths. The other arrays are by node, and hold for the nodes on those paths."""

    reached: Array
    """The targets that have a path, by ascending cost."""
    costs: Array
    parents: Array
    """The previous node on the path; -1 for the source."""
    edges: Array
    """The index in the edge list of the edge from the parent."""
    source: int


def dijkstra_bytes(graph: EdgeList) -> int:
    heap = _HEAP_ENTRY_BYTES * min(2 * graph.nodes, graph.edges + 1)
    return 64 * graph.nodes + 72 * graph.edges + heap


def dijkstra_layout(graph: EdgeList, ids: Array) -> Steps[Csr]:
    """Keep the lightest of parallel edges. The ``ids`` of edges decide among equal ones."""
    lists = yield from compressed(graph, simple=True, ids=ids)
    return lists._replace(weights=np.ones(len(lists.targets))) if lists.weights is None else lists


def dijkstra(lists: Csr, source: int, targets: Array | None) -> Steps[PathTree]:
    """Find paths to ``targets``, or to all nodes."""
    assert lists.origins is not None
    assert lists.weights is not None
    weights = lists.weights.data
    offsets, heads, origins = lists.offsets.data, lists.targets.data, lists.origins.data
    is_wanted = np.zeros(lists.nodes, np.bool_)
    is_wanted[slice(None) if targets is None else targets] = True
    tree = PathTree(
        np.zeros(np.count_nonzero(is_wanted), np.int64),
        np.full(lists.nodes, np.inf),
        np.full(lists.nodes, -1),
        np.full(lists.nodes, -1),
        source,
    )
    reached, costs, parents, edges = (array.data for array in tree[:4])
    costs[source], heap, found = 0, [(0.0, source)], 0
    while heap and found < len(reached):
        cost, node = heappop(heap)
        if cost > costs[node]:
            continue
        if is_wanted[node]:
            reached[found], found = node, found + 1
        places = range(offsets[node], offsets[node + 1])
        for place in places:
            head = heads[place]
            if (offered := cost + weights[place]) < costs[head]:
                costs[head], parents[head], edges[head] = offered, node, origins[place]  # type: ignore[call-overload]
                heappush(heap, (offered, head))
        if len(heap) > 2 * lists.nodes:  # most entries are outdated
            heapify(heap := [it for it in heap if it[0] == costs[it[1]]])
        yield 3 + len(places) // _EDGES_PER_WORK
    return tree._replace(reached=tree.reached[:found])
