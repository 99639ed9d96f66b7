"""Authentication in every phase of a server's life: chooses the credentials that check a request.

Before the server has joined, only its configuration is known. Afterwards the catalog decides, and
the last known credentials stay in use while the store is reopened or replaced. A server that was
given credentials never serves a client without any, even while its cluster is still open.
"""

from collections.abc import Callable
from hmac import compare_digest
from typing import NamedTuple

from cluster_core.catalog.access.api_keys import ANONYMOUS, ApiKey, ApiKeys, initial_keys
from cluster_core.catalog.access.logins import Logins
from cluster_core.catalog.access.principals import key_principal
from cluster_core.common.config import ClusterConfig
from cluster_core.common.security.principals import UNRESTRICTED, Principal
from cluster_core.common.types import Digest
from cluster_core.errors import (
    Unavailable,
)
from cluster_core.server.repair import StoreRepair

__all__ = ["Authentication"]


class _Authenticators(NamedTuple):
    api_keys: ApiKeys
    logins: Logins


class Authentication:
    """Outlives the compositions of a ``Lifecycle``. ``trouble()`` says why there is none."""

    def __init__(
        self,
        config: ClusterConfig,
        repair: StoreRepair,
        *,
        is_serving: Callable[[], bool],
        trouble: Callable[[], str | None],
    ) -> None:
        self._configured = config.keys
        self._repair = repair
        self._is_serving = is_serving
        self._trouble = trouble
        self._authenticators: _Authenticators | None = None
        """Those of the latest composition. They stay in use while there is none."""
        self._before_repair: _Authenticators | None = None
        """Set while a running server rejoins with a new store. Reads wait for it meanwhile, so they
        must be authenticated by the credentials that it knew: the new store has none yet."""

    def adopt(self, api_keys: ApiKeys, logins: Logins) -> None:
        """Use the credentials of a new composition."""
        self._authenticators = _Authenticators(api_keys, logins)

    def retain(self) -> None:
        """Keep the known credentials while the store is replaced, until :meth:`release`."""
        self._before_repair = self._before_repair or self._authenticators

    def release(self) -> None:
        self._before_repair = None

    @property
    def is_retaining(self) -> bool:
        return self._before_repair is not None

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """See :meth:`~cluster_core.cluster.KotobaCluster.identify`."""
        if (known := self._known_credentials(may_be_old)) is not None:
            key = known.api_keys.identify(digest, may_be_old=may_be_old)
            return self._unless_adopting(key, digest) if key is ANONYMOUS else key
        return self._initial_key(digest)

    def authenticate_key(
        self, digest: Digest | None, *, may_be_old: bool = False
    ) -> Principal | None:
        """See :meth:`~cluster_core.cluster.KotobaCluster.authenticate_key`."""
        if (known := self._known_credentials(may_be_old)) is not None:
            found = known.api_keys.authenticate(digest, may_be_old=may_be_old)
            return self._unless_adopting(found, digest) if found is UNRESTRICTED else found
        key = self._initial_key(digest)
        if key is None:
            return None
        return UNRESTRICTED if key is ANONYMOUS else key_principal(key)

    def logins(self, *, may_be_old: bool) -> Logins:
        """Return the password checker. Raises Unavailable before this server has joined."""
        if (known := self._known_credentials(may_be_old)) is None:
            raise Unavailable(self._trouble() or "this server has not joined a cluster yet")
        return known.logins

    def _unless_adopting[T](self, anybody: T, digest: Digest | None) -> T | None:
        """Admit ``anybody`` to an open cluster, unless this server was given credentials."""
        if not self._configured.has_administrator:
            return anybody
        if digest is None:
            return None
        raise Unavailable("this server waits for the cluster to adopt its credentials")

    def _known_credentials(self, may_be_old: bool) -> _Authenticators | None:
        if self._before_repair is not None and not self._is_serving():
            return self._before_repair
        damage = self._repair.status
        if damage is not None and not may_be_old and not self._is_serving():
            # Its credentials are unknown, and a request admitted now could run after the repair.
            raise Unavailable(damage.describe())
        return self._authenticators

    def _initial_key(self, digest: Digest | None) -> ApiKey | None:
        """Identify a request by the configuration alone, before this server has joined."""
        given = self._configured
        if not (given.admin or given.first_user):
            return ANONYMOUS
        if digest is None:
            return None
        if compare_digest(digest, given.admin):
            return initial_keys(digest)[0]
        raise Unavailable(self._trouble() or "this server has not joined a cluster yet")
