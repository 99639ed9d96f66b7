"""Open databases: a server opens a database when a client, a peer or background work needs it.

A database stays open until it is dropped or the server stops. Its replicas run whether or not it is
open, so a follower of an idle database costs only its Raft groups.
"""

import asyncio
import shutil
from collections import Counter
from functools import partial
from typing import Final

from cluster_core.catalog.databases import DatabaseInfo, Databases
from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import GroupId, NodeId
from cluster_core.errors import NoLeader, Unavailable
from cluster_core.replication.messaging.database_rpc import database_of
from cluster_core.replication.router import Router
from cluster_core.server.database import Database, Shared
from cluster_core.storage.database_folders import database_folder, databases_in

__all__ = ["OpenDatabases"]

LOAD_WAIT_S_MAX: Final = 600.0
"""After a start, garbage collection waits this long at most for saved copies to be loaded."""


class OpenDatabases:
    """The databases that are open on this server. The default one always is."""

    def __init__(self, server: Shared, router: Router, catalog: Databases) -> None:
        self._server = server
        self._router = router
        self._catalog = catalog
        self.opened: Final[dict[int, Database]] = {}
        self._closing: dict[int, asyncio.Task[None]] = {}
        self._is_closed = False
        self._loaded_by = within(LOAD_WAIT_S_MAX)
        self._earlier_failures: Counter[str] = Counter()
        self._earlier_processed = self._earlier_dropped = 0
        """The counters of dropped databases, so that the server's never decrease."""
        self.default: Final = self.of(catalog.default)

    def of(self, info: DatabaseInfo) -> Database:
        """Return a database that the catalog has listed in this turn of the event loop."""
        database = self.opened.get(info.id)
        if database is None:
            if self._is_closed:
                raise Unavailable(f"{self._server.node_id} is stopping")
            router = self._router.for_database(info.id, info.partitions)
            database = self.opened[info.id] = Database(self._server, info.name, router)
            if info.id:  # the server starts the first one, once it is wired
                database.start()
        return database

    def get(self, database: int) -> Database:
        """Return a database by id. Raises NoLeader, since the local catalog may be behind."""
        info = self._catalog.by_id(database)
        if info is None:
            raise NoLeader(f"{self._server.node_id} does not know the database, or it was dropped")
        return self.of(info)

    def of_group(self, group: GroupId) -> Database:
        """Return the database of a partition's group. Raises NoLeader."""
        info = self._catalog.of_group(group)
        if info is None:
            raise NoLeader("the database of this partition was dropped")
        return self.of(info)

    async def named(self, name: str, deadline: float) -> Database:
        """Return a database by name. Raises NotFound if the meta leader does not know it either."""
        return self.of(await self._catalog.resolve(name, deadline))

    def open_for(self, method: str) -> None:
        """Open the database that a peer's request names, so that its handlers exist."""
        if (database := database_of(method)) is not None:
            self.get(database)

    def look(self) -> None:
        if self._router.may_be_cut_off():
            for database in self.opened.values():
                database.reads.look()

    def on_peer_down(self, peer: NodeId) -> None:
        for database in list(self.opened.values()):
            database.on_peer_down(peer)

    # Saved copies of search indexes.

    def needs_history(self, group: GroupId) -> bool:
        """Return True if a saved copy may still have to read the group's change log.

        After a stop that outlasted the retention, the first collection would invalidate it.
        """
        info, search = self._catalog.of_group(group), self._server.search_runtime.folder
        if info is None or search is None or now() > self._loaded_by:
            return False
        database = self.opened.get(info.id)
        is_waiting = database is None or database.awaits_saved_copies
        return is_waiting and database_folder(search, info.id).exists()

    async def save_search_indexes(self, deadline: float) -> None:
        for database in list(self.opened.values()):
            if now() < deadline:
                await database.save_search_indexes(deadline)

    # Counters of all databases.

    def failures(self) -> Counter[str]:
        total = self._earlier_failures.copy()
        for database in self.opened.values():
            total.update(database.writes.failures)
        return total

    def processed(self) -> int:
        opened = self.opened.values()
        return self._earlier_processed + sum(database.writes.processed for database in opened)

    def expiry_statuses(self) -> list[ExpiryStatus]:
        return [
            status for opened in self.opened.values() for status in opened.expiry.local.values()
        ]

    def subscribers_dropped(self) -> int:
        opened = self.opened.values()
        return self._earlier_dropped + sum(database.bus.dropped for database in opened)

    # Drops.

    def on_dropped(self, info: DatabaseInfo) -> None:
        """Cut a dropped database off at once, and close it in the background."""
        if (database := self.opened.pop(info.id, None)) is not None:
            database.disconnect()
            self._earlier_failures.update(database.writes.failures)
            self._earlier_processed += database.writes.processed
            self._earlier_dropped += database.bus.dropped
            closing = self._closing[info.id] = spawn(database.close(), name="database close")
            closing.add_done_callback(lambda _: self._closing.pop(info.id))

    async def delete(self, info: DatabaseInfo) -> None:
        """Close a dropped database, and delete its files. This is idempotent."""
        self.on_dropped(info)
        await self._delete_files(info.id)

    async def delete_leftovers(self) -> None:
        """Delete the files of databases whose drop this store has missed, as during its repair."""
        columns, search = self._server.column_folder, self._server.search_runtime.folder
        found = await columns.reading(columns.databases)
        if search is not None:
            found += await columns.reading(partial(databases_in, search))
        for database in sorted(set(found)):
            if self._catalog.was_dropped(database):
                await self._delete_files(database)

    async def _delete_files(self, database: int) -> None:
        if (closing := self._closing.get(database)) is not None:
            await asyncio.wait([closing])
        columns = self._server.column_folder.for_database(database)
        await columns.writing(columns.clear)
        if (search := self._server.search_runtime.folder) is not None:
            remove = partial(shutil.rmtree, database_folder(search, database), ignore_errors=True)
            await self._server.budgets.search_workers.background(remove)  # after a running save

    def stop_tasks(self) -> None:
        """Cancel all background work, and open no more databases."""
        self._is_closed = True
        for database in self.opened.values():
            database.stop_tasks()

    async def close(self) -> None:
        for database in list(self.opened.values()):
            await database.close()
        await asyncio.gather(*self._closing.values(), return_exceptions=True)
