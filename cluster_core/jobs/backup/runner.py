"""Backup runner: executes the backups of one job on the meta leader.

Each step starts from the job's stored state and ends with a command that changes it. A step can
therefore be interrupted anywhere, and the next leader repeats it:

1. *queued*: pin the current time.
2. *starting*: wait until every partition has the pin, then take a timestamp and fix the parts.
3. *copying*: write ``job.json``, check that every server sees it, copy, write ``backup.json``.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from cluster_core.catalog.credentials import Credentials
from cluster_core.catalog.databases import Databases
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import in_ms, within
from cluster_core.common.scheduling.supervision import is_crash, report_failure
from cluster_core.common.types import Timestamp, name_of
from cluster_core.errors import (
    BackupDamaged,
    HistoryLost,
    KotobaError,
    NotFound,
    OutcomeUnknown,
    RetryError,
)
from cluster_core.jobs.archive.manifests import Manifest, Span, combined
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.copier import AGAIN_S, STEP_S, BackupCopier, RetryBudget
from cluster_core.jobs.backup.definitions import (
    archived_expiry,
    archived_indexes,
    archived_key,
    history_of,
)
from cluster_core.jobs.backup.job_table import JobTable, PartitionProgress
from cluster_core.jobs.backup.jobs import Backup, BackupJob
from cluster_core.jobs.backup.pins import Pins, collected
from cluster_core.jobs.backup.segment_reader import SegmentReader, SegmentRequest
from cluster_core.jobs.backup.sources import Part, Source, is_intact, online
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.router import Router

__all__ = ["BackupRunner", "RunnerContext"]

log = logging.getLogger("kotoba.backup")


NOTE_EVERY_S: Final = 0.5
"""The interval between progress checkpoints, and so the work repeated after a crash."""

NOTED_PAGES_PER_S: Final = 2_000
"""A checkpoint lists all segments of the partitions that have advanced. Large ones are spaced out,
so that they add at most 70 KB a second to the meta group's log.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunnerContext:
    """The dependencies shared by all backup runners of a server."""

    cluster_id: str
    databases: Databases
    table: JobTable
    pins: Pins
    reading: SegmentReader
    router: Router
    targets: Targets
    clock: HybridClock
    config: ClusterConfig
    credentials: Callable[[float], Awaitable[Credentials]]


