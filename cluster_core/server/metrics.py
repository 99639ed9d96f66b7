"""What monitoring asks of a node, and nobody else."""

from __future__ import annotations

from cluster_core.common.metrics import ServerMetrics
from cluster_core.server.server import Server

__all__ = ["measures_of"]


def measures_of(node: Server) -> ServerMetrics:
    return ServerMetrics(
        syncs=node.host.syncs,
        flushes=node.host.flushes,
        delays=node.host.delays,
        failures=node.writes.failures,
        leader_changes=node.leader_changes,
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
