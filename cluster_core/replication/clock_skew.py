"""How far this node's wall clock may be believed.

Timestamps follow wall clocks, and every node merges its peers'. So one clock that is far ahead
would take the timestamps of the whole cluster along, for good. Against that each node compares its
wall clock with those of its peers, and believes it only while it is no more than
``clock_offset_ms_max`` ahead of their median:

- Measured is a lower bound: a peer reads its clock after it was asked, so ours was ahead of it by
  at least our reading at asking minus its reading, however long the answer took. A slow network
  makes nobody look wrong.
- All peers are asked in one round, with one reading of our clock, and judged when they have
  answered or are late. Of an even number the lower median counts: with one of two peers to agree,
  we do.
- A round in which no majority of the present members was heard, this one included if it is one,
  changes nothing: until the first that does a clock gives no wall time at all
  (:class:`VerifiedWallClock`).
- By the same rounds timestamps are judged: a peer's may be a minute ahead of the wall that a
  majority shows (:meth:`~cluster_core.common.hlc.HybridClock.vouch`), so a node whose own clock is an hour
  behind still follows the others. Of two that disagree the later one counts the first time, and the
  earlier one from then on: a node that starts has to follow whom it finds, a node that runs knows
  better. Until the first round its own clock has to do.
- What was believed goes on with the time of the event loop, which does not jump, until the next
  comparison; so a clock that is set an hour ahead is not followed, not even until then.

A node whose clock is too far ahead leads nothing: it hands over what it leads, peers send it no
leaderships, and it is not ready. It votes and replicates as any other, for its part of a majority
may be needed; its timestamps follow those of the others.

A node whose *timestamps* are too far ahead, though the walls agree, was taken there by a wrong
clock or a faulty peer. Its ceiling is on its disk, so no restart mends it: it says so.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.deadlines import within
from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, wall_of
from cluster_core.common.ports import Clock
from cluster_core.common.supervision import spawn
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError
from cluster_core.replication.rpc import PeerRpc

__all__ = ["ClockSkewMonitor", "VerifiedWallClock"]

log = logging.getLogger("kotoba.clock")

ROUND_EVERY_S: Final = 1.0
PEERS_PER_S: Final = 10
"""With more peers, rounds are as much further apart: a believed clock is a steady one meanwhile."""

ANSWER_TIMEOUT_S: Final = 1.0


class _Asked(msgspec.Struct, array_like=True, frozen=True):
    """``ahead_ms``: how far the one who asks is too far ahead; 0 when it is not."""

    ahead_ms: int


class _Told(msgspec.Struct, array_like=True, frozen=True):
    wall_ms: int


_encode = msgspec.msgpack.Encoder().encode
_decode_asked = msgspec.msgpack.Decoder(_Asked).decode
_decode_told = msgspec.msgpack.Decoder(_Told).decode


class Reading(NamedTuple):
    """A wall clock and a steady one, read together."""

    wall_ms: int
    steady_s: float


class VerifiedWallClock:
    """The port ``Clock`` of a node's timestamps: a wall clock as far as it is believed.

    0 until :meth:`believe`.
    """

    def __init__(self, wall: Clock) -> None:
        self._wall = wall
        self.steady_s = wall.steady_s
        self._believed: Reading | None = None

    def read(self) -> Reading:
        """What the clocks say, believed or not."""
        return Reading(self._wall.wall_ms(), self.steady_s())

    @property
    def is_believed(self) -> bool:
        return self._believed is not None

    def believe(self, reading: Reading) -> None:
        """The wall clock was right then."""
        self._believed = reading

    def wall_ms(self) -> int:
        if self._believed is None:
            return 0
        return int(self._believed.wall_ms + (self.steady_s() - self._believed.steady_s) * 1000)


class ClockSkewMonitor:
    """See the module. ``judges()`` are those whose clocks count; ``on_believed`` is called when the
    clock gives wall time for the first time."""

    def __init__(
        self,
        wall: VerifiedWallClock,
        rpc: PeerRpc,
        clock: HybridClock,
        *,
        judges: Callable[[], Collection[NodeId]],
        offset_ms_max: int,
        on_believed: Callable[[], None],
    ) -> None:
        self._wall = wall
        self._rpc = rpc
        self._clock = clock
        self._judges = judges
        self._offset_ms_max = offset_ms_max
        self._on_believed = on_believed
        self._peers: dict[NodeId, int] = {}
        """Peers whose clocks are too far ahead, and by how much, as they say."""
        self._own_ahead_ms = 0
        self.measured_ms = 0
        """How far this node's clock was ahead of the peers' median last, at least."""
        self._next_round = 0.0
        self._rounds: set[asyncio.Task[None]] = set()
        self._judged = -math.inf
        """When the round began by which the clock was judged last, in the steady clock's time."""
        self._strayed_ms = 0
        rpc.handle("clock", self._serve, timeless=True)
        clock.vouch(wall.read().wall_ms)
        self._judge(wall.read(), [])  # a node without peers has nobody to ask

    async def close(self) -> None:
        for round_ in self._rounds:
            round_.cancel()
        await asyncio.gather(*self._rounds, return_exceptions=True)

    @property
    def own_ahead_ms(self) -> int:
        """How far this node's clock is too far ahead; 0 when it is not."""
        return self._own_ahead_ms

    @property
    def strayed_ms(self) -> int:
        """How far this node's timestamps are ahead of the walls, where no peer will take them."""
        return self._strayed_ms

    def ahead_ms(self) -> dict[NodeId, int]:
        """The nodes that should lead nothing, and how far their clocks are ahead."""
        own = {self._rpc.node_id: self._own_ahead_ms} if self._own_ahead_ms else {}
        return own | {peer: self._peers[peer] for peer in sorted(self._peers)}

    def look(self, now: float) -> None:
        """Ask the peers, now and then, and at every look until the clock is believed; ``now`` is
        the event loop's time."""
        if now >= self._next_round or not self._wall.is_believed:
            self._next_round = now + ROUND_EVERY_S * max(1, len(self._rpc.peers) / PEERS_PER_S)
            self._begin_round()

    def on_peer_up(self, peer: NodeId) -> None:
        """Until the clock is believed, each peer that comes may be the one that was missing."""
        if not self._wall.is_believed:
            self._begin_round()

    def on_peer_down(self, peer: NodeId) -> None:
        """What it said is of no use any more."""
        self._peers.pop(peer, None)

    def _begin_round(self) -> None:
        """Also while another is under way: its answers may be lost."""
        spawn(self._ask_all(), self._rounds)

    async def _ask_all(self) -> None:
        reading = self._wall.read()
        judges = self._judges()
        asked = [self._ask(peer, reading) for peer in sorted(self._rpc.peers) if peer in judges]
        offsets = await asyncio.gather(*asked)
        self._judge(reading, [offset for offset in offsets if offset is not None])

    async def _ask(self, peer: NodeId, reading: Reading) -> int | None:
        """By how much, at least, our clock is ahead of that of ``peer``."""
        body = _encode(_Asked(self._own_ahead_ms))
        try:
            answer = await self._rpc.request(peer, "clock", body, deadline=within(ANSWER_TIMEOUT_S))
            return reading.wall_ms - _decode_told(answer).wall_ms
        except (KotobaError, *UNREADABLE):
            return None

    async def _serve(self, peer: NodeId, body: bytes) -> bytes:
        ahead_ms = _decode_asked(body).ahead_ms
        if ahead_ms:
            self._peers[peer] = ahead_ms
        else:
            self._peers.pop(peer, None)
        return _encode(_Told(self._wall.read().wall_ms))

    def _judge(self, reading: Reading, offsets: list[int]) -> None:
        """Believe what the clock said, or not, by what the peers have said."""
        judges = self._judges()
        heard = len(offsets) + (self._rpc.node_id in judges)
        if 2 * heard <= len(judges) or reading.steady_s < self._judged:
            return
        self._vouch(reading.wall_ms, sorted([0, *offsets]))
        self._judged = reading.steady_s
        ahead_ms = sorted(offsets)[(len(offsets) - 1) // 2] if offsets else 0
        self.measured_ms = ahead_ms
        if ahead_ms > self._offset_ms_max:
            self._note(ahead_ms)
            return
        self._note(0)
        first = not self._wall.is_believed
        self._wall.believe(reading)
        if first:
            self._on_believed()

    def _vouch(self, wall_ms: int, offsets: list[int]) -> None:
        """``offsets``: how far our wall is ahead of each node's, our own among them, sorted."""
        middle = len(offsets) - 1 if self._judged == -math.inf else len(offsets)
        wall_ms -= offsets[middle // 2]
        self._clock.vouch(wall_ms)
        ahead_ms = wall_of(self._clock.latest) - wall_ms
        before, self._strayed_ms = self._strayed_ms, ahead_ms if ahead_ms > AHEAD_MS_MAX else 0
        if self._strayed_ms and not before:
            log.warning(
                "the timestamps of this node are %.0f s ahead of the nodes' clocks, by a clock "
                "that was wrong or a faulty peer: nodes that are not as far refuse them until then",
                ahead_ms / 1000,
            )

    def _note(self, ahead_ms: int) -> None:
        before, self._own_ahead_ms = self._own_ahead_ms, ahead_ms
        if bool(before) == bool(ahead_ms):
            return
        if ahead_ms:
            log.warning(
                "the clock of this node is %.1f s ahead of its peers': it leads nothing until it "
                "is set right",
                ahead_ms / 1000,
            )
        else:
            log.info("the clock of this node agrees with its peers' again")
        for peer in sorted(self._rpc.peers):
            self._rpc.tell(peer, "clock", _encode(_Asked(ahead_ms)))
