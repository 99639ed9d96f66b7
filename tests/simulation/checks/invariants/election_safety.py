"""Invariant: election safety. Each term has at most one leader (Raft, figure 3)."""

from cluster_core.common.types import GroupId
from cluster_core.raft import Role
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["ElectionSafety"]


class ElectionSafety:
    def __init__(self) -> None:
        self.leaders: dict[tuple[GroupId, int], str] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        leader = Role.LEADER  # this runs after every turn
        for view in replicas:
            if (raft := view.replica.raft).role is leader:
                first = self.leaders.setdefault((view.group, raft.term), view.node)
                assert first == view.node, (
                    f"group {view.group}, term {view.term}: led by {first} and by {view.node}"
                )
