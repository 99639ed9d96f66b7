"""Tests of when a time slice yields to the event loop."""

import asyncio
from collections.abc import Awaitable

from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice, in_slices


async def yields(step: Awaitable[None]) -> bool:
    ran: list[bool] = []
    asyncio.get_running_loop().call_soon(ran.append, True)
    await step
    return bool(ran)


async def test_a_slice_yields_when_used_up_and_does_not_carry_work_over() -> None:
    scheduler().steady_s = lambda: 0.0
    time_slice = TimeSlice(10)
    yielded = [await yields(time_slice.spend(work)) for work in (9, 1, 25, 9, 1)]
    assert yielded == [False, True, True, False, True]


async def test_work_can_be_counted_without_awaiting() -> None:
    time_slice = TimeSlice(10)
    assert not await yields(time_slice.yield_if_used_up())
    time_slice.work += 10
    assert time_slice.is_used_up
    assert await yields(time_slice.yield_if_used_up())
    assert time_slice.work == 0


async def test_slices_yield_between_chunks_but_not_before_the_first_or_after_the_last() -> None:
    steps = []
    loop = asyncio.get_running_loop()
    loop.call_soon(steps.append, "turn")
    async for chunk in in_slices(range(5), 2):
        steps.append(chunk)
        if len(steps) > 1:
            loop.call_soon(steps.append, "turn")
    assert steps == [[0, 1], "turn", [2, 3], "turn", [4]]
