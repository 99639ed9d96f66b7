"""Snapshot reads: a strictly serializable read timestamp for all partitions.

The reader picks a timestamp T ahead of all clocks. Round 1 asks every server with voters, and the
reader itself, to raise its clock to T, to *hold* all responses that depend on a timestamp above T
(``replication/ack_barrier.py``), and to report the groups that it leads (``confirmed_leaders.py``)
with their last log indexes. A server whose clock is already above T refuses, and the reader picks a
higher T. Round 2 releases the holds. Each server confirms that its hold lasted and that its replica
table has not changed. The query runs meanwhile, but its response waits for round 2; if any server
says no, the read starts again. Safety depends on no clock or timer.

The partition table, which may be stale, says which servers have voters. After a round that falls
short, all servers are queried for a while.

**Completeness.** Each group's leader L is confirmed by a quorum whose clocks are durably at T. A
later leader needs a vote from that quorum, which carries T, so it writes above T. So does L after
its response, and its earlier proposals end at the index that it reported. A replica that has
applied that index therefore has everything at or below T. Every write acknowledged before the
request is below T, because the acknowledging leader's clock had passed it, and that leader is L or
a predecessor.

**Real-time order.** Let p be the time of the last round 1 response that counts.

1. *Any response that depends on a timestamp above T is sent after p.* All strong responses come
   from leaders, and a leader's read point fixes the read timestamp. When a leader responded to the
   reader, its clock was at most T, so everything above T came later and is held until round 2. No
   other server can have led one of the groups before p, because a quorum was still in the same
   terms after p.
2. *Any operation invoked after p sees everything up to T, and writes above T.* Every leader's clock
   is past T, and each of its read points covers its log as of its response
   (``Evaluation.read_floor``). That includes transactions: one that commits at or below T has all
   its prepares and its commit record in those logs.

Suppose that a cycle of dependency and real-time edges passes through this snapshot R. It leaves R
for an operation above T. From an operation above T or invoked after p, a dependency edge leads to
another such operation, since timestamps grow along dependencies. By 1 and 2, so does a real-time
edge. The path therefore never returns to R. A snapshot above T needs no hold to return after p,
because it raised every leader's clock after R did. Cycles without snapshots do not exist: a
single-partition operation, or a transaction, which locks all that it reads, takes effect at one
point in real time, when it commits.

**Without concurrent writes**, round 1 suffices and nothing is held (the *double collect* of Afek et
al., Atomic Snapshots of Shared Memory, 1993). Suppose that it finds the same leaders, terms and
last indexes as the previous round, and no clock above T. Take its start as p. Then 1 holds, because
after p the leaders still led, with clocks up to T. And 2 holds, because no leader proposed anything
between p and raising its clock, and the previous round set the same read floors. A round without
holds that finds anything else is void, and one with holds follows.

Reads as of a past time use the same round without holds. They see timestamp order, which may differ
from real-time order for writes that share no entity.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.deadlines import within
from cluster_core.common.hlc import COUNTER_BITS, HybridClock
from cluster_core.common.supervision import spawn
from cluster_core.common.types import META_GROUP, GroupId, NodeId, Timestamp
from cluster_core.errors import KotobaError, NoLeader, Refused, Unavailable
from cluster_core.replication.ack_barrier import HOLD_S_MAX, Reader
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders, Here, Leader
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.replication.rpc import PeerRpc, read_answer
from cluster_core.scan.host import ReadPoint

__all__ = ["Snapshot", "SnapshotRounds"]

HOLD_S: Final = 0.05
"""The initial limit on the duration of a hold. It is doubled when it proves too short."""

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

LEAD_STEP: Final = 1 << COUNTER_BITS - 2
LEAD_MAX: Final = 500 << COUNTER_BITS
"""The most that T may lead the local wall time in order to pass a fast peer's clock."""


class _Request(msgspec.Struct, array_like=True, frozen=True):
    """A round 1 request. With ``hold_ms`` 0, nothing is held or refused.

    ``known`` is the reader's version of the peer's replica table.
    """

    number: int
    timestamp: Timestamp
    hold_ms: int
    known: int


class _Response(msgspec.Struct, array_like=True, frozen=True):
    """A round 1 response. A ``clock`` above the requested timestamp is a refusal.

    ``indexes`` are the last log indexes of the led partitions, in replica table order.
    """

    clock: Timestamp
    version: int = 0
    indexes: list[int] = []
    table: list[Here] | None = None


class _Release(msgspec.Struct, array_like=True, frozen=True):
    number: int
    version: int


