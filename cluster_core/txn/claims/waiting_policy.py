"""Waiting policy: what a transaction does about the claims that block its request.

:func:`decide` is a pure function. ``claimant.py`` calls it whenever a leader has not granted a
request, and carries out the decision. The setting ``lock_waits`` chooses the column:

=================  ===============================================  =========================
A waiter meets     ``yield``                                        ``hold``
=================  ===============================================  =========================
A dead holder      Preempts it                                      Preempts it
An idle holder     Preempts it                                      Waits
Any holder, long   Preempts it after half of its own time           Fails at its deadline
A deadlock         One member queues its claims again, and goes on  That member fails, if its
                                                                    client has seen its locks
=================  ===============================================  =========================

A holder that is preempted loses all its claims, and is left with validation. A read committed
transaction cannot be replayed after the winner, so in a deadlock it always fails as under ``hold``.

Every member of a deadlock finds the cycle, and exactly one gives way: the youngest of those whose
contested claim no client has seen, or else the youngest of all.

No write fails for a precision lock, which no client has asked for. Under either setting, a waiter
*lifts* it after half of its own time, or to end a deadlock that has no unseen claim. Under
``yield`` it also lifts that of an idle holder. The holder keeps its other claims.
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


class _Contested(IntEnum):
    """The kinds of claim in a deadlock. The highest gives way, and among equals the youngest."""

    KEPT = 0
    PRECISION = 1
    UNSEEN = 2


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
class Requeue:
    """Give way in a deadlock: queue the own claims behind the request of ``cycle.waiter``."""

    cycle: Cycle


@dataclass(frozen=True, slots=True)
class Fail:
    """Stop waiting, without the claim."""

    cause: Literal["timeout", "deadlock"]


Decision = Wait | Preempt | Lift | Requeue | Fail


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
        if blocker.is_precision_lock
        and _must_lift(blocker, waiter, statuses, now, yields=lock_waits == "yield")
    ]
    if lifted:
        return Lift(lifted)
    if waiter.blockers and now >= waiter.patience.leaves_queue_at:
        return Fail("timeout")
    has_graph = waiter.owner.number in statuses
    if not has_graph or (cycle := cycle_to_break(waiter.owner, statuses)) is None:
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


def _must_lift(
    blocker: Blocker, waiter: Waiter, statuses: Statuses, now: float, *, yields: bool
) -> bool:
    if now >= waiter.patience.lifts_at or (yields and statuses[blocker.owner.number].is_idle):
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
        is_unseen = blocker.statement == statuses[blocker.owner.number].statement
        return _Contested.UNSEEN if is_unseen else _Contested.KEPT, blocker.owner.age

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
