"""Authentication: identifies a request by the key, token or password in its Authorization header.

A password is first tried as an API key or a token, whatever the name. Only checking a user's
password or a new token has to wait. The result is kept in ``scope["state"]``, as ``login`` or
``token``, and later checks renew it.

A 401 never offers Basic to a browser, so it neither prompts for a password nor remembers one.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache, partial
from hashlib import sha256
from secrets import token_urlsafe
from typing import TYPE_CHECKING, Any, Final

from starlette.types import Scope

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.passwords import PASSWORD_LENGTH_MAX
from cluster_core.common.security.principals import Principal, TokenRoles
from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError
from kotoba_server.client_settings import TOKEN_BYTES_MAX, is_token
from kotoba_server.gateway.access.roles import Need
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, TokenExpired, TokenRefused, Unauthorized

if TYPE_CHECKING:
    from kotoba_server.gateway.access.tokens import SingleSignOn, VerifiedToken

__all__ = [
    "VISITOR",
    "Authenticator",
    "LoginRevoked",
    "PasswordUnchecked",
    "basic_authorization",
    "client_of",
    "digest_of",
    "executor_of",
    "identity_of",
    "new_key",
]

AUTHORIZATION_BYTES_MAX: Final = TOKEN_BYTES_MAX * 3 // 2
"""Fits the longest name with a token as its password, in Base64."""
_NAME_LENGTH_MAX: Final = 64
_WRONG_PASSWORD: Final = "The user name, password or API key is wrong, or the user is suspended"
_CLOSED_BY_USER: Final = (
    ". This cluster was open until its first user turned authentication on, as CREATE USER does "
    "on a server without --stay-open"
)
_TOO_LONG: Final = f"The credentials are too long: a token may have {TOKEN_BYTES_MAX} bytes"
_EXPOSED_WHILE_OPEN: Final = (
    "This cluster has no API keys yet, nor users, and other machines can reach this "
    "server. Create the first one at a server that listens on 127.0.0.1"
)
_SIGN_ON_WHILE_OPEN: Final = (
    "Single sign-on needs a first administrator, and this cluster has no API keys or users. "
    "Create one at a server without --oidc-file, or start a new cluster with KOTOBA_AUTH"
)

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


def executor_of(scope: Mapping[str, Any]) -> Principal:
    """Return the principal whose privileges apply: the impersonated user, or else the caller."""
    state = scope["state"]
    executor: Principal = state["impersonated" if "impersonated" in state else "identity"]
    return executor


class PasswordUnchecked(Unauthorized):
    """The request has a password or a new token, and first needs :meth:`Authenticator.log_in`."""


class LoginRevoked(Unauthorized):
    """The password was accepted earlier, and its user has changed since."""


class Authenticator:
    """Looks up keys and users in this server's replica of the catalog.

    With ``wants_keys`` or ``sign_on``, every request is refused while the cluster is open.
    """

    def __init__(
        self, database: Database, *, wants_keys: bool, sign_on: SingleSignOn | None = None
    ) -> None:
        self._database = database
        self._wants_keys = wants_keys or sign_on is not None
        self._sign_on = sign_on

    def identify(self, scope: Scope, need: Need, *, has_begun: bool = False) -> Principal:
        """Return the request's principal without hashing a password. Raises Unauthorized.

        Work that ``has_begun`` may outlive its token.
        """
        if need.role is None:
            return VISITOR
        if "token" in scope["state"]:
            return self._user_of(scope["state"]["token"], need, has_begun=has_begun)
        if (login := scope["state"].get("login")) is not None:
            identity = self._database.renew_login(login, may_be_old=need.may_be_old)
            if identity is None:
                raise LoginRevoked("This user was dropped or suspended, or has a new password")
            return identity
        authorization = _authorization_of(scope)
        digest = _bearer_digest(authorization) if authorization[:6].lower() == b"bearer" else None
        identity = self._database.authenticate_key(digest, may_be_old=need.may_be_old)
        if identity is not None and (identity.id or not self._wants_keys):
            return identity
        if identity is not None:
            raise Unauthorized(_SIGN_ON_WHILE_OPEN if self._sign_on else _EXPOSED_WHILE_OPEN)
        is_bearer = digest is not None
        if digest is None:
            if (basic := _basic_credentials(authorization)) is None:
                raise _no_credentials(scope, self._cause())
            self._require_own_page(scope)
            digest = digest_of(basic[1].strip())
            if identity := self._database.authenticate_key(digest, may_be_old=need.may_be_old):
                return identity
        if self._sign_on is not None and (token := self._sign_on.cached(digest)):
            scope["state"]["token"] = token
            return self._user_of(token, need, has_begun=False)
        if is_bearer and not is_token(_bearer_secret(authorization)):
            advice = ". A single sign-on token must be a signed JWT" if self._sign_on else ""
            raise Unauthorized(f"This API key is unknown, was revoked, or has expired{advice}")
        raise PasswordUnchecked(_WRONG_PASSWORD)

    async def log_in(self, scope: Scope, need: Need) -> None:
        """Check the request's password or token.

        Raises Unauthorized, LoginThrottled, Overloaded or Unavailable.
        """
        authorization = _authorization_of(scope)
        basic = _basic_credentials(authorization)
        secret = _bearer_secret(authorization) if basic is None else basic[1].strip()
        if not is_token(secret):
            if not await self._try_password(basic, scope, need):
                raise Unauthorized(_WRONG_PASSWORD + self._cause())
            return
        try:
            scope["state"]["token"] = await self._verify(secret)
        except KotobaError:
            may_be_password = len(secret) <= PASSWORD_LENGTH_MAX
            if not (may_be_password and await self._try_password(basic, scope, need)):
                raise

    def _cause(self) -> str:
        """Explain a refusal that may surprise. It is the same for every name and password."""
        return _CLOSED_BY_USER if self._database.is_closed_by_user() else ""

    async def _try_password(self, basic: tuple[str, str] | None, scope: Scope, need: Need) -> bool:
        if basic is None:
            return False
        host = (scope.get("client") or ("",))[0]
        login = await self._database.log_in(*basic, host=host, may_be_old=need.may_be_old)
        scope["state"]["login"] = login
        return login is not None

    async def _verify(self, token: str) -> VerifiedToken:
        if self._sign_on is None:
            raise TokenRefused("This server accepts no tokens, because it has no --oidc-file")
        if len(token) > TOKEN_BYTES_MAX:
            raise TokenRefused(_TOO_LONG)
        return await self._sign_on.verify(token, digest_of(token))

    def _user_of(self, token: VerifiedToken, need: Need, *, has_begun: bool) -> Principal:
        if not has_begun:
            assert self._sign_on is not None
            now = self._sign_on.now()
            if now >= token.expires_at:
                raise TokenExpired("The token has expired")
            if now >= token.provider.trusted_until:
                raise token.provider.unavailable()
        if token.key.is_withdrawn:
            raise TokenRefused("The identity provider has withdrawn the key that signed the token")
        identity = self._database.renew_login(token.login, may_be_old=need.may_be_old)
        if identity is None:
            missing = ", ".join(self._missing_roles(token.login))
            raise TokenRefused(f"The token's groups map to a role that does not exist: {missing}")
        return identity

    def _missing_roles(self, login: Principal) -> list[str]:
        assert login.token is not None
        lenient = replace(login, token=TokenRoles(login.token.names, must_exist=False))
        existing = (self._database.renew_login(lenient, may_be_old=True) or login).roles
        return [role for role in login.token.names if role not in existing]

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


def _no_credentials(scope: Scope, cause: str) -> Unauthorized:
    if len(dict(scope["headers"]).get(b"authorization", b"")) > AUTHORIZATION_BYTES_MAX:
        return TokenRefused(_TOO_LONG)
    return Unauthorized(f"An API key or a password is needed in the Authorization header{cause}")


def _bearer_secret(authorization: bytes) -> str:
    return authorization[6:].strip().decode("latin-1")


@lru_cache(maxsize=256)
def _bearer_digest(authorization: bytes) -> Digest | None:
    """Hash a bearer token. Clients repeat their key, so the cache saves 1 µs a request."""
    kind, _, key = authorization.partition(b" ")
    return digest_of(key.strip()) if len(kind) == 6 else None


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
    impersonates = "impersonated" in state
    identity: Principal = state["impersonated" if impersonates else "identity"]
    return ClientInfo(
        identity.name,
        identity.id,
        identity.is_admin,
        scope["type"],
        scope.get("client"),
        principal=identity,
        on_login=partial(state.__setitem__, "login"),
        on_lock_wait=state["reads"].note_lock_wait if "reads" in state else None,
        impersonator=state["identity"] if impersonates else None,
    )
