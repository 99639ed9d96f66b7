"""Restore and bulk load requests: start, show status, force past an obstacle, and give up.

The client of a bulk load also sends the segments and signals the end. Every request is safe to
retry after a lost response.
"""

import re
from collections.abc import Callable
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.indexes import require_room_for
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Engine
from cluster_core.common.reports.status import Obstacle, RestoreStatus
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.types import Digest, NodeId
from cluster_core.errors import (
    InvalidRequest,
    KotobaError,
    NotFound,
    Unavailable,
)
from cluster_core.graph.indexes.definitions import (
    target_of,
)
from cluster_core.graph.model.values import invalid
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.ingest.driver import IngestDriver, give_up
from cluster_core.jobs.ingest.job import (
    JOB,
    IngestJob,
    decode_job,
    encode_job,
    newest_job,
    sum_bytes,
)
from cluster_core.jobs.ingest.new_databases import NewDatabases
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.jobs.ingest.planning import RestoreRequest, begun
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.ingest.verifier import IngestVerifier
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.router import Router, confirm

__all__ = ["INITIAL_PATTERN", "Restores", "given_up"]

INITIAL_PATTERN: Final = r"^[A-Za-z0-9._-]{1,64}$"

_NEVER: Final = "there has been no restore or bulk load"


class _RestoreCommand(msgspec.Struct, array_like=True, frozen=True):
    """A change to the current job: give up, finish (with ``initial`` and ``total``) or force."""

    what: Literal["give_up", "finish", "damaged", "differs", "waiting"]
    initial: str = ""
    total: Digest = b""


_BEGIN: Final = Method("restore.begin", IngestJob, IngestJob)
_JOB: Final = Method("restore.job", EMPTY, IngestJob)
_CHANGE: Final = Method("restore.change", _RestoreCommand, IngestJob)


