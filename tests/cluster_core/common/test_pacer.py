"""Tests the pacing of bulk work, on a simulated loop in which work takes virtual time."""

import asyncio

import pytest

from cluster_core.common.scheduling.pacer import (
    REQUESTS_MIN,
    REST_S_MAX,
    SHARE,
    STEP_S_MAX,
    WINDOW_S,
    Pacer,
    paced_until,
)
from tests.simulation.harness.loop import SimLoop

STEP_S = 0.01
BUSY = 500


async def step(pacer, until=None, step_s=STEP_S):
    async with pacer.step("batches", until, 4 * SHARE):
        asyncio.get_running_loop().work(step_s)


def duration_of(scenario, reads=BUSY):
    async def main():
        pacer, now = Pacer(), asyncio.get_running_loop().time
        for count in (100, 100 + reads):
            pacer.note_requests("peer", count)
        await scenario(pacer, began := now())
        return pytest.approx(now() - began, abs=STEP_S / 2)

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        return runner.run(main())


@pytest.mark.parametrize(
    ("reads", "quiet_s", "rests"),
    [(BUSY, 0, 4), (REQUESTS_MIN - 1, 0, 0), (99, WINDOW_S + 1, 0)],
)
def test_concurrent_steps_rest_in_turn_only_while_there_are_requests(reads, quiet_s, rests):
    async def scenario(pacer, _):
        await asyncio.sleep(quiet_s)
        await asyncio.gather(*(step(pacer) for _ in range(5)))

    assert duration_of(scenario, reads) == quiet_s + (5 + 3 * rests) * STEP_S


@pytest.mark.parametrize(("until_s", "began_s"), [(0.7, 0.7), (9, 0.6 + REST_S_MAX)])
def test_a_wait_is_bounded(until_s, began_s):
    async def scenario(pacer, now):
        await step(pacer, step_s=0.6)
        await step(pacer, now + until_s)

    assert duration_of(scenario) == began_s + STEP_S


@pytest.mark.parametrize("turns", range(6))
def test_a_cancelled_step_holds_up_no_other(turns):
    async def scenario(pacer, _):
        cancelled = asyncio.create_task(step(pacer, step_s=0))
        for _ in range(turns):
            await asyncio.sleep(0)
        cancelled.cancel()
        await step(pacer)

    assert duration_of(scenario) == STEP_S


async def slices(pacer, work, count, **shares):
    for _ in range(count):
        asyncio.get_running_loop().work(STEP_S)
        await pacer.rest(work, STEP_S, **shares)


@pytest.mark.parametrize(
    ("reads", "shares", "share"),
    [
        (0, {}, 1),
        (20, {}, 0.8),
        (50, {}, 0.5),
        (20, {"ceiling": 0.2, "floor": 0.05}, 0.2),
        (BUSY, {}, SHARE),
        (0, {"ceiling": 0.5}, 0.5),
        (BUSY, {"ceiling": 0.1}, 0.1),
        (BUSY, {"ceiling": 0.5, "floor": 0.5}, 0.5),
    ],
)
def test_a_task_gets_its_share(reads, shares, share):
    async def scenario(pacer, _):
        await slices(pacer, "backups", 10, **shares)
        assert pacer.ran_s["backups"] == pytest.approx(10 * STEP_S)
        assert pacer.waited_s["backups"] == pytest.approx(10 * STEP_S * (1 / share - 1))

    assert duration_of(scenario, reads) == 10 * STEP_S / share


@pytest.mark.parametrize(
    ("request_s", "pause_s", "share"),
    [(0.002, 0.2, 0.9), (0.1, 0.3, 0.7), (0.002, 0, SHARE), (0.45, 0, SHARE), (5, 0, 1)],
)
def test_the_share_is_what_a_client_leaves_idle(request_s, pause_s, share):
    async def scenario(pacer, began):
        while asyncio.get_running_loop().time() < began + 3 * WINDOW_S:
            await asyncio.sleep(pause_s + request_s)
            pacer.requests += 1
            pacer.note_duration(request_s)
            pacer.note_requests("self", pacer.requests)
        assert pacer.share == pytest.approx(share, abs=0.02)

    duration_of(scenario, reads=0)


def test_all_kinds_share_one_budget():
    async def scenario(pacer, _):
        await asyncio.gather(*(slices(pacer, it, 10) for it in ("backups", "cache_builds")))

    assert duration_of(scenario) == 20 * STEP_S / SHARE


def test_the_tasks_of_a_kind_share_its_ceiling():
    async def scenario(pacer, _):
        await asyncio.gather(*(slices(pacer, "backups", 5, ceiling=0.1) for _ in range(3)))

    assert duration_of(scenario, 0) == 15 * STEP_S / 0.1


def test_a_floor_holds_beside_many_tasks():
    async def scenario(pacer, began):
        others = [asyncio.create_task(slices(pacer, "backups", 99)) for _ in range(5)]
        await slices(pacer, "garbage_collection", 10, floor=0.1)
        assert asyncio.get_running_loop().time() - began < 1.2 * 10 * STEP_S / 0.1
        for task in others:
            task.cancel()

    duration_of(scenario)


def test_work_on_its_floor_leaves_the_budget_to_the_rest():
    async def scenario(pacer, began):
        other = asyncio.create_task(slices(pacer, "cache_builds", 999, floor=0.4))
        for _ in range(10):
            await step(pacer)
        assert asyncio.get_running_loop().time() - began < 10 * STEP_S / SHARE * 1.5
        other.cancel()

    duration_of(scenario)


def test_each_job_has_its_own_ceiling():
    async def scenario(pacer, began):
        await asyncio.gather(*(slices(pacer, "backups", 10, ceiling=0.1, job=it) for it in "ab"))
        assert asyncio.get_running_loop().time() - began < 1.2 * 10 * STEP_S / 0.1

    duration_of(scenario, reads=0)


def test_a_blocked_step_loses_its_turn():
    async def blocked(pacer):
        async with pacer.step("batches"):
            await asyncio.Event().wait()

    async def scenario(pacer, _):
        task = asyncio.create_task(blocked(pacer))
        await asyncio.sleep(0)
        await step(pacer)
        task.cancel()

    assert duration_of(scenario) == STEP_S_MAX + STEP_S


async def test_only_a_request_with_time_to_spare_is_paced():
    now = asyncio.get_running_loop().time()
    assert paced_until(now + 9) < now
    assert now + 7 < paced_until(now + 30) < now + 15
