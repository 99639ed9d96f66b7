"""API keys: authentication and key administration."""

from __future__ import annotations

from collections.abc import Sequence

from cluster_core.catalog.api_keys import ApiKey, Role
from cluster_core.common.types import (
    Digest,
    Timestamp,
)
from cluster_core.facade.base import FacadeBase

__all__ = ["ApiKeyApi"]


class ApiKeyApi(FacadeBase):
    """Authenticates requests, and creates, revokes and lists API keys."""

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Return the API key with this SHA-256 digest; see :meth:`ApiKeys.identify`.

        ``digest`` is None for a request without a key. Before bootstrap, only the initial admin key
        is known.
        """
        return self.lifecycle.identify(digest, may_be_old=may_be_old)

    async def create_key(
        self,
        name: str,
        role: Role,
        digest: Digest,
        *,
        expires_at: Timestamp | None = None,
        timeout_ms: int | None = None,
    ) -> ApiKey:
        """Register the API key with this SHA-256 digest. Generate the key from 256 random bits.

        Once the first key exists, every request needs one. The first key must be an admin key that
        does not expire.
        """
        deadline = self._deadline(timeout_ms)
        return await self.node.api_keys.create(name, role, digest, expires_at, deadline)

    async def revoke_key(self, id: str, *, timeout_ms: int | None = None) -> ApiKey:
        """Revoke a key. All reachable servers refuse it within a second after this returns.

        Raises NotFound, and InvalidRequest for the last admin key that does not expire.
        """
        return await self.node.api_keys.revoke(id, self._deadline(timeout_ms))

    async def keys(self, *, timeout_ms: int | None = None) -> Sequence[ApiKey]:
        """Return all API keys that have not been revoked."""
        return await self.node.api_keys.list(self._deadline(timeout_ms))
