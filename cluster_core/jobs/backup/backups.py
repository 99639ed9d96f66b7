"""Backup service of a server: administrative requests and the background loop that runs jobs."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from cluster_core.catalog.credentials import Credentials
from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock, format_timestamp, rfc3339, wall_of
from cluster_core.common.ports import Engine
from cluster_core.common.reports.status import BackupJobStatus, BackupStatus
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.errors import (
    HistoryCollected,
    KotobaError,
    NotFound,
    Unavailable,
)
from cluster_core.graph.model.events import EventType
from cluster_core.graph.model.values import invalid
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.record_pages import RecordKind
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.backup.job_table import JobTable
from cluster_core.jobs.backup.jobs import Backup, BackupJob, BackupRequest
from cluster_core.jobs.backup.pins import Pins
from cluster_core.jobs.backup.runner import BackupRunner, RunnerContext
from cluster_core.jobs.backup.segment_reader import (
    CLOSED_WITHIN_S,
    POSITION_BYTES_MAX,
    SegmentReader,
    SegmentRequest,
)
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.router import Router
from cluster_core.topology.membership.bootstrap import InitialCluster

__all__ = ["ArchivePage", "Backups"]

log = logging.getLogger("kotoba.backup")

LOOK_EVERY_S: Final = 0.5

ARCHIVE_SHARE: Final = 0.5
"""The share of a core for all segment requests to one server together."""


class ArchivePage(NamedTuple):
    """One segment in backup format, or a record page (``jobs/archive/``), for a client."""

    packed: bytes
    cluster_id: str
    upto: Timestamp
    closed: Timestamp
    """The closed timestamp across all partitions: the latest possible ``upto``."""
    cursor: bytes | None
    """The cursor of the next segment, or None after the last."""
    is_empty: bool = False


class Backups:
    """Composes the job table, pins and runners. ``publish(type, node, detail)`` emits an event."""

    def __init__(
        self,
        *,
        initial_cluster: InitialCluster,
        meta: MetaGroup,
        router: Router,
        databases: Databases,
        closed: ClosedTimestamps,
        engine: Engine,
        targets: Targets,
        clock: HybridClock,
        config: ClusterConfig,
        steady_s: Callable[[], float],
        credentials: Callable[[float], Awaitable[Credentials]],
        is_full: Callable[[], bool],
        publish: Callable[[EventType, NodeId, str], None],
    ) -> None:
        self._databases = databases
        self.pins = Pins(
            meta, router, clock, config, initial_cluster.cluster_id, databases, is_full
        )
        self._table = JobTable(
            meta,
            self.pins,
            clock,
            config.backup,
            initial_cluster.cluster_id,
            databases,
            self._look_at_jobs,
        )
        self._context = RunnerContext(
            cluster_id=initial_cluster.cluster_id,
            databases=databases,
            table=self._table,
            pins=self.pins,
            reading=SegmentReader(router, databases, closed, engine, targets, config, steady_s),
            router=router,
            targets=targets,
            clock=clock,
            config=config,
            credentials=credentials,
        )
        self._meta = meta
        self._closed = closed
        self._publish = publish
        self._told = clock.latest
        """Backups that ended by this time need no event."""
        self._running: dict[str, tuple[Evaluation, asyncio.Task[None]]] = {}
        self._tasks: asyncio.TaskGroup | None = None

    # Administrative requests.

    async def ask(self, wish: BackupRequest, deadline: Callable[[], float]) -> BackupJobStatus:
        """See :meth:`~cluster_core.cluster.KotobaCluster.back_up`.

        A new target is probed first, so a misspelt one creates no job. ``deadline`` is called after
        the probe.
        """
        wish.check()
        target = self._context.targets.permit(wish.target)
        if all(job.target != target for job in self._table.known()):
            await self._context.targets.open(target).folders("")
        job = await self._table.ask(msgspec.structs.replace(wish, target=target), deadline())
        return self._status(job)

    async def stop(self, job_id: str, deadline: float) -> BackupJobStatus:
        return self._status(await self._table.stop(job_id, deadline))

    async def all(self, deadline: float) -> list[BackupJobStatus]:
        return list(map(self._status, await self._table.all(deadline)))

    def known(self) -> list[BackupJobStatus]:
        """Return the jobs in the local replica of the meta group, which may be stale."""
        return list(map(self._status, self._table.known()))

    def _status(self, job: BackupJob) -> BackupJobStatus:
        return _job_status(job, self._table.partition_count, self._context.clock.latest)

    async def page(
        self,
        partition: int,
        after: Timestamp | None,
        upto: Timestamp | None,
        cursor: bytes,
        deadline: float,
        *,
        by_time: bool = False,
        database: int = 0,
        records: RecordKind | None = None,
    ) -> ArchivePage:
        """See :meth:`~cluster_core.cluster.KotobaCluster.archive_page`."""
        info = self._databases.by_id(database)
        if info is None or not 0 <= partition < info.partitions.count:
            raise NotFound(f"there is no partition {partition}")
        if len(cursor) > POSITION_BYTES_MAX or (cursor and upto is None):
            why = "must be the cursor of the previous page, sent with the same upto"
            raise invalid([{"where": "cursor", "why": why}])
        if records is not None:
            if after is not None:
                raise invalid([{"where": "after", "why": "cannot be combined with records"}])
            await self._wait_until_closed(info.partitions.groups, upto or 0)
        await self._closed.announced(info.partitions.groups, deadline)
        closed = self._closed.among(info.partitions.groups)
        span = Span(self._context.cluster_id, after, closed if upto is None else upto)
        if not closed or max(span.upto, after or 0) > closed:
            raise Unavailable(f"data is final only up to {format_timestamp(closed)}")
        if (after or 0) > span.upto:
            raise invalid([{"where": "after", "why": "must not be above upto"}])
        step = SegmentRequest(
            records or "send",
            span,
            "",
            ARCHIVE_SHARE,
            partition,
            cursor,
            by_time=by_time,
            database=database,
        )
        reading, own = self._context.reading, self._context.router.node_id
        trouble: KotobaError = Unavailable(f"no server with partition {partition} is reachable")
        readers = reading.readers(reading.group_of(step))
        for node in sorted(readers, key=lambda node: node != own):
            try:
                piece = await reading.ask(node, step, deadline)
            except HistoryCollected:
                raise
            except KotobaError as error:
                trouble = Unavailable(error.detail)
            else:
                return ArchivePage(
                    piece.packed,
                    span.cluster,
                    span.upto,
                    closed,
                    piece.position,
                    piece.name is None and records is None,
                )
        raise trouble

    async def _wait_until_closed(self, groups: range, timestamp: Timestamp) -> None:
        """Wait briefly: an export reads at the time of a query, which closes a tick later."""
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSED_WITHIN_S):
                while self._closed.among(groups) < timestamp:
                    await asyncio.wait([self._closed.advanced()], timeout=LOOK_EVERY_S)

    # Background work.

    async def run(self) -> None:
        """Run jobs, publish events and maintain pins until cancelled."""
        looks = Ticker(LOOK_EVERY_S)
        try:
            async with asyncio.TaskGroup() as self._tasks:
                while True:
                    await looks.next()
                    self._look()
        finally:
            self._tasks = None

    def _look(self) -> None:
        for look in (self._look_at_jobs, self._tell_news, self.pins.look):
            try:
                look()
            except KotobaError as error:
                log.debug("backup maintenance will be retried: %s", error.detail)
            except Exception:
                report_failure(log, "backup maintenance failed")

    def _look_at_jobs(self) -> None:
        replica = self._meta.replica
        led = None if replica is None else replica.evaluation
        jobs = {} if led is None else self._table.newest(led)
        for job_id, (began_under, task) in list(self._running.items()):
            if task.done() or began_under is not led or job_id not in jobs:
                task.cancel()
                del self._running[job_id]
        if led is None or self._tasks is None:
            return
        now = self._context.clock.latest
        for job_id, job in jobs.items():
            if job_id not in self._running and (job.current or (job.due and job.due <= now)):
                self._running[job_id] = led, self._tasks.create_task(self._run_job(led, job_id))

    async def _run_job(self, led: Evaluation, job_id: str) -> None:
        try:
            await BackupRunner(self._context, led, job_id).run()
        except KotobaError as error:
            log.debug("the job %s will be retried: %s", job_id, error.detail)
        except Exception:
            report_failure(log, "the job %s failed", job_id)

    def _tell_news(self) -> None:
        for ended, type_, node, detail in _news_of(self._table.known(), self._told):
            self._told = ended
            self._publish(type_, node, detail)


def _job_status(
    job: BackupJob, count_of: Callable[[Backup], int], now: Timestamp
) -> BackupJobStatus:
    saved = job.saved
    return BackupJobStatus(
        id=job.id,
        target=job.target,
        every_s=job.every_s,
        full_every_s=job.full_every_s,
        share=job.share,
        next_at=None if job.due is None else rfc3339(job.due),
        upto=None if saved is None else format_timestamp(saved),
        age_s=None if saved is None else max(0, wall_of(now) - wall_of(saved)) // 1000,
        doubt=job.doubt,
        backups=[_backup_status(one, count_of(one)) for one in reversed(job.backups)],
        databases=list(job.databases) or None,
    )


def _backup_status(backup: Backup, partition_count: int) -> BackupStatus:
    span = backup.span
    whole = backup.partitions_done / partition_count
    return BackupStatus(
        number=backup.number,
        state=backup.state,
        kind=None if span is None else span.kind,
        after=None if span is None or span.after is None else format_timestamp(span.after),
        upto=None if span is None else format_timestamp(span.upto),
        asked_at=rfc3339(backup.asked),
        ended_at=None if backup.ended is None else rfc3339(backup.ended),
        partitions_done=backup.partitions_done,
        partition_count=partition_count,
        rows=backup.rows,
        bytes=backup.size,
        detail=backup.detail,
        progress=backup.progress if backup.progress and whole < 1 else whole,
    )


def _news_of(
    jobs: list[BackupJob], told: Timestamp
) -> list[tuple[Timestamp, EventType, NodeId, str]]:
    """List backups that ended after ``told``, in order. Any reader sees these, so omit targets."""
    return sorted(
        (one.ended, _TYPES[one.state], one.ended_by, f"backup {one.number} of the job {job.id}")
        for job in jobs
        for one in job.backups
        if one.ended is not None and one.ended > told
    )


_TYPES = {"done": EventType.BACKUP_FINISHED, "failed": EventType.BACKUP_FAILED}
