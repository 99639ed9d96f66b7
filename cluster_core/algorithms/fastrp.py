"""Node embeddings by fast random projection (FastRP; Chen et al., 2019).

Each node starts with a sparse random vector. An iteration replaces it by the weighted sum of its
out-neighbours' vectors, scaled to length 1. The embedding is a weighted sum of the iterations.
"""

from collections.abc import Iterator, Sequence
from itertools import repeat
from typing import Final, NamedTuple

import numpy as np

from cluster_core.algorithms.graph import EdgeList, compressed, random_bits
from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array, cuts

__all__ = ["Embedding", "fastrp", "fastrp_bytes", "features_bytes"]

_ENTRIES: Final = np.array([1, -1, 0, 0, 0, 0]) * 3**0.5
"""The equally likely entries of a random vector (Achlioptas, 2003)."""


class Embedding(NamedTuple):
    dimension: int
    iteration_weights: Sequence[float]
    self_influence: float = 0.0
    """The weight of a node's initial vector."""
    normalization: float = 0.0
    """An initial vector is scaled by the node's degree to this power."""
    feature_dimension: int = 0
    """So many of the dimensions start as a random projection of the node's features."""
    seed: int = 0


def fastrp_bytes(graph: EdgeList, dimension: int) -> int:
    step = 48 * min(graph.nodes * dimension, STEP_ITEMS + dimension)
    return (64 + 16 * dimension) * graph.nodes + 80 * graph.edges + step


def features_bytes(graph: EdgeList, embedding: Embedding, width: int) -> int:
    """Bound the further memory for ``width`` features: two copies, and their random projection."""
    return width * (17 * graph.nodes + 32 * embedding.feature_dimension)


def fastrp(graph: EdgeList, embedding: Embedding, features: Array | None = None) -> Steps[Array]:
    """Return a row of 32-bit floats for each node. ``features`` has a row for each node too."""
    lists = yield from compressed(graph)
    matrix, degrees = lists.matrix(), np.diff(lists.offsets)
    vectors = yield from _initial_vectors(degrees, embedding, features)
    result = np.empty(vectors.shape, np.float32)
    for rows in _blocks(np.ones(graph.nodes, np.int64), embedding.dimension):
        result[rows] = embedding.self_influence * _normalized(vectors[rows])
        yield array_work(STEP_ITEMS)
    following = np.empty_like(result)  # unit vectors need less range than the initial ones
    for weight in embedding.iteration_weights:
        for rows in _blocks(degrees + 1, embedding.dimension):
            following[rows] = _normalized(matrix[rows] @ vectors)
            result[rows] += weight * following[rows]
            yield array_work(STEP_ITEMS)
        vectors[:] = following
        yield array_work(vectors.size)
    return result


def _blocks(costs: Array, dimension: int) -> Iterator[slice]:
    return cuts(costs, repeat(max(STEP_ITEMS // dimension, 1)))


def _normalized(vectors: Array) -> Array:
    lengths = np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors / np.where(lengths > 0, lengths, 1)


def _initial_vectors(degrees: Array, embedding: Embedding, features: Array | None) -> Steps[Array]:
    bits, own = random_bits(embedding.seed), embedding.dimension - embedding.feature_dimension

    def random(rows: int, columns: int) -> Array:
        drawn = bits.random_raw((rows, columns)) % np.uint64(len(_ENTRIES))
        entries: Array = _ENTRIES.take(drawn.astype(np.int64)) / max(columns, 1) ** 0.5
        return entries

    projection = random(0 if features is None else features.shape[1], embedding.feature_dimension)
    scales = np.maximum(degrees, 1.0) ** embedding.normalization
    vectors = np.zeros((len(degrees), embedding.dimension))
    for rows in _blocks(np.ones(len(degrees), np.int64), embedding.dimension + len(projection)):
        vectors[rows, :own] = random(rows.stop - rows.start, own) * scales[rows, None]
        if features is not None:
            vectors[rows, own:] = features[rows] @ projection
        yield array_work(2 * STEP_ITEMS)
    return vectors
