"""Standby state of the databases other than ``neo4j``, and their share in a change of roles.

The state of ``neo4j`` is that of the cluster (``state.py``). Every other database has a state of
its own in its catalog, so that it is copied and followed at its own pace (``mirrors.py``). The
entry that changes the cluster's role changes the modes of all databases too (:meth:`align`), and
the role is reached once all their partitions have those (:meth:`enter`).
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from typing import Final, Protocol

from msgspec.structs import replace

from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.types import Timestamp
from cluster_core.errors import Conflict, Unavailable
from cluster_core.graph.indexes.definitions import IndexState
from cluster_core.jobs.ingest.job import newest_job
from cluster_core.jobs.ingest.partitions import all_of
from cluster_core.jobs.ingest.restores import Restores
from cluster_core.jobs.standby.initial_copy import begin_copy
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.jobs.standby.protocol import ListedDatabase
from cluster_core.jobs.standby.state import (
    Change,
    StandbyState,
    StandbyStateTable,
    state_in,
    write_state,
)
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica

__all__ = ["ClusterStateTable", "OpenDatabase", "OtherDatabases"]

AT_ONCE: Final = 32
"""The most databases whose partitions change their mode concurrently."""

_CHANGING: Final = ("fencing", "handing_over", "opening")


class OpenDatabase(Protocol):
    """The subsystems of a database that standby replication uses."""

    meta: MetaGroup
    indexes: IndexTable
    restores: Restores
    standby_partitions: StandbyPartitions


class OtherDatabases:
    """The databases other than ``neo4j``. ``open(info)`` returns one, or raises NoLeader."""

    def __init__(
        self, meta: MetaGroup, catalog: Databases, open: Callable[[DatabaseInfo], OpenDatabase]
    ) -> None:
        self.catalog: Final = catalog
        self.open: Final = open
        self._meta = meta
        self._tables: dict[DatabaseId, StandbyStateTable] = {}

    def list(self) -> Mapping[DatabaseId, DatabaseInfo]:
        return {info.id: info for info in self.catalog.list() if info.id}

    def table(self, database: DatabaseId) -> StandbyStateTable:
        if (table := self._tables.get(database)) is None:
            table = self._tables[database] = StandbyStateTable(self._meta.for_database(database))
        return table

    def states(self) -> Iterator[tuple[DatabaseInfo, StandbyState]]:
        """Yield each database with its locally applied state."""
        live = self.list()
        for dropped in self._tables.keys() - live.keys():
            del self._tables[dropped]
        for info in live.values():
            yield info, self.table(info.id).applied()

    # At the meta leader, in the turn of an entry.

    def obstacle(self, evaluation: Evaluation) -> str:
        """Return why this primary cannot hand over now, or an empty string."""
        for info in self.catalog.list():
            own = evaluation.for_database(info.id)
            if info.id and _is_restoring(info, own):
                return "a database was being restored at the primary; switch when it is done"
            if any(index.state is IndexState.BUILDING for index in own.definitions.values()):
                return "an index was not ready at the primary; switch when it is"
        return ""

    def hand_over(
        self,
        cluster: StandbyState,
        mirrors: Mapping[DatabaseId, DatabaseId],
        evaluation: Evaluation,
        draft: Draft,
    ) -> None:
        """Make each database follow its former mirror, whose id is in ``mirrors``."""
        for database in self.list():
            own, own_draft = evaluation.for_database(database), draft.for_database(database)
            own_draft.enter(own.mode.following(cluster.address))
            write_state(own, own_draft, replace(cluster, source=mirrors[database]))

    def align(self, cluster: StandbyState, evaluation: Evaluation, draft: Draft) -> None:
        """Add to ``draft`` what the cluster's new state means for each database."""
        for info in self.list().values():
            own = evaluation.for_database(info.id)
            before = state_in(own)
            state, mode = _aligned(cluster, before, info, own, draft.timestamp)
            if mode is not None:
                draft.for_database(info.id).enter(mode)
            if state != before:
                write_state(own, draft, state)

    # At the meta leader, as steps of the driver.

    async def enter(self, cluster: StandbyState) -> None:
        """Wait until all databases have the role that the applied state ``cluster`` leads to."""
        states = [(info, state, self._mode(info)) for info, state in self.states()]
        slots = asyncio.Semaphore(AT_ONCE)

        async def enter(info: DatabaseInfo, state: StandbyState, mode: Mode) -> None:
            async with slots:
                if cluster.state == "emptying" or state.state == "emptying":
                    await self.drop(info, cluster)
                elif state.state in _CHANGING:
                    await self.open(info).standby_partitions.enter(mode, state.applied)
                elif cluster.state == "fencing":
                    raise Unavailable("a database is being restored: wait for that, or give it up")

        await all_of(enter(*each) for each in states)

    def _mode(self, info: DatabaseInfo) -> Mode:
        return self._meta.for_database(info.id).mode()

    async def create_mirror(self, listed: ListedDatabase, cluster: StandbyState) -> None:
        """Create a mirror with its copy job, in one entry."""
        replica, evaluation = await self._leading_in(cluster)
        info, draft = self.catalog.draft_restoring(
            listed.name, listed.partition_count, is_mirror=True
        )
        own = evaluation.for_database(info.id)
        begin_copy(cluster.address, own, draft.for_database(info.id))
        state = StandbyState("copying", cluster.other, cluster.address, source=listed.id)
        write_state(own, draft, state)
        await self._meta.propose(replica, draft)

    async def drop(self, info: DatabaseInfo, cluster: StandbyState) -> None:
        await self._leading_in(cluster)
        await self.catalog.begin_drop(info.id)  # it does not yield before it proposes

    async def _leading_in(self, cluster: StandbyState) -> tuple[Replica, Evaluation]:
        """Raises Conflict if the cluster has changed its role since it was ``cluster``."""
        replica, evaluation = await self.catalog.leading()
        if state_in(evaluation).state != cluster.state:
            raise Conflict("the following has changed meanwhile")
        return replica, evaluation


