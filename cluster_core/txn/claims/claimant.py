"""Claimant: acquires the claims of one transaction, and decides how long it waits for others.

Servers are asked in a fixed order, so claims that are requested together do not deadlock. The
setting ``lock_waits`` says what a waiter does:

=================  ===============================================  =========================
A waiter meets     ``yield``                                        ``hold``
=================  ===============================================  =========================
A dead holder      Passes it                                        Passes it
An idle holder     Passes it after ``IDLE_S``                       Waits
Any holder, long   Passes it after half of its own time             Fails at its deadline
A deadlock         One member queues its claims again, and goes on  That member fails, if its
                                                                    client has seen its locks
=================  ===============================================  =========================

A holder that is passed loses all its claims, and is left with validation.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from math import inf
from typing import Any, Final, Literal

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.reports.metrics import LockMetrics
from cluster_core.common.scheduling.deadlines import left_ms, part_way, within
from cluster_core.common.types import GroupId, NodeId, Timestamp
from cluster_core.errors import Conflict, NoLeader, OutcomeUnknown, Unavailable
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner
from cluster_core.replication.locking.claims import Claim, group_of_key
from cluster_core.replication.router import RETRY_DELAY_S, Router
from cluster_core.txn.claims.leader import (
    ACQUIRE,
    REVOKED,
    ClaimLeader,
    ClaimRequest,
    Demotion,
    Grant,
)
from cluster_core.txn.claims.probes import PROBE, SILENCE_S, Status, chase, cycle_to_break, probe

__all__ = ["IDLE_S", "Claimant", "Claimants", "Loss", "WaitFailed"]

log = logging.getLogger("kotoba.transactions")

IDLE_S: Final = 5.0
"""Under ``yield``, a holder is passed once its client has sent nothing for so long, or for half of
the time that its transaction has left."""
GRACE_S: Final = 0.25
"""A waiter that is out of patience leaves each holder this long. So a queue that moves is not
turned into conflicts."""
QUEUED_FRACTION: Final = 0.75
"""Under ``yield``, a statement leaves such a queue after this part of its time. A later turn could
be too late for it, and would delay the others."""
POLL_S_MIN: Final = 0.025
POLL_S_MAX: Final = 0.25
"""A waiter looks at its blockers at these intervals. Only one that holds claims can be part of a
deadlock, and starts with the shorter one."""
MARGIN_S: Final = 0.2
"""A wait ends this long before its deadline, or a tenth of its time, so that the error which names
the cause reaches the client's server in time."""

Loss = Literal["passed", "deadlock"]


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
        self.limits: Final = limits
        self.metrics: Final = metrics
        self.leader: Final = ClaimLeader(router, limits)
        self.running: Final[dict[int, Claimant]] = {}
        self.reserving: Final[set[int]] = set()
        """Those that have a reservation."""
        self._clock = clock
        self._numbers = numbers
        router.rpc.serve(PROBE, self._serve_probe)
        router.rpc.serve(REVOKED, self._serve_revoked)

    def begin(self, number: int | None = None) -> Claimant:
        """Register a transaction until :meth:`Claimant.end`. ``number`` is cluster-wide."""
        number = next(self._numbers) if number is None else number
        owner = ClaimOwner(number, self.router.node_id, self._clock.latest)
        claimant = self.running[number] = Claimant(self, owner)
        return claimant

    async def _serve_probe(self, peer: NodeId, numbers: list[int]) -> dict[int, Status]:
        return {one: self.running[one].status() for one in numbers if one in self.running}

    async def _serve_revoked(self, peer: NodeId, number: int) -> None:
        if (claimant := self.running.get(number)) is not None:
            claimant.on_revoked()


