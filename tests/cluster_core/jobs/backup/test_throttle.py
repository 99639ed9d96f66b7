"""Tests of the CPU throttle, with a fake clock."""

from __future__ import annotations

import asyncio

import pytest

from cluster_core.jobs.backup.throttle import Throttle


@pytest.mark.parametrize("share", [0.05, 0.2, 1.0])
@pytest.mark.parametrize("turn_s", [0.0001, 0.002, 0.01])
async def test_concurrent_workers_share_one_time_budget(
    monkeypatch: pytest.MonkeyPatch, share: float, turn_s: float
) -> None:
    now, sleep = [0.0], asyncio.sleep

    async def rest(seconds: float) -> None:
        now[0] += seconds
        await sleep(0)

    async def work(pace: Throttle) -> None:
        for _ in range(100):
            async with pace.turn(share):
                now[0] += turn_s

    monkeypatch.setattr(asyncio, "sleep", rest)
    pace = Throttle(lambda: now[0])
    await asyncio.gather(work(pace), work(pace), work(pace))
    assert 300 * turn_s / now[0] == pytest.approx(share, rel=0.02)