class ClusterStateTable(StandbyStateTable):
    """The standby state of the cluster. An entry that changes its role aligns all databases."""

    def __init__(self, meta: MetaGroup, others: OtherDatabases) -> None:
        super().__init__(meta)
        self._others = others

    async def change(self, change: Change) -> StandbyState:
        def aligned(before: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
            after = change(before, evaluation, draft)
            if after.state != before.state or after.state == "fencing":
                self._others.align(after, evaluation, draft)
            return after

        await self._others.catalog.leading()  # so that no database is being created unseen
        return await super().change(aligned)


def _is_restoring(info: DatabaseInfo, evaluation: Evaluation) -> bool:
    job = newest_job(evaluation)
    return info.state == "restoring" or (job is not None and not job.is_over)


def _aligned(
    cluster: StandbyState,
    state: StandbyState,
    info: DatabaseInfo,
    evaluation: Evaluation,
    now: Timestamp,
) -> tuple[StandbyState, Mode | None]:
    """Return the next state of a database, and its next mode if that changes."""
    mode = evaluation.mode
    match cluster.state, state.state:
        case "fencing", "open" | "opening" if not _is_restoring(info, evaluation):
            return StandbyState("fencing", applied=state.applied), mode.next("fenced")
        case "fenced", "fencing":
            return replace(state, state="fenced"), None
        case "following", "handing_over":
            return replace(state, state="following", applied=cluster.applied), None
        case "opening", "fencing" | "fenced":
            return replace(state, state="opening"), mode.next("open")
        case "promoting" | "opening", "following" if state.is_whole:
            opened = mode.promoted((state.applied, now)) if cluster.is_final else mode.next("open")
            return replace(state, state="opening", problem=""), opened
        case "promoting" | "opening", "copying" | "following":
            return StandbyState("emptying", state.other), None  # a partial copy must never open
        case "open" | "promoted", "opening":
            return replace(state, state="open", window=0), None
        case _:
            return state, None
