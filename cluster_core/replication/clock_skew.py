"""Clock skew detection: decides how far this server's wall clock can be trusted.

Timestamps follow wall clocks, and every server merges those of its peers. One clock that is far
ahead would therefore drag the whole cluster's timestamps forward permanently. So a server trusts
its wall clock only while it is at most ``clock_offset_ms_max`` ahead of its peers' median:

- The measured offset is a lower bound: the local reading at the time of the request, minus the
  peer's later reading. A slow network therefore never makes a clock look wrong.
- One round queries all peers against one local reading, and ends when they have responded or timed
  out. With an even count the lower median is used, so agreeing with one of two peers suffices.
- A round without a majority of the current members, counting this server if it is one, changes
  nothing. Before the first valid round, :class:`VerifiedWallClock` gives no wall time.
- The same rounds bound incoming timestamps, which may be a minute ahead of the majority's wall time
  (:meth:`~cluster_core.common.hlc.HybridClock.vouch`). A server whose clock is an hour behind thus
  still follows the others. If two clocks disagree, the later one wins in the first round and the
  earlier one afterwards: a starting server must follow the cluster it finds, while a running one
  knows better. Before the first round, the local clock is used.
- Between rounds, the trusted reading advances with a monotonic clock that counts suspends, so a
  wall clock that jumps ahead is never followed, and a machine that wakes knows the time. A single
  server has nobody to ask, and reads its wall clock directly.

A server whose clock is too far ahead transfers its leaderships away, receives no new ones, and
reports itself not ready. It still votes and replicates, because a majority may need it. Its
timestamps follow those of its peers.

If a server's *timestamps* are too far ahead although the wall clocks agree, a wrong clock or a
faulty peer pushed them there. The clock ceiling is on disk, so a restart does not help. The server
logs a warning.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Collection
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, wall_of
from cluster_core.common.ports import Clock
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["ClockSkewMonitor", "VerifiedWallClock"]

log = logging.getLogger("kotoba.clock")

ROUND_EVERY_S: Final = 1.0
PEERS_PER_S: Final = 10
"""With more peers, rounds are proportionally rarer. The monotonic clock bridges the gap."""

ANSWER_TIMEOUT_S: Final = 1.0


class _ClockRequest(msgspec.Struct, array_like=True, frozen=True):
    """A clock request. ``ahead_ms`` is the sender's offset if that is excessive, otherwise 0."""

    ahead_ms: int


class _ClockResponse(msgspec.Struct, array_like=True, frozen=True):
    wall_ms: int


_encode = msgspec.msgpack.Encoder().encode
_decode_request = msgspec.msgpack.Decoder(_ClockRequest).decode
_decode_response = msgspec.msgpack.Decoder(_ClockResponse).decode


class Reading(NamedTuple):
    """The wall clock and the monotonic clock that counts suspends, read together."""

    wall_ms: int
    uptime_s: float


class VerifiedWallClock:
    """The ``Clock`` behind timestamps: the last trusted wall time, advanced monotonically.

    It returns 0 until :meth:`believe` is called.
    """

    def __init__(self, wall: Clock) -> None:
        self._wall = wall
        self.steady_s = wall.steady_s
        self.uptime_s = wall.uptime_s
        self._believed: Reading | None = None
        self.is_alone = False
        """True while no other server's clock counts, so that every reading is trusted."""

    def read(self) -> Reading:
        """Read the raw clocks, trusted or not."""
        return Reading(self._wall.wall_ms(), self.uptime_s())

    @property
    def is_trusted(self) -> bool:
        return self._believed is not None

    def believe(self, reading: Reading) -> None:
        """Trust the wall time in ``reading``."""
        self._believed = reading

    def wall_ms(self) -> int:
        if self.is_alone:
            return self._wall.wall_ms()
        if self._believed is None:
            return 0
        return int(self._believed.wall_ms + (self.uptime_s() - self._believed.uptime_s) * 1000)


