"""Status API: health, readiness, diagnostics and metrics."""

from __future__ import annotations

import asyncio

from cluster_core.common.metrics import ServerMetrics
from cluster_core.common.status import (
    ClusterStatus,
    HealthStatus,
    ReadyStatus,
)
from cluster_core.errors import (
    Unavailable,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.server.diagnostics import Issue, issues_in
from cluster_core.server.health import (
    cautions_of,
    health_of,
    readiness_of,
    status_of,
)

__all__ = ["StatusApi"]


class StatusApi(FacadeBase):
    """Reports the state of this server and of its cluster."""

    async def get_status(self) -> ClusterStatus:
        """The cluster as this node sees it."""
        return status_of(self.observed)

    async def check_health(self) -> HealthStatus:
        """Whether the cluster is healthy, and whether this node can serve."""
        return health_of(self.observed)

    async def issues(self) -> list[Issue]:
        """What is wrong with the cluster, the worst first, and what to do about it.

        All nodes in reach are asked, for two seconds at most.
        """
        return issues_in(await self.lifecycle.examine())

    def cautions(self) -> list[str]:
        """What whoever runs this cluster should know while all is well, in sentences."""
        return cautions_of(self.observed)

    async def readiness(self) -> ReadyStatus:
        """Whether this node has joined, its disk works, and most partitions have a leader."""
        return readiness_of(self.observed)

    async def ready(self, timeout: float = 30.0) -> None:
        """Wait until this node has joined, and most partitions have a leader that it can reach.

        Raises Unavailable with what is missing.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        while True:
            readiness = await self.readiness()
            if readiness.is_ready:
                return
            if loop.time() >= deadline:
                raise Unavailable(f"not ready after {timeout:g} s: {'; '.join(readiness.missing)}")
            await asyncio.sleep(0.02)

    async def measure(self) -> ServerMetrics:
        """What this node has counted and timed. Raises Unavailable while there is no cluster."""
        node = self.node
        return ServerMetrics(
            syncs=node.host.syncs,
            flushes=node.host.flushes,
            delays=node.host.delays,
            failures=node.writes.failures,
            leader_changes=node.events.leader_changes,
            peers_connected=len(node.peers_up),
            replicas_diverged=sum(map(len, node.comparison.distrusted().values())),
            clock_ahead_ms=node.clocks.measured_ms,
            subscribers=node.bus.subscribers,
            subscribers_dropped=node.bus.dropped,
            cache_hits=node.host.record_cache.hits,
            cache_misses=node.host.record_cache.misses,
            cache_bytes=node.host.record_cache.size,
            backups=node.backups.known(),
            tasks=node.supervisor.statuses(),
        )

    def report_certificate(self) -> None:
        """Tell subscribers that this node was given a new certificate that it cannot use."""
        if self.founded is not None:
            self.founded.events.certificate_refused()
