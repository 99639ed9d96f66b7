"""Delegation: servers with concurrent readers let one of them run the snapshot rounds for all.

Separate rounds cost O(servers²) frames, and refuse each other. So a server that receives another's
round while its own readers wait is *contended*, and delegates to the lowest nearby server. It stays
contended while that runner reports that its rounds serve several servers.

A server numbers its readers, and a *ticket* stands for all up to that number. It announces a ticket
in each response to its runner, and in a notice if the runner knows of none of its readers. The
runner returns a *grant*: a verified read point for the readers up to a ticket. Which tickets a
round may serve follows from the proof in ``snapshot_rounds.py``.

Nobody is elected, and nothing depends on agreement about the runner. A server that receives a
ticket never delegates it further.

A slow runner is not an absent one: if servers left it for rounds of their own, overload would add
the work that sustains it. So the times stretch with the runner's holds, and a server waits for as
long as rounds arrive. It avoids a silent runner, until that is seen to serve others.
"""

import asyncio
import math
from collections.abc import Callable
from itertools import chain
from typing import Final

import msgspec

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.coordinator.read.snapshot_responder import RoundRequest
from cluster_core.coordinator.read.snapshot_runner import HOLD_S, PATIENCE_S, Outcome
from cluster_core.replication.host import slack_for
from cluster_core.replication.router import Router
from cluster_core.scan.host import ReadPoint

__all__ = ["CONTENDED_S", "Delegator", "RemoteReaders"]

CONTENDED_S: Final = 0.1
"""The time for which a server delegates after it last saw concurrent readers on another."""

NEAR_S: Final = 0.01
"""The longest round trip to a runner. Delegation adds one to each read.

Over slow links, rounds with holds refuse each other so often that readers starve. After a refusal a
runner may therefore be about as distant as the servers that the round waited for.
"""

GRANT_TIMEOUT_S: Final = 0.1
GRANT_TIMEOUT_ROUNDS: Final = 4
"""A runner may be silent for ``GRANT_TIMEOUT_S`` plus so many of the server's own rounds."""

GRANT_S_MAX: Final = 2.5
"""The longest wait for a grant, which may have been lost, from a runner that is not silent."""

BACKOFF_S: Final = 0.5
BACKOFF_S_MAX: Final = 30.0
"""After a timeout a server avoids that runner. The time doubles until it gets a grant again."""
_TIMER_S: Final = 0.001


class _Grant(msgspec.Struct, array_like=True, frozen=True):
    """A verified read point. ``indexes`` has the log index of each partition."""

    ticket: int
    timestamp: Timestamp
    indexes: list[int]
    leaders: dict[NodeId, list[GroupId]]
    is_shared: bool
    """True if the runner has readers of other servers too, or of its own."""


_encode = msgspec.msgpack.Encoder().encode
_decode_ticket = msgspec.msgpack.Decoder(int).decode
_decode_grant = msgspec.msgpack.Decoder(_Grant).decode


