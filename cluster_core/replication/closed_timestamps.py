"""Closed timestamps: the time up to which a partition's history is final.

A pair (T, i) is *closed* for a group when no log entry beyond i writes a version at or below T,
under any current or future leader. A replica that has applied i may then serve follower reads at or
below T, and a changefeed may deliver all changes up to T. A closed pair stays closed, so its
announcement may be lost, delayed or duplicated.

The leader closes a timestamp in two steps:

1. In one event-loop turn it takes its clock N, its last log index i, the lowest prepare timestamp P
   of any undecided intent (including those in flight), and the highest timestamp Q that a majority
   had passed while in no later term, as reported in coalesced heartbeats (``heartbeats.py``). Then
   T = min(N, P - 1, Q).
2. It waits until it has applied i while still evaluating writes in that term.

If no majority was heard recently, the leader runs a ReadIndex round instead. That round carries the
clock, so Q is N once a majority has acknowledged it.

Proof. Take an entry beyond i, and a version that it writes at C:

- If the entry is of the same term, C is a clock reading after N, or the commit timestamp of an
  intent. That intent was either undecided at step 1, so C >= P, or prepared later, so C > N.
- If it is of a later term, that leader has all entries up to i, because i is committed. So it has
  the intents of step 1 and no others that old, and commits them as above. One of its voters had
  passed Q and sent its clock with the vote, so all its new timestamps are above Q.

A server closes all the groups that it leads at every tick, and piggybacks the result on its
coalesced heartbeats. If step 2 finishes later, it notifies the partition's replicas separately.
Its quiescent groups share one T (``led_groups.py``), from which a group's pair is built only when
it is looked up. Servers without a replica of a database must subscribe (``subscriptions.py``).
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import now
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.led_groups import Indexes, LedGroups
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.subscriptions import Subscriptions

__all__ = ["NOTHING_CLOSED", "Announcement", "ClosedTimestamps", "Point"]

GATHER_S: Final = 0.002
"""Timestamps closed within this time share a frame, since one peer's responses come together."""

PENDING_MAX: Final = 8
"""The most closed timestamps that are kept per group while their index is unapplied."""


class Point(msgspec.Struct, frozen=True, order=True, gc=False):
    """A closed ``timestamp``, usable on a replica that has applied ``last_index``."""

    timestamp: Timestamp
    last_index: int


NOTHING_CLOSED: Final = Point(0, 0)

_OPEN: Final = Mode()


class _Candidate(NamedTuple):
    """A point that becomes closed once it is acknowledged and applied."""

    replica: Replica
    evaluation: Evaluation
    point: Point

    @property
    def stands(self) -> bool:
        """True if the same leadership still lasts: an evaluation lives for one term."""
        return self.replica.evaluation is self.evaluation


class _Shared:
    """A ``timestamp`` that one server has closed in many groups, each at its index."""

    __slots__ = ("indexes", "recorded", "timestamp")

    def __init__(self) -> None:
        self.timestamp: Timestamp = 0
        self.indexes: Indexes = {}
        self.recorded: set[GroupId] = set()
        """The groups whose point has been recorded since ``timestamp`` was announced."""


