"""Tests the scheduler's invariants, on a simulated loop in which work takes virtual time."""

import asyncio
from collections import Counter
from random import Random

import pytest

from cluster_core.common.resources.tenants import Owner, Tenant, owned_by
from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.scheduler import Request, Scheduler, give_way, lose_priority
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.scheduling.turnstile import Turnstile
from tests.simulation.harness.loop import SimLoop

SLICE_S = 0.002


class Load:
    """Long tasks and short requests, which record their slices."""

    def __init__(self):
        self.loop, self.random = asyncio.get_running_loop(), Random(0)
        self.slices, self.tasks = [], []

    def start(self, work):
        self.tasks.append(task := asyncio.create_task(work))
        return task

    async def long(self, name, database="neo4j", slice_s=SLICE_S):
        with owned_by(Owner(Tenant(database))), Request():
            while True:
                self.loop.work(slice_s)
                self.slices.append(name)
                await give_way()

    async def read(self, trip_s=0.001):
        """Return the number of long slices that a request of 14 turns and two round trips met."""
        before = len(self.slices)
        with Request():
            for turn in range(14):
                self.loop.work(0.0001)
                await asyncio.sleep(trip_s * self.random.random() if turn % 7 == 3 else 0)
        return len(self.slices) - before

    async def read_in_a_crowd(self):
        with Request():
            await scheduler.scheduler().turnstile.enter()
            self.loop.work(0.001)
        return len(self.slices)

    async def reads(self, trip_s):
        while True:
            await self.read(trip_s)


def run(check, *arguments):
    async def main():
        await check(Load(), *arguments)

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        runner.run(main())


async def short_reads_meet_at_most_two_slices(load):
    for name in "abc":
        load.start(load.long(name))
    for _ in range(20):
        await asyncio.sleep(load.random.uniform(0.04, 0.05))
        assert await load.read() <= 2


async def long_work_keeps_its_share(load, readers=1, trip_s=0.002):
    load.start(load.long("a"))
    for _ in range(readers):
        load.start(load.reads(trip_s))
    await asyncio.sleep(1)
    assert 0.4 < len(load.slices) * SLICE_S < 0.7


async def cancelled_waiters_hold_up_nobody(load):
    load.start(load.long("a"))
    for turns in range(30):
        other = load.start(load.long("b"))
        for _ in range(turns):
            await asyncio.sleep(0)
        other.cancel()
        load.slices.clear()
        await asyncio.sleep(0.02)
        assert load.slices.count("a") >= 8


async def databases_share_equally_and_their_tasks_take_turns(load):
    for name in "abc":
        load.start(load.long(name, "north"))
    load.start(load.long("s", "south"))
    await asyncio.sleep(0.1)
    load.slices.clear()
    await asyncio.sleep(0.5)
    assert Counter(load.slices[:120]) == {"s": 60, "a": 20, "b": 20, "c": 20}


async def a_low_estimate_does_not_lengthen_later_slices(load):
    time_slice, lengths = TimeSlice(100), []
    for _ in range(200):
        load.loop.work(0.0007)
        await time_slice.spend(1)
        lengths.append(time_slice.work + 1)
    assert max(lengths[100:]) == 3


async def a_commit_does_not_queue_behind_reports(load):
    for name in range(30):
        load.start(load.long(name))
    await asyncio.sleep(0.5)
    load.slices.clear()
    for _ in range(10):
        await give_way(scheduler.LOCK_HOLDERS)
        load.loop.work(SLICE_S)
    assert len(load.slices) <= 20


async def first_slices_do_not_add_up(load):
    async def request():
        with Request():
            await give_way()
            load.loop.work(SLICE_S)

    requests = asyncio.gather(*(request() for _ in range(100)))
    while not requests.done():
        before = load.loop.time()
        await asyncio.sleep(0)
        assert load.loop.time() - before < 0.05


async def a_blocked_request_does_not_hold_up_its_blocker(load):
    load.start(load.long("a"))
    await asyncio.sleep(0.1)
    with Request():
        lose_priority()
        load.slices.clear()
        await asyncio.sleep(0.02)
    assert len(load.slices) >= 9


async def a_crowd_meets_at_most_two_slices(load):
    load.start(load.long("a"))
    for _ in range(10):
        await asyncio.sleep(0.01)  # too short to earn the credit for a crowd
        slices = await asyncio.gather(*(load.read_in_a_crowd() for _ in range(16)))
        assert slices[-1] - slices[0] <= 2


async def long_work_keeps_its_share_beside_an_endless_crowd(load):
    async def reads():
        while True:
            await load.read_in_a_crowd()

    load.start(load.long("a"))
    for _ in range(32):
        load.start(reads())
    await asyncio.sleep(1)
    assert 0.4 < len(load.slices) * SLICE_S < 0.7


@pytest.mark.parametrize(
    "check",
    [
        a_crowd_meets_at_most_two_slices,
        long_work_keeps_its_share_beside_an_endless_crowd,
        short_reads_meet_at_most_two_slices,
        cancelled_waiters_hold_up_nobody,
        databases_share_equally_and_their_tasks_take_turns,
        first_slices_do_not_add_up,
        a_commit_does_not_queue_behind_reports,
        a_low_estimate_does_not_lengthen_later_slices,
        a_blocked_request_does_not_hold_up_its_blocker,
    ],
)
def test_invariant(check):
    run(check)


@pytest.mark.parametrize(("readers", "trip_s"), [(1, 0.002), (8, 0.002), (8, 0), (100, 0.001)])
def test_long_work_keeps_its_share_of_a_saturated_loop(readers, trip_s):
    run(long_work_keeps_its_share, readers, trip_s)


def stops_at_a_cancelled_waiter(self, following=Scheduler._next_waiter):
    waiter = following(self)
    return None if waiter is None or waiter.cancelled() else waiter


MUTANTS = {
    "bare yield": (
        Scheduler,
        "_wait",
        lambda *_: asyncio.sleep(0),
        short_reads_meet_at_most_two_slices,
    ),
    "no demotion": (scheduler, "SHORT_YIELDS", 10**9, short_reads_meet_at_most_two_slices),
    "unlimited credit": (
        Scheduler,
        "_charge",
        lambda self: self.__dict__.update(_charged_at=self.steady_s()),
        long_work_keeps_its_share,
    ),
    "a cancelled waiter keeps its turn": (
        Scheduler,
        "_next_waiter",
        stops_at_a_cancelled_waiter,
        cancelled_waiters_hold_up_nobody,
    ),
    "no rest for a crowd": (Turnstile, "has_waiters", False, a_crowd_meets_at_most_two_slices),
    "no budget for a turn": (scheduler, "TURN_WORK", 10**9, first_slices_do_not_add_up),
}


@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutant_is_detected(monkeypatch, name):
    *patch, check = MUTANTS[name]
    monkeypatch.setattr(*patch)
    with pytest.raises(AssertionError):
        run(check)
