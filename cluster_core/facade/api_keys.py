"""Credentials: authentication by key or password, and key administration."""

from collections.abc import Sequence

from cluster_core.catalog.access.api_keys import ApiKey, Role
from cluster_core.common.security.principals import Principal
from cluster_core.common.types import (
    Digest,
    Timestamp,
)
from cluster_core.errors import Unavailable
from cluster_core.facade.base import FacadeBase

__all__ = ["ApiKeyApi"]


class ApiKeyApi(FacadeBase):
    """Authenticates requests by key or password, and creates, revokes and lists API keys."""

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Return the API key with this SHA-256 digest; see :meth:`ApiKeys.identify`.

        ``digest`` is None for a request without a key. Before bootstrap, only the initial admin key
        is known.
        """
        return self.lifecycle.authentication.identify(digest, may_be_old=may_be_old)

    def authenticate_key(
        self, digest: Digest | None, *, may_be_old: bool = False
    ) -> Principal | None:
        """Like :meth:`identify`, but return the key's privileges, also if it is limited."""
        return self.lifecycle.authentication.authenticate_key(digest, may_be_old=may_be_old)

    async def log_in(
        self, name: str, password: str, *, host: str = "", may_be_old: bool = False
    ) -> Principal | None:
        """Return the user with this password, or None. ``host`` is the client's IP address.

        Raises LoginThrottled after too many failures from there, or Overloaded.
        """
        logins = self.lifecycle.authentication.logins(may_be_old=may_be_old)
        return await logins.log_in(name, password, host, may_be_old=may_be_old)

    def renew_login(self, principal: Principal, *, may_be_old: bool = False) -> Principal | None:
        """Return the present privileges of a user who has logged in.

        Returns None once the user is dropped or suspended, or has another password; for a token,
        once a role that its groups map to is missing.
        """
        logins = self.lifecycle.authentication.logins(may_be_old=may_be_old)
        return logins.renew(principal, may_be_old=may_be_old)

    def impersonated(self, caller: Principal, name: str) -> Principal | None:
        """Return the present privileges of the user ``name``, if ``caller`` may impersonate it."""
        return self.lifecycle.authentication.logins(may_be_old=False).impersonated(caller, name)

    def is_closed_by_user(self) -> bool:
        """Return True if the cluster was founded without credentials, and now has only users."""
        try:
            return self.lifecycle.authentication.logins(may_be_old=True).is_closed_by_user
        except Unavailable:  # it has not joined yet
            return False

    async def create_key(
        self,
        name: str,
        role: Role,
        digest: Digest,
        *,
        expires_at: Timestamp | None = None,
        databases: Sequence[str] | None = None,
        timeout_ms: int | None = None,
    ) -> ApiKey:
        """Register the API key with this SHA-256 digest. Generate the key from 256 random bits.

        With ``databases``, the role holds only there, and the key cannot administer the cluster.
        In an open cluster the key must be an unlimited admin key that does not expire, and every
        request needs credentials from then on.
        """
        deadline = self._deadline(timeout_ms)
        return await self.node.api_keys.create(name, role, digest, expires_at, deadline, databases)

    async def revoke_key(self, id: str, *, timeout_ms: int | None = None) -> ApiKey:
        """Revoke a key. All reachable servers refuse it within a second after this returns.

        Raises NotFound, and InvalidRequest if no administrator would remain.
        """
        return await self.node.api_keys.revoke(id, self._deadline(timeout_ms))

    async def keys(self, *, timeout_ms: int | None = None) -> Sequence[ApiKey]:
        """Return all API keys that have not been revoked."""
        return await self.node.api_keys.list(self._deadline(timeout_ms))

    async def key_databases(self, *, timeout_ms: int | None = None) -> dict[str, tuple[str, ...]]:
        """Return the databases of each limited key, by its id."""
        return await self.node.api_keys.databases(self._deadline(timeout_ms))
