"""Invariant: no server reports the cluster as healthy or settled while a Raft group lacks voters.

A report is compared with the newest configuration that any replica has applied. The check uses the
reporting server's own member list, because membership changes take time to reach it.
"""

from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.server.health import ServerView, health_of, status_of
from cluster_core.server.server import Server
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["TruthfulStatus"]


class TruthfulStatus:
    """Checks the status reports of a cluster without zones.

    ``unsafe`` counts the checks at which a group lacked voters.
    """

    def __init__(self) -> None:
        self.unsafe = 0

    def check(self, replicas: list[ReplicaView]) -> None:
        newest = {view.group: view for view in sorted(replicas, key=lambda view: view.applied)}
        voters = {group: _voters(view) for group, view in newest.items()}
        for server in dict.fromkeys(view.founded for view in replicas):
            if server.join_progress.trouble is None:
                self._check(server, voters)

    def _check(self, server: Server, voters: dict[GroupId, list[set[NodeId]]]) -> None:
        members = server.member_directory.members
        count = sum(one.state == "active" and one.role == "voter" for one in members)
        needed = min(server.initial_cluster.replication_factor, count - 1 + count % 2)
        gone = {one.node_id for one in members.members if one.state in ("lost", "removed")}
        short = {
            group
            for group, halves in voters.items()
            if any(len(half - gone) < needed for half in halves)
        }
        if not short:
            return
        self.unsafe += 1
        seen = ServerView(server.node_id, server.config, server.engine, server, None)
        said, where = status_of(seen).partitions, f"{server.node_id}, with voters {voters}"
        assert not health_of(seen).is_healthy, f"{where}, reports a healthy cluster"
        short.discard(META_GROUP)
        assert said.under_replicated >= len(short), f"{where}, reports {said}"
        if all(one.node_id in (server.node_id, *server.peers_up) for one in members):
            assert said.moving >= len(short), f"{where}, reports {said}"


def _voters(view: ReplicaView) -> list[set[NodeId]]:
    """Return the voting servers: one set, or both halves of a joint configuration."""
    configuration, members = view.replica.raft.applied_configuration, view.replica.members
    halves = filter(None, (configuration.voters, configuration.outgoing))
    return [{members[one] for one in half if one in members} for half in halves]
