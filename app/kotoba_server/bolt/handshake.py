"""Bolt handshake: version negotiation. This module does no I/O.

A client sends a magic number and four offers, and the server replies with one version. Current
drivers make their first offer a request for a *manifest*, the only way in which they reach Bolt 6.
The server then lists its versions and capabilities, and the client chooses.
"""

from typing import Final

from kotoba_server.bolt.framing import Version

__all__ = ["MAGIC", "SPOKEN", "Handshake"]

MAGIC: Final = b"\x60\x60\xb0\x17"
SPOKEN: Final = (
    *(Version(6, minor) for minor in (1, 0)),
    *(Version(5, minor) for minor in (8, 7, 6, 4, 3, 2, 1, 0)),
    *(Version(4, minor) for minor in (4, 3, 2, 1, 0)),
)
"""Supported versions, newest first. 5.5 was never released."""

_OPENING_BYTES: Final = len(MAGIC) + 4 * 4
_NO_VERSION: Final = bytes(4)
_NO_CAPABILITIES: Final = b"\0"
_MANIFEST_V1: Final = Version(0xFF, 1)
_MANIFEST: Final = b"".join(
    (bytes(_MANIFEST_V1), bytes([len(SPOKEN)]), *map(bytes, SPOKEN), _NO_CAPABILITIES)
)
_CHOICES: Final = {bytes(version) + _NO_CAPABILITIES: version for version in SPOKEN}
_CHOICE_BYTES: Final = 5


class Handshake:
    """The server's side of one negotiation. It ends with a ``version``, or ``is_refused``."""

    def __init__(self) -> None:
        self.version: Version | None = None
        self.is_refused = False
        self.has_manifest = False
        self.unread = b""
        """The input that is not consumed yet. After the handshake, the start of the messages."""

    def feed(self, data: bytes) -> bytes:
        """Consume ``data``, and return the reply, which may be empty."""
        self.unread += data
        reply = b"" if self.has_manifest else self._read_offers()
        if self.has_manifest and len(self.unread) >= _CHOICE_BYTES:
            self.version = _CHOICES.get(self._take(_CHOICE_BYTES))
            self.is_refused = self.version is None
        return reply

    def _read_offers(self) -> bytes:
        self.is_refused = not MAGIC.startswith(self.unread[: len(MAGIC)])
        if self.is_refused or len(self.unread) < _OPENING_BYTES:
            return b""
        agreed = _agree(self._take(_OPENING_BYTES)[len(MAGIC) :])
        if agreed == _MANIFEST_V1:
            self.has_manifest = True
            return _MANIFEST
        self.version, self.is_refused = agreed, agreed is None
        return _NO_VERSION if agreed is None else bytes(agreed)

    def _take(self, size: int) -> bytes:
        taken, self.unread = self.unread[:size], self.unread[size:]
        return taken


def _agree(offers: bytes) -> Version | None:
    """Return the newest supported version in the first offer that contains one.

    An offer is a version and the number of earlier minor versions that are also acceptable.
    """
    for at in range(0, len(offers), 4):
        _, earlier, minor, major = offers[at : at + 4]
        for version in (_MANIFEST_V1, *SPOKEN):
            if version.major == major and minor - earlier <= version.minor <= minor:
                return version
    return None
