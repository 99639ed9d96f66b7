"""Ingest driver: the meta leader advances a restore or bulk load through its states (``job.py``).

The driver acts only on applied state, and records each step by compare-and-set on the job. A
deposed leader may continue for a while: its requests either duplicate its successor's or carry a
mode turn that the partitions have left.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.partition_count import note_other_count
from cluster_core.catalog.schema.expiry_policies import set_policies_in
from cluster_core.catalog.schema.indexes import declare_in, drop_in
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.types import Digest
from cluster_core.errors import (
    AlreadyExists,
    BackupDamaged,
    Conflict,
    HistoryCollected,
    HistoryLost,
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    Unavailable,
)
from cluster_core.graph.indexes.definitions import IndexState
from cluster_core.graph.model.blocks import digest_of
from cluster_core.jobs.archive.chains import sums_of
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.ingest import notes
from cluster_core.jobs.ingest.chain_cache import ChainCache
from cluster_core.jobs.ingest.job import (
    JOB,
    IngestJob,
    Tally,
    decode_job,
    encode_job,
    sum_bytes,
)
from cluster_core.jobs.ingest.key_buffer import PAGES_GATHERED
from cluster_core.jobs.ingest.new_databases import NewDatabases
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.ingest.verifier import IngestVerifier
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.mode import Mode

__all__ = ["IngestDriver", "give_up"]

log = logging.getLogger("kotoba.restore")

LOOK_EVERY_S: Final = 0.1

NOTE_EVERY_S: Final = 1.0
"""The interval between progress checkpoints, and so the work repeated after a crash."""

RETRY_S: Final = 2.0
"""The delay after an error that an election will not fix."""

PASSING_S: Final = 10.0
"""A transient error is reported once it has recurred for this long."""

FAILURE_SHOWN_S: Final = 5.0
"""A failed clone is dropped after this time, in which clients that poll it learn the cause."""

WORKS_PER_NODE: Final = 6
"""Concurrent partitions per server, so that each has work while others wait for disks, wherever the
leaders are.
"""

_PASSING: Final = (NoLeader, OutcomeUnknown, Unavailable, Conflict)

_Decide = Callable[[IngestJob, Evaluation, Draft], IngestJob]
"""Returns the job's next state, and adds any writes that must share its log entry."""


