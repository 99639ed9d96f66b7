"""Decompression of gzip and zip files, which are recognized by their first bytes.

A decompression bomb is refused by its ratio, before most of its content is parsed.
"""

import gzip
import io
import zipfile
import zlib
from collections import deque
from pathlib import PurePosixPath
from typing import Any, Final, cast

from cluster_core.files.errors import Unreadable

__all__ = ["BUFFER_BYTES", "MAGIC_BYTES", "READ_ERRORS", "Stream", "move_into", "unpacked"]

type Stream = io.BufferedReader[Any]

BUFFER_BYTES: Final = 16 << 10
MAGIC_BYTES: Final = 4
"""The first read of a stream must return this many bytes, unless the file is shorter."""
READ_ERRORS: Final = (OSError, EOFError, zlib.error, zipfile.BadZipFile)
RATIO_MAX: Final = 200
"""Real tables seldom compress better than 50 to 1. Deflate reaches 1,032 to 1."""
ANY_RATIO_BYTES: Final = 16 << 20
"""Content up to this size is accepted with any ratio."""
_PACKED_PIECE_BYTES: Final = 2 << 10
"""Compressed input is counted in small steps, so that the ratio is known early."""
_READ_AHEAD_BYTES: Final = 12 << 10
"""Input that the gzip module may have read but not yet unpacked."""


def unpacked(raw: Stream, *, refuse_bombs: bool) -> Stream:
    """Return the content of ``raw``, which the caller still has to close. Raises Unreadable."""
    try:
        magic = raw.peek(MAGIC_BYTES)
        if magic.startswith(b"\x1f\x8b"):
            if refuse_bombs:
                return io.BufferedReader(_GuardedGzip(raw), BUFFER_BYTES)
            return cast("Stream", gzip.GzipFile(fileobj=raw))
        if magic.startswith((b"PK\x03\x04", b"PK\x05\x06")):
            return io.BufferedReader(_zip_member(raw, refuse_bombs), BUFFER_BYTES)
    except (*READ_ERRORS, NotImplementedError, ValueError) as error:
        raise Unreadable(f"cannot be unpacked: {error}") from None
    return raw


def _require_no_bomb(packed_bytes: int, content_bytes: int) -> None:
    if content_bytes > max(ANY_RATIO_BYTES, RATIO_MAX * packed_bytes):
        raise Unreadable(
            f"it unpacks to more than {RATIO_MAX} times its size; if that is intended, unpack it "
            "first"
        )


def _zip_member(raw: Stream, refuse_bombs: bool) -> Any:
    if not raw.seekable():
        raise Unreadable("a zip archive cannot be streamed: use gzip, or a local file")
    archive_bytes = raw.seek(0, io.SEEK_END)
    archive = zipfile.ZipFile(raw)
    members = [one for one in archive.infolist() if not one.is_dir() and not _is_metadata(one)]
    if len(members) > 1:
        members = [one for one in members if one.filename.lower().endswith(".csv")]
    if len(members) != 1:
        raise Unreadable(f"a zip archive must contain one CSV file, not {len(members)}")
    (member,) = members
    if member.flag_bits & 1:
        raise Unreadable("the zip archive is encrypted")
    # zipfile unpacks other methods without a bound on memory.
    if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise Unreadable("a zip archive must be compressed with deflate")
    if refuse_bombs:  # zipfile never returns more than the declared size
        _require_no_bomb(archive_bytes, member.file_size)
    return archive.open(member)


def _is_metadata(member: zipfile.ZipInfo) -> bool:
    """Recognize the hidden files that macOS adds to an archive."""
    return PurePosixPath(member.filename).name.startswith(".")


class _Counted(io.RawIOBase):
    def __init__(self, raw: Stream) -> None:
        self.bytes = 0
        self._raw = raw

    def read(self, size: int = -1, /) -> bytes:
        piece = self._raw.read1(min(size, _PACKED_PIECE_BYTES))
        self.bytes += len(piece)
        return piece


class _GuardedGzip(io.RawIOBase):
    """The content of a gzip stream. While its ratio is too high, it is unpacked but withheld."""

    def __init__(self, raw: Stream) -> None:
        self._packed = _Counted(raw)
        self._gzip = gzip.GzipFile(fileobj=cast("Stream", self._packed), mode="rb")
        self._pieces: deque[bytes] = deque()
        self._bytes = 0
        self._error: Exception | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        if self._error is None:
            try:
                self._unpack()
            except READ_ERRORS as error:  # it is due after the content that precedes it
                self._error = error
        if self._error is not None and not self._pieces:
            raise self._error
        return move_into(buffer, self._pieces)

    def _unpack(self) -> None:
        while not self._pieces or self._bytes > RATIO_MAX * (
            self._packed.bytes - _READ_AHEAD_BYTES
        ):
            if not (piece := self._gzip.read1(BUFFER_BYTES)):
                break
            self._pieces.append(piece)
            self._bytes += len(piece)
            _require_no_bomb(self._packed.bytes, self._bytes)


def move_into(buffer: Any, pieces: deque[bytes]) -> int:
    """Move the first piece to ``buffer``, as far as it fits, and return the number of bytes."""
    piece = pieces.popleft() if pieces else b""
    size = min(len(buffer), len(piece))
    buffer[:size] = piece[:size]
    if size < len(piece):
        pieces.appendleft(piece[size:])
    return size
