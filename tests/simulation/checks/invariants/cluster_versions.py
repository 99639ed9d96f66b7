"""Invariant: the cluster version never falls, and no member can run a release too old for it."""

from cluster_core.common.types import META_GROUP
from cluster_core.topology.membership.members import MemberList
from tests.simulation.checks.invariants.view import ReplicaView
from tests.simulation.harness.world import World

__all__ = ["ClusterVersions"]


class ClusterVersions:
    def __init__(self, world: World) -> None:
        self._world = world
        self._newest: MemberList | None = None

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group == META_GROUP:
                self._check_order(view.founded.member_directory.members)
        if self._newest is not None:
            self._check_folders(self._newest)

    def _check_order(self, members: MemberList) -> None:
        if self._newest is None or members.version > self._newest.version:
            before = self._newest or members
            assert members.cluster_version >= before.cluster_version, "the cluster version fell"
            self._newest = members

    def _check_folders(self, members: MemberList) -> None:
        """Check members' folder versions. A joiner raises its own only on the join response.

        A member is a store, not a machine: one with a new disk has to join again.
        """
        stores = {member.store_id for member in members if member.is_present}
        for node in self._world.nodes:
            assert node.store_id not in stores or node.folder_version >= members.cluster_version, (
                f"the cluster has version {members.cluster_version}, but {node.name} can still "
                f"run a release of version {node.folder_version}"
            )
