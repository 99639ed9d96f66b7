"""Node similarity: compares nodes by their out-neighbours, with sparse matrix products.

A node is a vector with the total weight toward each neighbour, or without weights a 1.
"""

from itertools import repeat
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import EMPTY, Array, cuts, spread

__all__ = ["METRICS", "Comparison", "SimilarPairs", "similar_pairs", "similar_pairs_bytes"]

METRICS: Final = ("JACCARD", "OVERLAP", "COSINE")


class Comparison(NamedTuple):
    metric: str = "JACCARD"
    cutoff: float = 1e-42
    """Less similar pairs are left out."""
    degree_min: int = 1
    degree_max: int = 1 << 31
    per_node: int = 10
    """Keep so many of the most similar nodes for each, or if negative of the least similar."""
    overall: int = 0
    """The same for all pairs that remain. With 0, all are kept."""


class SimilarPairs(NamedTuple):
    firsts: Array
    seconds: Array
    similarities: Array
    compared: int
    """The number of sources whose degree is within the bounds."""


def similar_pairs_bytes(graph: EdgeList, sources: int, targets: int, per_node: int) -> int:
    sources, targets = min(sources, graph.edges), min(targets, graph.edges)
    step = 128 * min(sources * graph.edges, STEP_ITEMS + graph.edges)
    return 96 * (graph.nodes + graph.edges) + 64 * sources * min(abs(per_node), targets) + step


def similar_pairs(
    graph: EdgeList,
    comparison: Comparison,
    sources: Array | None = None,
    targets: Array | None = None,
) -> Steps[SimilarPairs]:
    """Return pairs by their first node and then by rank, or with ``overall`` by rank alone.

    Only ``sources`` are compared, and only with ``targets``. Both are sorted; None is all.
    """
    matrix = (yield from compressed(graph, simple=graph.weights is None)).matrix()
    matrix.sum_duplicates()
    degrees = np.diff(matrix.indptr)
    is_compared = (degrees >= comparison.degree_min) & (degrees <= comparison.degree_max)
    sources, targets = (
        is_compared.nonzero()[0] if nodes is None else nodes[is_compared[nodes]]
        for nodes in (sources, targets)
    )
    is_cosine = comparison.metric == "COSINE"
    sizes = np.sqrt(matrix.power(2).sum(axis=1)) if is_cosine else matrix.sum(axis=1)
    transposed = matrix[targets].T.tocsr()
    matrix = matrix[sources]
    yield array_work(4 * graph.edges)
    paths = np.add.reduceat(
        np.diff(transposed.indptr).take(matrix.indices), matrix.indptr[:-1], dtype=np.int64
    )
    is_dense = comparison.cutoff <= 0  # nodes without a common neighbour count too
    found = [(EMPTY, EMPTY, np.zeros(0))]
    for rows in cuts(np.maximum(paths, len(targets) * is_dense), repeat(STEP_ITEMS)):
        if is_cosine or graph.weights is None:
            shared = matrix[rows] @ transposed
        else:
            shared = _shared_weights(matrix[rows], transposed)
        firsts, seconds, common = _entries(shared, is_dense)
        firsts, seconds = sources[rows].take(firsts), targets.take(seconds)
        scores = _scores(comparison.metric, common, sizes.take(firsts), sizes.take(seconds))
        is_kept = (scores >= comparison.cutoff) & (firsts != seconds)
        found.append(_best(firsts[is_kept], seconds[is_kept], scores[is_kept], comparison.per_node))
        yield array_work(30 * STEP_ITEMS)
    firsts, seconds, scores = map(np.concatenate, zip(*found, strict=True))
    found.clear()
    if overall := comparison.overall:
        order = (-scores if overall > 0 else scores).argsort(kind="stable")[: abs(overall)]
        firsts, seconds, scores = firsts.take(order), seconds.take(order), scores.take(order)
    return SimilarPairs(firsts, seconds, scores, len(sources))


def _shared_weights(rows: Any, transposed: Any) -> Any:
    """Return the matrix product with the smaller of two weights in place of their product."""
    counts = np.diff(transposed.indptr).take(rows.indices)
    edges, places = spread(transposed.indptr.take(rows.indices), counts)
    smaller = np.minimum(rows.data.take(edges), transposed.data.take(places))
    offsets = np.concatenate([[0], counts.cumsum()]).take(rows.indptr)
    shape = rows.shape[0], transposed.shape[1]
    shared = type(rows)((smaller, transposed.indices.take(places), offsets), shape=shape)
    shared.sum_duplicates()
    return shared


def _entries(matrix: Any, is_dense: bool) -> tuple[Array, Array, Array]:
    if is_dense:
        rows, columns = np.indices(matrix.shape).reshape(2, -1)
        return rows, columns, matrix.toarray().ravel()
    return np.arange(matrix.shape[0]).repeat(np.diff(matrix.indptr)), matrix.indices, matrix.data


def _scores(metric: str, common: Array, first: Array, second: Array) -> Array:
    if metric == "JACCARD":
        whole = first + second - common
    else:
        whole = first * second if metric == "COSINE" else np.minimum(first, second)
    scores: Array = np.minimum(common / np.where(whole > 0, whole, 1), 1)
    return scores


def _best(firsts: Array, seconds: Array, scores: Array, count: int) -> tuple[Array, Array, Array]:
    """Keep the first ``count`` pairs of each node. ``firsts`` are sorted."""
    order = np.lexsort([seconds, -scores if count > 0 else scores, firsts])
    order = order[np.arange(len(firsts)) - firsts.searchsorted(firsts) < abs(count)]
    return firsts.take(order), seconds.take(order), scores.take(order)
