"""Mirrors: a standby's copies of the primary's databases other than ``neo4j``.

The meta leader lists the primary's databases several times a second. It creates a mirror for each
new one, and drops that of each dropped one. A mirror belongs to a database id, not to a name. A
restore rewrites a database's past, so its mirror is dropped and copied again.

Each mirror is copied and followed by its own task, as ``neo4j`` is, so a database that is stalled
delays no other. Quiet databases (``listing.py``) have no task: one entry advances them all.

One pin on the primary serves all databases. While one is stalled, the pin is renewed where it is.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.denials import denials_in, missing_in
from cluster_core.catalog.credentials import Accounts
from cluster_core.catalog.database_table import DatabaseId, DatabaseInfo
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.types import Timestamp
from cluster_core.errors import Conflict
from cluster_core.jobs.ingest.job import JOB, decode_job
from cluster_core.jobs.ingest.partitions import all_of
from cluster_core.jobs.standby.databases import OpenDatabase, OtherDatabases
from cluster_core.jobs.standby.initial_copy import InitialCopy
from cluster_core.jobs.standby.protocol import ListedDatabase, PrimaryLink
from cluster_core.jobs.standby.puller import EVERY_S, WindowPuller
from cluster_core.jobs.standby.retries import repeat
from cluster_core.jobs.standby.state import StandbyState, StandbyStateTable, state_in, write_state
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["Mirrors", "needed_since"]

log = logging.getLogger("kotoba.standby")

COPIES_MAX: Final = 8
"""The most databases that are copied at a time."""

LISTING_S_PER_DATABASE: Final = 0.003
"""Listings become rarer with their size: one a second for 300 databases."""

_REPLICATING: Final = ("following", "switching")


def needed_since(meta: MetaGroup, state: StandbyState) -> Timestamp:
    """Return the time from which a database needs the primary's history; 0 if not chosen yet."""
    if state.state != "copying":
        return state.applied
    job = meta.state(JOB)
    return decode_job(job).as_of if job is not None and state.copy.cursors else 0


class _Mirror:
    """The work on one mirror. ``listed`` is its source as of the last listing."""

    def __init__(
        self,
        listed: ListedDatabase,
        table: StandbyStateTable,
        copying: InitialCopy,
        pulling: WindowPuller,
    ) -> None:
        self.listed = listed
        self.table: Final = table
        self.task: asyncio.Task[None] | None = None
        self._copying = copying
        self._pulling = pulling

    @property
    def is_busy(self) -> bool:
        return self.task is not None and not self.task.done()

    @property
    def is_quiet(self) -> bool:
        """True if the mirror has all data and indexes up to its source's closed timestamp."""
        state = self.table.applied()
        return (
            state.state == "following"
            and not state.window
            and state.applied >= self.listed.quiet_since
            and self._pulling.has_indexes(self.listed.indexes_digest)
        )

    def has_all_until(self, timestamp: Timestamp) -> bool:
        has_data = min(self.table.applied().applied, self.listed.closed) >= timestamp
        return has_data and self._pulling.has_indexes(self.listed.indexes_digest)

    def is_due(self) -> bool:
        is_mirror = self.table.applied().state in ("copying", "following")
        return is_mirror and not self.is_quiet

    async def run(self) -> None:
        await repeat(self.is_due, self._step, self._report)

    async def _step(self) -> None:
        state = self.table.applied()
        await (self._copying if state.state == "copying" else self._pulling).step(state)

    async def _report(self, problem: str) -> None:
        state = self.table.applied()
        if state.problem != problem and state.state in ("copying", "following"):
            log.warning("the database %s is held up: %s", self.listed.name, problem)
            await self.table.note(state, replace(state, problem=problem))


