"""Vector similarity, shared by Cypher's functions, the column cache and vector indexes.

Vectors and scores have single precision, as in Neo4j. Each pair of vectors is scored by a dot
product of its own, so a score does not depend on the batch that it is computed in, and BLAS starts
no threads.
"""

import math
import struct
from abc import ABC, abstractmethod
from typing import ClassVar, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["COSINE", "EUCLIDEAN", "SIMILARITIES", "Similarity"]

_NUMBERS: Final = frozenset({int, float})
_FLOAT32_MAX: Final = float(np.finfo(np.float32).max)
_NEARLY_PARALLEL: Final = 0.9999


class Similarity(ABC):
    """A similarity function. Scores range from 0 to 1, and identical vectors score exactly 1."""

    name: ClassVar[str]
    requirement: ClassVar[str]
    """Describes a valid vector, for error messages."""

    def vector_of(self, value: object) -> Array | None:
        """Convert a value to the form that :meth:`scores` takes. Return None if it is invalid."""
        if type(value) is VectorValue:
            return self.prepared(np.frombuffer(value.data, value.dtype).astype(np.float64))
        if type(value) is not list or not value or not _NUMBERS.issuperset(map(type, value)):
            return None
        return self.prepared(np.frombuffer(struct.pack(f"{len(value)}d", *value)))

    @abstractmethod
    def prepared(self, numbers: Array) -> Array | None:
        """Like :meth:`vector_of`, for doubles. Of a matrix, each row is converted."""

    @abstractmethod
    def scores(self, matrix: Array, vector: Array) -> Array:
        """Score each row of ``matrix`` against ``vector``, or against the same row of a matrix."""


class _Cosine(Similarity):
    """``(1 + cos) / 2``. Vectors are kept at unit length."""

    name = "cosine"
    requirement = "a vector or a list of numbers with a finite, non-zero norm"

    def prepared(self, numbers: Array) -> Array | None:
        with np.errstate(all="ignore"):
            norms = np.sqrt(np.vecdot(numbers, numbers))
        if not all(0 < norm < math.inf for norm in norms.flat):
            return None
        units: Array = (numbers.T / norms).T.astype(np.float32, order="C")
        return units

    def scores(self, matrix: Array, vector: Array) -> Array:
        cosines = np.vecdot(matrix, vector)
        if len(close := (cosines > _NEARLY_PARALLEL).nonzero()[0]):
            # The product of a unit vector with itself may be rounded to either side of 1.
            others = vector if vector.ndim == 1 else vector[close]
            cosines[close] = 1 - _squared_distances(matrix[close], others) / 2
        scores: Array = np.maximum((1 + cosines) / 2, 0)
        return scores


class _Euclidean(Similarity):
    """``1 / (1 + distance ** 2)``."""

    name = "euclidean"
    requirement = "a vector or a non-empty list of numbers that are finite in single precision"

    def prepared(self, numbers: Array) -> Array | None:
        return numbers.astype(np.float32) if np.abs(numbers).max() <= _FLOAT32_MAX else None

    def scores(self, matrix: Array, vector: Array) -> Array:
        with np.errstate(over="ignore"):
            return 1 / (1 + _squared_distances(matrix, vector))


def _squared_distances(matrix: Array, vector: Array) -> Array:
    differences = matrix - vector
    distances: Array = np.vecdot(differences, differences)
    return distances


COSINE: Final[Similarity] = _Cosine()
EUCLIDEAN: Final[Similarity] = _Euclidean()
SIMILARITIES: Final = {it.name: it for it in (COSINE, EUCLIDEAN)}
