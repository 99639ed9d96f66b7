"""Backup job status and events, as shown to users."""

from __future__ import annotations

from cluster_core.common.hlc import format_timestamp, rfc3339, wall_of
from cluster_core.common.status import BackupJobStatus, BackupStatus
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.graph.model.events import EventType
from cluster_core.jobs.backup.jobs import Backup, BackupJob

__all__ = ["job_status", "news_of"]


def job_status(job: BackupJob, partition_count: int, now: Timestamp) -> BackupJobStatus:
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
        backups=[_backup_status(one, partition_count) for one in reversed(job.backups)],
    )


def _backup_status(backup: Backup, partition_count: int) -> BackupStatus:
    span = backup.span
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
    )


def news_of(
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
