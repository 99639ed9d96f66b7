"""Database API: creates, clones, lists and drops databases, and gives access to each."""

from typing import Final

from cluster_core.catalog.databases import PARTITIONS_MAX, DatabaseInfo, not_found
from cluster_core.common.reports.activity import database_of_transaction
from cluster_core.common.reports.status import RestoreStatus
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.facade.base import FacadeBase, invalid_argument
from cluster_core.facade.data import DataApi
from cluster_core.facade.indexes import IndexApi
from cluster_core.facade.partitions import PartitionApi
from cluster_core.facade.restore import RestoreApi
from cluster_core.facade.search import SearchApi
from cluster_core.facade.status import StatusApi
from cluster_core.server.database import Database
from cluster_core.server.lifecycle import Lifecycle

__all__ = ["DatabaseApi", "DatabaseHandle"]


class DatabaseHandle(DataApi, SearchApi, IndexApi, PartitionApi, RestoreApi, StatusApi):
    """One database, with the methods that ``KotobaCluster`` has for ``neo4j``.

    Each call looks the name up in this server's catalog, and raises NotFound if it is not there.
    Reports are limited to this database.
    """

    def __init__(self, lifecycle: Lifecycle, name: str, *, through_alias: bool = False) -> None:
        self._through_alias = through_alias
        self.lifecycle = lifecycle
        self.config = lifecycle.config
        self.name: Final = name

    @property
    def _name(self) -> str:
        return self.name

    @property
    def _selected(self) -> DatabaseInfo:
        info = self.lifecycle.node.database_catalog.find(self.name)
        if info is None:
            raise not_found(self.name)
        return info

    @property
    def _open(self) -> Database:
        return self._opened(self._selected)

    @property
    def _open_in_any_state(self) -> Database:
        return self.lifecycle.node.databases.of(self._selected)

    def _covers(self, transaction: str) -> bool:
        return database_of_transaction(transaction) == self.name

    def _bus(self) -> EventBus:
        return self._open_in_any_state.bus


class DatabaseApi(FacadeBase):
    """Manages the databases of the cluster. Names are case-insensitive."""

    def database(self, name: str, *, through_alias: bool = False) -> DatabaseHandle:
        """Return the handle of a database, without checking that it exists.

        Another server may have created it a moment ago; :meth:`find_database` waits for that.
        Pass an alias through :meth:`resolve_alias` first, and set ``through_alias``, so that no
        stale read precedes the alias's last switch.
        """
        name = name.lower() if name.isascii() else name
        return DatabaseHandle(self.lifecycle, name, through_alias=through_alias)

    async def find_database(self, name: str, *, timeout_ms: int | None = None) -> DatabaseInfo:
        """Return a database. Raises NotFound only after this server has caught up."""
        return await self.node.database_catalog.resolve(name, self._deadline(timeout_ms))

    async def databases(self, *, timeout_ms: int | None = None) -> list[DatabaseInfo]:
        """Return the databases, oldest first. During an outage, those that this server knows."""
        return await self.node.database_catalog.recent(self._deadline(timeout_ms))

    def aliases_of(self, database: str) -> list[str]:
        """Return the aliases of a database, as far as this server knows."""
        return self.node.aliases.names_of(database)

    async def create_database(
        self, name: str, partition_count: int = 1, *, timeout_ms: int | None = None
    ) -> DatabaseInfo:
        """Create an empty database, and return once it takes writes.

        Raises AlreadyExists, and InvalidRequest for an invalid name or at a limit.
        """
        deadline = self._deadline(timeout_ms)
        return await self.node.database_catalog.create(name, partition_count, deadline)

    async def clone_database(
        self,
        source: str,
        name: str,
        *,
        as_of: Timestamp | None = None,
        partition_count: int | None = None,
    ) -> RestoreStatus:
        """Create ``name`` as a copy of ``source``, by default as of now and partitioned alike.

        Returns once the request is committed. The clone is then the restore of ``database(name)``,
        which reports its progress and can give it up. Raises NotFound, AlreadyExists,
        HistoryCollected, HistoryLost and InvalidRequest.
        """
        if partition_count is not None and not 1 <= partition_count <= PARTITIONS_MAX:
            raise invalid_argument("partition_count", f"must be 1 to {PARTITIONS_MAX}")
        source, deadline = await self.resolve_alias(source), self._deadline(None)
        return await self.node.clones.begin(source, name, as_of, partition_count, deadline)

    async def drop_database(self, name: str, *, timeout_ms: int | None = None) -> DatabaseInfo:
        """Delete a database with all its data, and end its transactions. Raises NotFound."""
        target = await self.resolve_alias(name)
        return await self.node.database_catalog.drop(target, self._deadline(timeout_ms))