class Delegator:
    """Chooses a runner, and waits for its grants. ``on_grant(ticket, point)`` receives each."""

    def __init__(self, router: Router, on_grant: Callable[[int, ReadPoint], None]) -> None:
        self._router = router
        self._on_grant = on_grant
        self._round_trips: dict[NodeId, float] = {}
        self._reach_s = NEAR_S
        """The longest round trip to a runner while this contention lasts."""
        self._contended_at = self._shared_at = -math.inf
        self._stretch_s = 0.0
        """How much longer than usual the holds of the last shared round were."""
        self._near_until: dict[NodeId, float] = {}
        """A slow runner counts as near while it shares rounds. If the stretch alone decided, a
        second runner with shorter holds would put it out of reach, and both would keep running."""
        self._avoided_until: dict[NodeId, float] = {}
        self._heard_at = 0.0
        """When the wait began, or the last round of the runner arrived."""
        self._backoff = DoublingPause(BACKOFF_S, BACKOFF_S_MAX)
        self._runner: NodeId | None = None
        """The server that the readers are waiting for."""
        self._announced: dict[NodeId, int] = {}
        """The last ticket that each runner was sent."""
        self._waiting: asyncio.Future[None] | None = None
        router.rpc.handle_at_once("snapshot.grant", self._serve_grant)

    def on_response(self, peer: NodeId, seconds: float) -> None:
        """Track the round trip time. It rises slowly, since load delays many single responses."""
        known = self._round_trips.get(peer, seconds)
        self._round_trips[peer] = min(seconds, known + (seconds - known) / 64)

    def on_refused(self, round_s: float) -> None:
        """Own rounds are now the worse choice. A silent runner still has no round trip time."""
        self._reach_s = max(self._reach_s, 1.5 * round_s)
        self._avoided_until.clear()

    def on_peer_down(self, peer: NodeId) -> None:
        self._forget(peer)
        if peer == self._runner:
            self._wake()

    def on_round(self, peer: NodeId, request: RoundRequest) -> None:
        moment = now()
        if peer == self._runner and request.is_shared:
            self._heard_at = moment
        if request.is_shared and request.hold_ms and peer < self._router.node_id:
            self._contended_at = self._shared_at = moment
            self._stretch_s = request.hold_ms / 1000 - HOLD_S
            self._avoided_until.pop(peer, None)
            if self._stretch_s > 0:  # a round trip may then be unknown, or inflated by load
                self._round_trips.setdefault(peer, self._stretch_s)
                self._near_until[peer] = moment + self._stretch_s

    @property
    def is_runner_alive(self) -> bool:
        """True if some lower server has just shared a round."""
        return now() < self._shared_at + CONTENDED_S + self._stretch_s

    def choose(self) -> NodeId | None:
        """The server to delegate to, or None if this one should run the next round."""
        moment, reach_s = now(), max(self._reach_s, self._stretch_s)
        if moment > self._contended_at + max(CONTENDED_S, self._reach_s) + self._stretch_s:
            self._reach_s, self._stretch_s = NEAR_S, 0.0
            return None
        own, avoided = self._router.node_id, self._avoided_until
        near = [
            peer
            for peer, seconds in self._round_trips.items()
            if (seconds <= reach_s or moment < self._near_until.get(peer, 0))
            and moment >= avoided.get(peer, 0)
        ]
        runner = min(self._router.rpc.peers.intersection(near), default=own)
        return runner if runner < own else None

    async def wait(self, runner: NodeId, first: int, last: int, round_s: float) -> None:
        """Wait for a grant, a timeout or the loss of ``runner``.

        The waiting readers have the numbers ``first`` to ``last``, and the last round of this
        server took ``round_s``.
        """
        if self._announced.get(runner, 0) < first:
            self._announced[runner] = last
            self._router.rpc.tell(runner, "snapshot.ticket", _encode(last))
        loop = asyncio.get_running_loop()
        began = self._heard_at = loop.time()
        due = began + GRANT_TIMEOUT_S
        self._timer = loop.call_at(due, self._look, runner, began, round_s, due)
        self._runner, self._waiting = runner, loop.create_future()
        try:
            await self._waiting
        finally:
            self._timer.cancel()
            self._runner = self._waiting = None

    def _look(self, runner: NodeId, began: float, round_s: float, due: float) -> None:
        """Give up on a silent runner, or look again.

        The host needs several ticks to notice an overload, by when every server would have left
        the runner. Until then, the lateness of this timer stands in for its slack.
        """
        slack_s = self._router.host.slack_s
        silence_s = GRANT_TIMEOUT_S + GRANT_TIMEOUT_ROUNDS * round_s + self._stretch_s
        silence_s += max(slack_for(now() - due) - slack_s, 0.0)
        silence_s = min(silence_s, PATIENCE_S) + slack_s
        end, loop = min(self._heard_at + silence_s, began + GRANT_S_MAX), asyncio.get_running_loop()
        if end - loop.time() > _TIMER_S:
            self._timer = loop.call_at(end, self._look, runner, began, round_s, end)
        else:
            self._give_up(runner)

    def announce(self, peer: NodeId, ticket: int) -> int:
        """Note that ``peer`` runs a round while readers wait. Returns the ticket to send, or 0."""
        if peer != self._runner:
            self._contended_at = now()
            return 0
        self._announced[peer] = ticket
        return ticket

    def _serve_grant(self, peer: NodeId, _: int, body: bytes) -> None:
        grant = _decode_grant(body)
        partitions = self._router.partitions
        if len(grant.indexes) != partitions.count:
            raise msgspec.ValidationError("a grant needs one index for each partition")
        if not all(map(partitions.groups.__contains__, chain(*grant.leaders.values()))):
            raise msgspec.ValidationError("a grant names a group of another database")
        self._router.learn_leaders(grant.leaders)
        applied = dict(enumerate(grant.indexes, partitions.first))
        self._on_grant(grant.ticket, ReadPoint(grant.timestamp, applied))
        if peer == self._runner:
            self._backoff.reset()
            if grant.is_shared:
                self._contended_at = now()
            self._wake()

    def _give_up(self, runner: NodeId) -> None:
        self._forget(runner)
        self._router.host.snapshot_rounds.missed_grants += 1
        self._avoided_until[runner] = within(self._backoff.take())
        self._wake()

    def _forget(self, peer: NodeId) -> None:
        """Avoid ``peer`` until it has responded quickly to a round."""
        self._round_trips.pop(peer, None)
        self._near_until.pop(peer, None)
        self._announced.pop(peer, None)

    def _wake(self) -> None:
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)