_encode = msgspec.msgpack.Encoder().encode
_decode_request = msgspec.msgpack.Decoder(_Request).decode
_decode_response = msgspec.msgpack.Decoder(_Response).decode
_decode_release = msgspec.msgpack.Decoder(_Release).decode
_CEILING: Final = "the clock waits for its ceiling to be on disk"

YES: Final = b"\x01"
NO: Final = b"\x00"

_Verdict = Mapping[GroupId, Leader]
"""The confirmed leaders of all partitions."""


class Snapshot(NamedTuple):
    """A read point that may be read at once.

    Results may be returned only if ``verified`` is None or resolves to True.
    """

    point: ReadPoint
    verified: asyncio.Future[bool] | None = None
    is_speculative: bool = False
    """True if it may be stale. Only a commit that validates the reads may then be based on it."""


class _Round:
    """The state of round 1."""

    __slots__ = ("answers", "asked", "done", "late", "number", "timestamp")

    def __init__(self, number: int, timestamp: Timestamp) -> None:
        self.number = number
        self.timestamp = timestamp
        self.asked: set[NodeId] = set()
        """The servers that have not responded yet."""
        self.answers: dict[NodeId, _Response] = {}
        self.late = False
        """True if the round timed out, because its holds are expiring."""
        self.done: asyncio.Future[_Verdict] = asyncio.get_running_loop().create_future()


class _Refused(Exception):
    """A clock is above T."""

    def __init__(self, clock: Timestamp) -> None:
        super().__init__(f"a clock is at {clock}")
        self.clock = clock


class _Reader(NamedTuple):
    snapshot: asyncio.Future[Snapshot]
    deadline: float


