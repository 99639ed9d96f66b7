"""Authentication: identifies a request by the API key in its Authorization header."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha256
from secrets import token_urlsafe
from typing import Any, Final

from starlette.types import Scope

from cluster_core.catalog.api_keys import ApiKey
from cluster_core.common.types import Digest
from kotoba_server.gateway.access.roles import Need
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Unauthorized

__all__ = ["VISITOR", "Authenticator", "digest_of", "identity_of", "new_key"]

KEY_BYTES_MAX: Final = 256

VISITOR: Final = ApiKey("", "", "reader", b"", 0)
"""Who asks for what is open to everybody."""


def new_key() -> str:
    """256 random bits as text; programs that look for secrets in files know them by the prefix."""
    return f"kotoba_{token_urlsafe(32)}"


def digest_of(key: str | bytes) -> Digest:
    """What the cluster keeps of a key."""
    return sha256(key.encode() if isinstance(key, str) else key).digest()


def identity_of(scope: Mapping[str, Any]) -> ApiKey:
    """Whose request this is."""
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
                "This cluster has no API keys yet, and other machines reach this node: make the "
                "first key at a node that listens on 127.0.0.1"
            )
        if digest is None:
            raise Unauthorized("An API key is needed: Authorization: Bearer <key>")
        raise Unauthorized("This API key is unknown, was revoked, or has expired")

    def lacks_key(self, scope: Scope, need: Need) -> bool:
        """Whether a key is needed, and the request has none in its headers."""
        return (
            need.role is not None
            and _key_of(scope) is None
            and self._database.identify(None, may_be_old=need.may_be_old) is None
        )


def _key_of(scope: Scope) -> Digest | None:
    """SHA-256 of the key that the request comes with; None for none, or for two of them."""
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
    """Clients come with the same key again and again; remembering its hash saves 1 µs."""
    kind, _, key = authorization.partition(b" ")
    return digest_of(key.strip()) if kind.lower() == b"bearer" else None