class Mirrors:
    """Maintains the mirrors during one meta leadership and one state of the cluster.

    ``puller(database, table, link)`` returns the window puller of a database.
    """

    def __init__(
        self,
        cluster: StandbyStateTable,
        others: OtherDatabases,
        link: PrimaryLink,
        credentials: CredentialTable,
        clock: HybridClock,
        puller: Callable[[OpenDatabase, StandbyStateTable, PrimaryLink], WindowPuller],
    ) -> None:
        self._cluster = cluster
        self._others = others
        self._link = link
        self._credentials = credentials
        self._clock = clock
        self._puller = puller
        self._mirrors: dict[DatabaseId, _Mirror] = {}
        self._listed_fence: Timestamp = 0
        """The time at which the primary had been fenced when it made the last listing."""

    async def run(self) -> None:
        """Run until cancelled, or until the cluster stops replicating."""
        async with asyncio.TaskGroup() as tasks:
            await repeat(self._is_replicating, partial(self._round, tasks), self._report)
            for mirror in self._mirrors.values():
                if mirror.task is not None:
                    mirror.task.cancel()

    def complete_at(self, fenced_at: Timestamp) -> dict[DatabaseId, DatabaseId] | None:
        """Map the primary's databases to their mirrors, if those have all up to its fence."""
        mirrors = {}
        for info, state in self._others.states():
            mirror = self._mirrors.get(info.id)
            if mirror is None or not mirror.has_all_until(fenced_at):
                return None
            mirrors[state.source] = info.id
        return mirrors if not mirrors or self._listed_fence == fenced_at else None

    def _is_replicating(self) -> bool:
        return self._cluster.applied().state in _REPLICATING

    async def _report(self, problem: str) -> None:
        if self._cluster.applied().databases_problem != problem:
            log.warning("the databases are held up: %s", problem)
            await self._cluster.change(lambda state, *_: replace(state, databases_problem=problem))

    async def _round(self, tasks: asyncio.TaskGroup) -> None:
        began, cluster = now(), self._cluster.applied()
        if cluster.has_databases or cluster.awaits_databases or self._others.list():
            answer = await self._link.ask(cluster, "databases")
            listing = {listed.id: listed for listed in answer.databases}
            obsolete = self._match(listing)
            self._listed_fence = answer.standby_state.fenced_at
            self._start_tasks(tasks)
            await self._advance(listing, answer.now)
            await all_of(self._others.drop(info, cluster) for info in obsolete)
            await self._create_missing(self._protected(listing, answer.accounts), cluster)
        pause_s = max(EVERY_S, LISTING_S_PER_DATABASE * len(self._mirrors))
        await asyncio.sleep(began + pause_s - now())

    def _match(self, listing: dict[DatabaseId, ListedDatabase]) -> list[DatabaseInfo]:
        """Give each mirror its listed source, and return those that must be dropped."""
        obsolete, before, self._mirrors = [], self._mirrors, {}
        for info, state in self._others.states():
            listed, database = listing.get(state.source), self._others.open(info)
            if listed is None or _is_overtaken(listed, needed_since(database.meta, state)):
                obsolete.append(info)
                continue
            mirror = before.pop(info.id, None) or self._mirror(info, database, listed)
            mirror.listed, self._mirrors[info.id] = listed, mirror
        for mirror in before.values():
            if mirror.task is not None:
                mirror.task.cancel()
        return obsolete

    def _mirror(
        self, info: DatabaseInfo, database: OpenDatabase, listed: ListedDatabase
    ) -> _Mirror:
        table = self._others.table(info.id)
        link = self._link.for_database(info.partitions, renews=True)
        copying = InitialCopy(database.meta, table, link, database.restores, self._clock)
        pulling = self._puller(
            database, table, self._link.for_database(info.partitions, renews=False)
        )
        return _Mirror(listed, table, copying, pulling)

    def _start_tasks(self, tasks: asyncio.TaskGroup) -> None:
        for mirror in self._mirrors.values():
            if not mirror.is_busy and mirror.is_due():
                mirror.task = tasks.create_task(mirror.run())

    async def _advance(self, listing: dict[DatabaseId, ListedDatabase], seen: Timestamp) -> None:
        """Advance the quiet mirrors, and note when there is a whole one of every database."""
        states = {database: mirror.table.applied() for database, mirror in self._mirrors.items()}
        whole = {state.source for state in states.values() if state.is_whole}
        lacks_any = any(not (it.is_restoring or it.id in whole) for it in listing.values())
        quiet = {
            database: mirror.listed.closed
            for database, mirror in self._mirrors.items()
            if mirror.is_quiet and not mirror.is_busy
        }

        def advanced(cluster: StandbyState, evaluation: Evaluation, draft: Draft) -> StandbyState:
            if cluster.state not in _REPLICATING:
                raise Conflict("this cluster no longer follows")
            for database, closed in quiet.items():
                own, state = evaluation.for_database(database), states[database]
                # Local writes after a promotion must be later than what has been read here.
                applied = min(closed, draft.timestamp)
                if applied > state.applied and state_in(own) == state:
                    write_state(own, draft, replace(state, applied=applied, seen=seen, problem=""))
            return replace(cluster, awaits_databases=cluster.awaits_databases and lacks_any)

        await self._cluster.change(advanced)

    def _protected(
        self, listing: dict[DatabaseId, ListedDatabase], primary: Accounts
    ) -> dict[DatabaseId, ListedDatabase]:
        """Return the databases whose denials have arrived, such as those that a clone was given.

        They come with the windows of ``neo4j``, which may be stalled.
        """
        own = self._credentials.principals(may_be_old=True).credentials.accounts
        awaited = {denial.rule.database for denial in missing_in(own, denials_in(primary))}
        return {key: listed for key, listed in listing.items() if listed.name not in awaited}

    async def _create_missing(
        self, listing: dict[DatabaseId, ListedDatabase], cluster: StandbyState
    ) -> None:
        states = [state for _, state in self._others.states()]
        mirrored = {state.source for state in states}
        room = COPIES_MAX - sum(state.state == "copying" for state in states)
        missing = [it for it in listing.values() if not (it.is_restoring or it.id in mirrored)]
        await all_of(self._others.create_mirror(it, cluster) for it in missing[: max(0, room)])
        if self._cluster.applied().databases_problem:
            await self._cluster.change(lambda state, *_: replace(state, databases_problem=""))


def _is_overtaken(listed: ListedDatabase, since: Timestamp) -> bool:
    """True if the source is being restored, or was after the time that its mirror has or copies.

    A restore or bulk load may take days, and a mirror that waited would let the pin expire.
    """
    return listed.is_restoring or 0 < since < listed.begins