class RemoteReaders:
    """The tickets that wait at a runner. ``on_waiting()`` is called when there is a new one."""

    def __init__(self, router: Router, on_waiting: Callable[[], None]) -> None:
        self.tickets: dict[NodeId, int] = {}
        self._rpc = router.rpc
        self._on_waiting = on_waiting
        self._deadlines: dict[NodeId, float] = {}
        """The time by which each server has stopped waiting for its ticket."""
        self._served: dict[NodeId, int] = {}
        """The last ticket of each server that a round served. Responses may still repeat it."""
        self._rpc.handle_at_once("snapshot.ticket", self._serve_ticket)

    def add(self, peer: NodeId, ticket: int) -> None:
        if ticket > max(self._served.get(peer, 0), self.tickets.get(peer, 0)):
            self.tickets[peer] = ticket
            self._deadlines[peer] = within(GRANT_S_MAX)
            self._on_waiting()

    def drop(self, until: float = math.inf) -> None:
        """Forget the tickets whose deadline is at or before ``until``."""
        for peer in [peer for peer in self.tickets if self._deadlines[peer] <= until]:
            del self.tickets[peer]

    def on_peer_down(self, peer: NodeId) -> None:
        for by_peer in self.tickets, self._deadlines, self._served:
            by_peer.pop(peer, None)

    def serve(self, tickets: dict[NodeId, int], outcome: Outcome, *, is_shared: bool) -> None:
        """Grant ``tickets`` once ``outcome`` is verified. If it is not, they wait again."""
        self._served.update(tickets)
        for peer, ticket in tickets.items():
            if self.tickets.get(peer, 0) <= ticket:
                self.tickets.pop(peer, None)

        def conclude(verified: asyncio.Future[bool] | None) -> None:
            if verified is None or verified.result():
                self._grant(tickets, outcome, is_shared)
            else:
                self._requeue(tickets)

        if outcome.verified is None:
            conclude(None)
        else:
            outcome.verified.add_done_callback(conclude)

    def _grant(self, tickets: dict[NodeId, int], outcome: Outcome, is_shared: bool) -> None:
        timestamp, indexes = outcome.point.timestamp, list(outcome.point.applied.values())
        for peer, ticket in tickets.items():
            grant = _Grant(ticket, timestamp, indexes, outcome.leaders, is_shared)
            self._rpc.tell(peer, "snapshot.grant", _encode(grant))

    def _requeue(self, tickets: dict[NodeId, int]) -> None:
        for peer, ticket in tickets.items():
            if self._served.get(peer) == ticket:  # otherwise a later round serves it
                del self._served[peer]
                self.add(peer, ticket)

    def _serve_ticket(self, peer: NodeId, _: int, body: bytes) -> None:
        self.add(peer, _decode_ticket(body))
