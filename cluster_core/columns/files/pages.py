"""Paged arrays: parallel arrays whose base rows are in a data file, and resident chunk by chunk.

The arrays lie at their full length in one anonymous mapping, so a row's address never changes and
numpy indexes them directly. The operating system provides memory only for the parts that are
written. Loading a *chunk* copies its extent there, and evicting it gives the pages back. This is
the buffer manager of Leis et al., "Virtual-Memory Assisted Buffer Management" (SIGMOD 2023).

A chunk has only base rows. Row 0, the tail and chunks without an extent are never evicted.

Readers await :meth:`Pages.fetch` or hold a :class:`Pin` first. One that has not still gets the
right values from :class:`Paged`, which then reads the file on the event loop.
"""

import mmap
from collections.abc import Sequence
from contextlib import suppress
from itertools import accumulate
from typing import Any, Final

import numpy as np

from cluster_core.columns.files.data_file import Appender, DataFile, Extent, NoRoom
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Paged", "Pages", "PagesWriter", "Pin", "zeroed"]

CHUNK_BITS: Final = 13
"""Chunk ``c`` has the base rows whose numbers, shifted by this, are ``c``."""


def zeroed(size_bytes: int) -> mmap.mmap:
    """Return memory of which only the written pages are resident. Raises NoRoom."""
    try:
        memory = mmap.mmap(-1, size_bytes, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    except OSError as error:
        raise NoRoom("the column cache cannot map its memory", private=str(error)) from error
    with suppress(AttributeError, OSError):  # a huge page would take memory for absent chunks
        memory.madvise(mmap.MADV_NOHUGEPAGE)
    return memory


class Pages:
    """``extents`` has the extent of each saved chunk, and grows with :meth:`save`."""

    def __init__(
        self,
        file: DataFile,
        dtypes: Sequence[Any],
        base_end: int,
        capacity: int,
        extents: dict[int, Extent],
    ) -> None:
        sizes = [
            -(-capacity * np.dtype(it).itemsize // mmap.PAGESIZE) * mmap.PAGESIZE for it in dtypes
        ]
        *self._offsets, size = accumulate(sizes, initial=0)
        self._memory = zeroed(size)
        self.arrays: Final[list[Array]] = [
            np.frombuffer(self._memory, dtype, capacity, offset)
            for dtype, offset in zip(dtypes, self._offsets, strict=True)
        ]
        """An absent chunk reads as zeros here."""
        self.extents: Final = extents
        self.absent = len(extents)
        """The number of saved chunks that are not resident."""
        self.size_bytes = 0
        """The size of those that are."""
        self._file = file
        self._base_end = base_end
        self._is_saved = np.zeros((capacity >> CHUNK_BITS) + 1, np.bool_)
        self._is_saved[list(extents)] = True
        self._is_absent = self._is_saved.copy()
        self._pins = np.zeros(len(self._is_saved), np.int32)

    def rows_of(self, chunk: int) -> slice:
        return slice(max(chunk << CHUNK_BITS, 1), min(chunk + 1 << CHUNK_BITS, self._base_end))

    def chunks_of(self, rows: Array) -> Array:
        """Return the distinct chunks of ``rows``, in order."""
        is_used = np.zeros(len(self._is_saved), np.bool_)
        if len(rows) and (rows.min() == 0 or rows.max() >= self._base_end):
            rows = rows[(rows > 0) & (rows < self._base_end)]
        is_used[rows >> CHUNK_BITS] = True
        return is_used.nonzero()[0]

    def chunks_between(self, begin: int, end: int) -> Array:
        begin, end = max(begin, 1), min(end, self._base_end)
        return np.arange(begin >> CHUNK_BITS, (end - 1 >> CHUNK_BITS) + 1 if begin < end else 0)

    def are_saved(self, rows: Array) -> Array:
        are_saved: Array = self._is_saved.take(rows >> CHUNK_BITS) & (rows < self._base_end)
        return are_saved

    def has(self, rows: Array) -> bool:
        """Return True if ``rows`` are resident."""
        if not self.absent or not rows.size:
            return True
        low, high = int(rows.min()) >> CHUNK_BITS, int(rows.max()) >> CHUNK_BITS
        if not self._is_absent[low : high + 1].any():
            return True
        return not self._is_absent.take(self.chunks_of(rows.ravel())).any()

    # Loading.

    async def fetch(self, rows: Array) -> None:
        """Make ``rows`` resident, until the caller next yields or loads anything."""
        if not self.has(rows):
            (await self.pin(self.chunks_of(rows))).close()

    async def pin(self, chunks: Array) -> Pin:
        """Make distinct chunks resident, and keep them so. Raises CacheFailed."""
        pin = Pin(self._pins, chunks)
        try:
            if missing := chunks[self._is_absent.take(chunks)].tolist():
                extents, order = [self.extents[it] for it in missing], iter(missing)
                self._file.budget.make_room(sum(it.size for it in extents))
                async for content in self._file.read(extents):
                    self._install(next(order), content)
        except BaseException:
            pin.close()
            raise
        return pin

    def require(self, chunks: Array) -> None:
        """Make chunks resident at once."""
        for chunk in chunks[self._is_absent.take(chunks)].tolist():
            self._install(chunk, self._file.read_now(self.extents[chunk]))

    def _install(self, chunk: int, content: bytes) -> None:
        if self._is_absent[chunk]:  # or another reader was faster
            rows, offset = self.rows_of(chunk), 0
            for array in self.arrays:
                array[rows] = part = np.frombuffer(content, array.dtype, len(array[rows]), offset)
                offset += part.nbytes
            self._is_absent[chunk] = False
            self.absent -= 1
            self.size_bytes += len(content)

    # Saving and evicting.

    def content(self, chunk: int) -> bytes:
        return b"".join(array[self.rows_of(chunk)].tobytes() for array in self.arrays)

    def save(self, chunk: int, extent: Extent) -> None:
        """Note that ``extent`` has the :meth:`content` of a chunk, which never changes again."""
        self.extents[chunk], self._is_saved[chunk] = extent, True
        self.size_bytes += extent.size

    def evict(self, wanted_bytes: int) -> int:
        """Return the bytes freed. The last chunks go first, so a repeated scan finds the others."""
        if wanted_bytes <= 0 or not self.size_bytes:
            return 0
        freed = 0
        for chunk in (self._is_saved & ~self._is_absent & (self._pins == 0)).nonzero()[0][::-1]:
            if freed >= wanted_bytes:
                break
            self._release(self.rows_of(int(chunk)))
            self._is_absent[chunk] = True
            self.absent += 1
            freed += self.extents[int(chunk)].size
        self.size_bytes -= freed
        return freed

    def _release(self, rows: slice) -> None:
        """Give back the pages that hold nothing but ``rows``. Their other rows would be lost."""
        for array, offset in zip(self.arrays, self._offsets, strict=True):
            begin = -(-rows.start * array.itemsize // mmap.PAGESIZE) * mmap.PAGESIZE
            end = rows.stop * array.itemsize // mmap.PAGESIZE * mmap.PAGESIZE
            if begin < end:
                self._memory.madvise(mmap.MADV_DONTNEED, offset + begin, end - begin)
            else:
                array[rows] = 0


class Pin:
    """Keeps chunks resident until it is closed or dropped. Their pages count their size."""

    size_bytes: Final = 0

    def __init__(self, pins: Array, chunks: Array) -> None:
        self._pins = pins
        self._chunks = chunks
        pins[chunks] += 1

    def __del__(self) -> None:
        self.close()

    def close(self) -> None:
        self._pins[self._chunks] -= 1
        self._chunks = self._chunks[:0]


class Paged:
    """One array of some pages, for reading."""

    __slots__ = ("_array", "_pages")

    def __init__(self, pages: Pages, index: int) -> None:
        self._pages = pages
        self._array = pages.arrays[index]

    def take(self, rows: Array) -> Array:
        pages = self._pages
        if pages.absent and not pages.has(rows):
            pages.require(pages.chunks_of(rows.ravel()))
        return self._array.take(rows)

    def between(self, begin: int, end: int) -> Array:
        """Return a range without copying it. It is valid only while its chunks are resident."""
        if self._pages.absent:
            self._pages.require(self._pages.chunks_between(begin, end))
        return self._array[begin:end]

    def item(self, row: int) -> int:
        return int(self.between(row, row + 1)[0])


class PagesWriter:
    """Writes the chunks of arrays whose rows arrive in order, from row 1."""

    def __init__(self, appender: Appender, dtypes: Sequence[Any]) -> None:
        self.extents: Final[dict[int, Extent]] = {}
        self._appender = appender
        self._rest: list[Array] = [np.zeros(0, it) for it in dtypes]

    async def add(self, *arrays: Array) -> None:
        self._rest = [
            np.concatenate([rest, array.astype(rest.dtype, copy=False)])
            for rest, array in zip(self._rest, arrays, strict=True)
        ]
        while len(self._rest[0]) >= (count := (1 << CHUNK_BITS) - (not self.extents)):
            await self._write(count)

    async def finish(self) -> dict[int, Extent]:
        if count := len(self._rest[0]):
            await self._write(count)
        return self.extents

    async def _write(self, count: int) -> None:
        content = b"".join(it[:count].tobytes() for it in self._rest)
        self._rest = [it[count:] for it in self._rest]
        self.extents[len(self.extents)] = await self._appender.add(content)
