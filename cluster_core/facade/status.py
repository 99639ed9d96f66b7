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
        """Return the status of the cluster as this server sees it."""
        return status_of(self.observed)

    async def check_health(self) -> HealthStatus:
        """Report whether the cluster is healthy and whether this server can serve."""
        return health_of(self.observed)

    async def issues(self) -> list[Issue]:
        """Return the problems of the cluster and their remedies, most severe first.

        All reachable servers are queried, for at most two seconds.
        """
        return issues_in(await self.lifecycle.examine())

    def cautions(self) -> list[str]:
        """Return warnings that an operator should see even while the cluster is healthy."""
        return cautions_of(self.observed)

    async def readiness(self) -> ReadyStatus:
        """Report whether this server has joined, its disk works, and most partitions are led."""
        return readiness_of(self.observed)

    async def ready(self, timeout: float = 30.0) -> None:
        """Wait until this server has joined and most partitions have a reachable leader.

        Raises Unavailable, naming what is missing, after ``timeout`` seconds.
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
        """Return this server's metrics. Raises Unavailable until it has joined a cluster."""
        node = self.node
        return ServerMetrics(
            syncs=node.host.syncs,
            flushes=node.host.flushes,
            delays=node.host.delays,
            failures=node.default.writes.failures,
            leader_changes=node.events.leader_changes,
            peers_connected=len(node.relay.direct),
            replicas_diverged=sum(map(len, node.comparison.distrusted().values())),
            clock_ahead_ms=node.clocks.measured_ms,
            subscribers=node.bus.subscribers,
            subscribers_dropped=node.bus.dropped,
            cache_hits=node.host.record_cache.hits,
            cache_misses=node.host.record_cache.misses,
            cache_bytes=node.host.record_cache.size,
            backups=node.backups.known(),
            tasks=node.supervisor.statuses(),
            columns=node.column_metrics,
            search=node.search_metrics,
            memory=self.memory.metrics(),
        )

    def report_certificate(self) -> None:
        """Tell subscribers that this server cannot use a new certificate."""
        if self.founded is not None:
            self.founded.events.certificate_refused()
