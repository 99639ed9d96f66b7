"""Claimant: acquires and releases the claims of one transaction.

The life of a request::

    route ──▶ ask the next leader ──granted by all──▶ CURRENT or STALE
      ▲         ▲    │      │
      │         │    │      └─blocked─▶ probe the blockers ──▶ decide ──Fail──▶ WaitFailed
      │         └────┼────Wait, Preempt, Lift, Lapse, Requeue────┘
      └──────────────┘ a leader or a claim is lost: send all claims again

``requester.py`` routes and asks, ``probes.py`` probes, and ``waiting_policy.py`` decides.
"""

import asyncio
import logging
from collections.abc import Callable, Container, Iterator
from copy import copy
from dataclasses import replace
from enum import Enum, auto
from math import inf
from typing import Final, Literal, assert_never

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.reports.metrics import LockMetrics
from cluster_core.common.scheduling.deadlines import left_ms, now, part_way, within
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import Conflict, NoLeader, OutcomeUnknown, Unavailable
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner
from cluster_core.replication.locking.claims import Claim, group_of_key
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.txn.claims.leader import REVOKED, ClaimLeader, ClaimRequest, Demotion
from cluster_core.txn.claims.probes import PROBE, chase, probe
from cluster_core.txn.claims.requester import POLL_S_MAX, POLL_S_MIN, Requester
from cluster_core.txn.claims.waiting_policy import (
    GRACE_S,
    QUEUED_FRACTION,
    Cycle,
    Decision,
    Fail,
    Lapse,
    Lift,
    Patience,
    Preempt,
    Requeue,
    Status,
    Wait,
    Waiter,
    decide,
)

__all__ = ["IDLE_S", "Acquisition", "Claimant", "Claimants", "Loss", "WaitFailed"]

log = logging.getLogger("kotoba.transactions")

IDLE_S: Final = 5.0
"""A transaction is *idle* once its client has sent nothing for so long, or for half of the time
that the transaction has left."""
MARGIN_S: Final = 0.2
"""A wait ends this long before its deadline, or a tenth of its time, so that the error which names
the cause reaches the client's server in time."""

Loss = Literal["preempted", "deadlock", "failover"]


class Acquisition(Enum):
    """The outcome of a request for a claim."""

    CURRENT = auto()
    """Granted, and the claimed data is still that of the transaction's snapshot."""
    STALE = auto()
    """Granted, but the data may have changed since the snapshot, or no snapshot was given."""
    NOT_GRANTED = auto()
    """Some servers may hold their shares, and nothing is known about the snapshot."""


class WaitFailed(Conflict):
    """A claim was not granted. That is so whatever the snapshot of its transaction was."""


class Claimants:
    """The transactions of one database that this server coordinates, and that have claims."""

    def __init__(
        self,
        router: Router,
        clock: HybridClock,
        limits: LimitConfig,
        numbers: Iterator[int],
        metrics: LockMetrics,
    ) -> None:
        self.router: Final = router
        self.limits = limits
        self.wait_s_max: float | None = None
        """A request fails once it has been blocked for so long, even before its deadline."""
        self.metrics: Final = metrics
        self.leader: Final = ClaimLeader(router, limits)
        self.running: Final[dict[int, Claimant]] = {}
        self.reserving: Final[set[int]] = set()
        """Those that have a reservation."""
        self._clock = clock
        self._numbers = numbers
        router.rpc.serve(PROBE, self._serve_probe)
        router.rpc.serve(REVOKED, self._serve_revoked)

    def without_preemption(self, wait_s_max: float) -> Claimants:
        """Return a view whose transactions give way to any holder, whatever ``lock_waits`` is."""
        view = copy(self)
        view.limits, view.wait_s_max = replace(self.limits, lock_waits="hold"), wait_s_max
        return view

    def begin(self, number: int | None = None, *, relies_on_locks: bool = False) -> Claimant:
        """Register a transaction until :meth:`Claimant.end`. ``number`` is cluster-wide."""
        number = next(self._numbers) if number is None else number
        owner = ClaimOwner(number, self.router.node_id, self._clock.latest, relies_on_locks)
        claimant = self.running[number] = Claimant(self, owner)
        return claimant

    async def _serve_probe(self, peer: NodeId, numbers: list[int]) -> dict[int, Status]:
        return {
            number: self.running[number].status() for number in numbers if number in self.running
        }

    async def _serve_revoked(self, peer: NodeId, number: int) -> None:
        if (claimant := self.running.get(number)) is not None:
            claimant.on_revoked()


