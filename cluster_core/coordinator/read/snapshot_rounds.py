"""Snapshot reads: a strictly serializable read timestamp for all partitions of a database.

A server, the *runner*, picks a timestamp T ahead of all clocks. Round 1 asks every server with
voters, and the runner itself, to raise its clock to T, to *hold* all responses that depend on a
timestamp above T (``replication/ack_barrier.py``), and to report the groups that it leads
(``confirmed_leaders.py``) with their last log indexes. A server whose clock is already above T
refuses, and the runner picks a higher T. Round 2 releases the holds. Each server confirms that its
hold lasted and that its replica table has not changed. A query on the runner runs meanwhile, but
its response waits for round 2; if any server says no, the read starts again. Other servers get the
read point only after round 2 (``snapshot_delegation.py``). Safety depends on no clock or timer.

The partition table, which may be stale, says which servers have voters. After a round that falls
short, all servers are queried for a while.

**Completeness.** Each group's leader L is confirmed by a quorum whose clocks are durably at T. A
later leader needs a vote from that quorum, which carries T, so it writes above T. So does L after
its response, and its earlier proposals end at the index that it reported. A replica that has
applied that index therefore has everything at or below T. Every write acknowledged before the
request is below T, because the acknowledging leader's clock had passed it, and that leader is L or
a predecessor.

**Real-time order.** Let p be the time at which the last leader sends its round 1 response.

1. *Any response that depends on a timestamp above T is sent after p.* All strong responses come
   from leaders, and a leader's read point fixes the read timestamp. When a leader responded to the
   runner, its clock was at most T, so everything above T came later and is held until round 2. No
   other server can have led one of the groups before p, because a quorum was still in the same
   terms after p.
2. *Any operation invoked after p sees everything up to T, and writes above T.* Every leader's clock
   is past T, and each of its read points covers its log as of its response
   (``Evaluation.read_floor``). That includes transactions: one that commits at or below T has all
   its intents in those logs, and its home has either one of them or the commit.

Suppose that a cycle of dependency and real-time edges passes through this snapshot R. It leaves R
for an operation above T. From an operation above T or invoked after p, a dependency edge leads to
another such operation, since timestamps grow along dependencies. By 1 and 2, so does a real-time
edge. The path therefore never returns to R. A snapshot above T needs no hold to return after p,
because it raised every leader's clock after R did. Cycles without snapshots do not exist: a
single-partition operation, or a transaction that locks all that it reads, takes effect at one
point in real time, when it commits. One that leaves some reads unlocked takes effect when its
validation round begins, which puts every later conflicting write above its timestamp
(``txn/two_phase_commit.py``).

**Who may use a round.** By 1, any reader that arrived before p, at any server. The runner knows
that of the readers that it had heard of when it began, and of those that a confirmed leader
announces in its response. It does not know it of any other, even while the holds last: a snapshot
above T may already have returned a held write.

**Without concurrent writes**, round 1 suffices and nothing is held (the *double collect* of Afek et
al., Atomic Snapshots of Shared Memory, 1993). Suppose that it finds the same leaders, terms and
last indexes as the previous round, and that some leader's clock was at most T at its start. Take
that start as p, so no later reader may use it. Then 1 holds: the previous responses carried clocks
above all entries, so a write above T follows this round's response, and a snapshot above T raised
that one clock after p. And 2 holds, because no leader proposed anything between p and raising its
clock, and the previous round set the same read floors. A runner that leads a partition thus ignores
the other clocks, and such rounds do not refuse each other. A round without holds that finds other
logs is void, and one with holds follows.

Reads as of a past time use the same round without holds. They see timestamp order, which may differ
from real-time order for writes that share no entity.
"""

import asyncio
import math
from typing import Final, NamedTuple

from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import NodeId, Timestamp
from cluster_core.coordinator.read.snapshot_delegation import CONTENDED_S, Delegator, RemoteReaders
from cluster_core.coordinator.read.snapshot_responder import SnapshotResponder
from cluster_core.coordinator.read.snapshot_runner import Outcome, SnapshotRunner
from cluster_core.errors import KotobaError, NoLeader
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.scan.host import ReadPoint

__all__ = ["Snapshot", "SnapshotRounds"]

PAUSE_ROUNDS: Final = 2
PAUSE_S_MAX: Final = 0.005
"""After a round with concurrent readers, the runner lets more gather, as in a group commit. The
pause is a multiple of the round's duration, so it grows with the load. It prolongs no hold.
"""


class Snapshot(NamedTuple):
    """A read point that may be read at once.

    Results may be returned only if ``verified`` is None or resolves to True.
    """

    point: ReadPoint
    verified: asyncio.Future[bool] | None = None
    is_speculative: bool = False
    """True if it may be stale. What was read from it counts only once it is validated."""


class _Reader(NamedTuple):
    number: int
    snapshot: asyncio.Future[Snapshot]
    deadline: float