class BackupRunner:
    """Runs one job for as long as the meta leadership ``led`` lasts."""

    def __init__(self, context: RunnerContext, led: Evaluation, id: str) -> None:
        self._context = context
        self._led = led
        self._id = id

    async def run(self) -> None:
        """Run until no backup is due. Raises NoLeader and similar errors."""
        while job := self._context.table.newest(self._led).get(self._id):
            if job.current is not None:
                await self._advance(job, job.current)
            elif job.due is not None and job.due <= self._context.clock.now():
                await self._change(BackupJob.scheduled)
            else:
                return

    async def _advance(self, job: BackupJob, backup: Backup) -> None:
        node = self._context.router.node_id
        try:
            if backup.span is not None and backup.span.cluster != self._context.cluster_id:
                raise HistoryLost("the cluster was recovered from a loss meanwhile")
            repository = BackupRepository(self._context.targets.open(job.target))
            if backup.state == "queued":
                await self._change(BackupJob.started)
            elif backup.span is None:
                await self._plan(job, backup, repository)
            else:
                manifest = await self._write(job, backup, backup.span, repository)
                await self._change(lambda job, now: job.finished(manifest, now, node))
                log.info(
                    "%s/%s is complete: %d rows", job.target, backup.span.folder, manifest.rows
                )
        except (RetryError, OutcomeUnknown) as error:
            await self._note(error.detail)
            await asyncio.sleep(AGAIN_S)
        except KotobaError as error:
            why = error.detail
            await self._change(lambda job, now: job.failed(why, now, node))
            log.warning("a backup to %s failed: %s", job.target, error)
        except BaseException as error:
            if not is_crash(error):
                raise
            # Retrying the step would most likely crash again, and the backup would never end.
            report_failure(log, "a backup to %s crashed", job.target)
            why = f"internal error ({type(error).__name__}); see the log of {name_of(node)}"
            await self._change(lambda job, now: job.failed(why, now, node))

    async def _change(self, change: Callable[[BackupJob, Timestamp], BackupJob]) -> None:
        await self._context.table.change(self._led, self._id, change)

    async def _note(self, detail: str) -> None:
        job = self._context.table.newest(self._led).get(self._id)
        if job and job.current and job.current.detail != detail:
            await self._change(lambda job, _: job.noted(detail=detail))

    # Starting.

    async def _plan(self, job: BackupJob, backup: Backup, repository: BackupRepository) -> None:
        context = self._context
        pinned = online(context.databases, self._led, job.databases)
        kept = await context.pins.hold(context.pins.newest(self._led), self._deadline(), pinned)
        chain = job.chain
        has_base = (
            chain is not None
            and await _has(repository, chain.last)
            and await _has(repository, chain.full)
        )

        def plan(job: BackupJob, now: Timestamp) -> BackupJob:
            sources = self._sources(job, kept)
            if backup.after is not None:
                _require_history(sources, backup.after)
            may_go_on = has_base and chain is not None and any(map(chain.continues, sources))
            return job.noted(detail=None).planned(
                context.cluster_id, now, sources, may_go_on=may_go_on
            )

        await self._change(plan)

    def _sources(self, job: BackupJob, kept: dict[int, Timestamp]) -> list[Source]:
        """List the databases as of now.

        One that came online while the others took the pin has had no time to lose history.
        After a restore, the meta group opens before the partitions do.
        """
        sources = [
            Source(info, max(kept.get(info.id, 0), self._led.for_database(info.id).mode.begins))
            for info in online(self._context.databases, self._led, job.databases)
        ]
        if not sources:
            raise self._nothing_left(job.databases)
        return sources

    def _nothing_left(self, names: Sequence[str]) -> KotobaError:
        if names and self._context.databases.default.name not in names:
            return NotFound("every database of this backup was dropped or is being restored")
        return HistoryLost("the cluster is being restored")

    # Copying.

    async def _write(
        self, job: BackupJob, backup: Backup, span: Span, repository: BackupRepository
    ) -> Manifest:
        """Write the backup. A target that fails before any progress is probably misspelt: no
        retry.
        """
        patience = RetryBudget(self._patience_s if backup.rows or backup.partitions_done else 0)
        await self._with_retries(patience, lambda: self._begin(job, span, repository))
        default = self._context.databases.default
        parts = backup.parts or (Source(default, 0).part(span.after, span.upto),)
        copied = await self._copy(job, span, parts)
        return await self._with_retries(
            RetryBudget(self._patience_s), lambda: self._end(parts, copied, repository)
        )

    async def _with_retries[T](self, patience: RetryBudget, act: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await act()
            except KotobaError as error:
                patience.bear(error)
                await self._note(error.detail)
            await asyncio.sleep(AGAIN_S)

    async def _begin(self, job: BackupJob, span: Span, repository: BackupRepository) -> None:
        """Write ``job.json`` and check that all servers see it, so that the target is shared."""
        await repository.begin(span)
        reading, look = self._context.reading, SegmentRequest("look", span, job.target, job.share)
        for node in reading.nodes():
            with suppress(RetryError, OutcomeUnknown):  # it checks before its first write
                await reading.ask(node, look, within(STEP_S))

    async def _copy(
        self, job: BackupJob, span: Span, parts: Sequence[Part]
    ) -> list[PartitionProgress]:
        context = self._context
        count = sum(part.partition_count for part in parts)
        noted = context.table.copied(self._led, self._id, span, count)
        copying = BackupCopier(
            context.reading,
            context.router,
            job,
            span,
            parts,
            [*noted],
            is_intact=partial(is_intact, context.databases, self._led),
            patience_s=self._patience_s,
        )
        work = asyncio.ensure_future(copying.run())
        try:
            told, pause_s = None, NOTE_EVERY_S
            while not (await asyncio.wait([work], timeout=pause_s))[0]:
                copied, trouble = [*copying.copied], next(iter(copying.troubles.values()), None)
                if (copied, trouble) != (noted, told):
                    pages = await self._note_progress(noted, copied, trouble, copying.progress)
                    pause_s = max(NOTE_EVERY_S, pages / NOTED_PAGES_PER_S)
                    noted, told = copied, trouble
            work.result()
            return copying.copied
        finally:
            work.cancel()
            await asyncio.gather(work, return_exceptions=True)

    async def _note_progress(
        self,
        noted: list[PartitionProgress],
        copied: list[PartitionProgress],
        trouble: str | None,
        progress: float,
    ) -> int:
        """Write a checkpoint, and return the number of segments that it lists."""

        def change(job: BackupJob, now: Timestamp) -> BackupJob:
            return job.noted(
                partitions_done=sum(one.position is None for one in copied),
                rows=sum(one.rows for one in copied),
                size=sum(one.size for one in copied),
                detail=trouble,
                progress=progress,
            )

        new = {partition: one for partition, one in enumerate(copied) if one != noted[partition]}
        await self._context.table.change(self._led, self._id, change, new)
        return sum(len(partition.pages) for partition in new.values())

    async def _end(
        self, parts: Sequence[Part], copied: list[PartitionProgress], repository: BackupRepository
    ) -> Manifest:
        """Write the manifest. If a previous leader already wrote one, that manifest stands."""
        span = copied[0].span
        manifest = await repository.manifest(span.folder)
        if manifest is None:
            credentials = await self._context.credentials(self._deadline())
            finished = [
                _manifest_of(part, progress, self._led.for_database(part.database))
                for part, progress in self._finished(parts, copied)
            ]
            if not finished:
                raise self._nothing_left([part.name for part in parts])
            api_keys = tuple(map(archived_key, credentials.keys))
            history = history_of(self._led, span, parts)
            manifest = combined(span, finished, api_keys, credentials.accounts, history)
            await repository.finish(manifest)
        return manifest

    def _finished(
        self, parts: Sequence[Part], copied: list[PartitionProgress]
    ) -> list[tuple[Part, list[PartitionProgress]]]:
        """Pair the parts with their progress, without the databases that the backup leaves out."""
        remaining = iter(copied)
        paired = [(part, list(islice(remaining, part.partition_count))) for part in parts]
        left_out = {
            part.database
            for part, progress in paired
            if any(partition.position is not None for partition in progress)
            or not is_intact(self._context.databases, self._led, part)
        }
        return [(part, progress) for part, progress in paired if part.database not in left_out]

    @property
    def _patience_s(self) -> float:
        return self._context.config.backup.patience_ms / 1000

    def _deadline(self) -> float:
        return in_ms(self._context.config.limits.timeout_ms)


def _require_history(sources: Sequence[Source], after: Timestamp) -> None:
    for source in sources:
        if source.info.created_at <= after < source.kept_since:
            raise collected(source.kept_since)


def _manifest_of(part: Part, copied: list[PartitionProgress], catalog: Evaluation) -> Manifest:
    return Manifest(
        database=part.name,
        span=Span(copied[0].span.cluster, part.after, part.upto),
        partition_count=part.partition_count,
        pages=tuple(page for partition in copied for page in partition.pages),
        sums=tuple(int.from_bytes(partition.sum, "big") for partition in copied),
        rows=sum(partition.rows for partition in copied),
        size=sum(partition.size for partition in copied),
        indexes=archived_indexes(catalog, part.upto),
        expiry=archived_expiry(catalog),
    )


async def _has(repository: BackupRepository, span: Span) -> bool:
    try:
        return await repository.manifest(span.folder) is not None
    except BackupDamaged:
        return False
