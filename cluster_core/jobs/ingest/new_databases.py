"""The databases that a restore creates.

One log entry creates such a database, in the state ``restoring``, together with its job. Clients
cannot reach it until it is *published*, after its verification. A job that is given up drops it.
Both are idempotent steps of a job in a state that it never returns from, so any leader can finish
them, and no crash leaves a database without its job or shows one in part.

In the restore of a cluster, the job of ``neo4j`` creates the other databases a few at a time. It
reports their obstacles as its own, and publishes or drops them all.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.credentials import Alias
from cluster_core.catalog.database_table import DatabaseId, valid_name
from cluster_core.catalog.databases import PARTITIONS_MAX, Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.reports.status import RestoreStatus
from cluster_core.common.scheduling.deadlines import left_ms, within
from cluster_core.common.types import NodeId
from cluster_core.errors import AlreadyExists, Conflict, KotobaError, NotFound, Unavailable
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.ingest.chain_cache import ChainCache
from cluster_core.jobs.ingest.job import JOB, IngestJob, encode_job, newest_job
from cluster_core.jobs.ingest.partitions import TIMEOUT_S
from cluster_core.jobs.ingest.planning import RestorePlanner, RestoreRequest, begun, is_repeated
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.router import confirm

__all__ = ["NewDatabases", "begin_job"]

PARTS_AT_ONCE: Final = 4
"""The part jobs that run concurrently. A large one keeps every server busy; small ones wait."""

RETRY_S: Final = 0.2


class _CreateRequest(msgspec.Struct, array_like=True, frozen=True):
    name: str
    partition_count: Annotated[int, msgspec.Meta(ge=1, le=PARTITIONS_MAX)]
    job: IngestJob


_CREATE: Final = Method("restore.create", _CreateRequest, IngestJob)


class NewDatabases:
    """Creates, publishes and drops the databases of restores. Each server has one."""

    def __init__(
        self,
        meta: MetaGroup,
        databases: Databases,
        planner: RestorePlanner,
        targets: Targets,
        copy_clone: Callable[[IngestJob, SegmentLoader], Awaitable[IngestJob]],
    ) -> None:
        self.copy_clone: Final = copy_clone
        """Runs one round of a clone, and returns its next state (``jobs/clones.py``)."""
        self.planner: Final = planner
        self.chains: Final = ChainCache(targets)
        """The chain of a cluster's restore, which all its part jobs read."""
        self._meta = meta
        self._databases = databases
        databases.creation_guards.append(self._require_unreserved)
        meta.serve(_CREATE, self._serve_create)

    # One database.

    async def restore(
        self,
        request: RestoreRequest,
        archived: str,
        name: str,
        partition_count: int | None,
        deadline: Callable[[], float],
    ) -> RestoreStatus:
        """Create ``name`` with a job that restores ``archived`` into it."""
        name = valid_name(name)
        job, count = await self.planner.of_database(request, archived, name, partition_count)
        creation, until = _CreateRequest(name, count, replace(job, owns_database=True)), deadline()
        while True:
            try:
                return (await self._meta.ask(_CREATE, creation, until)).status()
            except Unavailable:  # the database of an attempt that was given up is being dropped
                if left_ms(until) < 2_000 * RETRY_S:
                    raise
            await asyncio.sleep(RETRY_S)

    async def _serve_create(self, peer: NodeId, request: _CreateRequest) -> IngestJob:
        replica, evaluation = await self._databases.leading()
        known = self._databases.find(request.name)
        running = known and newest_job(evaluation.for_database(known.id))
        if running and not running.is_over and is_repeated(request.job, running):
            await confirm(replica)
            return running
        try:
            info, draft = self._databases.draft_restoring(request.name, request.partition_count)
        except KotobaError:
            await confirm(replica)
            raise
        job = begin_job(request.job, info.id, evaluation, draft)
        await self._meta.propose(replica, draft)
        return job

    # The steps of a job, at the meta leader.

    async def publish(self, databases: Iterable[DatabaseId]) -> None:
        """Let clients reach these databases, unless they were dropped."""
        for database in databases:
            info = self._databases.by_id(database)
            if info is not None and info.state == "restoring":
                with suppress(NotFound):
                    await self._databases.set_state(database, "online", within(TIMEOUT_S))

    async def discard(self, databases: Iterable[DatabaseId]) -> None:
        for database in databases:
            await self._databases.begin_drop(database)

    def require_free(self, names: Iterable[str], aliases: Collection[Alias]) -> None:
        taken = {alias.name for alias in set(self._databases.aliases()).difference(aliases)}
        for name in (*names, *(alias.name for alias in aliases)):
            if name in taken or self._databases.find(name) is not None:
                is_alias = name in taken or any(alias.name == name for alias in aliases)
                raise AlreadyExists(
                    f"the backup has a {'database or alias' if is_alias else 'database'} `{name}`, "
                    "and so has this cluster: drop it, or restore one database at a time"
                )

    def _require_unreserved(self, name: str, evaluation: Evaluation) -> None:
        """A restore adds its aliases last. They must not hide a database created meanwhile."""
        job = newest_job(evaluation)
        if job and not job.is_over and any(alias.name == name for alias in job.accounts.aliases):
            raise AlreadyExists(f"an alias `{name}` is being restored")

    async def advance(self, whole: IngestJob, chain: Chain) -> None:
        """Take note of the part jobs of a cluster's restore, and begin the next if there is room.

        Raises Conflict if ``whole`` is stale.
        """
        replica, evaluation = await self._databases.leading()
        if newest_job(evaluation) != whole:
            raise Conflict("the restore has changed meanwhile")
        parts = {
            database: part
            for database in whole.others.running
            if self._databases.by_id(database)
            and (part := newest_job(evaluation.for_database(database)))
        }
        job = _with_progress(whole, parts)
        others = job.others
        damaged = {database: part for database, part in parts.items() if part.state == "damaged"}
        if job == whole and job.passes_over and damaged:
            draft = self._meta.draft(replica)
            for database, part in damaged.items():
                forced = replace(part, state="loading", passes_over=True, problem="")
                draft.put(self._meta.for_database(database).key(JOB), encode_job(forced))
        elif len(others.created) < len(others.names) and len(others.running) < PARTS_AT_ONCE:
            last = chain.of(others.names[len(others.created)]).backups[-1]
            part = self.planner.of_part(job, last)
            info, draft = self._databases.draft_restoring(last.database, last.partition_count)
            begin_job(part, info.id, evaluation, draft)
            created, running = (*others.created, info.id), (*others.running, info.id)
            job = replace(job, others=replace(others, created=created, running=running))
        elif job != whole:
            draft = self._meta.draft(replica)
        else:
            return
        draft.put(self._meta.key(JOB), encode_job(job))
        await self._meta.propose(replica, draft)