class SnapshotRounds:
    """Runs snapshot rounds for local readers, and responds to those of peers."""

    def __init__(
        self, router: Router, leaders: ConfirmedLeaders, clock: HybridClock, partition_count: int
    ) -> None:
        self._router = router
        self._leaders = leaders
        self._rpc: PeerRpc = router.rpc
        self._host = router.host
        self._clock = clock
        self._groups = range(META_GROUP + 1, META_GROUP + 1 + partition_count)
        self._numbers = 0
        self._readers: list[_Reader] = []
        self._reading: asyncio.Task[None] | None = None
        self._has_failed = False
        self._refusals = 0
        """The number of consecutive refusals."""
        self._lead = 0
        self._hold_s = HOLD_S
        self._ask_all_until = 0.0
        self._logs: dict[NodeId, tuple[int, list[int]]] = {}
        """The table version and last indexes of each leading server in the last strong round."""
        self._quiet = 0
        """The number of consecutive rounds that found ``_logs`` unchanged."""
        self._rpc.handle_at_once("snapshot", self._serve_question)
        self._rpc.handle_at_once("release", self._serve_release)

    def on_peer_down(self, peer: NodeId) -> None:
        self._host.holds.end_all_of(peer)

    async def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.gather(self._reading, return_exceptions=True)

    # The reading server.

    async def now(self, deadline: float) -> Snapshot:
        """A strong snapshot, shared by all readers that are waiting when its round begins.

        One round runs at a time. Readers that arrive during it share the next.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[Snapshot] = loop.create_future()
        self._readers.append(_Reader(future, deadline))
        if self._reading is None:
            self._reading = spawn(self._read())
        try:
            async with asyncio.timeout_at(deadline):
                return await future
        except TimeoutError:
            raise NoLeader("leadership was not confirmed in time") from None

    async def at(self, timestamp: Timestamp, deadline: float) -> ReadPoint:
        """A read point at a timestamp that the caller chose."""
        try:
            async with asyncio.timeout_at(deadline):
                return self._point(*await self._ask(timestamp, 0.0))
        except TimeoutError:
            raise NoLeader("leadership was not confirmed in time") from None

    @property
    def is_stalled(self) -> bool:
        """True if readers are waiting because not every partition has a leader."""
        return self._has_failed and self._reading is not None

    def too_slow(self) -> None:
        """Double the hold duration, because holds expired too early."""
        self._hold_s = min(2 * self._hold_s, HOLD_S_MAX)

    async def _read(self) -> None:
        """Run rounds while there are readers."""
        try:
            while self._readers:
                await self._serve_readers(len(self._readers))
        finally:
            self._reading = None
            self._fail(Unavailable(f"{self._router.node_id} is stopping"), math.inf)

    async def _serve_readers(self, count: int) -> None:
        """Run one round for the first ``count`` readers. They keep waiting if it can be retried."""
        now = asyncio.get_running_loop().time
        began = now()
        try:
            snapshot = await self._snapshot()
        except _Refused as refused:
            self._take_higher(refused.clock)
            self._cover_delay(now() - began)
            self._readers = [one for one in self._readers if not one.snapshot.done()]
        except NoLeader as error:
            self._has_failed = True
            self._fail(error, asyncio.get_running_loop().time() + RETRY_DELAY_S)
            await asyncio.sleep(RETRY_DELAY_S)
        except KotobaError as error:
            self._fail(error, math.inf)
        else:
            self._has_failed = False
            served, self._readers = self._readers[:count], self._readers[count:]
            for reader in served:
                if not reader.snapshot.done():
                    reader.snapshot.set_result(snapshot)

    def _fail(self, error: KotobaError, until: float) -> None:
        """Fail the readers whose deadline is at or before ``until``."""
        waiting = [one for one in self._readers if not one.snapshot.done()]
        self._readers = [one for one in waiting if one.deadline > until]
        for reader in waiting:
            if reader.deadline <= until:
                reader.snapshot.set_exception(error)

    async def _snapshot(self) -> Snapshot:
        if self._quiet >= QUIET_ROUNDS and (point := await self._without_holds()) is not None:
            return Snapshot(point)
        timestamp = self._clock.beyond(self._margin(), self._lead)
        round_, verdict = await self._ask(timestamp, self._hold_s)
        self._quiet = self._quiet + 1 if self._logs_unchanged(round_) else 0
        self._refusals = 0
        self._lead -= self._lead >> 3
        self._hold_s = max(HOLD_S, 0.9 * self._hold_s)
        return Snapshot(self._point(round_, verdict), self._release(round_))

    async def _without_holds(self) -> ReadPoint | None:
        """Try a double collect. Returns None if the round is void."""
        self._quiet = 0
        timestamp = self._clock.beyond(self._margin(), self._lead)
        round_, verdict = await self._ask(timestamp, 0.0, self._hold_s)
        if self._clock.latest > timestamp:  # no server refuses, but each response carries a clock
            raise _Refused(self._clock.latest)
        if not self._logs_unchanged(round_):
            return None
        self._quiet = QUIET_ROUNDS
        self._lead -= self._lead >> 3
        return self._point(round_, verdict)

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

    def _take_higher(self, clock: Timestamp) -> None:
        self._refusals += 1
        ahead = self._clock.ahead(clock)
        self._lead = min(ahead + (LEAD_STEP << min(self._refusals, 10)), LEAD_MAX)
        with suppress(Refused):  # the round is then repeated without this clock
            self._clock.merge(clock)

    def _cover_delay(self, round_s: float) -> None:
        """Lead by the duration of a slow refused round, in which a busy peer's clock passed T.

        Doubling alone would need ten such rounds.
        """
        if round_s > HOLD_S / 2:
            self._lead = min(max(self._lead, int(1000 * round_s) << COUNTER_BITS), LEAD_MAX)

    # Round 1.

    async def _ask(
        self, timestamp: Timestamp, hold_s: float, patience_s: float = PATIENCE_S
    ) -> tuple[_Round, _Verdict]:
        """Run round 1. On NoLeader or _Refused, its holds are released."""
        if self._host.is_closed:
            raise Unavailable(f"{self._router.node_id} is stopping")
        self._numbers += 1
        round_ = _Round(self._numbers, timestamp)
        # Build the frames before raising the local clock. A frame that carried T to a server ahead
        # of the request would let it write above T before it holds anything.
        for peer in sorted(self._to_ask()):
            known = self._leaders.known_version(peer)
            request = _Request(round_.number, timestamp, int(hold_s * 1000), known)
            answer = self._rpc.ask(peer, "snapshot", _encode(request), deadline=within(PATIENCE_S))
            round_.asked.add(peer)
            answer.add_done_callback(partial(self._answered, round_, peer))
        own = self._answer_here((self._router.node_id, round_.number), timestamp, hold_s)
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
        peers = self._rpc.peers
        if asyncio.get_running_loop().time() < self._ask_all_until:
            return peers
        return peers & self._router.electorate(self._groups)

    def _answered(self, round_: _Round, peer: NodeId, answer: asyncio.Future[bytes]) -> None:
        found = read_answer(answer, _decode_response)
        if round_.done.done():
            if round_.late and found is not None:
                self.too_slow()
            return
        round_.asked.discard(peer)
        if found is not None:
            self._leaders.learn(peer, found.version, found.table)
        self._take(round_, peer, found)

    def _take(self, round_: _Round, node: NodeId, answer: _Response | None) -> None:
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

    def _verdict(self, answers: Mapping[NodeId, _Response]) -> _Verdict | None:
        """The leader of every partition, or None unless the responses confirm them all."""
        versions = {node: answer.version for node, answer in answers.items()}
        confirmed = self._leaders.confirmed(versions)
        return confirmed if len(confirmed) == len(self._groups) else None

    def _point(self, round_: _Round, verdict: _Verdict) -> ReadPoint:
        """Build a read point with the index of every partition.

        A replica that has applied it now may be replaced by a lagging one before the query runs.
        """
        replicas = self._host.replicas
        answers = {node: answer.indexes for node, answer in round_.answers.items()}
        applied: dict[int, int] = {}
        for group, (node, place) in verdict.items():
            index = answers[node][place]
            if group not in replicas:
                self._router.learn(group, node)
            applied[group - 1] = index
        return ReadPoint(round_.timestamp, applied)

    # Round 2.

    def _release(self, round_: _Round) -> asyncio.Future[bool]:
        """Run round 2. The future is True if all holds lasted and no replica table changed."""
        verified: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        waiting = set(round_.answers) - {self._router.node_id}

        def answered(peer: NodeId, answer: asyncio.Future[bytes]) -> None:
            waiting.discard(peer)
            failed = answer.cancelled() or answer.exception() is not None
            if verified.done():
                return
            if failed or answer.result() != YES:
                verified.set_result(False)
            elif not waiting:
                verified.set_result(True)

        for peer in sorted(waiting):
            body = _encode(_Release(round_.number, round_.answers[peer].version))
            answer = self._rpc.ask(peer, "release", body, deadline=within(PATIENCE_S))
            answer.add_done_callback(partial(answered, peer))
        for peer in sorted(round_.asked):
            self._rpc.tell(peer, "release", _encode(_Release(round_.number, 0)))
        node = self._router.node_id
        own = round_.answers.get(node)
        stood = own is None or self._release_here((node, round_.number), own.version)
        if not verified.done() and (not stood or not waiting):
            verified.set_result(stood)
        return verified

    def _end(self, round_: _Round) -> None:
        """Release the holds of a failed round."""
        self._host.holds.end((self._router.node_id, round_.number))
        for peer in sorted({*round_.answers, *round_.asked} - {self._router.node_id}):
            self._rpc.tell(peer, "release", _encode(_Release(round_.number, 0)))

    # The queried server.

    def _serve_question(self, peer: NodeId, request_id: int, body: bytes) -> None:
        request = _decode_request(body)
        answer = self._answer_here(
            (peer, request.number), request.timestamp, request.hold_ms / 1000
        )
        if answer is None:
            self._rpc.reply_error(peer, request_id, NoLeader(_CEILING))
            return
        table = self._leaders.table_of(answer.version, request.known)
        if table is not None:
            answer = msgspec.structs.replace(answer, table=table)
        self._rpc.reply(peer, request_id, _encode(answer))

    def _serve_release(self, peer: NodeId, request_id: int, body: bytes) -> None:
        release = _decode_release(body)
        stood = self._release_here((peer, release.number), release.version)
        self._rpc.reply(peer, request_id, YES if stood else NO)

    def _answer_here(self, reader: Reader, timestamp: Timestamp, hold_s: float) -> _Response | None:
        """Serve round 1 in one turn. Returns None if a restart could forget the raised clock."""
        holds = self._host.holds
        if not hold_s:
            self._clock.merge(timestamp)
        elif not holds.begin(reader, timestamp, hold_s):
            return _Response(self._clock.latest)
        if not self._clock.is_covered(timestamp):
            holds.end(reader)
            return None
        version = self._leaders.look()
        indexes = []
        for replica in self._leaders.led:
            evaluation, index = replica.evaluation, replica.raft.last_index
            assert evaluation is not None, "its end is seen at the look"
            indexes.append(index)
            evaluation.read_floor = index
            evaluation.awaited = replica.applied < index
            if replica.raft.commit_untold:
                # Remote readers are waiting for this commit index.
                self._host.tell_commit(replica)
        return _Response(timestamp, version, indexes)

    def _release_here(self, reader: Reader, version: int) -> bool:
        stood = self._host.holds.end(reader)
        return stood and version == self._leaders.look()


def _give_up(round_: _Round) -> None:
    if not round_.done.done():
        round_.late = True
        round_.done.set_exception(NoLeader("not every partition's leader has answered"))
