"""Beats: what a node says to each other one at every tick, for all groups at once.

Most groups are at rest most of the time, and then the heartbeats of a leader say only that it still
leads, and the answers that its followers still follow. With 64 groups that would be hundreds of
messages in a tick. So a group at rest has no heartbeats (``raft/leadership.py``). In their place
each node tells the others which replicas it has, in which terms, and which of them lead
(``confirmed_leaders.py``): once, and from then on that nothing has changed.

- A follower that hears that its leader goes on to lead does not campaign.
- A leader that hears that its followers are in its term, and of late have heard of it, goes on. But
  only while it has nothing to say: else their answers to that count, so a leader that cannot
  replicate steps down.
- Who says in which terms its replicas are says also how far its clock is, and no later leader that
  has its vote gives a timestamp below that. So beats close timestamps as well (``closed_timestamps.py``), and
  bring what is closed.
- An answer is the next beat, which names the last one that came. That a node has heard of a beat,
  and how far its clock was then, is also all that ages of snapshots need (``heard``).

Two nodes of which neither has a vote in anything that the other leads say all this at every third
tick only. In a large cluster these are most.

A beat may be lost: each says all of it, or that the other one knows it already.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.hlc import TIMESTAMP_MAX, HybridClock
from cluster_core.common.types import NodeId, ReplicaId, Timestamp
from cluster_core.errors import ClockCeiling
from cluster_core.replication.closed_timestamps import ClosedTimestamps, Said
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Here
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.replica import Replica
from cluster_core.replication.rpc import PeerRpc

__all__ = ["CoalescedHeartbeats"]

FAR_TICKS: Final = 3
"""Between two beats to a node that has no vote in what this one leads, nor the other way round: a
third of the time after which silence is taken for death."""


class _Beat(msgspec.Struct, array_like=True, frozen=True):
    """``number`` is that of its tick, ``heard`` that of the last beat of its receiver. ``version``
    is that of the sender's table, ``known`` of the receiver's table that the sender has; ``table``
    comes where the receiver did not have it."""

    number: int
    heard: int
    clock: Timestamp
    version: int
    known: int
    closed: list[Said]
    table: list[Here] | None = None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Beat).decode


class CoalescedHeartbeats:
    """See the module.

    ``first_number`` is above all that an earlier life of this node gave. ``asked(number)`` is told
    that beats of this number are about to leave, ``heard(peer, number, clock)`` that ``peer`` had
    heard of them when its clock was there.
    """

    def __init__(
        self,
        host: ReplicationHost,
        rpc: PeerRpc,
        clock: HybridClock,
        leaders: ConfirmedLeaders,
        closed: ClosedTimestamps,
        *,
        first_number: int,
        asked: Callable[[int], None],
        heard: Callable[[NodeId, int, Timestamp], None],
    ) -> None:
        self._host = host
        self._rpc = rpc
        self._clock = clock
        self._leaders = leaders
        self._closed = closed
        self._number = first_number
        self._asked = asked
        self._heard = heard
        self._words: dict[NodeId, _Beat] = {}
        """The last beat of each peer."""
        self._sent: dict[NodeId, int] = {}
        """The number of the last beat to each peer."""
        self._of_late: dict[NodeId, Timestamp] | None = None
        """See :meth:`_lately`; None: to be found anew."""
        self._steady: dict[NodeId, int] = {}
        """Who was heard of late at the last tick, and the version of its table. Who sleeps does so
        by this, and wakes when it changes."""
        self._near: dict[NodeId, tuple[int, int, bool]] = {}
        """Whether each peer is, by these versions of our table and its own."""
        rpc.handle_at_once("beat", self._hear)
        host.members_heard = self.members_heard
        host.on_tick = self._tick

    def on_peer_down(self, peer: NodeId) -> None:
        """What it said of late is none of late any more."""
        self._words.pop(peer, None)
        self._sent.pop(peer, None)
        self._of_late = None

    # What a leader knows of its followers.

    def members_heard(self, replica: Replica) -> tuple[list[ReplicaId], list[ReplicaId]]:
        """Of the other members of a group that is led here: those that follow, and those that are
        not to be reached (:meth:`Raft.tick`)."""
        following, absent = [], []
        peers, term = self._rpc.peers, replica.raft.term
        for other, node in replica.members.items():
            if other == replica.id:
                continue
            if node not in peers:
                absent.append(other)
            elif node in self._steady:
                here = self._leaders.at(node, replica.group)
                if here is not None and (here.replica, here.term) == (other, term):
                    following.append(other)
        return following, absent

    def _lately(self) -> dict[NodeId, Timestamp]:
        """The clocks of those who have heard of us lately, and so have we of them; and we know
        which table they mean."""
        if self._of_late is None:
            self._of_late = {
                peer: word.clock
                for peer, word in self._words.items()
                if word.version == self._leaders.known_version(peer)
                and self._number - word.heard <= 2 * self._ticks_to(peer) + 2
            }
        return self._of_late

    def acknowledged(self, replica: Replica) -> Timestamp | None:
        """Where the clocks of a quorum were, or beyond, when it was in no later term than
        ``replica``, which leads. None where no quorum was heard of late."""
        clocks = {replica.id: self._promised}
        lately, term = self._lately(), replica.raft.term
        for other, node in replica.members.items():
            here = self._leaders.at(node, replica.group) if node in lately else None
            if here is not None and here.replica == other and here.term <= term:
                clocks[other] = lately[node]
        return replica.raft.configuration.committed(lambda voter: clocks.get(voter, 0)) or None

    def _passed_by_all(self) -> Timestamp:
        """The same for all groups that sleep: whoever is up and votes in them was heard of late."""
        clocks = (clock for peer, clock in self._lately().items() if self._is_near(peer))
        return min(self._promised, *clocks, TIMESTAMP_MAX)

    @property
    def _promised(self) -> Timestamp:
        """Where the clock here is for good: what is above its ceiling a crash forgets."""
        return min(self._clock.latest, self._clock.ceiling)

    # Saying.

    def _tick(self) -> None:
        with suppress(ClockCeiling):
            self._clock.now()  # the latest alone stands still while nothing is written
        self._look_around()
        self._closed.close_led(self.acknowledged, self._passed_by_all())
        if not self._clock.is_covered(self._clock.latest):
            return  # it would promise more
        self._number += 1
        self._of_late = None
        self._asked(self._number)
        version, closed = self._leaders.look(), self._closed.of_led()
        for peer in sorted(self._rpc.peers):
            if self._number - self._sent.get(peer, 0) >= self._ticks_to(peer):
                self._sent[peer] = self._number
                self._say(peer, version, closed)

    def _look_around(self) -> None:
        known_version = self._leaders.known_version
        steady = {peer: known_version(peer) for peer in self._lately()}
        if steady != self._steady:
            self._steady = steady
            self._host.wake_all()

    def _say(
        self,
        peer: NodeId,
        version: int,
        closed: list[Said],
    ) -> None:
        if peer not in self._lately():
            # Its program may be an earlier one, which knows no beats.
            self._closed.tell(peer, closed)
        word = self._words.get(peer)
        heard, known = (0, 0) if word is None else (word.number, word.known)
        beat = _Beat(
            self._number,
            heard,
            self._clock.latest,
            version,
            self._leaders.known_version(peer),
            closed,
            self._leaders.table_of(version, known),
        )
        self._rpc.tell(peer, "beat", _encode(beat))

    def _ticks_to(self, peer: NodeId) -> int:
        """Between two beats to ``peer``."""
        return 1 if self._is_near(peer) else FAR_TICKS

    def _is_near(self, peer: NodeId) -> bool:
        """Whether one of us has a vote in what the other leads; also while we do not know."""
        versions = self._leaders.version, self._leaders.known_version(peer)
        known = self._near.get(peer)
        if known is None or known[:2] != versions:
            known = self._near[peer] = *versions, not versions[1] or self._share_votes(peer)
        return known[2]

    def _share_votes(self, peer: NodeId) -> bool:
        ours = {here.group: here for here in self._leaders.table}
        pairs = ((ours.get(theirs.group), theirs) for theirs in self._leaders.replicas_at(peer))
        return any(
            one is not None and (_is_led_by(one, other) or _is_led_by(other, one))
            for one, other in pairs
        )

    # Hearing.

    def _hear(self, peer: NodeId, request_id: int, body: bytes) -> None:
        if peer not in self._rpc.peers:
            return  # as of Raft's messages, what is left of a broken stream
        beat = _decode(body)
        self._leaders.learn(peer, beat.version, beat.table)
        self._words[peer] = beat
        self._of_late = None
        if beat.version == self._leaders.known_version(peer):
            self._hear_leaders(peer)
        self._closed.hear(beat.closed)
        self._heard(peer, beat.heard, beat.clock)

    def _hear_leaders(self, peer: NodeId) -> None:
        is_steady = self._steady.get(peer) == self._leaders.known_version(peer)
        for here in self._leaders.replicas_at(peer):
            replica = self._host.find(here.group) if here.leads is not None else None
            if replica is None or replica.sleeps or replica.members.get(here.replica) != peer:
                continue
            if replica.raft.hear_leader(here.replica, here.term):
                self._host.mark(replica)
            elif replica.leader == peer:
                replica.sleeps = is_steady and replica.is_idle


def _is_led_by(one: Here, other: Here) -> bool:
    """Whether ``one`` has a vote in what ``other`` leads."""
    return other.leads is not None and other.leads.is_voter(one.replica)
