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
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

import msgspec

from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner

__all__ = [
    "GRACE_S",
    "QUEUED_FRACTION",
    "Cycle",
    "Decision",
    "Fail",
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


class Waiter(NamedTuple):
    """A transaction whose request is queued."""

    owner: ClaimOwner
    blockers: Sequence[Blocker]
    patience: Patience
    has_lost_deadlock: bool = False
    """Its statement has already given up locks that its client has seen. It meets the winner again
    at each further server, and that is the same deadlock."""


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
class Requeue:
    """Give way in a deadlock: queue the own claims behind the request of ``cycle.waiter``."""

    cycle: Cycle


@dataclass(frozen=True, slots=True)
class Fail:
    """Stop waiting, without the claim."""

    cause: Literal["timeout", "deadlock"]


Decision = Wait | Preempt | Requeue | Fail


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
    is_urgent = now >= patience.urgent_at
    return status.is_idle or (is_urgent and blocker.held_ms >= 1000 * patience.grace_s)


def cycle_to_break(own: ClaimOwner, statuses: Statuses) -> Cycle | None:
    """Return a cycle in which ``own`` has to give way. ``statuses`` includes its own."""

    def rank(blocker: Blocker) -> tuple[bool, tuple[int, int]]:
        """The member with the highest rank in a cycle gives way."""
        return blocker.statement == statuses[blocker.owner.number].statement, blocker.owner.age

    for is_kept in (False, True):
        own_rank, reached, waiting = (not is_kept, own.age), {own.number}, [own.number]
        while waiting:
            waiter = waiting.pop()
            for blocker in statuses[waiter].blockers:
                if (number := blocker.owner.number) not in statuses:
                    continue
                if rank(blocker) == own_rank:
                    return Cycle(waiter, is_kept)
                if number not in reached and rank(blocker) < own_rank:
                    reached.add(number)
                    waiting.append(number)
    return None
