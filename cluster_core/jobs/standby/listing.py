"""Database listing on the primary: tells a standby which databases exist, and which are quiet.

Most databases are idle most of the time, and a window for each would cost hundreds of requests a
second. Closed timestamps show for free that there is nothing to fetch. Suppose that this server
first saw a database's closed log indexes when its clock read N. The entries up to those indexes
write at or below N, and no later entry writes at or below the closed timestamp. So while the
indexes stay the same, a standby that has reached N has everything up to the closed timestamp.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from cluster_core.catalog import journal
from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.common.hlc import HybridClock, first_of_ms
from cluster_core.common.types import Timestamp
from cluster_core.errors import NoLeader
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, is_constraint
from cluster_core.graph.model.blocks import digest_of
from cluster_core.jobs.standby.databases import OtherDatabases
from cluster_core.jobs.standby.protocol import ListedDatabase, encode
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.storage.keys import TIMESTAMP_MAX

__all__ = ["ListedIndexes", "Listing"]

STALL_MARGIN: Final = first_of_ms(60_000)
"""Covers the changes that a standby had yet to fetch when a database lost its leader."""


class ListedIndexes(NamedTuple):
    """The ready ``indexes`` of a ``catalog``, for all windows that start at a ``valid`` time."""

    catalog: Sequence[IndexDefinition]
    valid: range
    indexes: list[IndexDefinition]
    digest: bytes


def _list_indexes(catalog: Sequence[IndexDefinition], at: Timestamp) -> ListedIndexes:
    ready = [one for one in catalog if one.state is IndexState.READY]
    indexes = [one for one in ready if one.since <= at]
    valid = range(
        max((one.since for one in indexes), default=0),
        min((one.since for one in ready if one.since > at), default=TIMESTAMP_MAX),
    )
    return ListedIndexes(catalog, valid, indexes, digest_of(encode(indexes)))


class Listing:
    """Lists the databases of this cluster and their indexes for its standbys."""

    def __init__(self, others: OtherDatabases, closed: ClosedTimestamps, clock: HybridClock):
        self._others = others
        self._closed = closed
        self._clock = clock
        self._indexes: dict[DatabaseId, ListedIndexes] = {}
        self._logs: dict[DatabaseId, tuple[list[int], Timestamp]] = {}
        """The closed log indexes of each database, and the clock when they were first seen."""

    def indexes(
        self, database: DatabaseId, catalog: Sequence[IndexDefinition], at: Timestamp
    ) -> ListedIndexes:
        """Return the indexes in ``catalog`` that are ready at ``at``."""
        listed = self._indexes.get(database)
        if listed is None or listed.catalog is not catalog or at not in listed.valid:
            listed = self._indexes[database] = _list_indexes(catalog, at)
        return listed

    async def for_window(
        self, info: DatabaseInfo, after: Timestamp, deadline: float
    ) -> tuple[ListedIndexes, Timestamp]:
        """Return the indexes for a window that starts at ``after``, and its latest end.

        The window ends where a new constraint begins. Until then it has the indexes that the same
        transaction has dropped, so the standby replaces them in one step, as this cluster did.
        """
        database = self._others.open(info)
        catalog = await database.indexes.newest(deadline)
        ready = (one for one in catalog if one.since > after and one.state is IndexState.READY)
        if starts := sorted({one.since for one in ready if is_constraint(one)}):
            await self._others.catalog.catch_up(deadline)
            if (meta := database.meta.replica) is None:
                raise NoLeader("the catalog is not available on this server yet; try again")
            replaced = (one for at in starts for one in journal.dropped_at(meta, info.id, at))
            catalog = [*catalog, *replaced]
        return self.indexes(info.id, catalog, after), min(starts, default=TIMESTAMP_MAX)

    async def databases(self, deadline: float) -> list[ListedDatabase]:
        """List the databases other than ``neo4j``. One that is missing was certainly dropped."""
        await self._others.catalog.catch_up(deadline)
        live = self._others.list()
        for dropped in self._logs.keys() - live.keys():
            del self._logs[dropped]
            self._indexes.pop(dropped, None)
        return list(map(self._listed, live.values()))

    def has_stalled_by(self, needed: Timestamp) -> bool:
        """True if a database's closed timestamp is at most ``STALL_MARGIN`` after ``needed``.

        It is then this cluster that keeps a standby at ``needed`` from advancing, for example
        because that database has no leader. A standby does not follow one that is being restored.
        """
        return any(
            self._closed.newest(group).timestamp <= needed + STALL_MARGIN
            for info in self._others.catalog.list()
            if self._others.open(info).meta.mode().name != "restoring"
            for group in info.partitions.groups
        )

    def _listed(self, info: DatabaseInfo) -> ListedDatabase:
        points = list(map(self._closed.newest, info.partitions.groups))
        closed, logs = min(points).timestamp, [point.last_index for point in points]
        if info.id not in self._logs or self._logs[info.id][0] != logs:
            self._logs[info.id] = logs, self._clock.latest
        database = self._others.open(info)
        mode = database.meta.mode()
        return ListedDatabase(
            id=info.id,
            name=info.name,
            partition_count=info.partitions.count,
            is_restoring=info.state == "restoring" or mode.name == "restoring",
            begins=mode.begins,
            closed=closed,
            quiet_since=self._logs[info.id][1],
            indexes_digest=self.indexes(info.id, database.indexes.known(), closed).digest,
        )
