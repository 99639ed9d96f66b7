"""Database upkeep: one loop starts and stops the polling tasks of all databases.

An idle database need not be open. The loop finds the work from the catalog and the local replicas:

=============  ==============================================================================
duty           due on a server that
=============  ==============================================================================
catalog        leads the meta group during a restore or an index change, or leads a partition
               whose indexes differ from the catalog's
search         has a replica of a database with search indexes, or keeps that database warm
column cache   has a replica of a large graph, holds a cache, or keeps the database warm
edge repair    has a replica that has not been repaired since a quorum-loss recovery
expiry         leads the first partition of a database that takes writes and has expiry policies
=============  ==============================================================================

A change of an index wakes the loop at once, since a client may be waiting for it.

Each task must survive a crash at any point, so it may be cancelled as soon as its work is done.
"""

import asyncio
from typing import Final, NamedTuple

from cluster_core.catalog.databases import DatabaseInfo, Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.coordinator.derived.version_source import is_large_partition
from cluster_core.graph.indexes.definitions import IndexState, has_expiry
from cluster_core.jobs.ingest.job import JOB, decode_job
from cluster_core.replication.evaluation import read_definitions
from cluster_core.replication.replica import Replica
from cluster_core.server.database import Duty, Shared
from cluster_core.server.databases import OpenDatabases
from cluster_core.txn.edge_repair import is_repaired

__all__ = ["DatabaseUpkeep"]

LOOK_EVERY_S: Final = 0.1
"""Databases whose catalog has changed, or is changing, are looked at this often."""

FULL_LOOK_EVERY_S: Final = 2.0
"""Those with a duty, or with a replica that was awake, are looked at this often."""

_DATABASES_PER_TURN: Final = 50


class _Summary(NamedTuple):
    """The facts of a database's applied catalog that decide its duties."""

    is_changing: bool
    """A restore is under way, or an index is being built or dropped, or is provisional."""
    ready_indexes: list[int]
    has_searches: bool
    turn: int
    expires: bool


