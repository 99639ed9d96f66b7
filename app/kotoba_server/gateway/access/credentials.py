"""Credentials: an API key, a token or a password, as a client has presented it."""

from base64 import b64decode
from collections.abc import Iterable
from functools import lru_cache
from hashlib import sha256
from typing import Final

from cluster_core.common.types import Digest
from kotoba_server.client_settings import TOKEN_BYTES_MAX

__all__ = ["AUTHORIZATION_BYTES_MAX", "Credentials", "credentials_in", "digest_of"]

AUTHORIZATION_BYTES_MAX: Final = TOKEN_BYTES_MAX * 3 // 2
"""Fits the longest name with a token as its password, in Base64."""
_NAME_LENGTH_MAX: Final = 64


def digest_of(key: str | bytes) -> Digest:
    """Return the SHA-256 of a key; the cluster stores only this."""
    return sha256(key.encode() if isinstance(key, str) else key).digest()


class Credentials:
    """A secret with a user's ``name``, or a bearer's secret without one."""

    def __init__(self, name: str | None, secret: str) -> None:
        self.name: Final = name and name[: _NAME_LENGTH_MAX + 1]  # a longer name stays invalid
        self.secret: Final = secret
        self.digest: Final = digest_of(secret.strip())


def credentials_in(headers: Iterable[tuple[bytes, bytes]]) -> Credentials | None:
    """Parse the Authorization header. Return None unless there is exactly one, and it is valid."""
    given = None
    for name, value in headers:
        if name == b"authorization":
            given = value if given is None else b""
    if not given or len(given) > AUTHORIZATION_BYTES_MAX:
        return None
    return _bearer(given) if given[:7].lower() in (b"bearer ", b"bearer") else _basic(given)


@lru_cache(maxsize=256)
def _bearer(authorization: bytes) -> Credentials:
    """Clients repeat their key, so the cache saves 1 µs a request."""
    return Credentials(None, authorization[7:].decode(errors="replace"))


def _basic(authorization: bytes) -> Credentials | None:
    """RFC 7617."""
    try:
        name, password = b64decode(authorization[6:].strip(), validate=True).decode().split(":", 1)
    except ValueError:
        return None
    return Credentials(name, password) if authorization[:6].lower() == b"basic " else None