class Claimant:
    """The claims of one transaction."""

    losses = 0
    """The number of times that it was preempted, gave way in a deadlock, or lost a leader."""
    loss: Loss | None = None
    """The latest reason for which another transaction got its locks."""
    has_lost_locks = False
    """True if a lock that its client has seen was not held throughout."""
    is_reservation_a_lock = False
    """True if the client relies on the reservation, which has read locks or locks on labels."""
    lapse: Callable[[], None] | None = None
    """Gives up a reservation that the transaction can do without."""
    is_confirmed = False
    """True once :meth:`require_held` has passed. Its client has then asked for the commit."""
    idle_at = inf

    def __init__(self, claimants: Claimants, owner: ClaimOwner) -> None:
        self.owner: Final = owner
        self.claimed = Claim()
        """All that it has asked for, and has not lost."""
        self.blockers: list[Blocker] = []
        self._claimants = claimants
        self._router = claimants.router
        self._yields = claimants.limits.lock_waits == "yield"
        self._requester = Requester(claimants.router, claimants.leader, owner)
        self._statement, self._deadlocked_in = 1, 0
        self._has_shown_locks = self._is_acquiring = self._must_resend = self._has_ended = False
        self._waiting_since = inf
        self._waited_s = 0.0
        self._patience_s: float | None = None
        """The waiting time that is left to the current statement, before it makes others yield."""
        self._grace_s, self._margin_s = GRACE_S, MARGIN_S

    @property
    def floor(self) -> Timestamp:
        """The next snapshot must not be below this."""
        return self._requester.floor

    @property
    def waited_s(self) -> float:
        return self._waited_s + max(0.0, now() - self._waiting_since)

    @property
    def needs_renewal(self) -> bool:
        """True if the next :meth:`acquire` sends all claims again."""
        return self._must_resend or bool(self._requester.moved_groups())

    @property
    def must_prove_locks(self) -> bool:
        """True if the commit has yet to show that no lock was lost, which ``hold`` requires."""
        has_locks = self._has_shown_locks or self.has_lost_locks
        return has_locks and not (self._yields or self.is_confirmed or self._has_ended)

    def resend_all(self) -> None:
        """Have all claims sent again, because some may have been lost without notice."""
        self._must_resend = True

    def status(self) -> Status:
        return Status(self._statement, now() >= self.idle_at, self.blockers, self.lapse is not None)

    def begin_statement(self) -> None:
        self.idle_at = inf

    def end_statement(self, expires: float) -> None:
        """Note that the client gets a response, and may rely on the locks until ``expires``."""
        self._statement += 1
        self.idle_at, self._patience_s = min(within(IDLE_S), part_way(expires, 0.5)), None
        self._has_shown_locks |= bool(self.claimed.locks) or self.is_reservation_a_lock

    def end(self, commit: Timestamp = 0, home: GroupId | None = None) -> None:
        """Release all claims. The leader of ``home`` has done so when it proposed the commit."""
        if not self._has_ended:
            self._has_ended = True
            del self._claimants.running[self.owner.number]
            if home is not None and (node := self._router.ready_leader(home)) is not None:
                self._requester.asked.pop(node, None)
            self._release(commit)

    def _release(self, commit: Timestamp = 0) -> None:
        self._requester.release(commit)
        self._claimants.reserving.discard(self.owner.number)
        self.claimed = Claim()

    def narrow(self, searches: list[PredicateRead], reads: list[bytes]) -> None:
        """Give up the reservation, except for ``searches`` and ``reads``. The locks stay."""
        self.claimed.narrow(searches, reads)
        if not self.claimed.is_reservation:
            self._claimants.reserving.discard(self.owner.number)
        self._requester.narrow(searches, reads)
        self._must_resend |= self._is_acquiring  # the shares that it has yet to send are too wide

    def give_up(self) -> None:
        """Release all claims after WaitFailed, for a transaction that goes on without them."""
        self._note_loss()
        self._release()
        self._patience_s = None

    def on_revoked(self) -> None:
        if not self._requester.asked:
            return
        self._note_loss()
        self.loss = "preempted"
        self._claimants.metrics.passed += 1
        cause = (
            "to a writer that could not wait any longer (lock_waits)"
            if self._yields
            else "because its server did not respond in time, or to a server with lock_waits=yield"
        )
        log.warning("transaction %d lost its locks %s", self.owner.number, cause)
        if self._is_acquiring:
            self._must_resend = True
        else:
            # A statement that has got its grant may be about to respond.
            self.has_lost_locks |= bool(self.claimed.locks) or self.is_reservation_a_lock
            self._release()

    def _note_loss(self, *, of_locks: bool = True) -> None:
        self.losses += 1
        self.has_lost_locks |= of_locks and self._has_shown_locks

    def _groups_with_locks(self) -> Container[GroupId]:
        if self.is_reservation_a_lock:
            return self._requester.leaders
        return set(map(group_of_key, self.claimed.locks))

    # Requests.

    def requests_for(self, claim: Claim) -> dict[NodeId, ClaimRequest]:
        """Return the requests for a first ``claim``, which the caller sends. Raises NoLeader."""
        assert not self._requester.asked
        self.claimed.add(claim)
        return {
            node: self._requester.request(node, self._statement, share)
            for node, share in self._requester.route(claim).items()
        }

    def note_granted(self) -> None:
        """Note that all requests of :meth:`requests_for` were granted."""
        self._requester.asked = dict.fromkeys(self._requester.asked, True)

    def note_refused(self) -> None:
        """Note that some requests of :meth:`requests_for` may not have been granted."""
        if len(self._requester.asked) > 1:  # they were not taken in order
            self._release()
        self.claimed = Claim()

    async def try_acquire(self, claim: Claim, since: Timestamp, deadline: float) -> Acquisition:
        """Like :meth:`acquire`, but give up at the first obstacle, and raise nothing."""
        requester, is_current = self._requester, True
        if requester.moved_groups():  # routing would hide the loss
            return Acquisition.NOT_GRANTED
        try:
            for node, share in requester.route(claim).items():
                request = requester.request(node, self._statement, share, since=since)
                grant = await requester.send(node, request, deadline)
                if not grant.is_granted or self._has_ended:
                    return Acquisition.NOT_GRANTED
                is_current &= grant.is_current
        except NoLeader, OutcomeUnknown, Unavailable:
            return Acquisition.NOT_GRANTED
        self._record(claim)
        return Acquisition.CURRENT if is_current else Acquisition.STALE

    async def acquire(self, claim: Claim, since: Timestamp, deadline: float) -> Acquisition:
        """Add ``claim``, and tell whether the snapshot ``since`` has the current state of it.

        Raises WaitFailed, or NoLeader or Unavailable in an outage. It returns NOT_GRANTED only
        after :meth:`end`.
        """
        began = now()
        if self._patience_s is None:
            self._patience_s = (deadline - began) / 2
            self._grace_s = min(GRACE_S, self._patience_s / 4)
        self._margin_s = min(MARGIN_S, (deadline - began) / 10)
        needs_time = self._yields and (claim.locks or claim.is_reservation)
        patience = Patience(
            urgent_at=began + self._patience_s if self._yields else inf,
            leaves_queue_at=part_way(deadline, QUEUED_FRACTION) if needs_time else inf,
            deadline=deadline - self._margin_s,
            grace_s=self._grace_s,
            lifts_at=began + self._patience_s,
        )
        self._record(claim)
        self._is_acquiring = True
        try:
            return await self._acquire(claim, since, patience)
        finally:
            self._is_acquiring, self.blockers = False, []
            if self._waiting_since != inf:
                waited_s, self._waiting_since = now() - self._waiting_since, inf
                self._waited_s += waited_s
                self._patience_s -= waited_s
                self._claimants.metrics.end_wait(waited_s)

    async def confirm(self, deadline: float) -> None:
        """Note a loss unless each leader, confirmed by a quorum, still has the claims."""
        await self._confirm(self._requester.leaders, deadline)

    async def _confirm(self, groups: Container[GroupId], deadline: float) -> None:
        try:
            await self._requester.confirm(self._statement, groups, deadline)
        except NoLeader, OutcomeUnknown, Unavailable:
            self._note_loss()

    async def require_held(self, deadline: float) -> None:
        """Under ``hold``, raise Conflict unless the locks have been held since they were shown."""
        if not self.must_prove_locks:
            return
        if not self.has_lost_locks:
            await self._confirm(self._groups_with_locks(), deadline)
        if self.has_lost_locks:
            raise Conflict(
                "this transaction lost its locks when a partition's leader changed or could not "
                "be reached, and another may have taken them; try again"
            )
        self.is_confirmed = True

    def _record(self, claim: Claim) -> None:
        self.claimed.add(claim)
        if claim.is_reservation:
            self._claimants.reserving.add(self.owner.number)

    async def _acquire(self, claim: Claim, since: Timestamp, patience: Patience) -> Acquisition:
        """Ask the leaders, and start again with all claims whenever some may be lost."""
        requester, timeout_s = self._requester, self._claimants.limits.timeout_ms / 1000
        while not self._has_ended:
            unsent = self.claimed if self._must_resend else claim
            await requester.find_leaders(unsent, timeout_s, patience.deadline)
            if self._has_ended:
                break
            if moved := requester.moved_groups():
                locked = self._groups_with_locks()
                self._note_loss(of_locks=any(group in locked for group in moved))
            if self.needs_renewal:
                claim, self._must_resend, requester.leaders = self.claimed, False, {}
            try:
                acquisition = await self._ask_all(claim, since, patience)
                if acquisition is not Acquisition.NOT_GRANTED:
                    return acquisition
            except (NoLeader, OutcomeUnknown) as error:
                if self._has_ended:
                    break
                if any(requester.asked.values()):
                    self._note_loss()
                self._must_resend = True
                requester.forget_leaders()
                if not self._router.may_try_again(patience.deadline):
                    raise self._timed_out() if self.blockers else NoLeader(error.detail) from None
                await asyncio.sleep(RETRY_DELAY_S)
        return Acquisition.NOT_GRANTED

    async def _ask_all(self, claim: Claim, since: Timestamp, patience: Patience) -> Acquisition:
        """Ask each server until it grants, unless the transaction ends or must resend all."""
        requester = self._requester
        unsent = requester.route(claim)
        servers, is_current, preempts, lifts = list(unsent), True, list[int](), list[int]()
        poll_s = POLL_S_MIN if any(requester.asked.values()) else POLL_S_MAX
        while servers:
            node, asked_at = servers[0], now()
            is_urgent = asked_at >= patience.urgent_at
            is_late = asked_at >= patience.lifts_at
            is_hurried = is_urgent or (is_late and (bool(lifts) or not self.blockers))
            wait_s = (POLL_S_MIN if is_hurried else poll_s) + self._router.host.slack_s
            until = min(asked_at + wait_s, patience.deadline)
            request = requester.request(
                node,
                self._statement,
                unsent.pop(node, Claim()),
                since=since,
                wait_ms=left_ms(until if is_late else min(until, patience.lifts_at)),
                preempts=preempts,
                is_urgent=is_urgent,
                lifts=lifts,
            )
            grant = await requester.send(node, request, patience.deadline + self._margin_s)
            if grant.has_waited and self._waiting_since == inf:
                self._waiting_since = asked_at
                self._claimants.metrics.begin_wait()
            if self._has_ended or self._must_resend:
                return Acquisition.NOT_GRANTED
            self.blockers, preempts, lifts = grant.blockers, [], []
            if grant.is_granted:
                is_current &= grant.is_current
                servers, poll_s = servers[1:], POLL_S_MIN
                continue
            poll_s = min(2 * poll_s, POLL_S_MAX)
            match decision := await self._probe_and_decide(patience):
                case Wait():
                    wait_s_max = self._claimants.wait_s_max
                    if wait_s_max is not None and now() - self._waiting_since >= wait_s_max:
                        raise self._timed_out()
                case Preempt(holders):
                    preempts = holders
                case Lift(holders):
                    lifts = holders
                case Lapse():
                    if self.lapse is not None:
                        self.lapse()
                case Requeue(cycle):
                    self._requeue(cycle)
                    servers, poll_s = sorted({*requester.leaders.values()}), POLL_S_MIN
                case Fail(cause):
                    raise self._deadlocked() if cause == "deadlock" else self._timed_out()
                case _:
                    assert_never(decision)
            if self._has_ended or self._must_resend:
                return Acquisition.NOT_GRANTED
        return Acquisition.CURRENT if is_current else Acquisition.STALE

    # Waiting.

    async def _probe_and_decide(self, patience: Patience) -> Decision:
        """Probe the blockers, and what they wait for in turn if that can change the decision."""
        router, lock_waits = self._router, self._claimants.limits.lock_waits
        has_lost_deadlock, may_lapse = self._deadlocked_in == self._statement, bool(self.lapse)
        waiter = Waiter(self.owner, self.blockers, patience, has_lost_deadlock, may_lapse)
        due = min(patience.deadline, max(patience.urgent_at, within(patience.grace_s)))
        statuses = await probe(router, [blocker.owner for blocker in waiter.blockers], due)
        probed_at = now()
        decision = decide(waiter, statuses, probed_at, lock_waits)
        if decision != Wait() or not any(status.blockers for status in statuses.values()):
            return decision
        graph = await chase(router, statuses | {self.owner.number: self.status()}, due)
        return Wait() if self._has_ended else decide(waiter, graph, probed_at, lock_waits)

    def _requeue(self, cycle: Cycle) -> None:
        if cycle.is_kept and self._deadlocked_in != self._statement:
            self._count_deadlock()
            self._note_loss()
            self.loss = "deadlock"
            log.warning("transaction %d gave up its locks to end a deadlock", self.owner.number)
        self._requester.demote(
            Demotion(self.owner.number, self._statement, cycle.waiter, cycle.is_kept)
        )
        if cycle.is_kept:
            # Claims that it kept at later servers would be held out of order, and deadlock again.
            self._requester.release(0)
            self._must_resend = True
        self.blockers = []

    def _count_deadlock(self) -> None:
        self._deadlocked_in = self._statement
        self._claimants.metrics.deadlocks += 1

    def _deadlocked(self) -> WaitFailed:
        self._count_deadlock()
        return WaitFailed(
            "this transaction and another each wait for a lock that the other holds; try "
            "again, and lock in the same order everywhere",
            reason="deadlock",
        )

    def _timed_out(self) -> WaitFailed:
        if self._yields:
            return WaitFailed(
                "too many transactions are waiting to change the same data; try again"
            )
        return WaitFailed(
            "another transaction held a lock on this data until the timeout; SHOW TRANSACTIONS "
            "tells who waits for whom",
            reason="lock_timeout",
        )
