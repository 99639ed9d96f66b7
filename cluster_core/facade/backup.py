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
        """Let the cluster write a backup to ``target``, a folder or a bucket that its settings
        allow: an increment where it can go on from its last one there, else a ``full`` one; or
        what has changed ``after`` a time. With ``every_s`` again and again.

        Returns when that is decided: it is the first of the job's ``backups``. Raises
        InvalidRequest; TargetFailed for a new target that is not there; and AlreadyExists while
        another one that was asked for is not over.
        """
        wish = BackupRequest(target, full, after, every_s, full_every_s, share)
        return await self.node.backups.ask(wish, lambda: self._deadline(None))

    async def backup_jobs(self) -> list[BackupJobStatus]:
        """One for each target."""
        return await self.node.backups.all(self._deadline(None))

    async def stop_backup_job(self, id: str) -> BackupJobStatus:
        """End its schedule, its pin, and what it is at; what it has written stays. Raises
        NotFound."""
        return await self.node.backups.stop(id, self._deadline(None))

    async def pins(self) -> list[PinStatus]:
        return await self.node.backups.pins.all(self._deadline(None))

    async def put_pin(
        self, name: str, timestamp: Timestamp | None = None, *, lease_s: int | None = None
    ) -> PinStatus:
        """Keep history from ``timestamp`` on, or from now on, for ``lease_s`` or a day; or move
        that pin forward. Raises InvalidRequest, and HistoryCollected where it is too late."""
        return await self.node.backups.pins.put(name, timestamp, lease_s, self._deadline(None))

    async def remove_pin(self, name: str) -> PinStatus:
        """Raises NotFound."""
        return await self.node.backups.pins.remove(name, self._deadline(None))

    async def archive_page(
        self,
        partition: int,
        *,
        after: Timestamp | None = None,
        upto: Timestamp | None = None,
        cursor: bytes = b"",
    ) -> ArchivePage:
        """A page of what ``partition`` had at ``upto``, or of its changes ``after`` a time until
        then. ``upto`` must be closed in all partitions, and is by default the latest that is.
        Raises NotFound, InvalidRequest, HistoryCollected, Unavailable."""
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
        """Give this cluster, which has no data, the graph that the backups in ``target`` have of
        ``as_of``, or of their last moment; of ``cluster``, where they are of several.

        Returns when that is decided: until :meth:`restoring` says ``done`` nothing is read or
        written. ``with_keys``: API keys of then are valid here too. ``forget_keys``: it does not
        wait for Idempotency-Keys to expire that retries would not find here. Raises AlreadyExists
        where there is data, NotFound for a moment that no whole chain has, InvalidRequest.
        """
        return await self.node.restores.restore(
            target,
            cluster=cluster,
            as_of=as_of,
            with_keys=with_keys,
            forget_keys=forget_keys,
            deadline=lambda: self._deadline(None),
        )

    async def restoring(self) -> RestoreStatus:
        """How far the last restore or first load is. Raises NotFound."""
        return await self.node.restores.status(self._deadline(None))

    async def insist_on_restore(self, state: Obstacle) -> RestoreStatus:
        """Let a restore pass what is in its way in ``state``: damaged pages, a graph that differs,
        Idempotency-Keys. Raises InvalidRequest where it is in another one."""
        return await self.node.restores.insist(state, self._deadline(None))

    async def give_up_restore(self) -> RestoreStatus:
        """Take away what was restored so far, and open. Raises InvalidRequest where it is done."""
        return await self.node.restores.give_up(self._deadline(None))

    # Bulk load.

    async def begin_load(self, initial: str) -> RestoreStatus:
        """Begin a first load, which you call ``initial``: a restore whose pages you bring."""
        return await self.node.restores.load(initial, self._deadline(None))

    async def load_page(self, initial: str, page: bytes) -> int:
        """Load an encoded page (``jobs/archive/segments.py``) of first versions that are written at the
        load's ``as_of``; how many rows it has. Again is harmless. Raises BackupDamaged."""
        return await self.node.restores.add_page(initial, page, self._deadline(None))

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        """That was all, with the sum ``total`` (``archive/rows.py``): it opens once checked."""
        return await self.node.restores.finish(initial, total, self._deadline(None))
