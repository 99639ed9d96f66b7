"""Closed timestamps: up to when the past of a partition is complete.

A pair (T, i) is *closed* for a group when no entry of its log beyond i writes a version at or below
T, whoever leads it from now on. A replica that has applied i may then serve reads at T and below
without asking anybody, and a feed may deliver all changes up to T. A pair that is closed stays so,
so it may be lost, late or repeated on its way.

The leader closes in two steps:

1. In one turn it takes its clock N, the last index i of its log, the lowest timestamp P at which an
   undecided intent is prepared, those in flight included, and the highest timestamp Q that a
   majority had passed when it was in no later term: as its members say at every tick
   (``heartbeats.py``). T = min(N, P - 1, Q).
2. It waits until i is applied here while it still evaluates in that term.

Where no majority was heard of late, a round of heartbeats asks: then Q is N, once a majority has
acknowledged the round, which carried the clock.

Why that is enough, for an entry beyond i and each version at C that it writes:

- It is of the same term: C is a reading of the clock after N, or the commit timestamp of an intent
  that was undecided at step 1 or prepared later, which is not below P, or above N.
- It is of a later term: i is committed, so its leader has all entries up to i, and with them the
  intents of step 1 and no other ones that old. It was elected by a majority, one of which had
  passed Q before it voted and sent its clock along; so all timestamps that it gives are above Q,
  and what it commits of the intents is as above.

All groups that a node leads are closed together at every tick, and told with its beats, which costs
no frame of its own. What is applied only later is told then, to those who have the partition.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.hlc import HybridClock
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.mode import Mode
from cluster_core.replication.replica import Replica
from cluster_core.replication.rpc import PeerRpc

__all__ = ["NOTHING_CLOSED", "ClosedTimestamps", "Point", "Said"]

GATHER_S: Final = 0.002
"""What is confirmed within this time leaves in one frame: the answers of one peer come together."""

PENDING_MAX: Final = 8
"""Closed timestamps of a group whose index this replica has not applied yet."""


class Point(msgspec.Struct, frozen=True, order=True, gc=False):
    """``timestamp`` is closed, and ``last_index`` has to be applied for it."""

    timestamp: Timestamp
    last_index: int


NOTHING_CLOSED: Final = Point(0, 0)

_OPEN: Final = Mode()


class _Promise(NamedTuple):
    """What a leader will have closed once it is acknowledged."""

    replica: Replica
    evaluation: Evaluation
    point: Point

    @property
    def stands(self) -> bool:
        """Whether the leadership that made it has lasted: an evaluation lives for one term."""
        return self.replica.evaluation is self.evaluation


Said = tuple[GroupId, Timestamp, int]
"""A group, and what is closed in it."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Said]).decode