Announcement = tuple[GroupId, Timestamp, int]
"""An announcement: group, closed timestamp and log index."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Announcement]).decode


class ClosedTimestamps:
    """Closes timestamps in the groups that this server leads, and tracks those of all groups."""

    def __init__(
        self, host: ReplicationHost, rpc: PeerRpc, clock: HybridClock, subscriptions: Subscriptions
    ) -> None:
        self._host = host
        self._rpc = rpc
        self._clock = clock
        self._subscriptions = subscriptions
        self._shared_by: dict[NodeId, _Shared] = {}
        """The last announcement of each server for its quiescent groups."""
        self._shared_in: dict[GroupId, list[_Shared]] = {}
        """Those that list each group. There are two while a deposed leader is still heard."""
        self._applied: dict[GroupId, Point] = {}
        """The newest point that is applied here, or simply the newest if there is no replica."""
        self._pending: dict[GroupId, list[Point]] = {}
        """Points whose index the local replica has not applied yet, ascending."""
        self._outgoing: dict[Replica, Point] = {}
        """Points closed between two ticks and not announced yet."""
        self._waiting: list[asyncio.Future[None]] = []
        rpc.handle_at_once("closed", self._serve_closed)

    # Queries.

    def of(self, group: GroupId) -> Point:
        """The newest closed timestamp whose index the local replica has applied.

        Without a local replica, the newest known one. A remote read at it must wait for its index.
        A new subscription has none, since one that is left from the last may be arbitrarily old.
        """
        replica = self._host.replicas.get(group)
        if replica is None and self.awaits((group,)):
            return NOTHING_CLOSED
        self._record_shared(group)
        pending = self._pending.get(group)
        while pending and (replica is None or replica.applied >= pending[0].last_index):
            self._applied[group] = pending.pop(0)
        point = self._applied.get(group, NOTHING_CLOSED)
        if replica is not None and replica.applied < point.last_index:
            return NOTHING_CLOSED  # the replica was created after the point was learned
        return point

    def newest(self, group: GroupId) -> Point:
        """The newest closed timestamp that this server knows, applied here or not."""
        if group not in self._host.replicas:
            self._subscriptions.use(group)
        self._record_shared(group)
        pending = self._pending.get(group)
        return pending[-1] if pending else self._applied.get(group, NOTHING_CLOSED)

    def among(self, groups: Sequence[GroupId]) -> Timestamp:
        """The lowest closed timestamp among ``groups``; 0 while any is unknown."""
        return min((self.of(group).timestamp for group in groups), default=0)

    def advanced(self) -> asyncio.Future[None]:
        """A future that completes when any closed timestamp advances."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(future)
        return future

    def awaits(self, groups: Sequence[GroupId]) -> bool:
        """Subscribe to ``groups`` if necessary. True until each was announced after that."""
        for group in groups:
            self._subscriptions.use(group)
        return not self._subscriptions.unanswered.isdisjoint(groups)

    async def announced(self, groups: Sequence[GroupId], deadline: float) -> None:
        """Wait while :meth:`awaits` holds, but not beyond ``deadline``."""
        while self.awaits(groups) and (left_s := deadline - now()) > 0:
            await asyncio.wait([self.advanced()], timeout=left_s)

    # Closing, on the leader.

    def close_led(
        self,
        led: LedGroups,
        acknowledged: Callable[[Replica], Timestamp | None],
        quiescent: Timestamp,
    ) -> None:
        """Close the current time, or start to, in each group that this server leads.

        ``acknowledged`` returns a leader's Q, or None if a ReadIndex round is needed. ``quiescent``
        is the Q of all quiescent groups.
        """
        self.learn_shared(self._host.node_id, quiescent, led.quiescent)
        for replica in led.active.values():
            evaluation = replica.evaluation
            assert evaluation is not None
            mode = _OPEN if replica.group == META_GROUP else evaluation.mode
            if replica.sleeps:
                if not mode.turn or mode.closes(quiescent):
                    self.learn(replica.group, Point(quiescent, replica.applied))
                continue
            if not replica.is_leader:
                continue  # a deposed leader keeps its evaluation until the next flush
            passed, lowest = acknowledged(replica), evaluation.lowest_prepared
            timestamp = self._clock.latest if passed is None else min(self._clock.latest, passed)
            if lowest is not None:
                timestamp = min(timestamp, lowest - 1)
            if not mode.closes(timestamp):
                continue
            candidate = _Candidate(replica, evaluation, Point(timestamp, replica.raft.last_index))
            if passed is None:
                replica.read_barrier().add_done_callback(partial(self._acknowledged, candidate))
            elif replica.applied >= candidate.point.last_index:
                self.learn(replica.group, candidate.point)
            else:
                self._wait_for_index(candidate)

    def _acknowledged(self, candidate: _Candidate, confirmed: asyncio.Future[int]) -> None:
        if not confirmed.cancelled() and not confirmed.exception() and candidate.stands:
            self._wait_for_index(candidate)

    def _wait_for_index(self, candidate: _Candidate) -> None:
        reached = candidate.replica.reached_while_leading(candidate.point.last_index)
        reached.add_done_callback(partial(self._reached, candidate))

    def _reached(self, candidate: _Candidate, reached: asyncio.Future[int]) -> None:
        if not reached.cancelled() and not reached.exception() and candidate.stands:
            self._complete(candidate)

    def _complete(self, candidate: _Candidate) -> None:
        """Record a point that closed between two ticks, and schedule its announcement."""
        replica = candidate.replica
        self.learn(replica.group, candidate.point)
        if not self._outgoing:
            asyncio.get_running_loop().call_later(GATHER_S, self._tell)
        self._outgoing[replica] = candidate.point

    def _tell(self) -> None:
        outgoing, self._outgoing = self._outgoing, {}
        for replica in outgoing:
            self._host.tell_commit(replica)  # a follower can use a point once it has applied it
        for peer in sorted(self._rpc.peers):
            announcements = [
                (replica.group, point.timestamp, point.last_index)
                for replica, point in outgoing.items()
                if peer in replica.members.values()
            ]
            if announcements:
                self._rpc.tell(peer, "closed", _encode(announcements))

    def announcements(self, groups: Iterable[GroupId]) -> list[Announcement]:
        return [
            (group, point.timestamp, point.last_index)
            for group in groups
            for point in (self.newest(group),)
        ]

    # Learning.

    def _serve_closed(self, peer: NodeId, request_id: int, body: bytes) -> None:
        self.hear(_decode(body))

    def hear(self, closed: list[Announcement]) -> None:
        """Record a peer's announcement."""
        latest = self._clock.latest
        for group, timestamp, index in closed:
            # A valid timestamp is not above the sender's clock, which came in the same frame. A
            # higher one would mask all later announcements.
            if timestamp <= latest:
                self.learn(group, Point(timestamp, index))

    def learn(self, group: GroupId, point: Point) -> None:
        """Record that ``point`` is closed."""
        self._subscriptions.unanswered.discard(group)
        self._record_shared(group)  # it is older, so a lagging replica reaches it sooner
        if self._record(group, point) and self._waiting:
            self._wake()

    def learn_shared(self, node: NodeId, timestamp: Timestamp, indexes: Indexes) -> None:
        """Record that ``node`` has closed ``timestamp`` in each group of ``indexes``."""
        if timestamp > self._clock.latest:
            return  # as in :meth:`hear`
        shared = self._shared_by.get(node) or self._shared_by.setdefault(node, _Shared())
        has_advanced = timestamp > shared.timestamp
        if timestamp < shared.timestamp:
            self._relist(shared, {})  # the groups keep the higher one, which new ones must not get
        if indexes is not shared.indexes:
            self._relist(shared, indexes)
        shared.timestamp = timestamp
        shared.recorded.clear()
        if unanswered := self._subscriptions.unanswered:
            unanswered.difference_update(indexes)
        if has_advanced and indexes and self._waiting:
            self._wake()

    def _relist(self, shared: _Shared, indexes: Indexes) -> None:
        """Replace the groups of ``shared``. Those that leave keep their point."""
        before, after = shared.indexes.items(), indexes.items()
        for group, _ in before - after:
            self._record_shared(group)
            self._shared_in[group].remove(shared)
        for group, _ in after - before:
            self._shared_in.setdefault(group, []).append(shared)
        shared.indexes = indexes

    def _record_shared(self, group: GroupId) -> None:
        for shared in self._shared_in.get(group, ()):
            if group not in shared.recorded:
                shared.recorded.add(group)
                self._record(group, Point(shared.timestamp, shared.indexes[group]))

    def _record(self, group: GroupId, point: Point) -> bool:
        """Add ``point``, and return True, unless a timestamp as high is known."""
        pending = self._pending.setdefault(group, [])
        newest = pending[-1] if pending else self._applied.get(group, NOTHING_CLOSED)
        if point.timestamp <= newest.timestamp:
            return False
        while pending and pending[-1].last_index > point.last_index:
            pending.pop()  # a late one of a dropped database would hold back all that follow
        if len(pending) == PENDING_MAX:
            pending[-1] = point  # keep the oldest, so that a lagging replica reaches one
        else:
            pending.append(point)
        return True

    def forget(self, groups: Sequence[GroupId]) -> None:
        """Drop the points of a dropped database, whose indexes mean nothing in a later log."""
        self._subscriptions.end(groups)
        for group in groups:
            for shared in self._shared_in.get(group, ()):
                shared.recorded.add(group)
            self._applied.pop(group, None)
            self._pending.pop(group, None)

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for future in waiting:
            if not future.done():
                future.set_result(None)
