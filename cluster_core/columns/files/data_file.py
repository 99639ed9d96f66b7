"""Data file of a generation: an append-only sequence of checksummed *extents*.

Every read copies an extent out of the file and verifies it. The file is not mapped, because a
mapping of a file that is truncated or unreadable kills the process, and a page fault on it stops
the event loop. Damage is therefore an exception, whenever it happens.

Extents that are used as they are, such as records, are kept as *blocks* in an LRU cache.
"""

from collections import OrderedDict
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from functools import partial
from itertools import accumulate
from typing import Final, NamedTuple, Protocol
from zlib import crc32

import numpy as np

from cluster_core.columns.files.folder import File, Folder
from cluster_core.columns.primitives.arrays import Array
from cluster_core.errors import Overloaded, Unavailable

__all__ = [
    "Appender",
    "Budget",
    "CacheFailed",
    "DataFile",
    "DiskFull",
    "Extent",
    "NoRoom",
    "SavedArray",
    "TooManyRows",
]

TRANSFER_BYTES: Final = 2 << 20
"""The event loop checks and copies this much in one turn, which takes about 3 ms."""
_ARRAY_EXTENT_BYTES: Final = 1 << 20


class CacheFailed(Unavailable):
    """The column cache cannot go on serving a statement, which then reads the store."""


class NoRoom(CacheFailed):
    """The memory or the disk has no room for the column cache."""


class DiskFull(NoRoom):
    """The disk refuses a file of the column cache, or must keep its space for the store."""


class TooManyRows(CacheFailed):
    """The graph has more entities than the column cache can number."""


class Extent(NamedTuple):
    offset: int
    size: int
    checksum: int


class SavedArray(NamedTuple):
    dtype: str
    extents: list[Extent]


class Budget(Protocol):
    """The memory and the disk space that all generations of a server share."""

    @property
    def bytes_max(self) -> int:
        """The limit of the cache's memory."""

    @property
    def disk_reserve_bytes(self) -> int:
        """The disk space that the files must leave free."""

    def make_room(self, size_bytes: int) -> None:
        """Evict so that ``size_bytes`` more fit. Raises NoRoom."""

    def refusal(self) -> Overloaded:
        """Return the error for a statement that cannot go on after NoRoom."""

    def count_read(self, size_bytes: int, *, is_repeated: bool) -> None: ...

    def count_fallback(self) -> None:
        """Count a statement that had the cache, and then read the store."""

    def settle(self) -> None:
        """Evict what exceeds the limit, now that a statement no longer holds it."""


