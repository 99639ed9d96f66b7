"""Waiting policy: what a transaction does about the claims that block its request.

:func:`decide` is a pure function. ``claimant.py`` calls it whenever a leader has not granted a
request, and carries out the decision. The setting ``lock_waits`` chooses the column:

=================  =========================  ===============================================
A waiter meets     ``hold``, the default      ``yield``
=================  =========================  ===============================================
A dead holder      Preempts it                Preempts it
An idle holder     Waits                      Preempts it
Any holder, long   Fails at its deadline      Preempts it after half of its own time
A deadlock         One member fails, if its   That member queues its claims again, and goes on
                   client has seen its locks
=================  =========================  ===============================================

A holder that is preempted loses all its claims. Under ``hold`` its commit then fails, and under
``yield`` it is left with validation. A read committed transaction cannot be replayed after the
winner, so in a deadlock it always fails as under ``hold``.

Every member of a deadlock finds the cycle, and exactly one gives way. It is the youngest in the
first of these groups that has a member:

1. No client has seen its contested claim, which it queues again.
2. It has a reservation that no client has asked for, which it lets *lapse*.
3. Its contested claim is a precision lock, which the waiter *lifts*.
4. All others.

No write fails for a precision lock. A waiter also lifts that of an idle holder, and any after half
of its own time. The holder keeps its other claims. Nor does a statement wait for an idle holder
only to reserve: it lets its reservation lapse.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from math import inf
from typing import Final, Literal, NamedTuple

import msgspec

from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner

__all__ = [
    "GRACE_S",
    "QUEUED_FRACTION",
    "Cycle",
    "Decision",
    "Fail",
    "Lapse",
    "Lift",
    "Patience",
    "Preempt",
    "Requeue",
    "Status",
    "Statuses",
    "Wait",
    "Waiter",
    "cycle_to_break",
    "decide",
]

GRACE_S: Final = 0.25
"""A waiter that is out of patience leaves each holder this long. So a queue that moves is not
turned into conflicts."""
QUEUED_FRACTION: Final = 0.75
"""Under ``yield``, a statement leaves such a queue after this part of its time. A later turn could
be too late for it, and would delay the others."""


class Status(msgspec.Struct, array_like=True, frozen=True):
    """The state of a transaction, as its coordinator reports it in response to a probe."""

    statement: int
    is_idle: bool
    """Its client has not sent the next statement for a long time."""
    blockers: list[Blocker]
    may_lapse: bool = False
    """As in :class:`Waiter`."""


Statuses = Mapping[int, Status]
"""By the number of a transaction. One that is missing has ended, or cannot be reached."""


class Patience(NamedTuple):
    """The times that bound one wait. The first two are infinite under ``hold``."""

    urgent_at: float
    """From then on, the waiter preempts the holders that have had ``grace_s``."""
    leaves_queue_at: float
    """From then on, it fails if it can preempt none of its blockers."""
    deadline: float
    grace_s: float
    lifts_at: float = inf
    """From then on, it lifts precision locks."""


class Waiter(NamedTuple):
    """A transaction whose request is queued."""

    owner: ClaimOwner
    blockers: Sequence[Blocker]
    patience: Patience
    has_lost_deadlock: bool = False
    """Its statement has already given up locks that its client has seen. It meets the winner again
    at each further server, and that is the same deadlock."""
    may_lapse: bool = False
    """It holds or wants a reservation that it can do without."""


class _Contested(IntEnum):
    """The kinds of claim in a deadlock. The highest gives way, and among equals the youngest."""

    KEPT = 0
    PRECISION = 1
    LAPSING = 2
    UNSEEN = 3


class Cycle(NamedTuple):
    """A deadlock, as its member that has to give way sees it."""

    waiter: int
    """The member that waits for this one."""
    is_kept: bool
    """True if the contested claim is that of a statement that has responded."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Keep the place in the queue, and ask again."""


@dataclass(frozen=True, slots=True)
class Preempt:
    """Have the leader revoke all claims of ``holders``."""

    holders: list[int]


@dataclass(frozen=True, slots=True)
class Lift:
    """Have the leader drop the precision locks of ``holders``."""

    holders: list[int]


@dataclass(frozen=True, slots=True)
class Lapse:
    """Give up the own reservation, and keep the locks."""


