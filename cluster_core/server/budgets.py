"""Shared budgets: the limits, threads and metrics that span all databases of a server."""

from functools import cached_property
from typing import TYPE_CHECKING, Final

from cluster_core.columns.pool import CachePool
from cluster_core.common.config import ClusterConfig
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.resources.tenants import Slots
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.write.admission import WriteAdmission
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.search.workers import Workers

if TYPE_CHECKING:
    from cluster_core.coordinator.derived.search.memory import SearchMemory

__all__ = ["Budgets"]


class Budgets:
    def __init__(self, config: ClusterConfig, memory: MemoryBudget, *, has_threads: bool) -> None:
        limits = config.limits
        self.queries: Final = Slots(
            "inflight_reads_max",
            limits.inflight_reads_max,
            "queries",
            "in flight",
            memory.shortages,
        )
        self.writes: Final = WriteAdmission(limits.inflight_requests_max, memory.shortages)
        self.admission: Final = Admission(limits, memory.shortages)
        self.governor: Final = ResourceGovernor(
            memory, has_threads, config.algorithms_use_free_memory
        )
        self.column_caches: Final = CachePool()
        self.search_memories: Final[list[SearchMemory]] = []
        self._has_threads = has_threads

    @cached_property
    def search_workers(self) -> Workers:
        return Workers(has_threads=self._has_threads)

    async def close(self) -> None:
        if "search_workers" in vars(self):
            await self.search_workers.close()
