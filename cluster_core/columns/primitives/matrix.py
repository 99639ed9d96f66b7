"""Growable matrix of single-precision vectors, which are addressed by *slot*.

It grows by blocks of doubling size. A vector therefore never moves, and other threads can read
while one writes. The operating system provides memory only for the part that is written.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import Similarity

__all__ = ["Matrix"]

_FIRST_BLOCK_SLOTS: Final = 16
_BOUNDS: Final = _FIRST_BLOCK_SLOTS * (2 ** np.arange(40) - 1)
"""The first slot of each block."""
_RUN_FLOATS: Final = 1 << 18
"""Vectors are scored in runs of this size, so that temporary arrays stay in the CPU's cache."""


class Matrix:
    """Arrays of slots must be strictly increasing."""

    def __init__(self, dimensions: int) -> None:
        self.dimensions: Final = dimensions
        self._blocks: list[Array] = []

    def put(self, slot: int, vector: Array) -> None:
        block = (slot // _FIRST_BLOCK_SLOTS + 1).bit_length() - 1
        while len(self._blocks) <= block:
            slots = _FIRST_BLOCK_SLOTS << len(self._blocks)
            self._blocks.append(np.zeros((slots, self.dimensions), np.float32))
        self._blocks[block][slot - _BOUNDS[block]] = vector

    def take(self, slots: Array) -> Array:
        return np.concatenate([np.zeros((0, self.dimensions), np.float32), *self._parts(slots)])

    def runs(self, slots: Array) -> Iterator[Array]:
        """Yield the vectors in ``slots`` as matrices of bounded size."""
        step = max(_RUN_FLOATS // self.dimensions, 1)
        for begin in range(0, len(slots), step):
            parts = list(self._parts(slots[begin : begin + step]))
            yield parts[0] if len(parts) == 1 else np.concatenate(parts)

    def scores(self, similarity: Similarity, slots: Array, vector: Array) -> Array:
        scores = [similarity.scores(run, vector) for run in self.runs(slots)]
        return scores[0] if len(scores) == 1 else np.concatenate([np.zeros(0, np.float32), *scores])

    def _parts(self, slots: Array) -> Iterator[Array]:
        """Yield the vectors block by block. Consecutive slots are not copied."""
        begin, ends = 0, slots.searchsorted(_BOUNDS[1 : len(self._blocks) + 1]).tolist()
        for block, end in zip(self._blocks, ends, strict=False):
            if begin < end:
                places = slots[begin:end] - (len(block) - _FIRST_BLOCK_SLOTS)
                first, last = places.item(0), places.item(-1)
                is_range = last - first == end - begin - 1
                yield block[first : last + 1] if is_range else block.take(places, axis=0)
                begin = end
