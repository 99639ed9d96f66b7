"""State and accessors that all parts of the facade share."""

from collections.abc import Collection
from copy import copy
from typing import Self

from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Engine
from cluster_core.common.reports.activity import DATABASE, SYSTEM_DATABASE
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.security.principals import UNRESTRICTED, Principal
from cluster_core.common.types import (
    GroupId,
    Timestamp,
)
from cluster_core.errors import (
    InvalidRequest,
    Unavailable,
)
from cluster_core.server.database import Database
from cluster_core.server.forwarding import Forwarding
from cluster_core.server.health import (
    ServerView,
    groups_of,
)
from cluster_core.server.lifecycle import Lifecycle
from cluster_core.server.server import Server

__all__ = ["FacadeBase", "invalid_argument"]


class FacadeBase:
    """Gives the parts of the facade access to the running server."""

    config: ClusterConfig
    lifecycle: Lifecycle
    _viewer: Principal = UNRESTRICTED
    _through_alias = False

    def seen_by(self, principal: Principal) -> Self:
        """Return this object with reports that omit the databases that ``principal`` may not see.

        It authorizes nothing.
        """
        view = copy(self)
        view._viewer = principal
        return view

    def now(self) -> Timestamp:
        """Return a timestamp above every one that this server has seen."""
        return self.node.clock.now()

    def may_be_alias(self, name: str) -> bool:
        """False if :meth:`resolve_alias` would return this lower-case name at once."""
        if name in (DATABASE, SYSTEM_DATABASE):
            return False
        node = self.lifecycle.founded
        return node is None or node.aliases.may_be_alias(name)

    async def resolve_alias(self, name: str) -> str:
        """Return the current target of an alias, and any other name in lower case."""
        deadline = self._deadline(None)
        (target,) = await self.lifecycle.retry_read(
            deadline, lambda node: node.aliases.resolve([name], deadline)
        )
        return target

    async def resolve_for_session(self, name: str) -> str:
        """Like :meth:`resolve_alias`, but during an outage an unknown name stands for itself."""
        deadline = self._deadline(None)
        return await self.lifecycle.retry_read(
            deadline, lambda node: node.aliases.resolve_for_session(name, deadline)
        )

    @property
    def address(self) -> str:
        """The address at which others reach this server; empty until it starts."""
        return self.lifecycle.address

    @property
    def memory(self) -> MemoryBudget:
        """The memory budget of this server, on which its gateway draws too."""
        return self.lifecycle.memory

    @property
    def forwarding(self) -> Forwarding:
        """The channel on which gateways pass requests to the server of their transaction."""
        return self.lifecycle.forwarding

    @property
    def node(self) -> Server:
        """The running server. Raises Unavailable until it has joined a cluster, and StorageFull
        while there is no room to open the store.
        """
        return self.lifecycle.node

    @property
    def founded(self) -> Server | None:
        """The running server, even while it is still joining; None if there is none."""
        return self.lifecycle.founded

    @property
    def engine(self) -> Engine | None:
        """The store of this server, while it is open."""
        return self.lifecycle.engine

    @property
    def observed(self) -> ServerView:
        """The state from which :mod:`cluster_core.server.health` computes its reports."""
        return self.lifecycle.observed

    @property
    def _name(self) -> str:
        """The name of the database that this object serves."""
        return DATABASE

    def _opened(self, info: DatabaseInfo) -> Database:
        """Return a database for a client's request."""
        if info.state == "restoring":  # its partitions may not have entered that mode yet
            raise Unavailable(
                f"the database is being restored, and opens when that is done: kotoba --database "
                f"{info.name} restore --watch shows the progress",
                mode="restoring",
            )
        return self.lifecycle.node.databases.of(info)

    @property
    def _open(self) -> Database:
        """The database that this object serves, for a client's request."""
        return self.lifecycle.node.default

    @property
    def _open_in_any_state(self) -> Database:
        """The same, even while it is being restored."""
        return self._open

    @property
    def _selected(self) -> DatabaseInfo | None:
        """The database that reports are limited to. None stands for the whole cluster."""
        return None

    def _reported_groups(self) -> Collection[GroupId]:
        """Return the groups of the partitions that reports cover."""
        return groups_of(self.node, self._selected, self._viewer)

    def _deadline(self, timeout_ms: int | None) -> float:
        limits = self.config.limits
        wanted = limits.timeout_ms if timeout_ms is None else timeout_ms
        if not 1 <= wanted <= limits.timeout_ms_max:
            raise invalid_argument(
                "timeout_ms", f"must be 1 to {limits.timeout_ms_max} (timeout_ms_max)"
            )
        return in_ms(wanted)


def invalid_argument(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])
