"""Invariant: the member list has a single history.

All servers agree on the list of each version, a store belongs to one member, and a removed member
stays removed.
"""

from cluster_core.common.types import META_GROUP
from cluster_core.topology.membership.members import MemberList
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["MemberLists"]


class MemberLists:
    def __init__(self) -> None:
        self._lists: dict[int, MemberList] = {}

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if view.group == META_GROUP:
                self._look_at(view.node, view.founded.member_directory.members)

    def _look_at(self, node: str, members: MemberList) -> None:
        known = self._lists.get(members.version)
        if known is members:
            return
        if known is None:
            self._lists[members.version] = members
            stores = [member.store_id for member in members.members]
            assert len(set(stores)) == len(stores), f"{node}: a store is two members: {members}"
            self._compare_with_earlier(node, members)
        else:
            assert known == members, f"{node} has another list {members.version} than others"

    def _compare_with_earlier(self, node: str, members: MemberList) -> None:
        earlier = max((one for one in self._lists if one < members.version), default=None)
        if earlier is not None:
            for member in self._lists[earlier].members:
                if member.state == "removed":
                    now = members.find(member.node_id)
                    assert now is not None, f"{node}: {member.node_id} was forgotten"
                    assert now.state == "removed", f"{node}: {member.node_id} came back"
