"""Backup workload: takes scheduled and manual backups during fault injection."""

import asyncio
from contextlib import suppress

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.reports.status import BackupJobStatus
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.errors import AlreadyExists
from cluster_core.jobs.backup.copier import STEP_S_MAX
from tests.simulation.checks.backups import Versions, compare_backups
from tests.simulation.clients.workload import Client, NotExecuted, Unsure

__all__ = ["BackupClient"]


class BackupClient(Client):
    """Requests full and incremental backups. :meth:`audit` verifies them after the run."""

    async def _do_something(self) -> None:
        with suppress(Unsure, AlreadyExists):
            await self._ask_for_one(full=self.random.random() < 0.2, every_s=1)
        await asyncio.sleep(self.random.uniform(0.5, 3))

    async def _ask_for_one(self, *, full: bool, every_s: int) -> BackupJobStatus:
        url = self.world.target.url
        job, _ = await self._attempt(
            lambda cluster, _: cluster.back_up(url, full=full, every_s=every_s)
        )
        self.world.note(f"{self.name} asks for backup {job.backups[0].number}")
        return job

    async def audit(self, versions: Versions) -> None:
        """Take a final backup without faults, then verify all backups.

        The final backup must contain every acknowledged write, and no chain of incremental backups
        may have failed its checksum comparison.
        """
        acknowledged = max(result.timestamp for _, result in self.history.acknowledged)
        job = await self._last_one()
        assert job.upto is not None
        assert parse_timestamp(job.upto) >= acknowledged, "a backup lacks what was acknowledged"
        assert job.doubt is None, job.doubt
        await compare_backups(self.world.target, versions)

    async def _last_one(self) -> BackupJobStatus:
        """Take a full backup and wait for it. A step whose frame was lost may first time out."""
        number, deadline = None, within(STEP_S_MAX + 30)
        while now() < deadline:
            with suppress(Unsure, NotExecuted, AlreadyExists):
                if number is None:
                    number = (await self._ask_for_one(full=True, every_s=3_600)).backups[0].number
                (job,), _note = await self._attempt(lambda cluster, _: cluster.backup_jobs())
                if all(one.ended_at for one in job.backups):
                    assert not job.has_failed, job.backups[0].detail
                    return job
            await asyncio.sleep(0.1)
        jobs, _note = await self._attempt(lambda cluster, _: cluster.backup_jobs())
        raise AssertionError(f"no backup comes to an end, though nothing is wrong any more: {jobs}")
