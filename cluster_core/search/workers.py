"""Worker threads for the blocking calls of search structures."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

__all__ = ["SearchRuntime", "Spend", "Workers", "unmetered"]


INLINE_US_MAX: Final = 2_000
"""Shorter work runs on the event loop, like any other slice of a statement."""

_OVERRUN_US_MAX: Final = 10 * INLINE_US_MAX
"""A search that has done this much work on the event loop starts again in a thread."""
_FOREGROUND_THREADS: Final = 4

Spend: TypeAlias = Callable[[float], None]
"""Counts about so many microseconds of a search's work, and raises an exception to end it."""


def unmetered(work_us: float) -> None:
    """Let a search run to its end."""


class _Interrupted(Exception):
    """Ends a search from within its ``spend``."""


class _Meter:
    """Interrupts a search once it has used up an allowance, which another thread may withdraw."""

    def __init__(self, allowance_us: float) -> None:
        self.allowance_us = allowance_us
        self._spent_us = 0.0

    def spend(self, work_us: float) -> None:
        self._spent_us += work_us
        if self._spent_us >= self.allowance_us:
            raise _Interrupted


class SearchRuntime(NamedTuple):
    """The disk and the threads that a server's search indexes may use."""

    folder: Path | None = None
    """Holds the saved copies. Without it nothing is saved."""
    has_threads: bool = True


class Workers:
    """Runs work off the event loop. Without threads, as in the simulator, it runs inline."""

    def __init__(self, *, has_threads: bool) -> None:
        self._has_threads = has_threads
        self._foreground = ThreadPoolExecutor(_FOREGROUND_THREADS, "search")
        self._background = ThreadPoolExecutor(1, "search maintenance")

    async def foreground[T](self, work: Callable[[], T], cost_us: float = float("inf")) -> T:
        """Run work that a statement may be waiting for."""
        if cost_us <= INLINE_US_MAX or not self._has_threads:
            return work()
        return await asyncio.get_running_loop().run_in_executor(self._foreground, work)

    async def search[T](self, work: Callable[[Spend], T], cost_us: float) -> T:
        """Run a search, which may be started twice. It stops soon after this call is cancelled."""
        if not self._has_threads:
            return work(unmetered)
        if cost_us <= INLINE_US_MAX:
            with suppress(_Interrupted):
                return work(_Meter(_OVERRUN_US_MAX).spend)
        meter = _Meter(float("inf"))
        try:
            return await self.foreground(partial(work, meter.spend))
        finally:
            meter.allowance_us = 0

    async def background[T](self, work: Callable[[], T]) -> T:
        """Run maintenance or file work. Calls run one at a time, in order, even if cancelled."""
        if not self._has_threads:
            await asyncio.sleep(0)
            return work()
        return await asyncio.get_running_loop().run_in_executor(self._background, work)

    async def close(self) -> None:
        """Wait for the running background call, so that the data folder can be opened again."""
        self._foreground.shutdown(wait=False, cancel_futures=True)
        self._background.shutdown(wait=False, cancel_futures=True)
        if self._has_threads:
            await asyncio.to_thread(self._background.shutdown)
