"""Framing of peer streams: a 4-byte big-endian length, then the frame.

This module does no I/O. An empty frame is a keep-alive and is not delivered.
"""

from typing import Final

from cluster_core.errors import TooLarge

__all__ = ["FRAME_BYTES_MAX", "KEEP_ALIVE", "FrameReader", "frame_header"]

FRAME_BYTES_MAX: Final = 64 << 20
"""Four times the largest client request body, which leaves room for its envelope."""

KEEP_ALIVE: Final = b""

_HEADER: Final = 4


def frame_header(frame: bytes) -> bytes:
    """Return the length prefix of ``frame``."""
    return len(frame).to_bytes(_HEADER, "big")


class FrameReader:
    """Splits a sequence of chunks into frames. A frame may span many chunks."""

    __slots__ = ("_held", "_missing")

    def __init__(self) -> None:
        self._held: list[bytes] = []
        self._missing = 0
        # Chunks are held until there are `_missing` more bytes, then joined once: a frame of 5 MB
        # in chunks of 64 KiB costs one copy and not eighty.

    def feed(self, chunk: bytes) -> list[bytes]:
        """Return the frames that ``chunk`` completes. After TooLarge the reader is unusable."""
        if self._held:
            self._held.append(chunk)
            if len(chunk) < self._missing:
                self._missing -= len(chunk)
                return []
            chunk = b"".join(self._held)
            self._held.clear()
        return self._cut(chunk)

    def _cut(self, chunk: bytes) -> list[bytes]:
        frames: list[bytes] = []
        begin, end = 0, len(chunk)
        missing = 0
        while begin < end:
            body = begin + _HEADER
            if body > end:
                missing = body - end
                break
            length = int.from_bytes(chunk[begin:body], "big")
            if length > FRAME_BYTES_MAX:
                raise TooLarge(
                    f"a frame of {length} bytes; the most is {FRAME_BYTES_MAX}",
                    limit=FRAME_BYTES_MAX,
                )
            if body + length > end:
                missing = body + length - end
                break
            if length:
                frames.append(chunk[body : body + length])
            begin = body + length
        if missing:
            self._held.append(chunk[begin:])
            self._missing = missing
        return frames
