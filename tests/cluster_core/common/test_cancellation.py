"""Tests cancel scopes and shared timers."""

import asyncio
from functools import partial
from math import inf

import pytest

from cluster_core.common.scheduling.cancellation import CancelScope, Timeout, Timers


class StoppedError(Exception):
    pass


async def wait_in(scope):
    with scope:
        await asyncio.Event().wait()


async def test_a_cancelled_scope_raises_its_error_and_can_be_used_again():
    scope, loop = CancelScope(StoppedError), asyncio.get_running_loop()
    for _ in range(2):
        loop.call_soon(scope.cancel)
        loop.call_soon(scope.cancel)
        with pytest.raises(StoppedError):
            await wait_in(scope)
        assert asyncio.current_task().cancelling() == 0


async def test_a_cancellation_does_not_outlive_its_block():
    scope = CancelScope(StoppedError)
    with scope:
        scope.cancel()
    scope.cancel()
    with scope:
        await asyncio.sleep(0)
        await asyncio.sleep(0)
    assert asyncio.current_task().cancelling() == 0


async def test_a_cancellation_of_the_task_wins_over_that_of_the_scope():
    scope = CancelScope(StoppedError)
    task = asyncio.ensure_future(wait_in(scope))
    await asyncio.sleep(0)
    scope.cancel()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_suspended_timeout_ends_its_block_at_the_next_deadline():
    loop, steps = asyncio.get_running_loop(), []
    timeout = Timeout(Timers(), loop.time(), StoppedError)

    async def block():
        async with timeout:
            timeout.reschedule(inf)
            await asyncio.sleep(0.005)
            steps.append("survived")
            timeout.reschedule(loop.time())
            await asyncio.Event().wait()

    with pytest.raises(StoppedError):
        await block()
    assert steps == ["survived"]


async def test_timers_call_only_what_is_due_and_not_cleared():
    timers, now, calls = Timers(), asyncio.get_running_loop().time(), []
    late, cleared, moved = (partial(calls.append, name) for name in ("late", "cleared", "moved"))
    done = asyncio.Event()
    timers.set(late, now + 3_600)
    timers.set(partial(timers.clear, cleared), now)
    timers.set(cleared, now)
    timers.set(moved, now)
    timers.set(moved, now + 0.002)
    timers.set(done.set, now + 0.004)
    await done.wait()
    assert calls == ["moved"]


async def test_later_deadlines_share_the_timer_of_an_earlier_one(monkeypatch):
    loop, timers, started = asyncio.get_running_loop(), Timers(), []
    monkeypatch.setattr(timers, "_fire_at", partial(noting, started, timers._fire_at))
    for step in range(100):
        timers.set(print, loop.time() + 3_600 + step)
        timers.clear(print)
    assert len(started) == 1


def noting(calls, function, argument):
    calls.append(argument)
    function(argument)
