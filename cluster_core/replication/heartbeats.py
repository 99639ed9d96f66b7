"""Coalesced heartbeats: one message per peer and tick for all groups, which enables quiescence.

Most groups are idle most of the time, and their heartbeats only confirm the leader. With 64 groups
that would be hundreds of messages per tick. So a quiescent group sends none
(``raft/leadership.py``). Instead each server sends its peers a *beat* with its replica table
(``replica_tables.py``): in full once, and then only its version.

- A follower does not campaign while beats show that its leader still leads.
- A leader passes CheckQuorum while beats show that its followers are in its term and have heard
  from it recently. This holds only during quiescence, so a leader that cannot replicate still steps
  down.
- A beat carries the *level* of each led group: the committed index that all live members have.
  Followers learn the commit of a lone write from it, unless another frame came first.
- A beat carries the sender's clock with its terms, and no later leader that has the sender's vote
  assigns a lower timestamp. So beats also advance closed timestamps (``closed_timestamps.py``), and
  announce them.
- Each beat acknowledges the last one received. That acknowledgement and the clock are all that
  staleness bounds need (``heard``).

A beat leaves out the databases that its receiver neither holds nor reads (``subscriptions.py``).

If neither of two servers votes in a group that the other leads, they exchange beats only every
third tick. That applies to most pairs in a large cluster.

Beats may be lost: each carries the full state, or refers to a table that the receiver has.

A group is quiescent again at the first tick after a write. It needs a round of heartbeats first
only if a member lags or is a learner.
"""

from collections.abc import Callable, Set
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.hlc import TIMESTAMP_MAX, HybridClock
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import ClockCeiling
from cluster_core.replication.closed_timestamps import Announcement, ClosedTimestamps
from cluster_core.replication.host import Heard, ReplicationHost
from cluster_core.replication.led_groups import Indexes, LedGroups
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.replica import Replica
from cluster_core.replication.replica_tables import Here, ReplicaTables
from cluster_core.replication.subscriptions import Subscriptions

__all__ = ["CoalescedHeartbeats"]

FAR_TICKS: Final = 3
"""Ticks between beats to a peer that shares no votes with this server: a third of the silence after
which a server is presumed dead.
"""


class _Beat(msgspec.Struct, array_like=True, frozen=True):
    """One coalesced heartbeat.

    ``number`` is the sender's tick, and ``heard`` the number of the receiver's last beat.
    ``version`` is that of the sender's table, and ``known`` that of its copy of the receiver's.
    ``table`` is included if the receiver lacks it. ``closed`` and ``levels`` are those of the
    active groups that the sender leads. ``quiescent`` encodes the ``Indexes`` of the others, in
    which ``quiescent_closed`` is closed. ``subscriptions`` are the sender's, and ``requests`` is
    the count of its pacer.
    """

    number: int
    heard: int
    clock: Timestamp
    version: int
    known: int
    closed: list[Announcement]
    table: list[Here] | None = None
    levels: dict[GroupId, int] = {}
    quiescent: bytes = b""
    quiescent_closed: Timestamp = 0
    subscriptions: list[GroupId] = []
    requests: int = 0


class _Listed(NamedTuple):
    """The ``encoded`` quiescent groups for a peer: ``indexes`` without the ``omitted`` ones."""

    indexes: Indexes
    omitted: Set[GroupId]
    encoded: bytes


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Beat).decode
_decode_indexes: Final = msgspec.msgpack.Decoder(dict[GroupId, int]).decode


