"""The runner of a snapshot round: picks T, collects the responses and releases the holds.

``snapshot_rounds.py`` has the protocol and its proof.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.hlc import COUNTER_BITS, HybridClock, first_of_ms
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import FIRST_PARTITION_GROUP, GroupId, NodeId, Timestamp
from cluster_core.coordinator.read.snapshot_responder import (
    YES,
    Release,
    RoundRequest,
    RoundResponse,
    SnapshotResponder,
)
from cluster_core.errors import NoLeader, Refused
from cluster_core.replication.ack_barrier import HOLD_S_MAX
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Leader
from cluster_core.replication.messaging.rpc import read_answer
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint
from cluster_core.topology.placement.table import GroupTable

__all__ = ["PATIENCE_S", "Outcome", "SnapshotRunner"]

HOLD_S: Final = 0.05
HOLD_ROUNDS: Final = 4
"""A hold lasts at least ``HOLD_S``, and so many times as long as a recent round. It is doubled when
it proves too short.
"""

PATIENCE_S: Final = 1.0
"""The timeout for a response, and for a round at a past timestamp."""

QUIET_ROUNDS: Final = 4
"""A round without holds is tried after this many consecutive rounds saw no writes. Few rounds are
then void under any write pattern.
"""

ASK_ALL_S: Final = 1.0
"""The time for which all servers are queried after the known voters did not suffice."""

MARGIN: Final = 1 << COUNTER_BITS - 4
"""The distance of T above the local clock. It covers the timestamps that peers assign before the
request arrives, at thousands per millisecond. It is a fraction of a millisecond, so that frequent
reads do not push the cluster's clock away from wall time. Each refusal doubles it, but only up to
``LEAD_MAX`` ahead of wall time, since every request raises the clocks that the next must pass.
"""

LEAD_STEP: Final = 1 << COUNTER_BITS - 1
"""Doubled by each refusal. The first adds a millisecond, the resolution of wall time."""

LEAD_DECAY_BITS: Final = 4
"""Each successful round takes a sixteenth off the lead, until one is refused again."""

LEAD_MAX: Final = 500 << COUNTER_BITS
"""The most that T may lead the local wall time in order to pass a fast peer's clock."""

_encode = msgspec.msgpack.Encoder().encode
_decode_response = msgspec.msgpack.Decoder(RoundResponse).decode

_Verdict = Mapping[GroupId, Leader]
"""The confirmed leaders of all partitions."""


class Outcome(NamedTuple):
    """The result of round 1."""

    point: ReadPoint
    leaders: dict[NodeId, list[GroupId]]
    verified: asyncio.Future[bool] | None
    """The result of round 2, or None for a round without holds."""
    joined: dict[NodeId, int]
    """The tickets of remote readers that may use this round, although they may be newer than it."""


class _Round:
    """The state of round 1."""

    __slots__ = ("answers", "asked", "began", "done", "late", "number", "timestamp")

    def __init__(self, number: int, timestamp: Timestamp) -> None:
        loop = asyncio.get_running_loop()
        self.number = number
        self.timestamp = timestamp
        self.began = loop.time()
        self.asked: set[NodeId] = set()
        """The servers that have not responded yet."""
        self.answers: dict[NodeId, RoundResponse] = {}
        self.late = False
        """True if the round timed out, because its holds are expiring."""
        self.done: asyncio.Future[_Verdict] = loop.create_future()


class _Refused(Exception):
    """A clock is above T."""

    def __init__(self, clock: Timestamp) -> None:
        super().__init__(f"a clock is at {clock}")
        self.clock = clock


