"""Bolt framing: message chunking. This module does no I/O."""

from io import BytesIO
from typing import Final, NamedTuple

from cluster_core.errors import RequestError, TooLarge
from kotoba_server.gateway.parsing.parameter_memory import SPLIT_ADVICE

__all__ = ["CHUNK_BYTES_MAX", "NOOP", "Chunks", "Version", "Violation", "chunked"]

NOOP: Final = bytes(2)
"""An empty chunk between two messages: a keep-alive."""

CHUNK_BYTES_MAX: Final = 0xFFFF
CHUNKS_AT_ONCE_MAX: Final = 1_000
"""Chunks allowed in one read without ending a message; fewer when messages must be short. Drivers
put at least 1,400 bytes in a chunk, and a read has at most 256 KiB.
"""


class Violation(RequestError):
    """A protocol violation: a malformed or out-of-order message. It ends the connection."""

    code = "invalid_request"
    status = 422


class Version(NamedTuple):
    major: int
    minor: int

    def __bytes__(self) -> bytes:
        return bytes((0, 0, self.minor, self.major))

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"


def chunked(message: bytes | bytearray) -> bytes:
    """Encode ``message`` as length-prefixed chunks followed by an empty chunk."""
    if len(message) <= CHUNK_BYTES_MAX:
        return len(message).to_bytes(2) + message + b"\0\0"
    pieces = (message[at : at + CHUNK_BYTES_MAX] for at in range(0, len(message), CHUNK_BYTES_MAX))
    return b"".join(len(piece).to_bytes(2) + piece for piece in pieces) + b"\0\0"


class Chunks:
    """Reassembles messages from chunked input."""

    def __init__(self) -> None:
        self.size = 0
        """The buffered bytes."""
        self._buffer = bytearray()
        self._message = BytesIO()
        """It hands over its buffer, where a ``bytearray`` would be copied."""

    def feed(self, data: bytes) -> None:
        self._buffer += data
        self.size += len(data)

    def next(self, bytes_max: int, setting: str | None = None) -> bytes | None:
        """Return the next message, or None if it is incomplete.

        Raises TooLarge as soon as a chunk header exceeds ``bytes_max``, and Violation for a flood
        of tiny chunks. ``setting`` names the limit.
        """
        come, message = self._buffer, self._message
        for _ in range(min(CHUNKS_AT_ONCE_MAX, 16 + bytes_max // 1_000)):
            if len(come) < 2:
                return None
            size = come[0] << 8 | come[1]
            if message.tell() + size > bytes_max:
                raise _too_large(bytes_max, setting)
            if len(come) < 2 + size:
                return None
            message.write(come[2 : 2 + size])
            del come[: 2 + size]
            self.size -= 2
            if not size and message.tell():  # an empty chunk on its own is a keep-alive
                self.size -= message.tell()
                self._message = BytesIO()
                return message.getvalue()
        raise Violation("The message has too many small chunks")


def _too_large(bytes_max: int, setting: str | None) -> TooLarge:
    detail = f"The message exceeds {bytes_max} bytes"
    if setting is None:
        return TooLarge(detail, limit=bytes_max)
    return TooLarge.beyond(setting, bytes_max, f"{detail}. {SPLIT_ADVICE}")
