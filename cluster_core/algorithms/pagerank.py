"""PageRank by power iteration, in the form of Brin and Page: the scores are not normalized."""

from __future__ import annotations

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.arrays import Array

__all__ = ["pagerank", "pagerank_bytes"]


def pagerank_bytes(graph: EdgeList) -> int:
    return 64 * graph.nodes + (24 if graph.weights is None else 72) * graph.edges


def pagerank(
    graph: EdgeList,
    damping: float,
    iterations_max: int,
    tolerance: float,
    sources: Array | None = None,
) -> Steps[Array]:
    """Return the score of each node. With ``sources``, random walks restart only at those.

    Each iteration passes on the last one's increase of the scores. A node without outgoing weight
    passes on nothing.
    """
    lists = yield from compressed(graph)
    degrees = np.diff(lists.offsets)
    if lists.weights is None:
        shares = (damping / np.maximum(degrees, 1)).repeat(degrees)
    else:
        totals = lists.matrix() @ np.ones(graph.nodes)
        totals[totals == 0] = 1
        shares = lists.weights / totals.repeat(degrees) * damping
    matrix = lists._replace(weights=shares).matrix().T
    increase = np.zeros(graph.nodes)
    increase[slice(None) if sources is None else sources] = 1 - damping
    scores = increase.copy()
    for _ in range(iterations_max):
        yield array_work(graph.edges // 8)
        increase = matrix @ increase
        scores += increase
        if increase.max(initial=0) <= tolerance:
            break
    return scores
