"""Local failure detector: tracks which peers this server hears. Pure: times in, transitions out.

This is the failure detector of SWIM §3.1. It needs no pings, because all members have streams to
each other that carry constant traffic.

::

                 silence > suspect_after, or the            silence > failure_timeout
                 stream broke 300 ms ago
       active ---------------------------------> suspected ------------------> failed
          ^                                          |                            |
          +------------------ heard -----------------+----------- heard ----------+

``gossip.py`` combines the views of all members. Both are advisory: Raft membership does not depend
on them. Times are seconds on one monotonic clock, which in a server is its :class:`AwakeTime`.
"""

from collections.abc import Iterable
from typing import Final, Literal

import msgspec

from cluster_core.common.config import MembershipConfig
from cluster_core.common.types import NodeId
from cluster_core.graph.model.events import EventType

__all__ = ["AwakeTime", "FailureDetector", "MemberState", "Transition"]

MemberState = Literal["active", "suspected", "failed"]

RECONNECT_S: Final = 0.3
"""A stream that reconnects within this time, as after a quick restart, raises no suspicion."""


_EVENTS: Final[dict[MemberState, EventType]] = {
    "active": EventType.NODE_RECOVERED,
    "suspected": EventType.NODE_SUSPECTED,
    "failed": EventType.NODE_FAILED,
}


class Transition(msgspec.Struct, frozen=True):
    """A change of a member's state."""

    node: NodeId
    before: MemberState
    after: MemberState

    @property
    def event(self) -> EventType:
        """The type of the corresponding cluster event."""
        return _EVENTS[self.after]


class AwakeTime:
    """A clock that excludes the time during which this server was paused or lagging.

    This is Lifeguard's local health multiplier as a clock. A server that gets a tenth of the CPU it
    needs is ten times slower to suspect others, and one paused for an hour suspects no peer when it
    resumes. A healthy server must call :meth:`look` at least every ``longest_s``.
    """

    def __init__(self, now: float, longest_s: float) -> None:
        self._longest_s = longest_s
        self._looked_at = now
        self._asleep_s = 0.0

    def look(self, now: float) -> float:
        """Record that the server is awake, and return the awake time."""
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
        """True once anything has been received from it."""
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
        """Watch exactly these servers. Those already watched keep their state."""
        self._members = {
            node: self._members.get(node) or _Member(now) for node in sorted(set(members))
        }

    def heard(self, node: NodeId, now: float) -> None:
        """Record that ``node`` sent something or that its stream connected."""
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
        """Return the transitions since the last call, ordered by server name."""
        transitions = []
        for node, member in self._members.items():
            after = self._judge(member, now)
            if after != member.state:
                transitions.append(Transition(node, member.state, after))
                member.state = after
        return transitions

    def state(self, node: NodeId) -> MemberState:
        """Return the state as of the last tick. An unwatched server is this one, so active."""
        member = self._members.get(node)
        return member.state if member is not None else "active"

    def knows(self, node: NodeId) -> bool:
        """Return True if the server was ever heard. Until then it is only assumed to be active."""
        member = self._members.get(node)
        return member is not None and member.is_known

    def hears(self, node: NodeId, now: float) -> bool:
        """Return True if the server's stream is connected and not silent."""
        member = self._members.get(node)
        if member is None or member.lost_at is not None:
            return False
        return now - member.heard_at <= self._suspect_s

    def silent_s(self, node: NodeId, now: float) -> float:
        """Return the seconds since ``node`` was last heard."""
        member = self._members.get(node)
        return now - member.heard_at if member is not None else 0.0

    def states(self) -> dict[NodeId, MemberState]:
        """Return the states of all watched servers as of the last tick."""
        return {node: member.state for node, member in self._members.items()}

    def _judge(self, member: _Member, now: float) -> MemberState:
        silence = now - member.heard_at
        if silence > self._fail_s:
            return "failed"
        broken = member.lost_at is not None and now - member.lost_at >= RECONNECT_S
        return "suspected" if broken or silence > self._suspect_s else "active"
