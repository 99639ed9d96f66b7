"""Kernels of ``vector.similarity.*``, for lists and vectors alike. They score two matrices."""

from functools import partial
from itertools import chain
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import Similarity
from cluster_core.cypher.functions.similarity import BY_FUNCTION
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import Table, either
from cluster_core.cypher.runtime.vectors import Lists, Numbers, Objects, Repeated, Scalar, Vector
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["TABLE"]

_SLICE_FLOATS: Final = 16_384
_SLICE_WORK: Final = 100
_FLOATS_PER_WORK: Final = 10


async def _scores(
    similarity: Similarity, run: ExecutionContext, one: Vector, other: Vector
) -> Vector | None:
    if not {type(one), type(other)} <= {Lists, Objects, Repeated, Scalar}:
        return None
    mask = either(one.nulls(), other.nulls())
    rows = np.arange(len(one)) if mask is None else (~mask).nonzero()[0]
    first = one.take(rows[:1]).values() if len(rows) else [None]
    if (
        not isinstance(first[0], list | VectorValue)
        or not 0 < (size := len(first[0])) <= _SLICE_FLOATS
    ):
        return None
    scores, step = np.zeros(len(one)), _SLICE_FLOATS // size
    for begin in range(0, len(rows), step):
        some, matrices = rows[begin : begin + step], []
        for vector in one, other:
            numbers = _matrix(vector.take(some[:1] if type(vector) is Scalar else some), size)
            if numbers is None or (matrix := similarity.prepared(numbers)) is None:
                return None
            matrices.append(matrix)
        scores[some] = similarity.scores(*np.broadcast_arrays(*matrices))
        await run.spend(_SLICE_WORK + len(some) * (1 + size // _FLOATS_PER_WORK))
    return Numbers(scores, mask)


def _matrix(vector: Vector, size: int) -> Array | None:
    """Return a row of doubles for each value, if all are lists or all are vectors of ``size``."""
    if type(vector) is Lists and (vector.sizes != size).any():
        return None
    if type(vector) is Lists and type(items := vector.flattened()[1]) is Numbers:
        if items.data.dtype.kind == "b" or (items.mask is not None and items.mask.any()):
            return None
        return items.data.astype(np.float64).reshape(-1, size)
    lists = vector.values()
    kinds = set(map(type, lists))
    if kinds not in ({list}, {VectorValue}) or set(map(len, lists)) != {size}:
        return None
    if kinds == {VectorValue}:
        return np.array([np.frombuffer(it.data, it.dtype) for it in lists], np.float64)
    numbers = list(chain.from_iterable(lists))
    if not {int, float}.issuperset(map(type, numbers)):
        return None
    return np.array(numbers, np.float64).reshape(-1, size)


TABLE: Final[Table] = {name: partial(_scores, it) for name, it in BY_FUNCTION.items()}
