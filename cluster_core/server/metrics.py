"""What monitoring asks of a node, and nobody else."""

from __future__ import annotations

from cluster_core.common.metrics import Measures
from cluster_core.server.server import ClusterNode

__all__ = ["measures_of"]


def measures_of(node: ClusterNode) -> Measures:
    return Measures(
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
        warm_hits=node.host.warm.hits,
        warm_misses=node.host.warm.misses,
        warm_bytes=node.host.warm.size,
        backups=node.backups.known(),
        tasks=node.supervisor.statuses(),
    )
