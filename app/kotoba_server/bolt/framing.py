"""What is around the messages: the handshake that agrees on a version, and chunks. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

from cluster_core.errors import RequestError, TooLarge

__all__ = [
    "HANDSHAKE_BYTES",
    "MAGIC",
    "NOOP",
    "NO_VERSION",
    "Chunks",
    "Version",
    "Violation",
    "agree",
    "chunked",
]

MAGIC: Final = b"\x60\x60\xb0\x17"
HANDSHAKE_BYTES: Final = 20
"""The magic, and four offers."""
NO_VERSION: Final = bytes(4)
NOOP: Final = bytes(2)
"""An empty chunk between two messages: a keep-alive."""

CHUNK_BYTES_MAX: Final = 0xFFFF
CHUNKS_AT_ONCE_MAX: Final = 1_000
"""That may have come together and end no message. Drivers fill theirs with 1,400 bytes or more, and
one read has 256 KiB at most. Where messages must be short it is fewer."""


class Violation(RequestError):
    """The client does not speak Bolt, or not in its order: the connection ends."""

    code = "invalid_request"
    status = 422


class Version(NamedTuple):
    major: int
    minor: int

    def __bytes__(self) -> bytes:
        return bytes((0, 0, self.minor, self.major))


SPOKEN: Final = tuple(Version(5, minor) for minor in (8, 7, 6, 4, 3, 2, 1, 0))
"""The newest first. No server has ever spoken 5.5. Drivers that know 6 offer these too."""


def agree(offers: bytes) -> Version | None:
    """The newest version of the first offer that has one of ours. An offer is a version, and how
    many minor ones before it will do as well."""
    for at in range(0, len(offers), 4):
        _, earlier, minor, major = offers[at : at + 4]
        for version in SPOKEN:
            if version.major == major and minor - earlier <= version.minor <= minor:
                return version
    return None


def chunked(message: bytes | bytearray) -> bytes:
    """``message`` as it travels: pieces behind their lengths, and an empty one."""
    if len(message) <= CHUNK_BYTES_MAX:
        return len(message).to_bytes(2) + message + b"\0\0"
    pieces = (message[at : at + CHUNK_BYTES_MAX] for at in range(0, len(message), CHUNK_BYTES_MAX))
    return b"".join(len(piece).to_bytes(2) + piece for piece in pieces) + b"\0\0"


class Chunks:
    """Makes messages of the bytes that come."""

    def __init__(self) -> None:
        self._come = bytearray()
        self._message = bytearray()

    def feed(self, data: bytes) -> None:
        self._come += data

    def __len__(self) -> int:
        """Bytes that are in no whole message yet."""
        return len(self._come) + len(self._message)

    def next(self, bytes_max: int) -> bytes | None:
        """The next message; None until all of it has come. Raises TooLarge as soon as a chunk says
        that it will be longer than ``bytes_max``, and Violation for a flood of tiny ones."""
        come, message = self._come, self._message
        for _ in range(min(CHUNKS_AT_ONCE_MAX, 16 + bytes_max // 1_000)):
            if len(come) < 2:
                return None
            size = come[0] << 8 | come[1]
            if len(message) + size > bytes_max:
                raise TooLarge(f"A message may have {bytes_max} bytes here", limit=bytes_max)
            if len(come) < 2 + size:
                return None
            message += come[2 : 2 + size]
            del come[: 2 + size]
            if not size and message:  # an empty one by itself is a sign of life
                self._message = bytearray()
                return bytes(message)
        raise Violation("The chunks of a message must be larger")
