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
        """Whose key has this SHA-256 (None: there was none); see :meth:`ApiKeys.identify`.

        Before there is a cluster, only the key with which it is to be founded is known.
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
        """Let in who has the API key with this SHA-256; make it of 256 random bits.

        From the first one on everybody needs a key; it must be an admin's, and not expire.
        """
        deadline = self._deadline(timeout_ms)
        return await self.node.api_keys.create(name, role, digest, expires_at, deadline)

    async def revoke_key(self, id: str, *, timeout_ms: int | None = None) -> ApiKey:
        """Returns when it is decided; all nodes in reach refuse the key within a second. Raises
        NotFound, and InvalidRequest for the last admin key that does not expire."""
        return await self.node.api_keys.revoke(id, self._deadline(timeout_ms))

    async def keys(self, *, timeout_ms: int | None = None) -> Sequence[ApiKey]:
        """All API keys that were not revoked."""
        return await self.node.api_keys.list(self._deadline(timeout_ms))