class SnapshotRounds:
    """Batches the readers that wait for a snapshot, and runs or delegates a round for them."""

    def __init__(self, router: Router, leaders: ConfirmedLeaders, clock: HybridClock) -> None:
        self._router = router
        self._readers: list[_Reader] = []
        self._ticket = router.rpc.last_request
        """The number of the newest reader. Like a request id, it is not reused after a restart."""
        self._reading: asyncio.Task[None] | None = None
        self._is_closed = False
        self._has_failed = self._was_refused = False
        self._round_s = 0.0
        """The duration of the last round 1."""
        self._paused_until = self._idle_since = 0.0
        self._delegator = Delegator(router, self._on_grant)
        self._remote = RemoteReaders(router, self._on_remote_reader)
        self.runner = SnapshotRunner(
            router,
            leaders,
            clock,
            SnapshotResponder(router, leaders, clock, self._announce, self._delegator.on_round),
            on_response=self._delegator.on_response,
            on_ticket=self._remote.add,
        )

    def on_peer_down(self, peer: NodeId) -> None:
        self._router.holds.end_all_of(peer)
        self._delegator.on_peer_down(peer)
        self._remote.on_peer_down(peer)

    async def close(self) -> None:
        self._is_closed = True
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.gather(self._reading, return_exceptions=True)

    async def now(self, deadline: float) -> Snapshot:
        """A strong snapshot, shared by all readers that are waiting when its round begins.

        One round runs at a time. Readers that arrive during it share the next.
        """
        future: asyncio.Future[Snapshot] = asyncio.get_running_loop().create_future()
        self._ticket += 1
        self._readers.append(_Reader(self._ticket, future, deadline))
        self._start()
        try:
            async with asyncio.timeout_at(deadline):
                return await future
        except TimeoutError:
            raise NoLeader("leadership was not confirmed in time") from None

    async def at(self, timestamp: Timestamp, deadline: float) -> ReadPoint:
        """A read point at a timestamp that the caller chose."""
        try:
            async with asyncio.timeout_at(deadline):
                return await self.runner.at(timestamp)
        except TimeoutError:
            raise NoLeader("leadership was not confirmed in time") from None

    @property
    def is_stalled(self) -> bool:
        """True if readers are waiting because not every partition has a leader."""
        return self._has_failed and self._reading is not None

    def _on_remote_reader(self) -> None:
        if not self._is_closed:
            self._start()

    def _start(self) -> None:
        if self._reading is None:
            if now() > self._idle_since + CONTENDED_S + self._router.host.slack_s:
                self.runner.is_shared = False  # or a lone reader would make the others delegate
            self._reading = spawn(self._read())

    async def _read(self) -> None:
        """Run or delegate rounds while there are readers."""
        try:
            while self._readers or self._remote.tickets:
                if (runner := self._choose_runner()) is not None:
                    first = self._readers[0].number
                    await self._delegator.wait(runner, first, self._ticket, self._round_s)
                elif (pause_s := self._paused_until - now()) > 0:
                    self._paused_until = 0.0
                    await asyncio.sleep(pause_s)
                else:
                    await self._run_round()
                self._readers = [reader for reader in self._readers if not reader.snapshot.done()]
        finally:
            self._reading, self._idle_since = None, now()
            if self._readers:
                self._fail(self._router.closed_error(), math.inf)

    def _choose_runner(self) -> NodeId | None:
        """The server to delegate to. In an outage, only its own rounds tell a server the cause."""
        is_in_outage = self._has_failed and not (
            self._was_refused or self._delegator.is_runner_alive
        )
        if self._remote.tickets or is_in_outage or self._router.is_dropped:
            return None
        return self._delegator.choose()

    async def _run_round(self) -> None:
        """Run one round for the readers so far. They keep waiting if it can be retried."""
        began, ticket, remote = now(), self._ticket, dict(self._remote.tickets)
        try:
            outcome = await self.runner.now()
        except NoLeader as error:
            self._has_failed = True
            self.runner.is_shared = self._was_refused = False
            self._fail(error, within(RETRY_DELAY_S))
            await asyncio.sleep(RETRY_DELAY_S)
        except KotobaError as error:
            self.runner.is_shared = False
            self._fail(error, math.inf)
        else:
            self._was_refused = outcome is None
            if outcome is None:
                self._delegator.on_refused(max(self._round_s, now() - began))
                self._remote.drop(began)
                return
            self._has_failed = False
            self._round_s = now() - began
            self._serve(ticket, remote | outcome.joined, outcome)

    def _serve(self, ticket: int, remote: dict[NodeId, int], outcome: Outcome) -> None:
        """Pass ``outcome`` to the local readers up to ``ticket``, and to the ``remote`` ones."""
        servers = len(remote.keys() | self._remote.tickets.keys()) + bool(self._readers)
        if servers > 1 or len(self._readers) > 1:
            round_2_s = 0.0 if outcome.verified is None else self._round_s
            pause_s = round_2_s + PAUSE_ROUNDS * (self._round_s + round_2_s)
            self._paused_until = within(min(pause_s, PAUSE_S_MAX + self._router.host.slack_s / 4))
        self.runner.is_shared = servers > 1
        self._resolve(ticket, Snapshot(outcome.point, outcome.verified))
        if remote:
            self._remote.serve(remote, outcome, is_shared=servers > 1)

    def _announce(self, runner: NodeId) -> int:
        return self._delegator.announce(runner, self._ticket) if self._readers else 0

    def _on_grant(self, ticket: int, point: ReadPoint) -> None:
        self._has_failed = False
        self._resolve(ticket, Snapshot(point))

    def _resolve(self, ticket: int, snapshot: Snapshot) -> None:
        for reader in self._readers:
            if reader.number <= ticket and not reader.snapshot.done():
                reader.snapshot.set_result(snapshot)
        self._readers = [reader for reader in self._readers if reader.number > ticket]

    def _fail(self, error: KotobaError, until: float) -> None:
        """Fail the readers whose deadline is at or before ``until``."""
        self._remote.drop(until)
        for reader in self._readers:
            if reader.deadline <= until and not reader.snapshot.done():
                reader.snapshot.set_exception(error)
        self._readers = [reader for reader in self._readers if not reader.snapshot.done()]
