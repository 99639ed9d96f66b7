"""Stepwise execution: runs an algorithm in a thread, one short slice at a time.

The event loop submits each slice, so a cancelled statement stops its algorithm by submitting no
more. All algorithms of a process share one thread, and take turns in it. numpy and scipy's sparse
matrices release the interpreter lock; a step in Python holds it for no more than a slice.
"""

import asyncio
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from typing import Final, cast

from cluster_core.common.scheduling.scheduler import give_way, lose_priority, scheduler

__all__ = ["STEP_ITEMS", "Steps", "array_work", "run_steps"]


type Steps[T] = Generator[int, None, T]
"""A computation that yields the work of each step, in microseconds, and returns its result."""

STEP_ITEMS: Final = 1 << 17
"""Work that can be divided handles about this many edges in one step."""

_SLICE_WORK: Final = 4_000
_THREAD: Final = ThreadPoolExecutor(1, "algorithms")


def array_work(items: int) -> int:
    """Return the work of a step that makes a few passes over arrays of this length."""
    return 50 + items // 100


async def run_steps[T](steps: Steps[T]) -> T:
    """The thread competes for the interpreter lock, so its slices give way like any others."""
    loop, steady_s = asyncio.get_running_loop(), scheduler().steady_s
    while True:
        began = steady_s()
        if (end := await loop.run_in_executor(_THREAD, _run_slice, steps)) is not None:
            return end[0]
        lose_priority()
        scheduler().earn(steady_s() - began)
        await give_way()


def _run_slice[T](steps: Steps[T]) -> tuple[T] | None:
    """Return the result, if the computation ends in this slice."""
    work = 0
    try:
        while work < _SLICE_WORK:
            work += next(steps)
    except StopIteration as end:
        return (cast("T", end.value),)
    return None