class Restores:
    """The restore and bulk load service of a database. Composes the parts of this package."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        *,
        name: str,
        memory: MemoryBudget,
        new_databases: NewDatabases,
        targets: Targets,
        credentials: CredentialTable,
        on_change: Callable[[IngestJob], None],
    ) -> None:
        self._meta = meta
        self._partition_count = router.partitions.count
        self._config = config
        self._name = name
        self._new = new_databases
        self.partitions = IngestPartitions(router, clock)
        self.pages = SegmentLoader(
            self.partitions, router.rpc, targets, config, memory, router.value_gate
        )
        self.driver = IngestDriver(
            meta,
            self.partitions,
            self.pages,
            IngestVerifier(self.partitions, engine),
            name=name,
            new_databases=new_databases,
            targets=targets,
            credentials=credentials,
            clock=clock,
            on_change=on_change,
        )
        meta.serve(_BEGIN, self._serve_begin)
        meta.serve(_JOB, self._serve_job)
        meta.serve(_CHANGE, self._serve_change)

    # Beginning.

    async def restore(
        self,
        request: RestoreRequest,
        *,
        with_keys: bool,
        archived: str | None,
        deadline: Callable[[], float],
    ) -> RestoreStatus:
        """Start restoring the database ``archived`` into this one, or else the whole cluster.

        ``deadline`` is called after the target, which may be slow, responds.
        """
        planner, count = self._new.planner, self._partition_count
        if archived is None:
            job = await planner.of_cluster(request, count, with_keys=with_keys)
        else:
            job, _ = await planner.of_database(request, archived, self._name, count)
        return await self._begin(job, deadline())

    async def load(self, initial: str, deadline: float) -> RestoreStatus:
        """Start a bulk load."""
        if not re.fullmatch(INITIAL_PATTERN, initial):
            why = "must be 1 to 64 letters, digits, dots, hyphens or underscores"
            raise invalid([{"where": "initial", "why": why}])
        return await self._begin(
            IngestJob(as_of=0, initial=initial, is_copy=bool(self._meta.database)), deadline
        )

    async def _begin(self, job: IngestJob, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_BEGIN, job, deadline)).status()

    async def _serve_begin(self, peer: NodeId, request: IngestJob) -> IngestJob:
        """Check emptiness first, so that a database in use never starts refusing writes."""
        if request.indexes:
            indexes = (*self._meta.leading()[1].definitions.values(), *request.indexes)
            count = len(set(map(target_of, indexes)))
            require_room_for(count, self._config.limits)
        before = newest_job(self._meta.leading()[1])
        if before is None or before.is_over:
            self._new.require_free(request.others.names, request.accounts.aliases)
            await self.partitions.require_empty()
        return await self._change(lambda *seen: begun(request, *seen))

    # While it is under way.

    def known(self) -> RestoreStatus | None:
        """Return the locally applied status, which may be stale."""
        job = self.driver.applied()
        return None if job is None else job.status()

    async def status(self, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_JOB, None, deadline)).status()

    def was_filled_alone(self) -> bool:
        """True if the last job restored or bulk-loaded only this database, not the cluster."""
        if (stored := self._meta.state(JOB)) is None:
            return False
        job = decode_job(stored)
        return job.is_bulk_load or (bool(job.archived) and not (job.part_of or job.source))

    async def insist(self, state: Obstacle, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_CHANGE, _RestoreCommand(state), deadline)).status()

    async def give_up(self, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_CHANGE, _RestoreCommand("give_up"), deadline)).status()

    async def add_page(self, initial: str, packed: bytes, deadline: float) -> int:
        """Load one segment and return its row count once the partitions have it."""
        job = await self._meta.ask(_JOB, None, deadline)
        _require_loading(job, initial)
        return await self.pages.load_firsts(packed, job.turn, job.as_of)

    async def finish(self, initial: str, total: int, deadline: float) -> RestoreStatus:
        command = _RestoreCommand("finish", initial, sum_bytes(total))
        return (await self._meta.ask(_CHANGE, command, deadline)).status()

    async def _serve_job(self, peer: NodeId, request: None) -> IngestJob:
        replica, evaluation = self._meta.leading()
        job = newest_job(evaluation)
        await confirm(replica)
        if job is None:
            raise NotFound(_NEVER)
        return job

    async def _serve_change(self, peer: NodeId, request: _RestoreCommand) -> IngestJob:

        def changed(job: IngestJob | None, evaluation: Evaluation, draft: Draft) -> IngestJob:
            if job is None:
                raise NotFound(_NEVER)
            match request.what:
                case "give_up":
                    return given_up(job, evaluation, draft)
                case "finish":
                    return _finished(job, request, self._partition_count)
                case obstacle:
                    return _forced(job, obstacle)

        return await self._change(changed)

    async def _change(
        self, change: Callable[[IngestJob | None, Evaluation, Draft], IngestJob]
    ) -> IngestJob:
        """Commit a job change. ``change`` may write to the draft only if it changes the job."""
        replica, evaluation = self._meta.leading()
        before, draft = newest_job(evaluation), self._meta.draft(replica)
        try:
            job = change(before, evaluation, draft)
        except KotobaError:
            await confirm(replica)
            raise
        if job == before:
            await confirm(replica)
        else:
            draft.put(evaluation.state_key(JOB), encode_job(job))
            await self._meta.propose(replica, draft)
        return job


def _forced(job: IngestJob, seen: Obstacle) -> IngestJob:
    """Force the job past the obstacle that the operator has seen, and no other."""
    if job.state != seen:
        raise InvalidRequest(f"the state of the restore is {job.state}, not {seen}")
    match seen:
        case "damaged":
            return replace(job, state="loading", passes_over=True, problem="")
        case "differs":
            return replace(job, state="waiting")
        case "waiting":
            return replace(job, wait_until=0, others=replace(job.others, wait_until=0))


def given_up(job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
    if job.state in ("opening", "done"):
        raise InvalidRequest("the cluster is open by now, and clients may have written to it")
    return job if job.state in ("emptying", "given_up") else give_up(job, evaluation, draft)


def _finished(job: IngestJob, asked: _RestoreCommand, partition_count: int) -> IngestJob:
    if (job.initial, job.total) == (asked.initial, asked.total) and job.initial:
        return job
    _require_loading(job, asked.initial)
    return replace(job, state="checking", total=asked.total, count=partition_count)


def _require_loading(job: IngestJob, initial: str) -> None:
    if not initial or job.initial != initial:
        raise NotFound("no such bulk load is under way")
    if job.state in ("preparing", "indexing"):
        raise Unavailable("the cluster is preparing for the bulk load")
    if job.state != "loading":
        raise InvalidRequest(f"this bulk load accepts no more data: it is {job.state}")