def begin_job(job: IngestJob, database: DatabaseId, meta: Evaluation, draft: Draft) -> IngestJob:
    """Add ``job`` to ``draft``, which creates its database."""
    evaluation = meta.for_database(database)
    job = begun(job, None, evaluation, draft.for_database(database))
    draft.put(evaluation.state_key(JOB), encode_job(job))
    return job


def _with_progress(whole: IngestJob, parts: dict[DatabaseId, IngestJob]) -> IngestJob:
    """Return ``whole`` with the results and obstacles of ``parts``. A dropped one is missing."""
    others, running = whole.others, {}
    for dropped in set(others.running) - parts.keys():
        others = others.without(dropped)
    for database, part in parts.items():
        if part.state != "done":
            running[database] = part
            continue
        differences = part.tally.differences(part.total)
        others = replace(
            others,
            tally=others.tally + replace(part.tally, duplicates=()),
            differences=others.differences or _in_database(part, differences),
        )
    blocked = sorted(running.values(), key=lambda part: part.state != "damaged")
    problem = next((_in_database(part, part.problem) for part in blocked if part.problem), "")
    is_damaged = bool(blocked) and blocked[0].state == "damaged" and not whole.passes_over
    return replace(
        whole,
        state="damaged" if is_damaged else "loading",
        problem=problem,
        others=replace(others, running=tuple(running)),
    )


def _in_database(part: IngestJob, problem: str) -> str:
    return problem and f"in the database `{part.archived}`, {problem}"
