"""Spool: keeps batches of rows on disk, compressed, between the two passes of a writer.

It is a queue of segment files. Each is deleted once it has been read, so the output grows into the
space that the spool frees.
"""

import tempfile
from collections import deque
from collections.abc import Iterator, Sized
from compression import zstd
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from kotoba_server.cli.exports.atomic_files import write_errors
from kotoba_server.importer.progress import Meter

__all__ = ["Spool"]

_SEGMENT_BYTES_MIN: Final = 16 << 20
_SEGMENT_SHARE: Final = 0.1
"""Segments grow with the spool, so that a terabyte needs about 100 open files."""
_LENGTH_BYTES: Final = 8


class Spool:
    """Unnamed temporary files, which disappear even if the process is killed."""

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder
        self._segments = deque[IO[bytes]]()
        self._rows = 0
        self._size = 0

    def add(self, rows: Sized) -> None:
        """Raises CommandFailed, naming the folder, which for a pipe is not that of the output."""
        packed = zstd.compress(msgspec.msgpack.encode(rows), 1)
        segments, limit = self._segments, max(_SEGMENT_BYTES_MIN, self._size * _SEGMENT_SHARE)
        with write_errors(f"a temporary file in {self._folder or tempfile.gettempdir()}"):
            if not segments or segments[-1].tell() >= limit:
                segments.append(tempfile.TemporaryFile(dir=self._folder))  # noqa: SIM115
            segments[-1].write(len(packed).to_bytes(_LENGTH_BYTES) + packed)
            segments[-1].flush()
        self._rows += len(rows)
        self._size += len(packed)

    def peek(self) -> Iterator[Any]:
        """Yield the batches, and keep them. None may be added afterwards."""
        for segment in self._segments:
            yield from _batches_in(segment, list)

    def batches(self, meter: Meter, phase: str, batch_type: type[Sized] = list) -> Iterator[Any]:
        """Remove and yield the batches as they were added, and show the progress."""
        meter.begin(phase, self._rows)
        while self._segments:
            with self._segments[0] as segment:
                for rows in _batches_in(segment, batch_type):
                    yield rows
                    meter.advance(meter.rows + len(rows), len(rows))
            self._segments.popleft()

    def close(self) -> None:
        for segment in self._segments:
            with suppress(OSError):  # closing repeats a write that has failed
                segment.close()


def _batches_in(segment: IO[bytes], batch_type: type[Sized]) -> Iterator[Sized]:
    segment.seek(0)
    while length := int.from_bytes(segment.read(_LENGTH_BYTES)):
        yield msgspec.msgpack.decode(zstd.decompress(segment.read(length)), type=batch_type)
