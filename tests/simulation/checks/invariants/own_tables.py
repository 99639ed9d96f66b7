"""Invariant: the cached replica state that a server reports to readers and peers is never stale.

The server refreshes it only for groups that are marked as changed.
"""

from cluster_core.replication.replica_tables import _see
from cluster_core.server.server import Server
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["OwnTables"]


class OwnTables:
    """Checks that each replica matches its cached state or is due for a refresh before use."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for node in dict.fromkeys(view.founded for view in replicas):
            _check(node)


def _check(node: Server) -> None:
    host, seen = node.host, node.replica_tables._seen
    due = host._changed_groups | {replica.group for replica in host._dirty}
    for group in sorted((host.replicas.keys() | seen.keys()) - due):
        assert _see(host.replicas.get(group)) == seen.get(group), (
            f"group {group}: {node.node_id} would tell readers of its replica what is so no more"
        )
    led = node.heartbeats._led
    for group in sorted(led.quiescent.keys() - led._watch.noted - host.awake.keys()):
        leader = host.replicas[group]
        assert leader.is_leader, f"group {group}: {node.node_id} would close it as its leader"
        assert leader.applied == led.quiescent[group], (
            f"group {group}: {node.node_id} would close it at an old index"
        )
    for database in node.databases.opened.values():
        if node.databases._is_closed and not database.router._groups:
            continue  # a stopping server has closed it, so it refuses every group
        own = {
            group: one
            for group, one in host.replicas.items()
            if group in database.partitions.groups
        }
        assert database.router.replicas == own, f"{node.node_id}: the scope of {database.name}"
