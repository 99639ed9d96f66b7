"""Authentication: identifies a caller by its key, token or password.

A password is first tried as an API key or a token, whatever the name. Only checking a user's
password or a new token has to wait. The caller keeps the result, and later checks renew it.

A 401 never offers Basic to a browser, so it neither prompts for a password nor remembers one.
"""

from dataclasses import replace
from secrets import token_urlsafe
from typing import TYPE_CHECKING, Final

from cluster_core.common.security.passwords import PASSWORD_LENGTH_MAX
from cluster_core.common.security.principals import Principal, TokenRoles
from cluster_core.errors import KotobaError
from kotoba_server.client_settings import TOKEN_BYTES_MAX, is_token
from kotoba_server.gateway.access.caller import Caller
from kotoba_server.gateway.access.credentials import AUTHORIZATION_BYTES_MAX, digest_of
from kotoba_server.gateway.access.roles import Need
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import Forbidden, TokenExpired, TokenRefused, Unauthorized
from kotoba_server.request_info import VISITOR

if TYPE_CHECKING:
    from kotoba_server.gateway.access.tokens import SingleSignOn, VerifiedToken

__all__ = ["Authenticator", "LoginRevoked", "PasswordUnchecked", "new_key"]

_WRONG_PASSWORD: Final = "The user name, password or API key is wrong, or the user is suspended"
_CLOSED_BY_USER: Final = (
    ". This cluster was open until it got a user: from KOTOBA_AUTH, from a restored backup, or "
    "from CREATE USER on a server without --stay-open"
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


def new_key() -> str:
    """Generate an API key of 256 random bits. Secret scanners recognize it by its prefix."""
    return f"kotoba_{token_urlsafe(32)}"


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

    def identify(self, caller: Caller, *, has_begun: bool = False) -> Principal:
        """Return the request's principal without hashing a password. Raises Unauthorized.

        Work that ``has_begun`` may outlive its token.
        """
        need, credentials = caller.need, caller.credentials
        if need.role is None:
            return VISITOR
        if caller.token is not None:
            return self._user_of(caller.token, need, has_begun=has_begun)
        if caller.login is not None:
            identity = self._database.renew_login(caller.login, may_be_old=need.may_be_old)
            if identity is None:
                raise LoginRevoked("This user was dropped or suspended, or has a new password")
            return identity
        digest = credentials.digest if credentials and credentials.name is None else None
        identity = self._database.authenticate_key(digest, may_be_old=need.may_be_old)
        if identity is not None and (identity.id or not self._wants_keys):
            return identity
        if identity is not None:
            raise Unauthorized(_SIGN_ON_WHILE_OPEN if self._sign_on else _EXPOSED_WHILE_OPEN)
        if credentials is None:
            raise _no_credentials(caller, self._cause())
        if digest is None:
            self._require_own_page(caller)
            digest = credentials.digest
            if identity := self._database.authenticate_key(digest, may_be_old=need.may_be_old):
                return identity
        if self._sign_on is not None and (token := self._sign_on.cached(digest)):
            caller.token = token
            return self._user_of(token, need, has_begun=False)
        if credentials.name is None and not is_token(credentials.secret.strip()):
            advice = ". A single sign-on token must be a signed JWT" if self._sign_on else ""
            raise Unauthorized(f"This API key is unknown, was revoked, or has expired{advice}")
        raise PasswordUnchecked(_WRONG_PASSWORD)

    async def log_in(self, caller: Caller) -> None:
        """Check the request's password or token.

        Raises Unauthorized, LoginThrottled, Overloaded or Unavailable.
        """
        secret = caller.credentials.secret.strip() if caller.credentials else ""
        if not is_token(secret):
            if not await self._try_password(caller):
                raise Unauthorized(_WRONG_PASSWORD + self._cause())
            return
        try:
            caller.token = await self._verify(secret)
        except KotobaError:
            may_be_password = len(secret) <= PASSWORD_LENGTH_MAX
            if not (may_be_password and await self._try_password(caller)):
                raise

    def _cause(self) -> str:
        """Explain a refusal that may surprise. It is the same for every name and password."""
        return _CLOSED_BY_USER if self._database.is_closed_by_user() else ""

    async def _try_password(self, caller: Caller) -> bool:
        if (given := caller.credentials) is None or given.name is None:
            return False
        host = caller.address[0] if caller.address else ""
        caller.login = await self._database.log_in(
            given.name, given.secret, host=host, may_be_old=caller.need.may_be_old
        )
        return caller.login is not None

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

    def lacks_key(self, caller: Caller) -> bool:
        """Return True if credentials are required and the headers contain none."""
        authorization = dict(caller.headers).get(b"authorization", b"")
        return (
            caller.need.role is not None
            and not authorization.lower().startswith((b"bearer", b"basic"))
            and self._database.authenticate_key(None, may_be_old=caller.need.may_be_old) is None
        )

    def _require_own_page(self, caller: Caller) -> None:
        """Refuse Basic credentials from another origin, to which a browser may have added them.

        The origin checks alone would admit a page on another port of this host.
        """
        headers = dict(caller.headers)
        origin = headers.get(b"origin")
        if origin is None or headers.get(b"sec-fetch-site") == b"same-origin":
            return
        site = origin.partition(b"://")[2]
        if (
            site != headers.get(b"host")
            and site.decode("latin-1") not in self._database.addresses()
        ):
            raise Forbidden("A page of another origin must send an API key as a bearer token")


def _no_credentials(caller: Caller, cause: str) -> Unauthorized:
    if len(dict(caller.headers).get(b"authorization", b"")) > AUTHORIZATION_BYTES_MAX:
        return TokenRefused(_TOO_LONG)
    return Unauthorized(f"An API key or a password is needed in the Authorization header{cause}")