class ClockSkewMonitor:
    """Compares this server's wall clock with its peers', and tracks which clocks are ahead.

    ``judges()`` returns the servers whose clocks count. ``on_trusted`` is called when the clock is
    first trusted.
    """

    def __init__(
        self,
        wall: VerifiedWallClock,
        rpc: PeerRpc,
        clock: HybridClock,
        *,
        judges: Callable[[], Collection[NodeId]],
        offset_ms_max: int,
        on_trusted: Callable[[], None],
    ) -> None:
        self._wall = wall
        self._rpc = rpc
        self._clock = clock
        self._judges = judges
        self._offset_ms_max = offset_ms_max
        self._on_believed = on_trusted
        self._peers: dict[NodeId, int] = {}
        """The self-reported offsets of peers whose clocks are too far ahead."""
        self._own_ahead_ms = 0
        self.measured_ms = 0
        """The last measured lower bound on this clock's lead over the peers' median."""
        self._next_round = 0.0
        self._rounds: set[asyncio.Task[None]] = set()
        self._judged = -math.inf
        """The monotonic start time of the last round that reached a verdict."""
        self._strayed_ms = 0
        rpc.handle("clock", self._serve, timeless=True)
        clock.vouch(wall.read().wall_ms)
        self._judge(wall.read(), [])  # a single server needs no round

    async def close(self) -> None:
        for round_ in self._rounds:
            round_.cancel()
        await asyncio.gather(*self._rounds, return_exceptions=True)

    @property
    def own_ahead_ms(self) -> int:
        """This server's clock offset if it is too far ahead, otherwise 0."""
        return self._own_ahead_ms

    @property
    def strayed_ms(self) -> int:
        """The lead of this server's timestamps over wall time if peers reject them, otherwise 0."""
        return self._strayed_ms

    def ahead_ms(self) -> dict[NodeId, int]:
        """The servers that should not lead, with their clock offsets."""
        own = {self._rpc.node_id: self._own_ahead_ms} if self._own_ahead_ms else {}
        return own | {peer: self._peers[peer] for peer in sorted(self._peers)}

    def look(self, now: float) -> None:
        """Start a round if one is due or the clock is not yet trusted. ``now`` is loop time."""
        if now >= self._next_round or not self._wall.is_trusted:
            self._next_round = now + ROUND_EVERY_S * max(1, len(self._rpc.peers) / PEERS_PER_S)
            self._begin_round()

    def on_peer_up(self, peer: NodeId) -> None:
        """Start a round if the clock is not yet trusted: this peer may complete a majority."""
        if not self._wall.is_trusted:
            self._begin_round()

    def on_peer_down(self, peer: NodeId) -> None:
        """Forget the offset that ``peer`` reported."""
        self._peers.pop(peer, None)

    def _begin_round(self) -> None:
        """Start a round, even during another one, whose responses may be lost."""
        spawn(self._ask_all(), self._rounds)

    async def _ask_all(self) -> None:
        reading = self._wall.read()
        judges = self._judges()
        asked = [self._ask(peer, reading) for peer in sorted(self._rpc.peers) if peer in judges]
        offsets = await asyncio.gather(*asked)
        self._judge(reading, [offset for offset in offsets if offset is not None])

    async def _ask(self, peer: NodeId, reading: Reading) -> int | None:
        """A lower bound on the local clock's lead over ``peer``; None without a response."""
        body = _encode(_ClockRequest(self._own_ahead_ms))
        try:
            answer = await self._rpc.request(peer, "clock", body, deadline=within(ANSWER_TIMEOUT_S))
            return reading.wall_ms - _decode_response(answer).wall_ms
        except (KotobaError, *UNREADABLE):
            return None

    async def _serve(self, peer: NodeId, body: bytes) -> bytes:
        ahead_ms = _decode_request(body).ahead_ms
        if ahead_ms:
            self._peers[peer] = ahead_ms
        else:
            self._peers.pop(peer, None)
        return _encode(_ClockResponse(self._wall.read().wall_ms))

    def _judge(self, reading: Reading, offsets: list[int]) -> None:
        """Trust or reject ``reading``, given its offsets from the peers."""
        judges = self._judges()
        self._wall.is_alone = set(judges) == {self._rpc.node_id}
        heard = len(offsets) + (self._rpc.node_id in judges)
        if 2 * heard <= len(judges) or reading.uptime_s < self._judged:
            return
        self._vouch(reading.wall_ms, sorted([0, *offsets]))
        self._judged = reading.uptime_s
        ahead_ms = sorted(offsets)[(len(offsets) - 1) // 2] if offsets else 0
        self.measured_ms = ahead_ms
        if ahead_ms > self._offset_ms_max:
            self._note(ahead_ms)
            return
        self._note(0)
        first = not self._wall.is_trusted
        self._wall.believe(reading)
        if first:
            self._on_believed()

    def _vouch(self, wall_ms: int, offsets: list[int]) -> None:
        """Give the hybrid clock the median wall time. ``offsets`` is sorted and includes our 0."""
        middle = len(offsets) - 1 if self._judged == -math.inf else len(offsets)
        wall_ms -= offsets[middle // 2]
        self._clock.vouch(wall_ms)
        ahead_ms = wall_of(self._clock.latest) - wall_ms
        before, self._strayed_ms = self._strayed_ms, ahead_ms if ahead_ms > AHEAD_MS_MAX else 0
        if self._strayed_ms and not before:
            log.warning(
                "the timestamps of this server are %.0f s ahead of the cluster's clocks, because "
                "of a wrong clock or a faulty peer; other servers reject them until they catch up",
                ahead_ms / 1000,
            )

    def _note(self, ahead_ms: int) -> None:
        before, self._own_ahead_ms = self._own_ahead_ms, ahead_ms
        if bool(before) == bool(ahead_ms):
            return
        if ahead_ms:
            log.warning(
                "the clock of this server is %.1f s ahead of its peers'; it leads nothing until "
                "the clock is corrected",
                ahead_ms / 1000,
            )
        else:
            log.info("the clock of this server agrees with its peers' again")
        for peer in sorted(self._rpc.peers):
            self._rpc.tell(peer, "clock", _encode(_ClockRequest(ahead_ms)))
