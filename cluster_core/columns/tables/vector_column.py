"""Vector columns: one property as a matrix, for one similarity function and one length.

The matrix is cut into *slabs* of consecutive rows. As in a property column, a row is decoded when
it is first read, and a complete slab of the base is saved in the data file. It is a block there.
"""

import mmap
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.files.data_file import DataFile, Extent, NoRoom
from cluster_core.columns.files.pages import zeroed
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.primitives.similarity import Similarity
from cluster_core.graph.model.values import Value

__all__ = ["VectorColumn"]

UNREAD, VALID, MISSING, INVALID = range(4)
"""The state of a row. The last two are null, and not a vector of this length."""

SLAB_FLOATS: Final = 1 << 18
"""Temporary arrays of this size stay in the CPU's cache."""
_SLAB_ROWS_MAX: Final = 4_096
_UNSAVED_SHARE: Final = 2
"""Unsaved slabs are dropped when they exceed the budget divided by this."""

Decode = Callable[[Array], Awaitable[Sequence[Value]]]
"""Returns the property's value for each of some rows."""


class _Slab(NamedTuple):
    vectors: Array
    states: Array

    @property
    def size_bytes(self) -> int:
        """The memory of an unsaved slab, where each decoded row may have touched a new page."""
        touched = np.count_nonzero(self.states) * (self.vectors[0].nbytes + mmap.PAGESIZE)
        return min(int(touched), self.vectors.nbytes) + self.states.nbytes


class VectorColumn:
    """``saved`` has the extent of each saved slab, and grows."""

    def __init__(
        self,
        file: DataFile,
        saved: dict[int, Extent],
        base_end: int,
        similarity: Similarity,
        dimensions: int,
    ) -> None:
        self.size_bytes = 0
        self._sizes: dict[int, int] = {}
        """The share of each unsaved slab in that."""
        self._file = file
        self._saved = saved
        self._base_end = base_end
        self._similarity = similarity
        self._dimensions = dimensions
        self._slab_rows = min(max(SLAB_FLOATS // dimensions, 1), _SLAB_ROWS_MAX)
        self._unsaved: dict[int, _Slab] = {}

    async def scores(
        self, rows: Array, query: Array, decode: Decode, spend: Callable[[int], Awaitable[None]]
    ) -> tuple[Array, Array] | None:
        """Return the scores of ``rows`` and a mask of the nulls, or None if a value is invalid.

        ``spend`` gets the number of floats of each step.
        """
        if not (rows[1:] > rows[:-1]).all():
            distinct, places = np.unique(rows, return_inverse=True)
            found = await self.scores(distinct, query, decode, spend)
            return found and (found[0].take(places), found[1].take(places))
        scores, nulls = np.zeros(len(rows)), np.zeros(len(rows), np.bool_)
        slabs, places = np.divmod(rows, self._slab_rows)
        ends = [*(np.diff(slabs).nonzero()[0] + 1).tolist(), len(rows)]
        parts, begin, scored = list[Array](), 0, 0
        for end in ends if len(rows) else ():
            some = places[begin:end]
            slab = await self._slab(int(slabs[begin]), some, decode)
            if (states := slab.states.take(some)).max() == INVALID:
                return None
            if states.max() == MISSING:
                nulls[begin:end] = states == MISSING
                some = some[states == VALID]
            is_range = len(some) and some[-1] - some[0] == len(some) - 1
            parts.append(slab.vectors[some[0] : some[-1] + 1] if is_range else slab.vectors[some])
            begin = end
            if 2 * (end - scored) >= self._slab_rows or end == len(rows):
                vectors = parts[0] if len(parts) == 1 else np.concatenate(parts)
                if len(vectors):
                    scores[scored:end][~nulls[scored:end]] = self._similarity.scores(vectors, query)
                await spend(vectors.size)
                parts, scored = [], end
        return scores, nulls

    async def _slab(self, number: int, places: Array, decode: Decode) -> _Slab:
        """Return a slab in which ``places`` are decoded. One that is half decoded is completed."""
        count, first = self._slab_rows, number * self._slab_rows
        if (extent := self._saved.get(number)) is not None:
            (block,) = await self._file.blocks([extent])
            return self._slab_in(block)
        if (slab := self._unsaved.get(number)) is None:
            if self.size_bytes * _UNSAVED_SHARE > self._file.budget.bytes_max:
                self._unsaved, self._sizes, self.size_bytes = {}, {}, 0
            slab = self._unsaved[number] = self._slab_in(zeroed(count * (4 * self._dimensions + 1)))
            slab.states[0] = UNREAD if number else MISSING
        if len(unread := places[slab.states.take(places) == UNREAD]):
            is_base = first + count <= self._base_end
            if is_base and 2 * (np.count_nonzero(slab.states) + len(unread)) >= count:
                unread = (slab.states == UNREAD).nonzero()[0]
            self._file.budget.make_room(slab.vectors[0].nbytes * len(unread))
            self._fill(slab, unread, await decode(unread + first))
            if self._unsaved.get(number) is slab:
                self.size_bytes += slab.size_bytes - self._sizes.get(number, 0)
                self._sizes[number] = slab.size_bytes
            if is_base and slab.states.all():
                await self._save(number, slab)
        return slab

    def _slab_in(self, block: bytes | mmap.mmap) -> _Slab:
        vectors = np.frombuffer(block, np.float32, self._slab_rows * self._dimensions)
        states = np.frombuffer(block, np.uint8, self._slab_rows, vectors.nbytes)
        return _Slab(vectors.reshape(self._slab_rows, -1), states)

    def _fill(self, slab: _Slab, places: Array, values: Sequence[Value]) -> None:
        for place, value in zip(places.tolist(), values, strict=True):
            vector = self._similarity.vector_of(value)
            if vector is None or len(vector) != self._dimensions:
                slab.states[place] = MISSING if value is None else INVALID
            else:
                slab.vectors[place], slab.states[place] = vector, VALID

    async def _save(self, number: int, slab: _Slab) -> None:
        with suppress(NoRoom):
            block = slab.vectors.tobytes() + slab.states.tobytes()
            (extent,) = await self._file.append([block])
            self._saved[number] = extent
            self._file.keep(extent, block)
            self._unsaved.pop(number, None)
            self.size_bytes -= self._sizes.pop(number, 0)
