"""Eigenvector centrality by power iteration on A + I, which also converges on bipartite graphs."""

from typing import Final

import numpy as np

from cluster_core.algorithms.graph import EdgeList, Incoming, incoming
from cluster_core.algorithms.pagerank import Ranking, pagerank_layout
from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["eigenvector", "eigenvector_layout"]

_SHIFT_MIN: Final = 1e-150
"""Its square is above 0, so the scores always have a length."""


def eigenvector_layout(graph: EdgeList) -> Steps[Incoming]:
    """A weight is a share of its source's outgoing weight. ``pagerank_bytes`` bounds the memory."""
    return incoming(graph) if graph.weights is None else pagerank_layout(graph)


def eigenvector(
    layout: Incoming,
    iterations_max: int,
    tolerance: float,
    sources: Array | None = None,
    *,
    does_shift_fade: bool = False,
) -> Steps[Ranking]:
    """Return scores of length 1. With ``sources``, only those nodes start above 0.

    GDS passes scores on before it normalizes them, and keeps them after. In effect the I of A + I
    is divided by all lengths so far, which ``does_shift_fade`` repeats.
    """
    lists, ranks = layout
    matrix, scores = lists.matrix(), np.zeros(lists.nodes)
    scores[slice(None) if sources is None else ranks.take(sources)] = 1
    length = float(np.linalg.norm(scores)) or 1.0
    scores, shift = scores / length, length if does_shift_fade else 1.0
    for iteration in range(1, iterations_max + 1):
        yield array_work((lists.nodes + len(lists.targets)) // 8)
        before, scores = scores, matrix @ scores + shift * scores
        scores /= (length := float(np.linalg.norm(scores)) or 1.0)
        if np.abs(scores - before).max(initial=0) <= tolerance:
            return Ranking(scores.take(ranks), iteration, has_converged=True)
        if does_shift_fade:
            shift = max(shift / length, _SHIFT_MIN)
    return Ranking(scores.take(ranks), iterations_max, has_converged=False)