def give_up(job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
    """Abort the job: start returning the partitions and indexes to their former state."""
    draft.enter(evaluation.mode.next("open"))
    if job.state != "preparing":
        drop_in(draft, *(evaluation.definitions[index.id] for index in job.indexes))
    return replace(job, state="emptying")


class IngestDriver:
    """Drives the ingest job. ``on_change`` is called for each job state that this server
    applies.
    """

    def __init__(
        self,
        meta: MetaGroup,
        partitions: IngestPartitions,
        pages: SegmentLoader,
        checking: IngestVerifier,
        *,
        name: str,
        new_databases: NewDatabases,
        targets: Targets,
        credentials: CredentialTable,
        clock: HybridClock,
        on_change: Callable[[IngestJob], None],
    ) -> None:
        self._meta = meta
        self._partitions = partitions
        self._groups = partitions.partitions.groups
        self._pages = pages
        self._checking = checking
        self._name = name
        self._new = new_databases
        self._chains = ChainCache(targets)
        self._credentials = credentials
        self._clock = clock
        self._on_change = on_change
        self._seen: tuple[int, IngestJob | None] = (-1, None)

    def applied(self) -> IngestJob | None:
        """Return the latest job that this server has applied."""
        replica = self._meta.replica
        if replica is not None and replica.applied != self._seen[0]:
            value, (index, before) = self._meta.state(JOB), self._seen
            job = None if value is None else decode_job(value)
            self._seen = (replica.applied, job)
            if job is not None and index >= 0 and (before is None or before.state != job.state):
                self._on_change(job)
        return self._seen[1]

    async def run(self) -> None:
        """Drive the job whenever this server is the meta leader, until cancelled."""
        looks, now = Ticker(LOOK_EVERY_S), asyncio.get_running_loop().time
        stuck: tuple[IngestJob | None, float] = (None, 0.0)
        while True:
            await looks.next()
            job, replica = self.applied(), self._meta.replica
            if job is None or job.is_over or replica is None or replica.evaluation is None:
                continue
            try:
                await self._step(job, self._meta.mode())
            except KotobaError as error:
                if stuck[0] != self.applied():
                    stuck = (self.applied(), now())
                if not isinstance(error, _PASSING) or now() > stuck[1] + PASSING_S:
                    await self._record_problem(job, error)

    async def _record_problem(self, before: IngestJob, error: KotobaError) -> None:
        """Record the error in the job. The step is retried regardless."""
        job = self.applied()
        assert job is not None
        is_loading = job.state in ("loading", "damaged")
        if job.turn == before.turn and (is_loading or job.state == before.state):
            told = replace(job, problem=error.detail)
            if is_loading:
                is_damaged = isinstance(error, BackupDamaged) and not job.passes_over
                told = replace(told, state="damaged" if is_damaged else "loading")
            if told != job:
                log.warning("the restore waits: %s", error)
                with suppress(KotobaError):
                    await self._note(job, told)
        await asyncio.sleep(RETRY_S)

    async def _step(self, job: IngestJob, mode: Mode) -> None:
        match job.state:
            case "preparing":
                await self._prepare(job, mode)
            case "indexing":
                await self._await_indexes(job)
            case "loading" | "damaged" if job.target:
                await self._load(job)
            case "loading" if job.clone:
                await self._copy(job)
            case "checking":
                await self._check(job)
            case "waiting" if self._clock.now() > job.opens_at:
                await self._decide(job, self._open)
            case "opening":
                await self._partitions.enter(mode)
                is_own = job.owns_database and not job.part_of
                await self._new.publish([self._meta.database] if is_own else job.others.created)
                await self._decide(job, self._finish)
            case "emptying" if job.owns_database:
                if job.clone and job.problem:
                    await asyncio.sleep(FAILURE_SHOWN_S)
                await self._new.discard([self._meta.database])
            case "emptying":
                await self._new.discard(job.others.created)
                await self._partitions.enter(mode, empties=True, forgets=job.is_loaded)
                await self._note(job, replace(job, state="given_up"))

    async def _decide(self, job: IngestJob, decide: _Decide) -> IngestJob:
        """Commit a job change. Raises Conflict if ``job`` is stale, as after an operator's
        change.
        """
        replica, evaluation = self._meta.leading()
        newest = evaluation.plain(evaluation.state_key(JOB))
        if newest is None or decode_job(newest) != job:
            raise Conflict("the restore has changed meanwhile")
        draft = self._meta.draft(replica)
        job = decide(job, evaluation, draft)
        draft.put(evaluation.state_key(JOB), encode_job(job))
        await self._meta.propose(replica, draft)
        self.applied()
        return job

    async def _note(self, job: IngestJob, then: IngestJob) -> IngestJob:
        return await self._decide(job, lambda *_: then)

    async def _fail(self, job: IngestJob, problem: str) -> None:
        await self._decide(job, lambda *seen: replace(give_up(*seen), problem=problem))

    # The steps.

    async def _prepare(self, job: IngestJob, mode: Mode) -> None:
        """Enter restore mode. Indexes are declared only once all partitions are known to be
        empty.
        """
        try:
            await self._partitions.enter(mode)
        except AlreadyExists as error:
            await self._fail(job, error.detail)
        else:
            await self._decide(job, _declare)

    async def _await_indexes(self, job: IngestJob) -> None:
        """Wait for the indexes: they build instantly while empty, and never after verification."""
        _, evaluation = self._meta.leading()
        if all(one.state is IndexState.READY for one in evaluation.definitions.values()):
            await self._note(job, replace(job, state="loading", is_loaded=True, problem=""))

    async def _load(self, job: IngestJob) -> None:
        is_of_cluster = job.part_of or not job.archived
        chain = await (self._new.chains if is_of_cluster else self._chains).of(job)
        if job.others.done < len(job.others.names):
            await self._new.advance(job, chain)
            return
        is_absent = not job.archived and DEFAULT_NAME not in chain.databases()
        backups = () if is_absent else chain.of(job.archived or DEFAULT_NAME).backups
        digest = digest_of(" ".join(backup.span.folder for backup in backups).encode())
        pages = [(backup, name) for backup in backups for name in backup.pages]
        if digest != job.chain:
            total = sum_bytes(sum(sums_of(backups)))
            restarted = replace(
                job, chain=digest, total=total, done=0, count=len(pages), tally=Tally()
            )
            restarted = replace(restarted, base=chain.backups[0].span.upto)
            # Releases have offered all other restores, whose subscribers must keep working.
            remainders = (len(self._groups) % backup.partition_count for backup in backups)
            is_repartitioned = not job.archived and any(remainders)
            job = await self._decide(job, partial(_begin_loading, restarted, is_repartitioned))
        job = await self._work_off(job, partial(self._fetch, job, pages), 2 * PAGES_GATHERED, {})
        await self._note(job, replace(job, state="checking", done=0, count=len(self._groups)))

    async def _fetch(
        self, job: IngestJob, pages: list[tuple[Manifest, Digest]], number: int
    ) -> Tally:
        try:
            return await self._pages.fetch(job, *pages[number], number)
        except BackupDamaged as error:
            if not job.passes_over:
                raise
            log.warning("the restore skips a damaged page: %s", error)
            return Tally(passed_over=1)

    async def _copy(self, job: IngestJob) -> None:
        """Advance a clone. Unlike a backup's files, its source cannot be put back."""
        try:
            await self._note(job, await self._new.copy_clone(job, self._pages))
        except (BackupDamaged, HistoryCollected, HistoryLost) as error:
            log.warning("the clone %s is given up: %s", self._name, error)
            await self._fail(job, error.detail)

    async def _check(self, job: IngestJob) -> None:
        fractions: dict[int, float] = {}

        def walk(number: int) -> Coroutine[Any, Any, Tally]:
            report = partial(fractions.__setitem__, number)
            return self._checking.walk(job, self._groups[number], report)

        at_once = WORKS_PER_NODE * len(self._pages.nodes)
        # The encoding of an initial copy has no room for fractions.
        job = await self._work_off(job, walk, at_once, {} if job.source else fractions)
        differences = job.tally.differences(job.total) or job.others.differences
        state = "differs" if differences and not job.part_of else "waiting"  # the whole reports it
        await self._note(job, replace(job, state=state, problem=differences))

    async def _work_off(
        self,
        job: IngestJob,
        work: Callable[[int], Coroutine[Any, Any, Tally]],
        at_once: int,
        fractions: Mapping[int, float],
    ) -> IngestJob:
        """Run the job's remaining work items and return the job as last recorded.

        ``fractions`` has the progress of those items that report any, by their numbers.
        """
        loop = asyncio.get_running_loop()
        done, tally, noted_at = job.done, job.tally, loop.time()
        under_way: deque[asyncio.Task[Tally]] = deque()

        def partly_done() -> float:
            return sum(fractions.get(done + ahead, 0.0) for ahead in range(at_once))

        async def note() -> IngestJob:
            state = "loading" if job.state == "damaged" else job.state
            then = replace(job, state=state, done=done, tally=tally, partly_done=partly_done())
            return await self._note(job, replace(then, problem=""))

        try:
            while done < job.count:
                most = min(at_once, job.count - done)
                while len(under_way) < most:
                    under_way.append(loop.create_task(work(done + len(under_way))))
                await asyncio.wait([under_way[0]], timeout=NOTE_EVERY_S)
                if under_way[0].done():
                    tally += under_way.popleft().result()
                    done += 1
                # A retry repeats phases, which must not clear the problem that has caused it.
                has_advanced = (done, partly_done()) > (job.done, job.partly_done)
                if has_advanced and loop.time() >= noted_at + NOTE_EVERY_S:
                    job, noted_at = await note(), loop.time()
        except KotobaError:
            if done > job.done:
                await note()
            raise
        finally:
            for task in under_way:
                task.cancel()
            await asyncio.gather(*under_way, return_exceptions=True)
        return await note()

    def _open(self, job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
        """Open the database, together with the credentials and denials that protect it.

        This entry's timestamp is above every closed timestamp: each partition has responded since
        entering restore mode, and has closed nothing since.
        """
        mode = evaluation.mode
        if job.source:
            draft.enter(mode.copied(job.as_of, job.source))
        elif job.is_copy:
            draft.enter(mode.filled(draft.timestamp))
        else:
            draft.enter(mode.restored((job.as_of, draft.timestamp)))
        if not job.initial:  # a policy of the empty database would delete what was recovered
            set_policies_in(draft, evaluation, ())
        for index in job.tally.duplicates:  # a normal backfill reports the offending entities
            conflicted = evaluation.definitions[index]
            drop_in(draft, conflicted)
            declare_in(draft, evaluation, conflicted)
        barred = self._credentials.adopt(
            draft,
            evaluation,
            job.credentials,
            job.denials,
            sources=job.sources(self._name),
            is_past=job.is_past,
        )
        remarks = notes.bounded([*notes.of_old_labels(barred), *job.notes]) if barred else job.notes
        return replace(job, state="opening", notes=remarks, has_adopted=True)

    def _finish(self, job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
        if not job.has_adopted:
            self._credentials.adopt(draft, evaluation, job.credentials, sources={})
        return replace(job, state="done")


def _declare(job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
    declared = declare_in(draft, evaluation, *job.indexes)
    return replace(job, state="indexing", indexes=declared, problem="")


def _begin_loading(
    job: IngestJob, is_repartitioned: bool, _before: IngestJob, evaluation: Evaluation, draft: Draft
) -> IngestJob:
    if is_repartitioned:
        note_other_count(evaluation, draft)
    return job