class DatabaseUpkeep:
    def __init__(
        self, server: Shared, meta: MetaGroup, catalog: Databases, databases: OpenDatabases
    ) -> None:
        self._server = server
        self._meta = meta
        self._catalog = catalog
        self._databases = databases
        self._source: Replica | None = None
        self._summaries: dict[int, _Summary] = {}
        self._sizes: dict[int, tuple[int, bool]] = {}
        """For each database: the turn of its mode when last measured, and True if large."""
        self.changing: Final[set[int]] = set()
        """The databases with a restore under way, or an index being built or dropped."""
        self._live: set[int] = set()
        self._complete: dict[GroupId, tuple[int, int, int]] = {}
        """The database, turn and term in which each leader was found to have all ready indexes."""
        self._watch = server.host.watch()
        self._changed_indexes: dict[int, set[int]] = {}
        """By database, the indexes whose changes have woken the loop."""
        self._wakeup = asyncio.Event()

    async def run(self) -> None:
        """Look after the databases, until cancelled."""
        looks, now = Ticker(LOOK_EVERY_S), asyncio.get_running_loop().time
        look_at = full_look_at = 0.0
        while True:
            await looks.next_or(self._wakeup)
            if self._changed_indexes:
                self._dispatch_index_changes()
                if now() < look_at:
                    continue
            look_at = now() + LOOK_EVERY_S
            changed = self._take_changes()
            if self._meta.replica is not None and now() >= full_look_at:
                full_look_at = now() + FULL_LOOK_EVERY_S
                changed |= await self._active()
            time_slice = TimeSlice(_DATABASES_PER_TURN)
            for database in sorted(changed | self.changing):
                self._look(database)
                await time_slice.spend(1)

    def _on_index_change(self, database: int, index: int) -> None:
        self._changed_indexes.setdefault(database, set()).add(index)
        self._wakeup.set()

    def _dispatch_index_changes(self) -> None:
        """Start or wake the tasks. Only the first change of a burst pays for a new summary."""
        changes, self._changed_indexes = self._changed_indexes, {}
        for database, indexes in changes.items():
            if database not in self.changing:
                self._summaries.pop(database, None)
                self._look(database)
            if opened := self._databases.opened.get(database):
                opened.indexes.note_applied(sorted(indexes))

    def _take_changes(self) -> set[int]:
        replica = self._meta.replica
        if replica is None:
            return set()
        if replica is not self._source:  # a snapshot replaces the replica
            self._source = replica
            self._complete.clear()
            replica.catalogs.on_index_change = self._on_index_change
            replica.catalogs.changed.update(self._summaries)
        changed = set(replica.catalogs.changed)
        replica.catalogs.changed.clear()
        for database in changed:
            self._summaries.pop(database, None)
        return changed

    async def _active(self) -> set[int]:
        """Return the live databases whose duties may have changed while their catalog did not."""
        live = {info.id for info in self._catalog.list()}
        if live != self._live:
            for database in (self._summaries.keys() | self._sizes.keys()) - live:
                self._summaries.pop(database, None)
                self._sizes.pop(database, None)
            await self._databases.delete_leftovers()
            self._live = live
        woken = {info.id for info in map(self._catalog.of_group, self._watch.take()) if info}
        active = {key for key, opened in self._databases.opened.items() if not opened.is_settled}
        return live & (woken | active | (live - self._summaries.keys()))

    def _look(self, database: int) -> None:
        self.changing.discard(database)
        info, meta = self._catalog.by_id(database), self._meta.replica
        if info is None or meta is None:
            return
        summary = self._summaries.get(database) or self._summarize(meta, database)
        if summary.is_changing:
            self.changing.add(database)
        duties = self._duties(info, summary, leads_catalog=meta.evaluation is not None)
        if duties or database in self._databases.opened:
            self._databases.of(info).attend_to(duties)

    def _summarize(self, meta: Replica, database: int) -> _Summary:
        engine, own = self._server.engine, self._databases.opened.get(database)
        definitions = (
            own.indexes.cache().all() if own else read_definitions(engine, META_GROUP, database)
        )
        ready = [it.id for it in definitions if it.state is IndexState.READY and not it.builder]
        job = meta.state(JOB, database)
        mode = meta.catalogs.mode(database)
        summary = self._summaries[database] = _Summary(
            len(ready) < len(definitions) or (job is not None and not decode_job(job).is_over),
            ready,
            any(index.search is not None for index in definitions),
            mode.turn,
            mode.name == "open" and any(map(has_expiry, definitions)),
        )
        return summary

    def _duties(self, info: DatabaseInfo, summary: _Summary, *, leads_catalog: bool) -> set[Duty]:
        found = map(self._server.host.replicas.get, info.partitions.groups)
        replicas = [replica for replica in found if replica is not None]
        led = [replica for replica in replicas if replica.evaluation is not None]
        cluster, opened = self._server.initial_cluster, self._databases.opened.get(info.id)
        duties: set[Duty] = set()
        if summary.is_changing and (leads_catalog or led):
            duties.add("catalog")
        if summary.ready_indexes and any(self._lacks(info, summary, replica) for replica in led):
            duties.add("catalog")
        if summary.has_searches and (replicas or (opened and opened.router.stays_warm)):
            duties.add("search")
        if replicas and self._is_large(info, summary.turn, replicas[0]):
            duties.add("column cache")
        if cluster.lost and not all(is_repaired(local, cluster.cluster_id) for local in replicas):
            duties.add("edge repair")
        if summary.expires and led and led[0].group == info.partitions.groups[0]:
            duties.add("expiry")
        return duties

    def _is_large(self, info: DatabaseInfo, turn: int, replica: Replica) -> bool:
        """The size is measured once, and again after each restore or bulk load."""
        if (
            not self._server.config.storage.column_cache_bytes_max
            or replica.mode.name == "restoring"
        ):
            return False
        known = self._sizes.get(info.id)
        if known is None or known[0] != turn:
            is_large = is_large_partition(self._server.engine, replica.group, info.partitions)
            known = self._sizes[info.id] = turn, is_large
        return known[1]

    def _lacks(self, info: DatabaseInfo, summary: _Summary, replica: Replica) -> bool:
        """Return True if a leader has not built an index that is ready, as after a salvage."""
        assert replica.evaluation is not None
        leadership = info.id, summary.turn, replica.raft.term
        if self._complete.get(replica.group) != leadership:
            own = map(replica.evaluation.definitions.get, summary.ready_indexes)
            if any(index is None or index.state < IndexState.READY for index in own):
                return True
            self._complete[replica.group] = leadership
        return False