class CoalescedHeartbeats:
    """Sends and receives the beats of one server, and lets idle followers quiesce.

    ``first_number`` must exceed all numbers from before a restart. ``asked(number)`` is called
    before the beats of that number are sent. ``heard(peer, number, clock)`` reports that ``peer``
    had received them when its clock read ``clock``.
    """

    def __init__(
        self,
        host: ReplicationHost,
        rpc: PeerRpc,
        clock: HybridClock,
        tables: ReplicaTables,
        closed: ClosedTimestamps,
        subscriptions: Subscriptions,
        *,
        first_number: int,
        asked: Callable[[int], None],
        heard: Callable[[NodeId, int, Timestamp], None],
    ) -> None:
        self._host = host
        self._rpc = rpc
        self._clock = clock
        self._tables = tables
        self._closed = closed
        self._subscriptions = subscriptions
        self._led = LedGroups(host)
        self._number = first_number
        self._asked = asked
        self._heard = heard
        self._last_beats: dict[NodeId, _Beat] = {}
        """The last beat of each peer."""
        self._quiescent_at: dict[NodeId, Indexes] = {}
        """The quiescent groups in that beat."""
        self._listed: dict[NodeId, _Listed] = {}
        """The quiescent groups in the last beat to each peer."""
        self._levels_heard: dict[NodeId, int] = {}
        """The table version of each peer's last beat, if its levels were passed to the replicas."""
        self._sent: dict[NodeId, int] = {}
        """The number of the last beat to each peer."""
        self._cached_clocks: dict[NodeId, Timestamp] | None = None
        """The cached result of :meth:`_recent_clocks`, or None."""
        self._steady: dict[NodeId, int] = {}
        """The recently heard peers and their table versions, as of the last tick. Quiescent
        replicas rely on this. All wake when the peers change, and each when a row of its group
        does.
        """
        self._near: dict[NodeId, tuple[int, int, bool]] = {}
        """The cached result of :meth:`_is_near`, with the two table versions that it is for."""
        rpc.handle_at_once("beat", self._hear)
        host.members_heard = self.members_heard
        host.on_tick = self._tick

    def on_peer_down(self, peer: NodeId) -> None:
        """Forget the table and the last beat of ``peer``."""
        self._tables.forget(peer)
        self._last_beats.pop(peer, None)
        self._quiescent_at.pop(peer, None)
        self._levels_heard.pop(peer, None)
        self._listed.pop(peer, None)
        self._sent.pop(peer, None)
        self._cached_clocks = None

    # The leader's view of its followers.

    def members_heard(self, replica: Replica) -> Heard:
        """The arguments of :meth:`Raft.tick` for a led group."""
        following, absent = [], []
        peers, term = self._rpc.peers, replica.raft.term
        for other, node in replica.members.items():
            if other == replica.id:
                continue
            if node not in peers:
                absent.append(other)
            elif node in self._steady:
                here = self._tables.at(node, replica.group)
                if here is not None and (here.replica, here.term) == (other, term):
                    following.append(other)
        return following, absent

    def _recent_clocks(self) -> dict[NodeId, Timestamp]:
        """The clocks of the peers that acknowledged a recent beat and whose table is known."""
        if self._cached_clocks is None:
            self._cached_clocks = {
                peer: last.clock
                for peer, last in self._last_beats.items()
                if last.version == self._tables.known_version(peer)
                and self._number - last.heard <= 2 * self._ticks_to(peer) + 2
            }
        return self._cached_clocks

    def acknowledged(self, replica: Replica) -> Timestamp | None:
        """A timestamp that a quorum had passed while in no later term than the leader ``replica``.

        Returns None if no quorum was heard recently.
        """
        clocks = {replica.id: self._promised}
        lately, term = self._recent_clocks(), replica.raft.term
        for other, node in replica.members.items():
            here = self._tables.at(node, replica.group) if node in lately else None
            if here is not None and here.replica == other and here.term <= term:
                clocks[other] = lately[node]
        return replica.raft.configuration.committed(lambda voter: clocks.get(voter, 0)) or None

    def _quiescent_acknowledged(self) -> Timestamp:
        """:meth:`acknowledged` for all quiescent groups, whose live voters were heard recently."""
        clocks = (clock for peer, clock in self._recent_clocks().items() if self._is_near(peer))
        return min(self._promised, *clocks, TIMESTAMP_MAX)

    @property
    def _promised(self) -> Timestamp:
        """The local clock, capped at its durable ceiling: a crash forgets anything higher."""
        return min(self._clock.latest, self._clock.ceiling)

    # Sending.

    def _tick(self) -> None:
        with suppress(ClockCeiling):
            self._clock.now()  # otherwise the clock stands still while nothing is written
        self._check_peers()
        self._subscriptions.tick()
        self._host.pacer.note_requests(self._rpc.node_id, self._host.pacer.requests)
        self._led.update()
        quiescent_closed = self._quiescent_acknowledged()
        self._closed.close_led(self._led, self.acknowledged, quiescent_closed)
        if not self._clock.is_covered(self._clock.latest):
            return  # a beat would promise more than the durable ceiling
        self._number += 1
        self._cached_clocks = None
        self._asked(self._number)
        version, closed = self._tables.look(), self._closed.announcements(self._led.active)
        levels = {group: replica.raft.level for group, replica in self._led.active.items()}
        for peer in sorted(self._rpc.peers):
            if self._number - self._sent.get(peer, 0) >= self._ticks_to(peer):
                self._sent[peer] = self._number
                self._send_beat(peer, version, closed, levels, quiescent_closed)

    def _check_peers(self) -> None:
        known_version = self._tables.known_version
        steady = {peer: known_version(peer) for peer in self._recent_clocks()}
        changed = self._tables.take_changed_at_peers()
        if steady.keys() != self._steady.keys():
            self._host.wake_all()
        elif changed:
            self._host.wake(changed)
        self._steady = steady

    def _send_beat(
        self,
        peer: NodeId,
        version: int,
        closed: list[Announcement],
        levels: dict[GroupId, int],
        quiescent_closed: Timestamp,
    ) -> None:
        if omitted := self._subscriptions.omitted(peer):
            closed = [announcement for announcement in closed if announcement[0] not in omitted]
            levels = {group: level for group, level in levels.items() if group not in omitted}
        last = self._last_beats.get(peer)
        heard, known = (0, 0) if last is None else (last.number, last.known)
        beat = _Beat(
            self._number,
            heard,
            self._clock.latest,
            version,
            self._tables.known_version(peer),
            closed,
            self._tables.table_unless(known),
            levels,
            self._encoded_quiescent(peer, omitted),
            quiescent_closed,
            sorted(self._subscriptions.own),
            self._host.pacer.requests,
        )
        self._rpc.tell(peer, "beat", _encode(beat))

    def _encoded_quiescent(self, peer: NodeId, omitted: Set[GroupId]) -> bytes:
        indexes, listed = self._led.quiescent, self._listed.get(peer)
        if listed is None or listed.indexes is not indexes or listed.omitted is not omitted:
            sent = indexes
            if omitted:
                sent = {group: index for group, index in indexes.items() if group not in omitted}
            listed = self._listed[peer] = _Listed(indexes, omitted, _encode(sent) if sent else b"")
        return listed.encoded

    def _ticks_to(self, peer: NodeId) -> int:
        """The number of ticks between two beats to ``peer``."""
        return 1 if self._is_near(peer) else FAR_TICKS

    def _is_near(self, peer: NodeId) -> bool:
        """True if either server votes in a group that the other leads, or if that is unknown."""
        versions = self._tables.version, self._tables.known_version(peer)
        known = self._near.get(peer)
        if known is None or known[:2] != versions:
            known = self._near[peer] = *versions, not versions[1] or self._share_votes(peer)
        return known[2]

    def _share_votes(self, peer: NodeId) -> bool:
        ours = self._tables.own
        pairs = ((ours.get(theirs.group), theirs) for theirs in self._tables.replicas_at(peer))
        return any(
            one is not None and (_is_led_by(one, other) or _is_led_by(other, one))
            for one, other in pairs
        )

    # Receiving.

    def _hear(self, peer: NodeId, request_id: int, body: bytes) -> None:
        if peer not in self._rpc.peers:
            return  # drop the remains of a broken stream, as for Raft messages
        beat, last = _decode(body), self._last_beats.get(peer)
        before = quiescent = self._quiescent_at.get(peer, {})
        if last is None or beat.quiescent != last.quiescent:
            quiescent = _decode_indexes(beat.quiescent) if beat.quiescent else {}
        self._tables.learn(peer, beat.version, beat.table)
        self._last_beats[peer], self._quiescent_at[peer] = beat, quiescent
        self._cached_clocks = None
        is_same_table = self._levels_heard.pop(peer, None) == beat.version
        if beat.version == self._tables.known_version(peer):
            self._levels_heard[peer] = beat.version
            led = self._tables.leaders_at(peer)
            due = led.keys() & self._unsettled(beat, before, quiescent) if is_same_table else led
            self._hear_leaders(peer, [led[group] for group in sorted(due)], beat.levels, quiescent)
        self._subscriptions.hear(peer, beat.subscriptions)
        if last is None or beat.requests != last.requests:
            self._host.pacer.note_requests(peer, beat.requests)
        self._closed.learn_shared(peer, beat.quiescent_closed, quiescent)
        self._closed.hear(beat.closed)
        self._heard(peer, beat.heard, beat.clock)

    def _unsettled(self, beat: _Beat, before: Indexes, quiescent: Indexes) -> set[GroupId]:
        """The groups whose local replica is awake, or whose level may have changed."""
        groups = {*self._host.awake, *beat.levels}
        if quiescent is not before:
            groups.update(group for group, _ in quiescent.items() - before.items())
        return groups

    def _hear_leaders(
        self, peer: NodeId, leaders: list[Here], levels: dict[GroupId, int], quiescent: Indexes
    ) -> None:
        is_steady = self._steady.get(peer) == self._tables.known_version(peer)
        for here in leaders:
            replica = self._host.find(here.group)
            level = levels.get(here.group) or quiescent.get(here.group, 0)
            if replica is None or (replica.sleeps and level in (0, replica.raft.level)):
                continue
            if replica.members.get(here.replica) != peer:
                continue
            if replica.raft.hear_leader(here.replica, here.term, level):
                self._host.mark(replica)
            elif replica.leader == peer and is_steady and replica.is_idle:
                replica.sleeps = True
            elif replica.leader == peer and replica.sleeps:
                self._host.wake([here.group])


def _is_led_by(one: Here, other: Here) -> bool:
    """True if ``one`` is a voter in the group that ``other`` leads."""
    return other.leads is not None and other.leads.is_voter(one.replica)
