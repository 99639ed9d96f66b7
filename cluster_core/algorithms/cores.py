"""K-core decomposition by peeling: all nodes of the lowest degree are removed at a time."""

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.algorithms.traversal import expand
from cluster_core.columns.primitives.arrays import EMPTY, Array, distinct

__all__ = ["core_numbers", "core_numbers_bytes"]


def core_numbers_bytes(graph: EdgeList) -> int:
    return 128 * graph.nodes + 64 * graph.edges + 160 * min(graph.edges, STEP_ITEMS)


def core_numbers(graph: EdgeList, *, is_symmetric: bool = False) -> Steps[Array]:
    """Return for each node the highest k such that it is in a subgraph whose degrees all reach k.

    Direction is ignored, and each edge counts. ``is_symmetric``: each is there in both directions.
    """
    graph = graph._replace(weights=None)
    lists = yield from compressed(graph if is_symmetric else graph.undirected())
    degrees, cores = np.diff(lists.offsets).astype(np.int64), np.full(graph.nodes, -1)
    left = np.arange(graph.nodes)
    while len(left):
        level = degrees.take(left).min()
        frontier = left[degrees.take(left) == level]
        while len(frontier):
            cores[frontier], exposed = level, [EMPTY]
            for _, heads, _ in expand(lists, frontier):
                np.subtract.at(degrees, heads, 1)
                exposed.append(heads[(degrees.take(heads) <= level) & (cores.take(heads) < 0)])
                yield array_work(4 * len(heads))
            frontier = distinct(np.concatenate(exposed))
        left = left[cores.take(left) < 0]
        yield array_work(len(left))
    return cores