class ClosedTimestamps:
    """What is closed in each partition, as far as this node knows. See the module."""

    def __init__(self, host: ReplicationHost, rpc: PeerRpc, clock: HybridClock) -> None:
        self._host = host
        self._rpc = rpc
        self._clock = clock
        self._applied: dict[GroupId, Point] = {}
        """The newest whose index is applied here; of a group without a replica here the newest."""
        self._pending: dict[GroupId, list[Point]] = {}
        """In ascending order: what this replica has not applied yet."""
        self._outgoing: dict[Replica, Point] = {}
        """Closed between two ticks, and not told yet."""
        self._waiting: list[asyncio.Future[None]] = []
        rpc.handle_at_once("closed", self._serve_closed)

    # Asking.

    def of(self, group: GroupId) -> Point:
        """The newest closed timestamp that the replica here covers: all of it is applied.

        Of a group without a replica here, the newest that is known; whoever reads at it elsewhere
        waits for its index there.
        """
        replica = self._host.replicas.get(group)
        pending = self._pending.get(group)
        while pending and (replica is None or replica.applied >= pending[0].last_index):
            self._applied[group] = pending.pop(0)
        point = self._applied.get(group, NOTHING_CLOSED)
        if replica is not None and replica.applied < point.last_index:
            return NOTHING_CLOSED  # it came here after we had learned that
        return point

    def newest(self, group: GroupId) -> Point:
        """The newest closed timestamp that this node has heard of, applied here or not."""
        pending = self._pending.get(group)
        return pending[-1] if pending else self._applied.get(group, NOTHING_CLOSED)

    def among(self, groups: Sequence[GroupId]) -> Timestamp:
        """The lowest closed timestamp among ``groups``; 0 while that of one is not known."""
        return min((self.of(group).timestamp for group in groups), default=0)

    def advanced(self) -> asyncio.Future[None]:
        """Done when something more is closed."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(future)
        return future

    # Closing what is led here.

    def close_led(
        self, acknowledged: Callable[[Replica], Timestamp | None], resting: Timestamp
    ) -> None:
        """Close the present in each group that is led here, or begin to. ``acknowledged`` gives the
        Q of a leader, None where it has to be asked for; that of all that sleep is ``resting``."""
        for replica in self._host.replicas.values():
            evaluation = replica.evaluation
            if evaluation is None:
                continue
            mode = _OPEN if replica.group == META_GROUP else evaluation.mode
            if replica.sleeps:
                if not mode.turn or mode.closes(resting):
                    self.learn(replica.group, Point(resting, replica.applied))
                continue
            if not replica.is_leader:
                continue  # who was just deposed has an evaluation until its next flush
            passed, lowest = acknowledged(replica), evaluation.lowest_prepared
            timestamp = self._clock.latest if passed is None else min(self._clock.latest, passed)
            if lowest is not None:
                timestamp = min(timestamp, lowest - 1)
            if not mode.closes(timestamp):
                continue
            promise = _Promise(replica, evaluation, Point(timestamp, replica.raft.last_index))
            if passed is None:
                replica.read_barrier().add_done_callback(partial(self._acknowledged, promise))
            elif replica.applied >= promise.point.last_index:
                self.learn(replica.group, promise.point)
            else:
                self._wait_for_index(promise)

    def _acknowledged(self, promise: _Promise, confirmed: asyncio.Future[int]) -> None:
        if not confirmed.cancelled() and not confirmed.exception() and promise.stands:
            self._wait_for_index(promise)

    def _wait_for_index(self, promise: _Promise) -> None:
        reached = promise.replica.reached_while_leading(promise.point.last_index)
        reached.add_done_callback(partial(self._reached, promise))

    def _reached(self, promise: _Promise, reached: asyncio.Future[int]) -> None:
        if not reached.cancelled() and not reached.exception() and promise.stands:
            self._complete(promise)

    def _complete(self, promise: _Promise) -> None:
        """It is closed between two ticks."""
        replica = promise.replica
        self.learn(replica.group, promise.point)
        if not self._outgoing:
            asyncio.get_running_loop().call_later(GATHER_S, self._tell)
        self._outgoing[replica] = promise.point

    def _tell(self) -> None:
        outgoing, self._outgoing = self._outgoing, {}
        for peer in sorted(self._rpc.peers):
            said = [
                (replica.group, point.timestamp, point.last_index)
                for replica, point in outgoing.items()
                if peer in replica.members.values()
            ]
            if said:
                self.tell(peer, said)

    def tell(self, peer: NodeId, closed: list[Said]) -> None:
        """Without a beat."""
        self._rpc.tell(peer, "closed", _encode(closed))

    def of_led(self) -> list[Said]:
        """What is closed in the groups that are led here: every peer is told, also one without a
        replica, for it may read elsewhere, or follow."""
        return [
            (group, point.timestamp, point.last_index)
            for group, replica in self._host.replicas.items()
            if replica.evaluation is not None
            for point in (self.newest(group),)
        ]

    def _serve_closed(self, peer: NodeId, request_id: int, body: bytes) -> None:
        self.hear(_decode(body))

    def hear(self, closed: list[Said]) -> None:
        """What a peer has said."""
        latest = self._clock.latest
        for group, timestamp, index in closed:
            # It is not above its sender's clock, which came with it. One that is would stand in the
            # way of all that come.
            if timestamp <= latest:
                self.learn(group, Point(timestamp, index))

    def learn(self, group: GroupId, point: Point) -> None:
        """``point`` is closed in ``group``. For each group at each tick, also on an idle node."""
        pending = self._pending.setdefault(group, [])
        newest = pending[-1] if pending else self._applied.get(group, NOTHING_CLOSED)
        if point.timestamp <= newest.timestamp:
            return
        if len(pending) == PENDING_MAX:
            pending[-1] = point  # the first stays, so a replica that lags comes to it some time
        else:
            pending.append(point)
        if self._waiting:
            self._wake()

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for future in waiting:
            if not future.done():
                future.set_result(None)
