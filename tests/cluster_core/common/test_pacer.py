"""Tests the pacing of bulk work, on a simulated loop in which work takes virtual time."""

from __future__ import annotations

import asyncio

import pytest

from cluster_core.common.scheduling.pacer import (
    BACKGROUND_REST,
    READS_MIN,
    REST_S_MAX,
    STEP_S_MAX,
    WINDOW_S,
    Pacer,
    paced_until,
)
from tests.simulation.harness.loop import SimLoop

STEP_S = 0.01


async def step(pacer, until=None, step_s=STEP_S):
    async with pacer.step(3, until):
        asyncio.get_running_loop().work(step_s)


def duration_of(scenario, reads=READS_MIN):
    async def main():
        pacer, now = Pacer(), asyncio.get_running_loop().time
        for _ in range(reads):
            pacer.note_read()
        await scenario(pacer, began := now())
        return pytest.approx(now() - began, abs=STEP_S / 2)

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        return runner.run(main())


@pytest.mark.parametrize(
    ("reads", "quiet_s", "rests"), [(READS_MIN, 0, 4), (READS_MIN - 1, 0, 0), (99, WINDOW_S + 1, 0)]
)
def test_concurrent_steps_rest_in_turn_only_while_clients_read(reads, quiet_s, rests):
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


@pytest.mark.parametrize(("reads", "rests"), [(READS_MIN, BACKGROUND_REST), (0, 0)])
def test_a_background_task_rests_only_while_clients_read(reads, rests):
    async def scenario(pacer, began):
        asyncio.get_running_loop().work(STEP_S)
        await asyncio.sleep(pacer.rest_s(began))

    assert duration_of(scenario, reads) == (1 + rests) * STEP_S


def test_a_blocked_step_loses_its_turn():
    async def blocked(pacer):
        async with pacer.step(3):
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
