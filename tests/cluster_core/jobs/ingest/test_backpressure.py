"""Tests of the bound on bytes in flight."""

import asyncio

from cluster_core.jobs.ingest.backpressure import ByteBudget


async def test_only_a_request_of_late_known_size_may_exceed_the_bound() -> None:
    allowance, under_way, most = ByteBudget(10), [], 0

    async def work(size: int) -> None:
        nonlocal most
        await allowance.room()
        with allowance.taken(size):
            under_way.append(size)
            most = max(most, sum(under_way))
            await asyncio.sleep(0)
            under_way.remove(size)

    await asyncio.gather(*map(work, [4] * 20))
    assert most == 12


async def test_an_oversized_request_is_admitted_alone() -> None:
    allowance = ByteBudget(10)
    with allowance.taken(1):
        waiting = asyncio.ensure_future(allowance.room(99))
        await asyncio.sleep(0)
        assert not waiting.done()
    await waiting