class DataFile:
    """``end`` is the offset of the next extent. Bytes that lie beyond it are overwritten."""

    def __init__(self, folder: Folder, name: str, file: File, budget: Budget, end: int = 0) -> None:
        self.name: Final = name
        self.budget: Final = budget
        self.end = end
        self.end_max = 1 << 62
        self.is_damaged = False
        self.is_full = False
        """True if the last write was refused."""
        self.block_bytes = 0
        self._folder = folder
        self._file = file
        self._blocks: OrderedDict[int, bytes] = OrderedDict()
        self._read_before: set[int] = set()

    @classmethod
    async def create(cls, folder: Folder, name: str, budget: Budget) -> DataFile:
        try:
            return cls(folder, name, await folder.writing(partial(folder.create, name)), budget)
        except OSError as error:
            raise DiskFull("the column cache cannot create its file", private=str(error)) from error

    # Writing.

    async def append(self, parts: Sequence[bytes]) -> list[Extent]:
        """Write each part as an extent. Raises NoRoom."""
        offsets = list(accumulate(map(len, parts), initial=self.end))
        extents = list(map(Extent, offsets, map(len, parts), map(crc32, parts)))
        try:
            if offsets[-1] > self.end_max:
                raise OSError("the file has reached its limit")
            self.end = offsets[-1]
            await self._folder.writing(partial(self._write, offsets[0], b"".join(parts)))
        except OSError as error:
            self.is_full = True
            if self.end == offsets[-1]:
                self.end = offsets[0]
            raise DiskFull("the column cache cannot write its file", private=str(error)) from error
        self.is_full = False
        return extents

    def _write(self, offset: int, data: bytes) -> None:
        if self._folder.free_bytes() - len(data) < self.budget.disk_reserve_bytes:
            raise OSError("the disk has too little free space")
        self._file.write(offset, data)

    def sync(self) -> None:
        """Make the extents durable. This blocks."""
        self._file.sync()

    async def is_removed(self) -> bool:
        """Return True if the file has been deleted. It can still be read, but not reopened."""
        return await self._folder.reading(self._file.is_removed)

    async def save(self, arrays: Iterable[Array]) -> list[SavedArray]:
        """Write arrays of one dimension, which must not change meanwhile. Raises NoRoom."""
        saved = []
        for array in arrays:
            step, extents = _ARRAY_EXTENT_BYTES // array.itemsize, []
            for begin in range(0, len(array), step):
                extents += await self.append([array[begin : begin + step].tobytes()])
            saved.append(SavedArray(array.dtype.str, extents))
        return saved

    # Reading. All of it raises CacheFailed.

    async def read(self, extents: Sequence[Extent]) -> AsyncGenerator[bytes]:
        """Yield the content of each extent. The caller makes room for what it keeps."""
        for some in _transfers(extents):
            contents = await self._folder.reading(partial(self._contents, some))
            for extent, content in zip(some, contents, strict=True):
                yield self._verified(extent, content)

    async def consume(self, extents: Sequence[Extent]) -> AsyncGenerator[bytes]:
        """Like :meth:`read` for the last time, which frees the disk space of the extents."""
        for transfer in _transfers(extents):
            contents = [content async for content in self.read(transfer)]
            await self._folder.writing(partial(self._discard, transfer))
            for content in contents:
                yield content

    def _discard(self, extents: list[Extent]) -> None:
        for offset, size, _ in extents:
            self._file.discard(offset, size)

    def read_now(self, extent: Extent) -> bytes:
        """Return the content of an extent, although the event loop may have to wait for it."""
        return self._verified(extent, self._contents([extent])[0])

    def _contents(self, extents: list[Extent]) -> list[bytes]:
        """Adjacent extents share a system call. An unreadable extent comes back empty."""
        begin, end = extents[0].offset, extents[-1].offset + extents[-1].size
        try:
            if list(accumulate((it.size for it in extents[:-1]), initial=begin)) != [
                it.offset for it in extents
            ]:
                return [self._file.read(offset, size) for offset, size, _ in extents]
            joined = self._file.read(begin, end - begin)
        except OSError:
            return [b""] * len(extents)
        return [joined[offset - begin : offset - begin + size] for offset, size, _ in extents]

    def _verified(self, extent: Extent, content: bytes) -> bytes:
        if len(content) != extent.size or crc32(content) != extent.checksum:
            self.is_damaged = True
            raise CacheFailed(f"the column cache's file {self.name} is damaged")
        self.budget.count_read(extent.size, is_repeated=extent.offset in self._read_before)
        self._read_before.add(extent.offset)
        return content

    async def load(self, saved: Sequence[SavedArray]) -> list[Array]:
        arrays = []
        self.budget.make_room(sum(it.size for _, extents in saved for it in extents))
        for dtype, extents in saved:
            content, end = np.empty(sum(it.size for it in extents), np.uint8), 0
            async for part in self.read(extents):
                content[end : (end := end + len(part))] = np.frombuffer(part, np.uint8)
            arrays.append(content.view(dtype))
        return arrays

    # Blocks.

    def cached(self, extent: Extent) -> bytes | None:
        if (block := self._blocks.get(extent.offset)) is not None:
            self._blocks.move_to_end(extent.offset)
        return block

    async def blocks(self, extents: Sequence[Extent]) -> list[bytes]:
        """Return the contents of a few distinct extents, through the cache."""
        found = list(map(self.cached, extents))
        if missing := [at for at, block in enumerate(found) if block is None]:
            wanted, places = [extents[at] for at in missing], iter(missing)
            self.budget.make_room(sum(it.size for it in wanted))
            async for block in self.read(wanted):
                found[at := next(places)] = block
                self.keep(extents[at], block)
        return found  # type: ignore[return-value]

    def keep(self, extent: Extent, block: bytes) -> None:
        self.block_bytes += len(block) - len(self._blocks.get(extent.offset, b""))
        self._blocks[extent.offset] = block

    def evict(self, wanted_bytes: int) -> int:
        """Drop the least recently used blocks. Return the bytes freed."""
        freed = 0
        while freed < wanted_bytes and self._blocks:
            freed += len(self._blocks.popitem(last=False)[1])
        self.block_bytes -= freed
        return freed


def _transfers(extents: Sequence[Extent]) -> Iterator[list[Extent]]:
    some, size = list[Extent](), 0
    for extent in extents:
        some.append(extent)
        if (size := size + extent.size) >= TRANSFER_BYTES:
            yield some
            some, size = [], 0
    if some:
        yield some


class Appender:
    """Joins small extents into large writes. Nothing else may append to the file meanwhile."""

    def __init__(self, file: DataFile) -> None:
        self.file: Final = file
        self._parts: list[bytes] = []
        self._size = 0

    async def add(self, part: bytes) -> Extent:
        """The extent can be read after the next :meth:`flush`. Raises NoRoom."""
        extent = Extent(self.file.end + self._size, len(part), crc32(part))
        self._parts.append(part)
        self._size += len(part)
        if self._size >= TRANSFER_BYTES:
            await self.flush()
        return extent

    async def flush(self) -> None:
        parts, self._parts, self._size = self._parts, [], 0
        if parts:
            await self.file.append(parts)
