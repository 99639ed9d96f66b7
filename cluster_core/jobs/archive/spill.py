"""Hash partitioning of fixed-size records, which spills to a temporary file."""

import os
import shutil
import tempfile
from compression import zstd
from contextlib import suppress
from itertools import pairwise
from typing import IO, Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

__all__ = ["Buckets", "Records"]

BUFFER_BYTES: Final = 32 << 20

FREE_BYTES_MIN: Final = 2 << 30
"""Spilling leaves this much free, since a server may share the disk."""

_LEVEL: Final = -1

Records: TypeAlias = NDArray[np.void]


class _Extent(NamedTuple):
    size: int
    offset: int


class Buckets:
    """Groups records by their field ``key`` modulo ``count``, and keeps their order.

    Chunks for which the temporary folder has no room stay in memory. The file has no name, so it
    disappears however the process ends.
    """

    def __init__(self, dtype: np.dtype[np.void], count: int) -> None:
        self.count = count
        self._dtype = dtype
        self._buffer = bytearray()
        self._chunks: list[list[bytes | _Extent]] = [[] for _ in range(count)]
        self._file: IO[bytes] | None = None

    def add(self, records: Records) -> None:
        self._buffer += records.tobytes()
        if len(self._buffer) >= BUFFER_BYTES:
            self._distribute(spills=True)

    def read(self, bucket: int) -> Records:
        if self._buffer:
            self._distribute(spills=False)
        width = self._dtype.itemsize
        chunks = (zstd.decompress(self._loaded(chunk)) for chunk in self._chunks[bucket])
        rows = (np.frombuffer(chunk, np.uint8).reshape(width, -1).T.copy() for chunk in chunks)
        return np.frombuffer(b"".join(part.data for part in rows), self._dtype)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    def _distribute(self, *, spills: bool) -> None:
        buffer, self._buffer = self._buffer, bytearray()
        buckets = np.frombuffer(buffer, self._dtype)["key"] % self.count
        order = buckets.argsort(kind="stable")
        bounds = buckets[order].searchsorted(np.arange(self.count + 1, dtype=np.uint64))
        rows = np.frombuffer(buffer, np.uint8).reshape(-1, self._dtype.itemsize)
        for chunks, (begin, end) in zip(self._chunks, pairwise(bounds), strict=True):
            if begin < end:
                # Transposed, the bytes that rarely vary take next to no space.
                chunk = zstd.compress(rows[order[begin:end]].T.copy().tobytes(), _LEVEL)
                chunks.append(self._spilled(chunk) if spills else chunk)

    def _spilled(self, chunk: bytes) -> bytes | _Extent:
        with suppress(OSError):
            if shutil.disk_usage(tempfile.gettempdir()).free >= FREE_BYTES_MIN:
                self._file = self._file or tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
                offset = self._file.seek(0, os.SEEK_END)
                if self._file.write(chunk) == len(chunk):
                    return _Extent(len(chunk), offset)
        return chunk

    def _loaded(self, chunk: bytes | _Extent) -> bytes:
        if isinstance(chunk, bytes):
            return chunk
        assert self._file is not None
        self._file.seek(chunk.offset)
        return self._file.read(chunk.size)
