"""Pacing of the cache's background work, which shares the event loop with requests."""

from __future__ import annotations

import asyncio
from typing import Final

from cluster_core.columns.arrays import Spend

__all__ = ["rest", "resting"]

REST_SHARE: Final = 0.5
REST_S_MAX: Final = 0.005
REST_TURNS: Final = 24
_WORK_PER_REST: Final = 1_000


async def rest(began: float) -> float:
    """Let other tasks run for up to a share of the time since ``began``. Return the time then.

    A request needs a dozen turns of the event loop, and would otherwise wait for a page in each.
    On an idle server the turns take almost no time.
    """
    loop = asyncio.get_running_loop()
    await asyncio.sleep(0)  # the loop's clock advances only between turns
    until = loop.time() + min(REST_SHARE * (loop.time() - began), REST_S_MAX)
    for _ in range(REST_TURNS):
        await asyncio.sleep(0)
        if loop.time() >= until:
            break
    return loop.time()


def resting() -> Spend:
    """Return a :data:`Spend` for background work, which rests after about a millisecond of it."""
    began, done = asyncio.get_running_loop().time(), 0

    async def spend(work: int) -> None:
        nonlocal began, done
        if (done := done + work) >= _WORK_PER_REST:
            began, done = await rest(began), 0

    return spend
