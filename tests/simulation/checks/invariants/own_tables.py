"""What a node tells readers of its replicas is how they are, though it looks at few of them."""

from __future__ import annotations

from cluster_core.replication.confirmed_leaders import _see
from cluster_core.server.server import Server
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["OwnTables"]


class OwnTables:
    """Each replica is as it was seen last, or will be looked at before the next answer."""

    def check(self, replicas: list[ReplicaView]) -> None:
        for node in dict.fromkeys(view.founded for view in replicas):
            _check(node)


def _check(node: Server) -> None:
    host, seen = node.host, node.leaders._seen
    due = host._changed_groups | {replica.group for replica in host._dirty}
    for group in sorted((host.replicas.keys() | seen.keys()) - due):
        assert _see(host.replicas.get(group)) == seen.get(group), (
            f"group {group}: {node.node_id} would tell readers of its replica what is so no more"
        )
