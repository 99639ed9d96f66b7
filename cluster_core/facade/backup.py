"""Backup API: backup jobs, history pins, restore and bulk load."""

from __future__ import annotations

from cluster_core.common.status import (
    BackupJobStatus,
    Obstacle,
    PinStatus,
    RestoreStatus,
)
from cluster_core.common.types import (
    Timestamp,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.jobs.backup.jobs import BackupRequest

__all__ = ["BackupApi"]


class BackupApi(FacadeBase):
    """Copies the graph to and from backup segments."""

    # Backup.

    async def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        after: Timestamp | None = None,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
    ) -> BackupJobStatus:
        """Start a backup to ``target``, a folder or bucket that the settings allow.

        The backup is incremental if it can continue from the last one there, and otherwise
        ``full``. With ``after`` it holds the changes since that time. With ``every_s`` it repeats.

        Returns once the request is committed; the new backup is the first of the job's ``backups``.
        Raises InvalidRequest, TargetFailed if a new target is unavailable, and AlreadyExists while
        another requested backup is unfinished.
        """
        wish = BackupRequest(target, full, after, every_s, full_every_s, share)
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

        The pin lasts for ``lease_s`` (default: a day). An existing pin is moved forward. Raises
        InvalidRequest, and HistoryCollected if that history is already gone.
        """
        return await self.node.backups.pins.put(name, timestamp, lease_s, self._deadline(None))

    async def remove_pin(self, name: str) -> PinStatus:
        """Remove a history pin. Raises NotFound."""
        return await self.node.backups.pins.remove(name, self._deadline(None))

    async def archive_page(
        self,
        partition: int,
        *,
        after: Timestamp | None = None,
        upto: Timestamp | None = None,
        cursor: bytes = b"",
    ) -> ArchivePage:
        """Return a segment of ``partition`` as of ``upto``, or of its changes since ``after``.

        ``upto`` must be a closed timestamp in all partitions, and defaults to the latest one.
        Raises NotFound, InvalidRequest, HistoryCollected or Unavailable.
        """
        return await self.node.backups.page(partition, after, upto, cursor, self._deadline(None))

    # Restore.

    async def restore(
        self,
        target: str,
        *,
        cluster: str | None = None,
        as_of: Timestamp | None = None,
        with_keys: bool = False,
        forget_keys: bool = False,
    ) -> RestoreStatus:
        """Restore the backups in ``target`` into this cluster, which must be empty.

        ``as_of`` defaults to the latest time that the backups cover. ``cluster`` selects one
        cluster if the target holds several. ``with_keys`` also restores the API keys.
        ``forget_keys`` skips the wait for the expiry of idempotency records that retries would not
        find here.

        Returns once the request is committed. Reads and writes are refused until :meth:`restoring`
        reports ``done``. Raises AlreadyExists if the cluster has data, NotFound if no complete
        chain covers ``as_of``, and InvalidRequest.
        """
        return await self._open_in_any_state.restores.restore(
            target,
            cluster=cluster,
            as_of=as_of,
            with_keys=with_keys,
            forget_keys=forget_keys,
            deadline=lambda: self._deadline(None),
        )

    async def restoring(self) -> RestoreStatus:
        """Return the progress of the last restore or bulk load. Raises NotFound."""
        return await self._open_in_any_state.restores.status(self._deadline(None))

    async def insist_on_restore(self, state: Obstacle) -> RestoreStatus:
        """Force a restore past ``state``: damaged segments, a checksum mismatch, or unexpired
        idempotency records. Raises InvalidRequest if the restore is in another state.
        """
        return await self._open_in_any_state.restores.insist(state, self._deadline(None))

    async def give_up_restore(self) -> RestoreStatus:
        """Abort the restore, delete its data and open the cluster.

        Raises InvalidRequest if the restore is done.
        """
        return await self._open_in_any_state.restores.give_up(self._deadline(None))

    # Bulk load.

    async def begin_load(self, initial: str) -> RestoreStatus:
        """Begin a bulk load named ``initial``: a restore whose segments the caller supplies."""
        return await self._open_in_any_state.restores.load(initial, self._deadline(None))

    async def load_page(self, initial: str, page: bytes) -> int:
        """Load one encoded segment (``jobs/archive/segments.py``) and return its row count.

        Its rows must be first versions, written at the load's ``as_of``. The call is idempotent.
        Raises BackupDamaged.
        """
        return await self._open_in_any_state.restores.add_page(initial, page, self._deadline(None))

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        """End a bulk load. The cluster opens once its data matches the checksum ``total``
        (``jobs/archive/rows.py``).
        """
        return await self._open_in_any_state.restores.finish(initial, total, self._deadline(None))
