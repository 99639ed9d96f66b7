"""Vector columns: one list property as a matrix, for one similarity function and one length.

As in a property column, a row is decoded when it is first read, and never changes afterwards.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.matrix import Matrix
from cluster_core.columns.similarity import Similarity
from cluster_core.graph.model.values import Value

__all__ = ["INVALID", "MISSING", "UNREAD", "VectorColumn"]

INVALID, MISSING, UNREAD = -2, -1, 0
"""The entries of rows that have no slot: not a vector of this length, null, and not yet decoded."""


class VectorColumn:
    def __init__(self, capacity: int, similarity: Similarity, dimensions: int) -> None:
        self.entries: Final[Array] = np.zeros(capacity, np.int32)
        """By row: its slot in the matrix, counted from 1."""
        self.entries[0] = MISSING
        self.size_bytes = 0
        self._similarity = similarity
        self._matrix = Matrix(dimensions)
        self._count = 0

    def fill(self, rows: Array, values: Sequence[Value]) -> None:
        """Store the ``values`` of ``rows``. Rows that are decoded already stay as they are."""
        for row, value in zip(rows.tolist(), values, strict=True):
            if self.entries[row] != UNREAD:
                continue
            vector = self._similarity.vector_of(value)
            if vector is None or len(vector) != self._matrix.dimensions:
                self.entries[row] = MISSING if value is None else INVALID
            else:
                self._count += 1
                self._matrix.put(self._count, vector)
                self.entries[row] = self._count
                self.size_bytes += vector.nbytes
        self.size_bytes += self.entries.itemsize * len(rows)

    def scores(self, slots: Array, vector: Array) -> Array:
        """Score the vectors in ``slots``, which may repeat and have any order."""
        if (slots[1:] > slots[:-1]).all():
            return self._matrix.scores(self._similarity, slots, vector)
        distinct, places = np.unique(slots, return_inverse=True)
        return self._matrix.scores(self._similarity, distinct, vector).take(places)