class Claimant:
    """The claims of one transaction."""

    floor: Timestamp = 0
    """The next snapshot must not be below this."""
    losses = 0
    """The number of times that it was passed, gave way in a deadlock, or lost a leader."""
    loss: Loss | None = None
    """The latest reason for which another transaction got its locks."""
    has_lost_locks = False
    """True if a lock that its client has seen was not held throughout."""

    def __init__(self, claimants: Claimants, owner: ClaimOwner) -> None:
        self.owner: Final = owner
        self.claimed = Claim()
        """All that it has asked for, and has not lost."""
        self.blockers: list[Blocker] = []
        self._claimants = claimants
        self._router = claimants.router
        self._yields = claimants.limits.lock_waits == "yield"
        self._leaders: dict[GroupId, NodeId] = {}
        self._asked: dict[NodeId, bool] = {}
        """The servers that may have claims, each with True if it has confirmed that."""
        self._statement, self._deadlocked_in = 1, 0
        self._has_shown_locks = self._is_acquiring = self._must_resend = self._has_ended = False
        self._idle_at = inf
        self._waiting_since = self._gives_up_at = inf
        self._waited_s = 0.0
        self._patience_s: float | None = None
        """The waiting time that is left to the current statement, under ``yield``."""
        self._grace_s, self._margin_s = GRACE_S, MARGIN_S

    @property
    def waited_s(self) -> float:
        return self._waited_s + max(0.0, within(0) - self._waiting_since)

    @property
    def needs_renewal(self) -> bool:
        """True if the next :meth:`acquire` sends all claims again."""
        return self._must_resend or self._has_moved()

    def _has_moved(self) -> bool:
        leader, known = self._router.ready_leader, self._leaders.items()
        return any(leader(group) not in (node, None) for group, node in known)

    def doubt(self) -> None:
        """Have all claims sent again, because some may have been lost without notice."""
        self._must_resend = True

    def status(self) -> Status:
        return Status(self._statement, within(0) >= self._idle_at, self.blockers)

    def begin_statement(self) -> None:
        self._idle_at = inf

    def end_statement(self, expires: float) -> None:
        """Note that the client gets a response, and may rely on the locks until ``expires``."""
        self._statement += 1
        self._idle_at, self._patience_s = min(within(IDLE_S), part_way(expires, 0.5)), None
        self._has_shown_locks |= bool(self.claimed.locks or self.claimed.classes)

    def end(self, commit: Timestamp = 0, home: GroupId | None = None) -> None:
        """Release all claims. The leader of ``home`` has done so when it proposed the commit."""
        if not self._has_ended:
            self._has_ended = True
            del self._claimants.running[self.owner.number]
            if home is not None and (node := self._router.ready_leader(home)) is not None:
                self._asked.pop(node, None)
            self._release(commit)

    def _release(self, commit: Timestamp = 0) -> None:
        for node in self._asked:
            self._claimants.leader.release(node, self.owner.number, commit)
        self._claimants.reserving.discard(self.owner.number)
        self._asked, self._leaders, self.claimed = {}, {}, Claim()

    def narrow(self, searches: list[PredicateRead]) -> None:
        """Give up the reservation, except for ``searches``. The locks stay."""
        self.claimed.narrow(searches)
        if not self.claimed.is_reservation:
            self._claimants.reserving.discard(self.owner.number)
        for node in self._asked:
            self._claimants.leader.narrow(node, self.owner.number, searches)
        self._must_resend |= self._is_acquiring  # the shares that it has yet to send are too wide

    def give_up(self) -> None:
        """Release all claims after WaitFailed, for a transaction that goes on without them."""
        self._note_loss()
        self._release()
        self._patience_s = None

    def on_revoked(self) -> None:
        if not self._asked:
            return
        self._note_loss()
        self.loss = "passed"
        self._claimants.metrics.passed += 1
        log.warning(
            "transaction %d lost its locks to a writer that could not wait any longer (lock_waits)",
            self.owner.number,
        )
        if self._is_acquiring:
            self._must_resend = True
        else:
            self._release()

    def _note_loss(self) -> None:
        self.losses += 1
        self.has_lost_locks |= self._has_shown_locks

    # Requests.

    def requests_for(self, claim: Claim) -> dict[NodeId, ClaimRequest]:
        """Return the requests for a first ``claim``, which the caller sends. Raises NoLeader."""
        assert not self._asked
        self.claimed.add(claim)
        return {node: self._request(node, share) for node, share in self._route(claim).items()}

    def note_granted(self) -> None:
        """Note that all requests of :meth:`requests_for` were granted."""
        self._asked = dict.fromkeys(self._asked, True)

    def note_refused(self) -> None:
        """Note that some requests of :meth:`requests_for` may not have been granted."""
        if len(self._asked) > 1:  # they were not taken in order
            self._release()
        self.claimed = Claim()

    async def try_acquire(self, claim: Claim, since: Timestamp, deadline: float) -> bool:
        """Like :meth:`acquire`, but give up and return True at the first obstacle."""
        is_current = True
        try:
            for node, share in self._route(claim).items():
                grant = await self._call(node, self._request(node, share, since=since), deadline)
                if not grant.is_granted or self._has_ended:
                    return True
                is_current &= grant.is_current
        except (NoLeader, OutcomeUnknown, Unavailable):
            return True
        self._record(claim)
        return is_current

    async def acquire(self, claim: Claim, since: Timestamp, deadline: float) -> bool:
        """Add ``claim``. Return True if the snapshot ``since`` has the current state of it.

        Raises Conflict, or NoLeader or Unavailable in an outage. It returns early after
        :meth:`end`.
        """
        began = within(0)
        if self._patience_s is None:
            self._patience_s = (deadline - began) / 2
            self._grace_s = min(GRACE_S, self._patience_s / 4)
        patience = began + self._patience_s if self._yields else inf
        needs_time = self._yields and (claim.locks or claim.is_reservation)
        self._gives_up_at = part_way(deadline, QUEUED_FRACTION) if needs_time else inf
        self._margin_s = min(MARGIN_S, (deadline - began) / 10)
        self._record(claim)
        self._is_acquiring = True
        try:
            return await self._acquire(claim, since, patience, deadline - self._margin_s)
        finally:
            self._is_acquiring, self.blockers = False, []
            if self._waiting_since != inf:
                waited_s, self._waiting_since = within(0) - self._waiting_since, inf
                self._waited_s += waited_s
                self._patience_s -= waited_s
                self._claimants.metrics.end_wait(waited_s)

    async def require_held(self, deadline: float) -> None:
        """Under ``hold``, raise Conflict unless the locks have been held since they were shown."""
        if self._yields or not self._has_shown_locks:
            return
        try:
            for node in list(self._asked):
                await self._call(node, self._request(node, Claim(), confirms=True), deadline)
        except (NoLeader, OutcomeUnknown, Unavailable):
            self._note_loss()
        if self.has_lost_locks:
            raise Conflict(
                "this transaction lost its locks when a partition's leader changed or could not "
                "be reached, and another may have taken them; try again"
            )

    def _record(self, claim: Claim) -> None:
        self.claimed.add(claim)
        if claim.is_reservation:
            self._claimants.reserving.add(self.owner.number)

    async def _acquire(
        self, claim: Claim, since: Timestamp, patience: float, deadline: float
    ) -> bool:
        while not self._has_ended:
            await self._find_leaders(self.claimed if self._must_resend else claim, deadline)
            if self._has_ended:
                break
            if self._has_moved():
                self._note_loss()
            if self.needs_renewal:
                claim, self._must_resend, self._leaders = self.claimed, False, {}
            try:
                if (
                    is_current := await self._ask_all(claim, since, patience, deadline)
                ) is not None:
                    return is_current
            except (NoLeader, OutcomeUnknown) as error:
                if self._has_ended:
                    break
                if any(self._asked.values()):
                    self._note_loss()
                self._must_resend, self._asked = True, dict.fromkeys(self._asked, False)
                for group in self._leaders:
                    self._router.forget(group)
                if not self._router.may_try_again(deadline):
                    raise self._timed_out() if self.blockers else NoLeader(error.detail) from None
                await asyncio.sleep(RETRY_DELAY_S)
        return True

    async def _find_leaders(self, claim: Claim, deadline: float) -> None:
        """A late ``deadline`` must not delay the report of an outage."""
        router, timeout_s = self._router, self._claimants.limits.timeout_ms / 1000
        for group in self._groups_of(claim):
            if router.ready_leader(group) is None:
                await router.leader_for_client(group, min(deadline, within(timeout_s)))

    async def _ask_all(
        self, claim: Claim, since: Timestamp, patience: float, deadline: float
    ) -> bool | None:
        """Ask each server until it grants. Return None if all claims have to be sent again."""
        unsent = self._route(claim)
        servers, is_current, passes = list(unsent), True, list[int]()
        poll_s = POLL_S_MIN if any(self._asked.values()) else POLL_S_MAX
        while servers:
            node, now = servers[0], within(0)
            is_urgent = now >= patience
            wait_s = (POLL_S_MIN if is_urgent else poll_s) + self._router.host.slack_s
            until = min(now + wait_s, deadline)
            request = self._request(
                node,
                unsent.pop(node, Claim()),
                since=since,
                wait_ms=left_ms(until if is_urgent else min(until, patience)),
                passes=passes,
                is_urgent=is_urgent,
            )
            grant = await self._call(node, request, deadline + self._margin_s)
            if grant.has_waited and self._waiting_since == inf:
                self._waiting_since = now
                self._claimants.metrics.begin_wait()
            if self._has_ended or self._must_resend:
                return None
            self.blockers, passes = grant.blockers, []
            if grant.is_granted:
                is_current &= grant.is_current
                servers, poll_s = servers[1:], POLL_S_MIN
                continue
            poll_s = min(2 * poll_s, POLL_S_MAX)
            passes, has_given_way = await self._look_at_blockers(patience, deadline)
            if has_given_way:
                servers, passes, poll_s = sorted({*self._leaders.values()}), [], POLL_S_MIN
            if self._has_ended:
                return None
        return is_current

    async def _call(self, node: NodeId, request: ClaimRequest, deadline: float) -> Grant:
        poll_s = max(POLL_S_MAX, request.wait_ms / 1000)
        response_due = min(deadline, within(poll_s + SILENCE_S + self._router.host.slack_s))
        grant = await self._router.rpc.call(node, ACQUIRE, request, response_due)
        if node in self._asked:
            self._asked[node] = True
        self.floor = max(self.floor, grant.floor)
        return grant

    def _request(self, node: NodeId, claim: Claim, **options: Any) -> ClaimRequest:
        groups = [group for group, leader in self._leaders.items() if leader == node]
        is_continued = self._asked.setdefault(node, False)
        return ClaimRequest(self.owner, self._statement, groups, claim, is_continued, **options)

    def _groups_of(self, claim: Claim) -> list[GroupId]:
        if claim.is_everywhere:
            return list(self._router.partitions.groups)
        return sorted(map(group_of_key, {key[:2] for key in claim.listed()}))

    def _route(self, claim: Claim) -> dict[NodeId, Claim]:
        """Return the share of each leader, in the order of asking. Raises NoLeader."""
        leaders: dict[GroupId, NodeId] = {}
        for group in self._groups_of(claim):
            if (node := self._router.ready_leader(group)) is None:
                raise NoLeader(f"no leader is known for {self._router.partitions.title_of(group)}")
            leaders[group] = node
        self._leaders |= leaders
        return claim.shares(leaders)

    # Waiting.

    async def _look_at_blockers(self, patience: float, deadline: float) -> tuple[list[int], bool]:
        """Return the blockers to pass, and True if it has given way. Raises Conflict."""
        router, blockers = self._router, self.blockers
        due = min(deadline, max(patience, within(self._grace_s)))
        statuses = await probe(router, [blocker.owner for blocker in blockers], due)
        if within(0) >= deadline:
            raise self._timed_out()
        is_urgent = within(0) >= patience
        passes = [
            blocker.owner.number
            for blocker in blockers
            if self._may_pass(blocker, statuses.get(blocker.owner.number), is_urgent=is_urgent)
        ]
        if blockers and not passes and within(0) >= self._gives_up_at:
            raise self._timed_out()
        if passes or not any(status.blockers for status in statuses.values()):
            return passes, False
        graph = await chase(router, statuses | {self.owner.number: self.status()}, due)
        if (cycle := cycle_to_break(self.owner, graph)) is None or self._has_ended:
            return [], False
        if cycle.is_kept:
            self._lose_deadlock()
        demotion = Demotion(self.owner.number, self._statement, cycle.waiter, cycle.is_kept)
        for node in self._asked:
            self._claimants.leader.demote(node, demotion)
        self.blockers = []
        return [], True

    def _may_pass(self, blocker: Blocker, status: Status | None, *, is_urgent: bool) -> bool:
        if status is None:
            return True
        if not self._yields or blocker.held_ms is None:
            return False
        return status.is_idle or (is_urgent and blocker.held_ms >= 1000 * self._grace_s)

    def _lose_deadlock(self) -> None:
        if self._deadlocked_in == self._statement:  # the winner has reached another server
            return
        self._deadlocked_in = self._statement
        self._claimants.metrics.deadlocks += 1
        if not self._yields:
            raise WaitFailed(
                "this transaction and another each wait for a lock that the other holds; try "
                "again, and lock in the same order everywhere",
                reason="deadlock",
            )
        self._note_loss()
        self.loss = "deadlock"
        log.warning("transaction %d gave up its locks to end a deadlock", self.owner.number)

    def _timed_out(self) -> WaitFailed:
        if self._yields:
            return WaitFailed(
                "too many transactions are waiting to change the same data; try again"
            )
        return WaitFailed(
            "another transaction held a lock on this data until the timeout; SHOW TRANSACTIONS "
            "tells who waits for whom (lock_waits)",
            reason="lock_timeout",
        )