@dataclass(frozen=True, slots=True)
class Requeue:
    """Give way in a deadlock: queue the own claims behind the request of ``cycle.waiter``."""

    cycle: Cycle


@dataclass(frozen=True, slots=True)
class Fail:
    """Stop waiting, without the claim."""

    cause: Literal["timeout", "deadlock"]


Decision = Wait | Preempt | Lift | Lapse | Requeue | Fail


def decide(
    waiter: Waiter, statuses: Statuses, now: float, lock_waits: Literal["yield", "hold"]
) -> Decision:
    """Return the next step of ``waiter``, given the ``statuses`` of its blockers.

    To find a deadlock, ``statuses`` must be the wait-for graph, including the waiter itself. That
    costs more probes, and can only change a decision to wait.
    """
    if now >= waiter.patience.deadline:
        return Fail("timeout")
    preempted = [
        blocker.owner.number
        for blocker in waiter.blockers
        if (status := statuses.get(blocker.owner.number)) is None
        or (lock_waits == "yield" and _must_yield(blocker, status, waiter.patience, now))
    ]
    if preempted:
        return Preempt(preempted)
    lifted = [
        blocker.owner.number
        for blocker in waiter.blockers
        if blocker.is_precision_lock and _must_lift(blocker, waiter, statuses, now)
    ]
    if lifted:
        return Lift(lifted)
    if waiter.may_lapse and any(statuses[it.owner.number].is_idle for it in waiter.blockers):
        return Lapse()
    if waiter.blockers and now >= waiter.patience.leaves_queue_at:
        return Fail("timeout")
    if waiter.owner.number not in statuses:
        return Wait()
    if next(_waiters_in_cycles(waiter.owner, _Contested.LAPSING, statuses), None) is not None:
        return Lapse()
    if (cycle := cycle_to_break(waiter.owner, statuses)) is None:
        return Wait()
    may_lose_locks = lock_waits == "yield" and not waiter.owner.relies_on_locks
    if cycle.is_kept and not (may_lose_locks or waiter.has_lost_deadlock):
        return Fail("deadlock")
    return Requeue(cycle)


def _must_yield(blocker: Blocker, status: Status, patience: Patience, now: float) -> bool:
    if blocker.held_ms is None:  # it holds nothing here, and is only ahead in the queue
        return False
    if blocker.is_precision_lock:
        return False
    is_urgent = now >= patience.urgent_at
    return status.is_idle or (is_urgent and blocker.held_ms >= 1000 * patience.grace_s)


def _must_lift(blocker: Blocker, waiter: Waiter, statuses: Statuses, now: float) -> bool:
    if now >= waiter.patience.lifts_at or statuses[blocker.owner.number].is_idle:
        return True
    return waiter.owner.number in _waiters_in_cycles(blocker.owner, _Contested.PRECISION, statuses)


def cycle_to_break(own: ClaimOwner, statuses: Statuses) -> Cycle | None:
    """Return a cycle in which ``own`` has to give way. ``statuses`` includes its own."""
    for contested in (_Contested.UNSEEN, _Contested.KEPT):
        for waiter in _waiters_in_cycles(own, contested, statuses):
            return Cycle(waiter, contested is _Contested.KEPT)
    return None


def _waiters_in_cycles(
    holder: ClaimOwner, contested: _Contested, statuses: Statuses
) -> Iterator[int]:
    """Yield who waits for such a claim of ``holder``, in a cycle where that has to give way."""

    def rank(blocker: Blocker) -> tuple[_Contested, tuple[int, int]]:
        if blocker.is_precision_lock:
            return _Contested.PRECISION, blocker.owner.age
        status = statuses[blocker.owner.number]
        if blocker.statement == status.statement:
            return _Contested.UNSEEN, blocker.owner.age
        return _Contested.LAPSING if status.may_lapse else _Contested.KEPT, blocker.owner.age

    highest, reached, waiting = (contested, holder.age), {holder.number}, [holder.number]
    while waiting:
        waiter = waiting.pop()
        for blocker in statuses[waiter].blockers:
            if (number := blocker.owner.number) not in statuses:
                continue
            if rank(blocker) == highest:
                yield waiter
            elif number not in reached and rank(blocker) < highest:
                reached.add(number)
                waiting.append(number)
