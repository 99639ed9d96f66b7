"""First administrator: an open cluster adopts the admin key and the user that a server was given.

Both are committed in one step, and only if the leader finds the cluster open. So the first server
to ask wins, and a cluster that has credentials never changes them by these settings. Until then the
server refuses all clients (``server/authentication.py``).
"""

import asyncio
import logging
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.api_keys import initial_keys
from cluster_core.catalog.access.credential_table import ASK_TIMEOUT_S, CredentialTable
from cluster_core.catalog.access.password_hasher import PasswordHasher
from cluster_core.catalog.access.stored_credentials import Table
from cluster_core.catalog.access.users import initial_accounts
from cluster_core.catalog.credentials import Credentials
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import KeyConfig
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.security.passwords import SALT_BYTES, FirstUser
from cluster_core.common.types import Digest, NodeId
from cluster_core.common.versioning.versions import V0_10_LATE_ADMINISTRATOR, require_version
from cluster_core.errors import AlreadyExists, KotobaError
from cluster_core.replication.messaging.methods import Method
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = ["FirstAdministrator", "initial_credentials"]

log = logging.getLogger("kotoba.keys")

ASK_EVERY_S: Final = 0.2


class _Offer(msgspec.Struct, array_like=True, frozen=True):
    admin_key: Digest
    first_user: FirstUser | None


_ADOPT: Final = Method("accounts.adopt", _Offer, Table)


def initial_credentials(cluster: InitialCluster) -> Credentials:
    """Return the credentials with which ``cluster`` was founded."""
    return Credentials(initial_keys(cluster.admin_key), initial_accounts(cluster.first_user))


class FirstAdministrator:
    """Offers the credentials in ``config`` to the cluster for as long as that is open."""

    def __init__(
        self,
        meta: MetaGroup,
        table: CredentialTable,
        config: KeyConfig,
        initial_cluster: InitialCluster,
        hasher: PasswordHasher,
        random: Random,
    ) -> None:
        self._meta = meta
        self._table = table
        self._config = config
        self._founded = initial_credentials(initial_cluster)
        self._hasher = hasher
        self._random = random
        self._offer: _Offer | None = None
        self._obstacle = "the cluster has not responded yet"
        meta.serve(_ADOPT, self._serve_adopt)

    @property
    def trouble(self) -> str | None:
        """The reason why this server refuses all clients, or None."""
        if self._config.has_administrator and self._table.principals(may_be_old=True).is_open:
            return f"this server waits for the cluster to adopt its credentials: {self._obstacle}"
        return None

    async def run(self) -> None:
        """Return once the cluster has credentials, from any source."""
        while self.trouble is not None:
            try:
                await self._ask()
            except KotobaError as error:
                self._obstacle = error.detail
                await asyncio.sleep(ASK_EVERY_S)
        self._warn_if_ignored()

    async def _ask(self) -> None:
        if not (await self._table.read(within(ASK_TIMEOUT_S))).is_open:
            return
        require_version(self._meta.cluster_version(), V0_10_LATE_ADMINISTRATOR, "that")
        self._offer = self._offer or _Offer(self._config.admin, await self._hashed_user())
        self._table.learn(await self._meta.ask(_ADOPT, self._offer, within(ASK_TIMEOUT_S)))
        log.warning("the cluster has adopted this server's credentials; requests now need them")

    async def _hashed_user(self) -> FirstUser | None:
        if self._config.first_user is None:
            return None
        (name, password), salt = self._config.first_user, self._random.randbytes(SALT_BYTES)
        return FirstUser(name, await self._hasher.hash(password, salt, self._config.password_cost))

    def _warn_if_ignored(self) -> None:
        """Those of the founding get no warning: they may be revoked, while the settings stay."""
        known = self._founded.overlaid(self._table.principals(may_be_old=True).credentials)
        admin, first_user = self._config.admin, self._config.first_user
        if admin and admin not in {key.digest for key in known.keys}:
            log.warning("this cluster has other credentials, so the given admin key is ignored")
        if first_user and first_user[0] not in {user.name for user in known.accounts.users}:
            log.warning("this cluster has other credentials, so KOTOBA_AUTH is ignored")

    # At the meta leader.

    async def _serve_adopt(self, peer: NodeId, offer: _Offer) -> Table:
        def adopted(table: Table) -> tuple[None, Credentials]:
            if not table.credentials.is_open:
                raise AlreadyExists("the cluster has credentials already")
            accounts = replace(table.accounts, users=initial_accounts(offer.first_user).users)
            return None, Credentials(initial_keys(offer.admin_key), accounts)

        return (await self._table.commit(adopted))[1]
