"""Tests of the waiting policy: each decision, and which member of a deadlock gives way."""

from itertools import permutations, product
from math import inf

import pytest

from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner
from cluster_core.txn.claims.waiting_policy import (
    Cycle,
    Fail,
    Patience,
    Preempt,
    Requeue,
    Status,
    Wait,
    Waiter,
    cycle_to_break,
    decide,
)

STATEMENT = 2
"""The current statement of every transaction."""
PATIENCE = {
    "yield": Patience(urgent_at=10, leaves_queue_at=15, deadline=20, grace_s=0.25),
    "hold": Patience(urgent_at=inf, leaves_queue_at=inf, deadline=20, grace_s=0.25),
}
BUSY, IDLE = Status(STATEMENT, False, []), Status(STATEMENT, True, [])


def owner(number):
    """A lower number is older."""
    return ClaimOwner(number, "server", number)


def graph(waits_for, unseen=()):
    """The contested claims of ``unseen`` are those of statements that have not responded."""

    def blocker(number):
        return Blocker(owner(number), STATEMENT if number in unseen else 0, 1_000)

    return {
        number: Status(STATEMENT, False, list(map(blocker, blockers)))
        for number, blockers in waits_for.items()
    }


def giving_way(statuses):
    cycles = {number: cycle_to_break(owner(number), statuses) for number in statuses}
    return {number: cycle for number, cycle in cycles.items() if cycle is not None}


@pytest.mark.parametrize(
    ("status", "held_ms", "now", "under_yield", "under_hold"),
    [
        pytest.param(BUSY, 9_000, 9, Wait(), Wait(), id="a busy holder"),
        pytest.param(None, 0, 0, Preempt([1]), Preempt([1]), id="a dead holder"),
        pytest.param(None, None, 0, Preempt([1]), Preempt([1]), id="a dead waiter"),
        pytest.param(IDLE, 0, 0, Preempt([1]), Wait(), id="an idle holder"),
        pytest.param(BUSY, 250, 10, Preempt([1]), Wait(), id="out of patience"),
        pytest.param(BUSY, 249, 10, Wait(), Wait(), id="a holder within its grace"),
        pytest.param(BUSY, None, 10, Wait(), Wait(), id="a waiter ahead"),
        pytest.param(BUSY, 249, 15, Fail("timeout"), Wait(), id="a long queue"),
        pytest.param(BUSY, 250, 15, Preempt([1]), Wait(), id="a late turn"),
        pytest.param(None, 0, 20, Fail("timeout"), Fail("timeout"), id="the deadline"),
    ],
)
def test_a_waiter_meets(status, held_ms, now, under_yield, under_hold):
    statuses = {} if status is None else {1: status}
    for lock_waits, expected in (("yield", under_yield), ("hold", under_hold)):
        waiter = Waiter(owner(2), [Blocker(owner(1), 0, held_ms)], PATIENCE[lock_waits])
        assert decide(waiter, statuses, now, lock_waits) == expected


def test_a_request_that_is_granted_and_only_waits_for_intents_does_not_leave():
    assert decide(Waiter(owner(1), [], PATIENCE["yield"]), {}, 15, "yield") == Wait()


@pytest.mark.parametrize(
    ("lock_waits", "unseen", "has_lost_deadlock", "expected"),
    [
        ("yield", (), False, Requeue(Cycle(1, is_kept=True))),
        ("hold", (), False, Fail("deadlock")),
        ("hold", (), True, Requeue(Cycle(1, is_kept=True))),
        ("hold", (2,), False, Requeue(Cycle(1, is_kept=False))),
        ("hold", (1,), False, Wait()),
    ],
)
def test_the_younger_member_of_a_deadlock(lock_waits, unseen, has_lost_deadlock, expected):
    statuses = graph({1: [2], 2: [1]}, unseen)
    waiter = Waiter(owner(2), statuses[2].blockers, PATIENCE[lock_waits], has_lost_deadlock)
    assert decide(waiter, statuses, 0, lock_waits) == expected


@pytest.mark.parametrize("size", [2, 3, 4])
def test_only_the_youngest_of_a_ring_gives_way_and_first_one_whose_claim_is_unseen(size):
    for ring, hidden in product(permutations(range(size)), product((False, True), repeat=size)):
        unseen = [number for number in ring if hidden[number]]
        statuses = graph({ring[at - 1]: [ring[at]] for at in range(size)}, unseen)
        loser = max(unseen or ring)
        waiter = ring[ring.index(loser) - 1]
        assert giving_way(statuses) == {loser: Cycle(waiter, is_kept=not unseen)}


@pytest.mark.parametrize(
    ("waits_for", "losers"),
    [
        pytest.param({3: [2], 2: [1], 1: []}, [], id="a chain"),
        pytest.param({4: [2, 3], 2: [1], 3: [1], 1: []}, [], id="a diamond"),
        pytest.param({3: [2], 2: [1]}, [], id="a member has ended"),
        pytest.param({1: [2], 2: [1], 3: [1]}, [2], id="a younger waiter outside the cycle"),
        pytest.param({1: [2, 3], 2: [1], 3: [1]}, [2, 3], id="two cycles share the oldest"),
        pytest.param({3: [1, 2], 1: [3], 2: [3]}, [3], id="two cycles share the youngest"),
    ],
)
def test_only_a_cycle_has_a_loser(waits_for, losers):
    assert sorted(giving_way(graph(waits_for))) == losers
