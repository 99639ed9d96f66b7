"""Tests of periodic timers, in virtual time."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest

from cluster_core.common.scheduling.deadlines import EXPIRY_S, Alarm, Expiry, Ticker
from tests.simulation.harness.loop import SimLoop


def run(scenario: Coroutine[Any, Any, None]) -> None:
    with asyncio.Runner(loop_factory=SimLoop) as runner:
        runner.run(scenario)


def test_tickers_that_start_together_stay_aligned() -> None:
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        seen: dict[float, list[float]] = {0.1: [], 0.2: [], 0.5: []}

        async def look(every_s: float) -> None:
            looks = Ticker(every_s)
            while True:
                await looks.next()
                seen[every_s].append(round(clock(), 6))

        began = clock()
        tasks = [asyncio.ensure_future(look(every_s)) for every_s in seen]
        await asyncio.sleep(10.05)
        for task in tasks:
            task.cancel()
        assert {every_s: len(moments) for every_s, moments in seen.items()} == {
            0.1: 100,
            0.2: 50,
            0.5: 20,
        }
        assert set(seen[0.1]).issuperset(seen[0.2] + seen[0.5])
        assert seen[0.1][0] == pytest.approx(began + 0.1)

    run(scenario())


def test_missed_ticks_are_skipped() -> None:
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        looks, began = Ticker(0.1), clock()
        await asyncio.sleep(0.75)
        await looks.next()
        assert clock() == pytest.approx(began + 0.8)
        await looks.next()
        assert clock() == pytest.approx(began + 0.9)

    run(scenario())


def test_an_early_timer_does_not_tick_twice() -> None:
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        looks, began = Ticker(0.1), clock()
        await asyncio.sleep(0.0999)
        await looks.next()
        assert clock() == pytest.approx(began + 0.2)

    run(scenario())


def test_an_alarm_rings_once_for_the_earliest_deadline() -> None:
    async def scenario() -> None:
        clock, rings = asyncio.get_running_loop().time, []
        alarm, began = Alarm(lambda: rings.append(clock())), clock()
        for wait_s in (5.0, 0.1, 0.2):
            alarm.set(began + wait_s)
        await asyncio.sleep(10)
        assert rings == [pytest.approx(began + 0.1 + EXPIRY_S)]

    run(scenario())


def test_deadlines_in_the_past_do_not_postpone_an_alarm() -> None:
    async def scenario() -> None:
        clock, rings = asyncio.get_running_loop().time, []
        alarm, began = Alarm(lambda: rings.append(clock())), clock()
        for _ in range(10):
            alarm.set(began - 1)
            await asyncio.sleep(0.6 * EXPIRY_S)
        assert rings[:1] == [pytest.approx(began + EXPIRY_S)]

    run(scenario())


def test_each_future_expires_at_its_own_deadline_unless_it_is_done() -> None:
    async def scenario() -> None:
        loop, expiry = asyncio.get_running_loop(), Expiry(TimeoutError)
        for _ in range(2):  # it begins again after it had nothing to watch
            began = loop.time()
            late, early, done = (
                expiry.watch(loop.create_future(), began + wait_s) for wait_s in (1.0, 0.1, 0.1)
            )
            done.set_result("in time")
            for future, wait_s in ((early, 0.1), (late, 1.0)):
                with pytest.raises(TimeoutError):
                    await future
                assert began + wait_s <= loop.time() < began + wait_s + 2 * EXPIRY_S
            assert done.result() == "in time"

    run(scenario())


async def test_a_shared_future_may_complete_in_the_turn_in_which_its_waiter_expires():
    loop, errors = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(context))
    shared = loop.create_future()

    def late():
        shared.set_result(True)
        return TimeoutError()

    expiry = Expiry(late)
    hasty, patient = expiry.watch_shared(shared, 0), expiry.watch_shared(shared, loop.time() + 600)
    with pytest.raises(TimeoutError):
        await hasty
    assert await patient is True
    assert not errors
