"""Authentication: identifies a request by the API key or password in its Authorization header.

A password is first tried as an API key, whatever the name. Only checking a user's password has to
wait. Its result is kept as ``scope["state"]["login"]``, which later checks renew.

A 401 never offers Basic, so a browser neither prompts for a password nor remembers one.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from functools import lru_cache, partial
from hashlib import sha256
from secrets import token_urlsafe
from typing import Any, Final

from starlette.types import Scope

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Principal
from cluster_core.common.types import Digest
from kotoba_server.gateway.access.roles import Need
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, Unauthorized

__all__ = [
    "VISITOR",
    "Authenticator",
    "PasswordUnchecked",
    "basic_authorization",
    "client_of",
    "digest_of",
    "identity_of",
    "new_key",
]

KEY_BYTES_MAX: Final = 256
AUTHORIZATION_BYTES_MAX: Final = 2_000
"""Fits the longest name and password, in UTF-8 and Base64."""
_NAME_LENGTH_MAX: Final = 64
_WRONG_PASSWORD: Final = "The user name, password or API key is wrong, or the user is suspended"

VISITOR: Final = Principal("", "")
"""The identity of a request to a public route."""


def new_key() -> str:
    """Generate an API key of 256 random bits. Secret scanners recognize it by its prefix."""
    return f"kotoba_{token_urlsafe(32)}"


def digest_of(key: str | bytes) -> Digest:
    """Return the SHA-256 of a key; the cluster stores only this."""
    return sha256(key.encode() if isinstance(key, str) else key).digest()


def basic_authorization(name: str, password: str) -> bytes:
    """Return the Authorization header for a name and password that arrived in another way."""
    name = name[: _NAME_LENGTH_MAX + 1].replace(":", " ")  # invalid before, and invalid after
    return b"Basic " + b64encode(f"{name}:{password}".encode())


def identity_of(scope: Mapping[str, Any]) -> Principal:
    """Return the principal of an admitted request, as of its latest check."""
    identity: Principal = scope["state"]["identity"]
    return identity


class PasswordUnchecked(Unauthorized):
    """The request has a password, and can be admitted only after :meth:`Authenticator.log_in`."""


class Authenticator:
    """Looks up keys and users in this server's replica of the catalog.

    With ``wants_keys``, every request is refused while the cluster is open.
    """

    def __init__(self, database: Database, *, wants_keys: bool) -> None:
        self._database = database
        self._wants_keys = wants_keys

    def identify(self, scope: Scope, need: Need) -> Principal:
        """Return the request's principal without hashing a password. Raises Unauthorized."""
        if need.role is None:
            return VISITOR
        if (login := scope["state"].get("login")) is not None:
            identity = self._database.renew_login(login, may_be_old=need.may_be_old)
            if identity is None:
                raise Unauthorized("This user was dropped or suspended, or has a new password")
            return identity
        authorization = _authorization_of(scope)
        digest = _bearer_digest(authorization) if authorization[:6].lower() == b"bearer" else None
        identity = self._database.authenticate_key(digest, may_be_old=need.may_be_old)
        if identity is not None and (identity.id or not self._wants_keys):
            return identity
        if identity is not None:
            raise Unauthorized(
                "This cluster has no API keys yet, nor users, and other machines can reach this "
                "server. Create the first one at a server that listens on 127.0.0.1"
            )
        if digest is not None:
            raise Unauthorized("This API key is unknown, was revoked, or has expired")
        if (basic := _basic_credentials(authorization)) is None:
            raise Unauthorized("An API key or a password is needed in the Authorization header")
        self._require_own_page(scope)
        digest = digest_of(basic[1].strip())
        identity = self._database.authenticate_key(digest, may_be_old=need.may_be_old)
        if identity is None:
            raise PasswordUnchecked(_WRONG_PASSWORD)
        return identity

    async def log_in(self, scope: Scope, need: Need) -> None:
        """Check the request's password. Raises Unauthorized, LoginThrottled or Overloaded."""
        basic = _basic_credentials(_authorization_of(scope))
        assert basic is not None
        host = (scope.get("client") or ("",))[0]
        login = await self._database.log_in(*basic, host=host, may_be_old=need.may_be_old)
        if login is None:
            raise Unauthorized(_WRONG_PASSWORD)
        scope["state"]["login"] = login

    def lacks_key(self, scope: Scope, need: Need) -> bool:
        """Return True if credentials are required and the headers contain none."""
        return (
            need.role is not None
            and not _authorization_of(scope).lower().startswith((b"bearer", b"basic"))
            and self._database.authenticate_key(None, may_be_old=need.may_be_old) is None
        )

    def _require_own_page(self, scope: Scope) -> None:
        """Refuse Basic credentials from another origin, to which a browser may have added them.

        The origin checks alone would admit a page on another port of this host.
        """
        headers = dict(scope["headers"])
        origin = headers.get(b"origin")
        if origin is None or headers.get(b"sec-fetch-site") == b"same-origin":
            return
        site = origin.partition(b"://")[2]
        if (
            site != headers.get(b"host")
            and site.decode("latin-1") not in self._database.addresses()
        ):
            raise Forbidden("A page of another origin must send an API key as a bearer token")


def _authorization_of(scope: Scope) -> bytes:
    """Return the Authorization header, or nothing unless the request has exactly one."""
    given: bytes | None = None
    for name, value in scope["headers"]:
        if name == b"authorization":
            if given is not None:
                return b""
            given = value
    return b"" if given is None or len(given) > AUTHORIZATION_BYTES_MAX else given


@lru_cache(maxsize=256)
def _bearer_digest(authorization: bytes) -> Digest | None:
    """Hash a bearer token. Clients repeat their key, so the cache saves 1 µs a request."""
    kind, _, key = authorization.partition(b" ")
    return digest_of(key.strip()) if len(kind) == 6 and len(key) <= KEY_BYTES_MAX else None


def _basic_credentials(authorization: bytes) -> tuple[str, str] | None:
    """Return the name and password of HTTP Basic (RFC 7617), or None if it is not well formed."""
    if authorization[:6].lower() != b"basic ":
        return None
    try:
        text = b64decode(authorization[6:].strip(), validate=True).decode()
    except ValueError:
        return None
    name, colon, password = text.partition(":")
    return (name, password) if colon else None


def client_of(scope: Scope) -> ClientInfo:
    """Describe the client of an admitted request."""
    state = scope["state"]
    identity: Principal = state["identity"]
    return ClientInfo(
        identity.name,
        identity.id,
        identity.is_admin,
        scope["type"],
        scope.get("client"),
        principal=identity,
        on_login=partial(state.__setitem__, "login"),
        on_lock_wait=state["reads"].note_lock_wait if "reads" in state else None,
    )
