"""Authentication: identifies a request by the API key in its Authorization header."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha256
from secrets import token_urlsafe
from typing import Any, Final

from starlette.types import Scope

from cluster_core.catalog.api_keys import ApiKey
from cluster_core.common.activity import ClientInfo
from cluster_core.common.types import Digest
from kotoba_server.gateway.access.roles import Need
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Unauthorized

__all__ = ["VISITOR", "Authenticator", "client_of", "digest_of", "identity_of", "new_key"]

KEY_BYTES_MAX: Final = 256

VISITOR: Final = ApiKey("", "", "reader", b"", 0)
"""The identity of a request to a public route."""


def new_key() -> str:
    """Generate an API key of 256 random bits. Secret scanners recognize it by its prefix."""
    return f"kotoba_{token_urlsafe(32)}"


def digest_of(key: str | bytes) -> Digest:
    """Return the SHA-256 of a key; the cluster stores only this."""
    return sha256(key.encode() if isinstance(key, str) else key).digest()


def identity_of(scope: Mapping[str, Any]) -> ApiKey:
    """Return the API key of an admitted request."""
    identity: ApiKey = scope["state"]["identity"]
    return identity


class Authenticator:
    """Looks up API keys in this server's replica of the catalog.

    With ``wants_keys``, a request without a key is refused even if the cluster has no keys yet.
    """

    def __init__(self, database: Database, *, wants_keys: bool) -> None:
        self._database = database
        self._wants_keys = wants_keys

    def identify(self, scope: Scope, need: Need) -> ApiKey:
        if need.role is None:
            return VISITOR
        digest = _key_of(scope)
        identity = self._database.identify(digest, may_be_old=need.may_be_old)
        if identity is not None and (identity.id or not self._wants_keys):
            return identity
        if identity is not None:
            raise Unauthorized(
                "This cluster has no API keys yet, and other machines can reach this "
                "server. Create the first key at a server that listens on 127.0.0.1"
            )
        if digest is None:
            raise Unauthorized("An API key is needed: Authorization: Bearer <key>")
        raise Unauthorized("This API key is unknown, was revoked, or has expired")

    def lacks_key(self, scope: Scope, need: Need) -> bool:
        """Return True if a key is required and the headers contain none."""
        return (
            need.role is not None
            and _key_of(scope) is None
            and self._database.identify(None, may_be_old=need.may_be_old) is None
        )


def _key_of(scope: Scope) -> Digest | None:
    """Return the SHA-256 of the request's key, or None unless it has exactly one."""
    given = None
    for name, value in scope["headers"]:
        if name == b"authorization":
            if given is not None:
                return None
            given = value
    if given is None or len(given) > len(b"Bearer ") + KEY_BYTES_MAX:
        return None
    return _digest_in(given)


@lru_cache(maxsize=256)
def _digest_in(authorization: bytes) -> Digest | None:
    """Hash a bearer token. Clients repeat their key, so the cache saves 1 µs a request."""
    kind, _, key = authorization.partition(b" ")
    return digest_of(key.strip()) if kind.lower() == b"bearer" else None


def client_of(scope: Scope) -> ClientInfo:
    """Describe the client of an admitted request."""
    key = identity_of(scope)
    return ClientInfo(key.name, key.id, key.role == "admin", scope["type"], scope.get("client"))