class SnapshotRunner:
    """Runs rounds. Only one call of :meth:`now` may be in progress.

    ``on_response(peer, seconds)`` receives each round trip time, and ``on_ticket(peer, ticket)``
    each announcement of remote readers.
    """

    def __init__(
        self,
        router: Router,
        leaders: ConfirmedLeaders,
        clock: HybridClock,
        responder: SnapshotResponder,
        *,
        on_response: Callable[[NodeId, float], None],
        on_ticket: Callable[[NodeId, int], None],
    ) -> None:
        self._router = router
        self._leaders = leaders
        self._rpc = router.rpc
        self._host = router.host
        self._clock = clock
        self.is_shared = False
        """See :attr:`RoundRequest.is_shared`."""
        self._counts = router.host.snapshot_rounds
        self._responder = responder
        self._on_response = on_response
        self._on_ticket = on_ticket
        self._groups = frozenset(router.partitions.groups)
        self._numbers = 0
        self._refusals = 0
        """The number of consecutive refusals."""
        self._lead = 0
        self._hold_s = HOLD_S
        self._ask_all_until = 0.0
        self._logs: dict[NodeId, tuple[int, list[int]]] = {}
        """The table version and last indexes of each leading server in the last strong round."""
        self._quiet = 0
        """The number of consecutive rounds that found ``_logs`` unchanged."""
        self._electorate: tuple[list[GroupTable | None], frozenset[NodeId]] = [], frozenset()
        """The servers with voters, cached with the partition table that names them."""
        self._led: tuple[_Verdict, dict[NodeId, list[GroupId]]] = {}, {}
        """The groups of each leader, cached with the verdict that names them."""

    async def now(self) -> Outcome | None:
        """Run round 1 and start round 2. Returns None after a refusal. Raises NoLeader."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            outcome = await self._without_holds() if self._quiet >= QUIET_ROUNDS else None
            outcome = outcome or await self._with_holds()
        except _Refused as refused:
            self._take_higher(refused.clock, loop.time() - began)
            return None
        self._lead -= self._lead >> LEAD_DECAY_BITS
        return outcome

    async def at(self, timestamp: Timestamp) -> ReadPoint:
        """Run a round without holds at ``timestamp``. Raises NoLeader."""
        return self._point(*await self._ask(timestamp, 0.0))

    def too_slow(self) -> None:
        """Double the hold duration, because holds expired too early."""
        self._hold_s = min(2 * self._hold_s, HOLD_S_MAX)

    @property
    def _next_hold_s(self) -> float:
        return min(max(self._hold_s, HOLD_S + self._host.slack_s), HOLD_S_MAX)

    async def _with_holds(self) -> Outcome:
        timestamp = self._clock.beyond(self._margin(), self._lead)
        round_, verdict = await self._ask(timestamp, self._next_hold_s)
        verified = self._release(round_)
        self._quiet = self._quiet + 1 if self._logs_unchanged(round_) else 0
        self._refusals = 0
        needed_s = min(HOLD_ROUNDS * (now() - round_.began), 2 * self._hold_s, HOLD_S_MAX)
        self._hold_s = max(HOLD_S, 0.9 * self._hold_s, needed_s)
        verified.add_done_callback(self._on_verified)
        leaders = self._led_by(verdict)
        joined = {node: ticket for node in leaders if (ticket := round_.answers[node].ticket)}
        return Outcome(self._point(round_, verdict), leaders, verified, joined)

    def _on_verified(self, verified: asyncio.Future[bool]) -> None:
        if not verified.result():
            self.too_slow()

    async def _without_holds(self) -> Outcome | None:
        """Try a double collect. Returns None if the round is void."""
        self._quiet = 0
        timestamp = self._clock.beyond(self._margin(), self._lead)
        round_, verdict = await self._ask(timestamp, 0.0, self._next_hold_s)
        leaders = self._led_by(verdict)
        if self._may_follow_a_higher_snapshot(timestamp, leaders):
            raise _Refused(self._clock.latest)
        if not self._logs_unchanged(round_):
            return None
        self._quiet = QUIET_ROUNDS
        return Outcome(self._point(round_, verdict), leaders, None, {})

    def _may_follow_a_higher_snapshot(
        self, timestamp: Timestamp, leaders: Mapping[NodeId, object]
    ) -> bool:
        """False if a leader's clock was at most ``timestamp`` when the round began.

        That of a leading runner was. Other clocks arrive with the responses.
        """
        return self._router.node_id not in leaders and self._clock.latest > timestamp

    def _logs_unchanged(self, round_: _Round) -> bool:
        """True if the logs are unchanged since the previous round. Records them for the next."""
        before = self._logs
        self._logs = {
            node: (answer.version, answer.indexes)
            for node, answer in round_.answers.items()
            if answer.indexes
        }
        return self._logs == before

    def _margin(self) -> int:
        room = LEAD_MAX - self._clock.ahead(self._clock.latest)
        return max(MARGIN, min(MARGIN << min(self._refusals, COUNTER_BITS), room))

    def _take_higher(self, clock: Timestamp, round_s: float) -> None:
        """Lead wall time by enough to pass a peer's ``clock``, which runs on during a round."""
        self._refusals += 1
        self._counts.refused += 1
        needed = max(self._clock.ahead(clock), int(round_s * first_of_ms(1000)))
        self._lead = min(needed + (LEAD_STEP << min(self._refusals, 10)), LEAD_MAX)
        with suppress(Refused):  # the round is then repeated without this clock
            self._clock.merge(clock)

    # Round 1.

    async def _ask(
        self, timestamp: Timestamp, hold_s: float, patience_s: float = PATIENCE_S
    ) -> tuple[_Round, _Verdict]:
        """Run round 1. On NoLeader or _Refused, its holds are released."""
        if self._host.is_closed or self._router.is_dropped:
            raise self._router.closed_error()
        self._numbers += 1
        self._counts.rounds += 1
        round_ = _Round(self._numbers, timestamp)
        deadline = within(max(PATIENCE_S + self._host.slack_s, hold_s))
        # Build the frames before raising the local clock. A frame that carried T to a server ahead
        # of the request would let it write above T before it holds anything.
        for peer in sorted(self._to_ask()):
            known = self._leaders.known_version(peer)
            request = RoundRequest(
                round_.number, timestamp, int(hold_s * 1000), known, is_shared=self.is_shared
            )
            answer = self._rpc.ask(peer, "snapshot", _encode(request), deadline=deadline)
            round_.asked.add(peer)
            answer.add_done_callback(partial(self._answered, round_, peer))
        own = self._responder.respond((self._router.node_id, round_.number), timestamp, hold_s)
        self._take(round_, self._router.node_id, own)
        patience = asyncio.get_running_loop().call_later(hold_s or patience_s, _give_up, round_)
        try:
            return round_, await round_.done
        except BaseException as error:
            if isinstance(error, NoLeader):
                self._ask_all_until = asyncio.get_running_loop().time() + ASK_ALL_S
            self._end(round_)
            if isinstance(error, NoLeader):
                self._router.require_quorum()
            raise
        finally:
            patience.cancel()

    def _to_ask(self) -> frozenset[NodeId]:
        if asyncio.get_running_loop().time() < self._ask_all_until:
            return self._rpc.peers
        tables = list(map(self._router.tables.get, self._groups))
        if tables != self._electorate[0]:
            self._electorate = tables, self._router.electorate(self._groups)
        return self._rpc.peers & self._electorate[1]

    def _answered(self, round_: _Round, peer: NodeId, answer: asyncio.Future[bytes]) -> None:
        found = read_answer(answer, _decode_response)
        if found is not None:
            self._on_response(peer, answer.get_loop().time() - round_.began)
            if found.ticket:
                self._on_ticket(peer, found.ticket)
        if round_.done.done():
            if round_.late and found is not None:
                self.too_slow()
            return
        round_.asked.discard(peer)
        if found is not None:
            self._leaders.learn(peer, found.version, found.table)
        self._take(round_, peer, found)

    def _take(self, round_: _Round, node: NodeId, answer: RoundResponse | None) -> None:
        """Record the response of ``node``, or its failure if ``answer`` is None."""
        if answer is not None:
            if answer.clock > round_.timestamp:
                round_.done.set_exception(_Refused(answer.clock))
                return
            round_.answers[node] = answer
        verdict = self._verdict(round_.answers)
        if verdict is not None:
            round_.done.set_result(verdict)
        elif not round_.asked:
            round_.done.set_exception(NoLeader("not every partition has a leader"))

    def _verdict(self, answers: Mapping[NodeId, RoundResponse]) -> _Verdict | None:
        """The leader of every partition, or None unless the responses confirm them all."""
        versions = {node: answer.version for node, answer in answers.items()}
        confirmed = self._leaders.confirmed(versions)
        return confirmed if confirmed.keys() == self._groups else None

    def _led_by(self, verdict: _Verdict) -> dict[NodeId, list[GroupId]]:
        if verdict is not self._led[0]:
            self._led = verdict, {}
            for group, leader in verdict.items():
                self._led[1].setdefault(leader.node, []).append(group)
        return self._led[1]

    def _point(self, round_: _Round, verdict: _Verdict) -> ReadPoint:
        """Build a read point with the index of every partition.

        A replica that has applied it now may be replaced by a lagging one before the query runs.
        """
        self._router.learn_leaders(self._led_by(verdict))
        answers = round_.answers
        applied = {
            group - FIRST_PARTITION_GROUP: answers[node].indexes[place]
            for group, (node, place) in verdict.items()
        }
        return ReadPoint(round_.timestamp, applied)

    # Round 2.

    def _release(self, round_: _Round) -> asyncio.Future[bool]:
        """Run round 2. The future is True if all holds lasted and no replica table changed."""
        verified: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        waiting = set(round_.answers) - {self._router.node_id}

        def answered(peer: NodeId, answer: asyncio.Future[bytes]) -> None:
            waiting.discard(peer)
            failed = answer.cancelled() or answer.exception() is not None
            response = b"" if failed else answer.result()
            if ticket := int.from_bytes(response[1:9]):
                self._on_ticket(peer, ticket)
            if verified.done():
                return
            if response[:1] != YES:
                verified.set_result(False)
            elif not waiting:
                verified.set_result(True)

        for peer in sorted(waiting):
            body = _encode(Release(round_.number, round_.answers[peer].version))
            answer = self._rpc.ask(
                peer, "release", body, deadline=within(max(PATIENCE_S, self._next_hold_s))
            )
            answer.add_done_callback(partial(answered, peer))
        for peer in sorted(round_.asked):
            self._rpc.tell(peer, "release", _encode(Release(round_.number, 0)))
        node = self._router.node_id
        own = round_.answers.get(node)
        stood = own is None or self._responder.release((node, round_.number), own.version)
        if not verified.done() and (not stood or not waiting):
            verified.set_result(stood)
        return verified

    def _end(self, round_: _Round) -> None:
        """Release the holds of a failed round."""
        self._router.holds.end((self._router.node_id, round_.number))
        for peer in sorted({*round_.answers, *round_.asked} - {self._router.node_id}):
            self._rpc.tell(peer, "release", _encode(Release(round_.number, 0)))


def _give_up(round_: _Round) -> None:
    if not round_.done.done():
        round_.late = True
        round_.done.set_exception(NoLeader("not every partition's leader has answered"))
