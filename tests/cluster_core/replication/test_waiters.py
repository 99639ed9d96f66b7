"""Tests of wait lists: waking waiters, and pruning cancelled ones."""

import pytest

from cluster_core.errors import NoLeader
from cluster_core.replication.waiters import PRUNE_MIN, Waiters


async def test_a_waiter_is_woken_when_its_index_is_reached() -> None:
    waiters: Waiters[str] = Waiters()
    early, late = waiters.wait(3), waiters.wait(4)
    waiters.tell("three", up_to=3)
    assert (early.result(), late.done(), len(waiters)) == ("three", False, 1)
    waiters.tell("five", up_to=5)
    assert (late.result(), len(waiters)) == ("five", 0)


async def test_waiters_can_be_failed() -> None:
    waiters: Waiters[None] = Waiters()
    waiting = waiters.wait()
    waiters.fail(NoLeader("gone"))
    with pytest.raises(NoLeader):
        waiting.result()
    assert not waiters


async def test_cancelled_waiters_are_dropped_as_others_arrive() -> None:
    waiters: Waiters[None] = Waiters()
    patient = waiters.wait(1)
    for _ in range(10 * PRUNE_MIN):
        waiters.wait(1).cancel()
    assert len(waiters) <= 2 * PRUNE_MIN
    waiters.tell(None, up_to=1)
    assert patient.done()


async def test_a_cancelled_waiter_is_not_woken() -> None:
    waiters: Waiters[None] = Waiters()
    waiters.wait().cancel()
    waiters.tell(None)
    assert not waiters
