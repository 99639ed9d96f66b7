"""Staged catalog: private copies of the accounts and the databases, for one transaction.

Commands and listings use the copies as they use the originals. Each change is validated as the meta
leader would, and stays in memory. :meth:`StagedCatalog.commit` then sends the result, which the
leader takes only if nothing has changed since the copies were made.
"""

from collections.abc import Callable, Mapping
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable, Swap
from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.credentials import Accounts, Credentials
from cluster_core.catalog.database_batches import DatabaseBatch, DatabaseBatches
from cluster_core.catalog.database_table import DatabaseInfo, LiveState, folded, valid_name
from cluster_core.catalog.databases import (
    Databases,
    not_found,
    require_creatable,
    require_droppable,
    require_no_alias,
    require_writable,
)
from cluster_core.common.partitions import Partitions

__all__ = ["StagedCatalog"]


class _StagedCredentials(CredentialTable):
    """The table keeps the version that it was copied at."""

    def __init__(self, live: CredentialTable) -> None:
        live._refresh()
        vars(self).update(vars(live))

    def _refresh(self) -> None:
        pass

    def _is_current(self) -> bool:
        return True

    async def read(self, deadline: float) -> Credentials:
        return self._table.credentials

    async def change_accounts(
        self, change: Callable[[Credentials], Accounts], deadline: float
    ) -> bool:
        table = self._table
        if (swap := self._swap_by(change)) is None:
            return False
        after = self._swapped(table, swap, await self.alias_validator())
        self._require_own(table.accounts, after.accounts)
        self._table = replace(table.followed_by(after, swap.inert_users), version=table.version)
        self._principals = self.resolved(after)
        return True

    def as_swap(self) -> Swap:
        return Swap(self.version, self._table.accounts, self._table.inert_users)


class _StagedDatabases(Databases):
    def __init__(self, live: Databases, credentials: _StagedCredentials) -> None:
        vars(self).update(vars(live))
        self._table, self._credentials = live._table.copy(), credentials
        self.dropped: Final[list[DatabaseInfo]] = []
        self.created: Final[dict[str, int]] = {}

    @property
    def taken(self) -> Mapping[str, DatabaseInfo]:
        dropping = {info.name: replace(info, state="dropping") for info in self.dropped}
        return dropping | self._table.named

    async def catch_up(self, deadline: float) -> None:
        pass

    async def create(
        self, name: str, partition_count: int, deadline: float, *, state: LiveState = "online"
    ) -> DatabaseInfo:
        name, table = valid_name(name), self._table
        require_writable(self._meta.mode())
        require_creatable(name, partition_count, table.named, self._is_alias(name))
        database = table.counters.next_id
        table.counters = replace(table.counters, next_id=database + 1)
        self.created[name] = partition_count
        info = DatabaseInfo(
            database, name, state, Partitions(0, partition_count), self._clock.now()
        )
        table.named[name] = info
        return info

    async def drop(
        self, name: str, deadline: float, *, in_any_mode: bool = False, drops_aliases: bool = False
    ) -> DatabaseInfo:
        require_droppable(name)
        if (info := self.find(name)) is None:
            raise not_found(name)
        require_writable(self._meta.mode())
        if not drops_aliases:
            require_no_alias(info.name, self._credentials.listed_accounts.aliases)
        remaining = self._credentials.listed_accounts.without_database(info.name)
        await self._credentials.change_accounts(lambda _: remaining, deadline)
        del self._table.named[folded(name)]
        if self.created.pop(info.name, None) is None:
            self.dropped.append(info)
        return replace(info, state="dropped")


class StagedCatalog:
    """Copies the local tables, which the caller has brought up to date."""

    def __init__(
        self, credentials: CredentialTable, databases: Databases, aliases: Aliases
    ) -> None:
        self._live = credentials, databases
        self.credentials: Final = _StagedCredentials(credentials)
        self.databases: Final = _StagedDatabases(databases, self.credentials)
        self.aliases: Final = aliases.staged(self.credentials, self.databases)

    @property
    def changes_databases(self) -> bool:
        return bool(self.databases.dropped or self.databases.created)

    @property
    def is_current(self) -> bool:
        """False if a local table has changed since it was copied."""
        versions = [table.version for table in self._live]
        return versions == [self.credentials.version, self.databases.version]

    async def commit(self, batches: DatabaseBatches, deadline: float) -> bool:
        """Commit all changes in one log entry. Return False if the copies are outdated."""
        swap, databases = self.credentials.as_swap(), self.databases
        if not self.changes_databases:
            return await self._live[0].swap(swap, deadline)
        dropped = tuple(info.id for info in databases.dropped)
        batch = DatabaseBatch(databases.version, swap, dropped, databases.created)
        return await batches.commit(batch, deadline)
