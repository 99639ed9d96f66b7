"""Weakly and strongly connected components. A component is named after its lowest node."""

from typing import Final

import numpy as np

from cluster_core.algorithms.graph import Csr, EdgeList, Incoming, incoming
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = [
    "lowest_members",
    "strong_components",
    "strong_components_bytes",
    "strong_components_layout",
    "weak_components",
    "weak_components_bytes",
]

SCIPY_ITEMS_MAX: Final = 2_000_000
"""scipy's search holds the interpreter lock, for about 50 ms at this many nodes and edges."""
_VISITS_PER_STEP: Final = 2_000


def lowest_members(groups: Array) -> Array:
    """Rename groups, whose names are below their number of members, after their lowest member."""
    lowest = np.full(len(groups), len(groups))
    np.minimum.at(lowest, groups, np.arange(len(groups)))
    renamed: Array = lowest.take(groups)
    return renamed


def weak_components_bytes(graph: EdgeList) -> int:
    return 32 * graph.nodes + 56 * min(graph.edges, max(STEP_ITEMS, graph.nodes))


def weak_components(graph: EdgeList) -> Steps[Array]:
    """Union-find on arrays: hook each root to its lowest neighbouring root, then flatten the trees.

    Unlike scipy's search, it needs no adjacency lists and releases the interpreter lock.
    """
    roots = np.arange(graph.nodes, dtype=np.int32)
    size = max(STEP_ITEMS, graph.nodes)
    for begin in range(0, graph.edges, size):
        one, other = graph.sources[begin : begin + size], graph.targets[begin : begin + size]
        while True:
            one, other = roots.take(one), roots.take(other)
            apart = (one != other).nonzero()[0]
            yield array_work(len(one) // 2)
            if not len(apart):
                break
            one, other = one.take(apart), other.take(apart)
            one, other = np.maximum(one, other), np.minimum(one, other)
            np.minimum.at(roots, one, other)
            while not np.array_equal(above := roots.take(roots), roots):
                roots = above
                yield array_work(graph.nodes // 8)
    return roots.astype(np.int64)


def strong_components_bytes(graph: EdgeList) -> int:
    return 80 * graph.nodes + 32 * graph.edges


def strong_components_layout(graph: EdgeList) -> Steps[Incoming]:
    """scipy's search requires distinct entries, and copies a matrix that is not of floats."""
    lists, ranks = yield from incoming(graph._replace(weights=None), simple=True)
    return Incoming(lists._replace(weights=np.ones(len(lists.targets))), ranks)


def strong_components(layout: Incoming) -> Steps[Array]:
    """A graph and its transpose have the same components."""
    from scipy.sparse.csgraph import connected_components

    lists, ranks = layout
    if (items := lists.nodes + len(lists.targets)) <= SCIPY_ITEMS_MAX:
        groups = connected_components(lists.matrix(), connection="strong")[1]
    else:
        groups = yield from _tarjan(lists)
    yield array_work(items)
    return lowest_members(groups.take(ranks))


def _tarjan(lists: Csr) -> Steps[Array]:
    """Tarjan's algorithm with explicit stacks. A node's rank is its height in ``open_nodes``."""
    count, offsets, targets = lists.nodes, lists.offsets.data, lists.targets.data
    groups, cursors = np.zeros(count, np.int64), lists.offsets.copy().data
    rank, low, path, open_nodes = (np.zeros(count + 1, np.int64).data for _ in range(4))
    group_of, closed = groups.data, count + 1
    depth = height = start = visits = 0
    while depth or start < count:
        if (visits := visits + 1) % _VISITS_PER_STEP == 0:
            yield _VISITS_PER_STEP
        node = path[depth]
        if not depth:
            found, start = start, start + 1
        elif (place := cursors[node]) < offsets[node + 1]:
            found, cursors[node] = targets[place], place + 1
        elif low[node] < rank[node]:
            depth -= 1
            low[path[depth]] = min(low[path[depth]], low[node])
            continue
        else:  # the node is the root of a component: close one member in each visit
            member, height = open_nodes[height], height - 1
            group_of[member], rank[member] = node, closed
            depth -= member == node
            continue
        if not rank[found]:
            depth, height = depth + 1, height + 1
            path[depth] = open_nodes[height] = found
            rank[found] = low[found] = height
        elif depth and rank[found] < low[node]:
            low[node] = rank[found]
    return groups
