"""PageRank by power iteration, in the form of Brin and Page: the scores are not normalized."""

from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList, Incoming, incoming
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Ranking", "pagerank", "pagerank_bytes", "pagerank_layout"]

_LEAST: Final = np.finfo(np.float64).smallest_subnormal
"""Replaces a total weight of 0, whose shares are then 0."""


class Ranking(NamedTuple):
    scores: Array
    iterations: int
    has_converged: bool


def pagerank_bytes(graph: EdgeList) -> int:
    return 64 * graph.nodes + (24 if graph.weights is None else 80) * graph.edges


def pagerank_layout(graph: EdgeList) -> Steps[Incoming]:
    """Return the transition matrix: each weight is its share of its source's outgoing weight."""
    lists, ranks = yield from incoming(graph)
    yield array_work(graph.edges)
    totals = np.maximum(np.bincount(lists.targets, lists.weights, graph.nodes), _LEAST)
    shares = totals.take(lists.targets)
    np.divide(1.0 if lists.weights is None else lists.weights, shares, out=shares)
    return Incoming(lists._replace(weights=shares), ranks)


def pagerank(
    layout: Incoming,
    damping: float,
    iterations_max: int,
    tolerance: float,
    sources: Array | None = None,
    *,
    is_tolerance_local: bool = False,
) -> Steps[Ranking]:
    """Return the score of each node. With ``sources``, random walks restart only at those.

    Each iteration passes on the last one's increase of the scores. A node without outgoing weight
    passes on nothing. With ``is_tolerance_local``, nor does one whose increase is within it.
    """
    lists, ranks = layout
    matrix, increase = lists.matrix(), np.zeros(lists.nodes)
    increase[slice(None) if sources is None else ranks.take(sources)] = 1 - damping
    scores = increase.copy()
    for iteration in range(1, iterations_max + 1):
        yield array_work((lists.nodes + len(lists.targets)) // 8)
        increase = matrix @ increase
        increase *= damping
        scores += increase
        if increase.max(initial=0) <= tolerance:
            return Ranking(scores.take(ranks), iteration, has_converged=True)
        if is_tolerance_local:
            increase *= increase > tolerance
    return Ranking(scores.take(ranks), iterations_max, has_converged=False)
