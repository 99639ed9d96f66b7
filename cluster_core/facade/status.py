"""Status API: health, readiness, diagnostics and metrics."""

import asyncio
from dataclasses import replace

from cluster_core.common.reports.metrics import DatabaseMetrics, ServerMetrics
from cluster_core.common.reports.status import (
    ClusterStatus,
    HealthStatus,
    ReadyStatus,
)
from cluster_core.common.reports.usage import ClusterUsage
from cluster_core.errors import (
    Unavailable,
)
from cluster_core.facade.base import FacadeBase
from cluster_core.server.diagnostics import Issue, issues_in
from cluster_core.server.health import (
    catch_up_of,
    cautions_of,
    groups_of,
    health_of,
    leaders_of,
    partitions_of,
    readiness_of,
    replication_lag_ms,
    status_of,
    with_refusals,
)
from cluster_core.server.refusals import CAUSES

__all__ = ["StatusApi"]


class StatusApi(FacadeBase):
    """Reports the state of this server and of its cluster."""

    async def get_status(self) -> ClusterStatus:
        """Return the status of the servers and of this database, as this server sees it."""
        return status_of(self.observed, self._selected, self._viewer)

    async def check_health(self) -> HealthStatus:
        """Report whether the cluster is healthy and whether this server can serve."""
        return health_of(self.observed, self._selected, self._viewer)

    async def issues(self) -> list[Issue]:
        """Return the problems of the cluster and their remedies, most severe first.

        All reachable servers are queried, for at most two seconds.
        """
        selected = self._selected

        def is_shown(name: str) -> bool:
            if self._viewer.policy_on(name):  # a violated constraint tells of hidden values
                return False
            return (selected is None or name == selected.name) and self._viewer.sees(name)

        facts = await self.lifecycle.examine(is_shown)
        return issues_in(replace(facts, shows_users=self._viewer.is_admin))

    async def usage(self) -> ClusterUsage:
        """Return the disk, memory, CPU time and statement counters of each server.

        All reachable servers are queried, for at most half a second.
        """
        return await self.lifecycle.usage()

    def cautions(self) -> list[str]:
        """Return warnings that an operator should see even while the cluster is healthy."""
        return cautions_of(self.observed)

    async def readiness(self) -> ReadyStatus:
        """Report whether this server has joined, its disk works, and most partitions are led."""
        view = self.observed
        return with_refusals(view, readiness_of(view, self._selected))

    async def caught_up(self) -> ReadyStatus:
        """Report whether this server is ready, and its replicas have caught up since it started."""
        view = self.observed
        return with_refusals(view, catch_up_of(view))

    def has_substitute(self) -> bool:
        """Return True if this server refuses clients that another server would serve."""
        return self.founded is not None and bool(self.founded.refusals.substitutes())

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
        opened, groups = node.databases.opened.values(), groups_of(node)
        return ServerMetrics(
            syncs=node.host.syncs,
            flushes=node.host.flushes,
            delays=node.host.delays,
            snapshots=node.host.snapshot_rounds,
            background_s=node.host.pacer.times_s(),
            failures=node.databases.failures(),
            leader_changes=node.events.leader_changes,
            peers_connected=len(node.relay.direct),
            replicas_diverged=sum(map(len, node.comparison.distrusted().values())),
            clock_ahead_ms=node.clocks.measured_ms,
            subscribers=sum(database.bus.subscribers for database in opened),
            subscribers_dropped=node.databases.subscribers_dropped(),
            cache_hits=node.host.record_cache.hits,
            cache_misses=node.host.record_cache.misses,
            cache_bytes=node.host.record_cache.size,
            backups=node.backups.known(),
            tasks=node.supervisor.statuses(),
            columns=node.column_metrics,
            search=node.search_metrics,
            refusals=[(cause, cause in node.refusals.own) for cause in CAUSES],
            locks=node.lock_metrics,
            expiry=node.expiry_metrics,
            expiry_policies=node.databases.expiry_statuses(),
            store_bytes=tuple(node.engine.memory_bytes().items()),
            memory=self.memory.metrics(),
            databases=DatabaseMetrics(
                len(node.database_catalog.list()),
                len(opened),
                partitions_of(node, groups),
                sum(leader == node.node_id for leader in leaders_of(node, groups).values()),
                sum(node.node_id in node.tables[group].nodes for group in groups),
                replication_lag_ms(node),
                sum(replica.queued for replica in node.host.replicas.values()),
                node.databases.processed(),
            ),
        )

    def report_certificate(self) -> None:
        """Tell subscribers that this server cannot use a new certificate."""
        if self.founded is not None:
            self.founded.events.certificate_refused()
