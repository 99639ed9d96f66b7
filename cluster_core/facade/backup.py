"""Backup API: backup jobs and history pins, which belong to the cluster."""

from collections.abc import Sequence

from cluster_core.common.reports.status import (
    BackupJobStatus,
    PinStatus,
)
from cluster_core.common.types import (
    Timestamp,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.jobs.backup.jobs import BackupRequest

__all__ = ["BackupApi"]


class BackupApi(FacadeBase):
    """Backs up the databases."""

    async def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        after: Timestamp | None = None,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
        databases: Sequence[str] | None = None,
    ) -> BackupJobStatus:
        """Start a backup to ``target``, a folder or bucket that the settings allow.

        The backup is incremental if it can continue from the last one there, and otherwise
        ``full``. With ``after`` it holds the changes since that time. With ``every_s`` it repeats,
        with a full backup each ``full_every_s``, initially a day. A new job covers all databases.
        ``databases`` changes the job's choice, and ``["*"]`` means all again.

        Returns once the request is committed; the new backup is the first of the job's ``backups``.
        Raises InvalidRequest, NotFound for an unknown database, TargetFailed if a new target is
        unavailable, and AlreadyExists while another requested backup is unfinished.
        """
        chosen = None if databases is None else tuple(databases)
        wish = BackupRequest(target, full, after, every_s, full_every_s, share, chosen)
        return await self.node.backups.ask(wish, lambda: self._deadline(None))

    async def backup_jobs(self) -> list[BackupJobStatus]:
        """Return the backup jobs, one for each target."""
        return await self.node.backups.all(self._deadline(None))

    async def stop_backup_job(self, id: str) -> BackupJobStatus:
        """End a job's schedule, its pin and its running backup. Written files stay.

        Raises NotFound.
        """
        return await self.node.backups.stop(id, self._deadline(None))

    async def pins(self) -> list[PinStatus]:
        return await self.node.backups.pins.all(self._deadline(None))

    async def put_pin(
        self, name: str, timestamp: Timestamp | None = None, *, lease_s: int | None = None
    ) -> PinStatus:
        """Pin history from ``timestamp`` (default: now) against MVCC garbage collection.

        The pin covers all databases, and lasts for ``lease_s`` (default: a day). An existing pin is
        moved forward. Raises InvalidRequest, and HistoryCollected if that history is already gone.
        """
        return await self.node.backups.pins.put(name, timestamp, lease_s, self._deadline(None))

    async def remove_pin(self, name: str) -> PinStatus:
        """Remove a history pin. Raises NotFound."""
        return await self.node.backups.pins.remove(name, self._deadline(None))
