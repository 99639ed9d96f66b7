"""Chain cache: the backups that a running restore loads. A target may have thousands."""

import asyncio
from typing import Final

from cluster_core.common.scheduling.deadlines import within
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.targets import Targets
from cluster_core.jobs.ingest.job import IngestJob

__all__ = ["ChainCache"]

LISTED_S: Final = 60.0
"""The lifetime of the cached chain."""


class ChainCache:
    """Keeps the chain of one job, or of a cluster's restore and its part jobs."""

    def __init__(self, targets: Targets) -> None:
        self._targets = targets
        self._cached: tuple[int, float, Chain] | None = None
        """The chain, with its turn and expiry time."""

    async def of(self, job: IngestJob) -> Chain:
        """Return the chain of the job's database or, in the restore of a cluster, of all."""
        turn = job.part_of or job.turn
        if self._cached is not None:
            cached_turn, until, chain = self._cached
            is_later = 0 < job.base < chain.backups[0].span.upto
            if cached_turn == turn and asyncio.get_running_loop().time() <= until and not is_later:
                return chain
        repository = BackupRepository(self._targets.open(job.target))
        database = None if job.part_of else job.archived or None
        chain = await repository.chain(job.cluster, job.as_of, job.base, database)
        self._cached = turn, within(LISTED_S), chain
        return chain
