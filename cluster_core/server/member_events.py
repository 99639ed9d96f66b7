"""What people are told when the member list has changed. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from cluster_core.common.types import NodeId
from cluster_core.graph.events import EventType
from cluster_core.topology.membership.members import Member, MemberList, State

__all__ = ["MemberEvent", "member_news"]

_DECIDED: Final[dict[State, str]] = {
    "active": "it stays",
    "draining": "it is to leave, when all that it has is elsewhere",
    "lost": "it was forced out; others replace it",
}


class MemberEvent(NamedTuple):
    type: EventType
    node: NodeId
    detail: str | None = None

    def __str__(self) -> str:
        if self.detail is not None:
            return f"{self.node}: {self.detail}"
        return f"{self.node} has {'joined' if self.type == EventType.NODE_JOINED else 'left'}"


def member_news(before: MemberList, after: MemberList) -> Iterator[MemberEvent]:
    """What has become of the members, each told once. Who asked to join is none yet."""
    known = {member.node_id: member for member in before.members}
    for member in after.members:
        was = known.get(member.node_id)
        if member == was or member.state == "joining":
            continue
        if was is None or was.state == "joining":
            if member.state != "removed":  # else it never came
                yield MemberEvent(EventType.NODE_JOINED, member.node_id)
        elif member.state == "removed":
            yield MemberEvent(EventType.NODE_LEFT, member.node_id)
        else:
            yield MemberEvent(EventType.CONFIG_CHANGED, member.node_id, _change(was, member))


def _change(before: Member, after: Member) -> str:
    if after.state != before.state:
        return _DECIDED[after.state]
    if after.given_up != before.given_up:
        return "it was given up; others replace it" if after.given_up else "it is there after all"
    if after.virtual_nodes != before.virtual_nodes:
        return f"it counts as {after.virtual_nodes} virtual nodes"
    return f"it is a {after.role} in {f'zone {after.zone}' if after.zone else 'no zone'}"
