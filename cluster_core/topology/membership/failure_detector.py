"""Whom this node hears. Pure: times come in, transitions go out.

This is the failure detector of SWIM §3.1. It needs no pings, for all members have streams to each
other, and something comes on each of them all the time.

::

            silence > suspect_after, or the            silence > failure_timeout
            stream broke 300 ms ago
    active ---------------------------------> suspected ------------------> failed
       ^                                          |                            |
       +------------------ heard ----------------+----------- heard -----------+

What the members think of each other, all together, is in ``gossip.py``. Both inform and decide
nothing: Raft keeps its members whatever is seen here. Times are seconds of one monotonic clock: in
a node, of its :class:`AwakeTime`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

import msgspec

from cluster_core.common.config import MembershipConfig
from cluster_core.common.types import NodeId
from cluster_core.graph.events import EventType

__all__ = ["AwakeTime", "FailureDetector", "MemberState", "Transition"]

MemberState = Literal["active", "suspected", "failed"]

RECONNECT_S: Final = 0.3
"""A broken stream that stands again within this time was no news: a flaky link, a quick restart."""


_EVENTS: Final[dict[MemberState, EventType]] = {
    "active": EventType.NODE_RECOVERED,
    "suspected": EventType.NODE_SUSPECTED,
    "failed": EventType.NODE_FAILED,
}


class Transition(msgspec.Struct, frozen=True):
    """``node`` was taken for ``before``, and now for ``after``."""

    node: NodeId
    before: MemberState
    after: MemberState

    @property
    def event(self) -> EventType:
        """The type of the cluster event that tells of it."""
        return _EVENTS[self.after]


class AwakeTime:
    """The time in which this node could listen: what it stood still or was late does not count.

    This is the local health multiplier of Lifeguard, as a clock. Who gets a tenth of the time that
    it needs is ten times as slow to accuse others, and who was stopped for an hour takes nobody for
    dead when it goes on. While a node is well, somebody has to :meth:`look` every ``longest_s``.
    """

    def __init__(self, now: float, longest_s: float) -> None:
        self._longest_s = longest_s
        self._looked_at = now
        self._asleep_s = 0.0

    def look(self, now: float) -> float:
        """The awake time now, and proof that this node is awake."""
        awake = self.at(now)
        self._looked_at, self._asleep_s = now, now - awake
        return awake

    def at(self, now: float) -> float:
        return min(now, self._looked_at + self._longest_s) - self._asleep_s


class _Member:
    __slots__ = ("heard_at", "is_known", "lost_at", "state")

    def __init__(self, now: float) -> None:
        self.state: MemberState = "active"
        self.is_known = False
        """Whether anything ever came from it."""
        self.heard_at = now
        self.lost_at: float | None = None
        """When its stream broke; None once it was heard again."""


class FailureDetector:
    """Watches the other members of a cluster. A new member is active until it has been silent."""

    def __init__(self, config: MembershipConfig, members: Iterable[NodeId], now: float) -> None:
        self._suspect_s = config.suspect_after_ms / 1000
        self._fail_s = config.failure_timeout_ms / 1000
        self._members: dict[NodeId, _Member] = {}
        self.set_members(members, now)

    def set_members(self, members: Iterable[NodeId], now: float) -> None:
        """Watch these nodes from now on; those that were watched before keep their state."""
        self._members = {
            node: self._members.get(node) or _Member(now) for node in sorted(set(members))
        }

    def heard(self, node: NodeId, now: float) -> None:
        """Something came from ``node``, or its stream stands."""
        member = self._members.get(node)
        if member is not None:
            member.is_known = True
            member.heard_at = max(member.heard_at, now)
            member.lost_at = None

    def lost(self, node: NodeId, now: float) -> None:
        """A stream to or from ``node`` broke."""
        member = self._members.get(node)
        if member is not None and member.lost_at is None:
            member.lost_at = now

    def tick(self, now: float) -> list[Transition]:
        """What changed since the last call, in the order of the nodes' names."""
        transitions = []
        for node, member in self._members.items():
            after = self._judge(member, now)
            if after != member.state:
                transitions.append(Transition(node, member.state, after))
                member.state = after
        return transitions

    def state(self, node: NodeId) -> MemberState:
        """As of the last tick. A node that is not watched is ourselves: active."""
        member = self._members.get(node)
        return member.state if member is not None else "active"

    def knows(self, node: NodeId) -> bool:
        """Whether anything ever came from it. Until then it only has the benefit of the doubt."""
        member = self._members.get(node)
        return member is not None and member.is_known

    def hears(self, node: NodeId, now: float) -> bool:
        """Whether its stream stands, and has not been silent."""
        member = self._members.get(node)
        if member is None or member.lost_at is not None:
            return False
        return now - member.heard_at <= self._suspect_s

    def silent_s(self, node: NodeId, now: float) -> float:
        """For how long nothing came from ``node``."""
        member = self._members.get(node)
        return now - member.heard_at if member is not None else 0.0

    def states(self) -> dict[NodeId, MemberState]:
        """Of all watched nodes, as of the last tick."""
        return {node: member.state for node, member in self._members.items()}

    def _judge(self, member: _Member, now: float) -> MemberState:
        silence = now - member.heard_at
        if silence > self._fail_s:
            return "failed"
        broken = member.lost_at is not None and now - member.lost_at >= RECONNECT_S
        return "suspected" if broken or silence > self._suspect_s else "active"
