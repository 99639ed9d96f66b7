"""Worker threads for the blocking calls of search structures."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

__all__ = ["SearchRuntime", "Workers"]

T = TypeVar("T")

INLINE_US_MAX: Final = 2_000
"""Shorter work runs on the event loop, like any other slice of a statement."""

_FOREGROUND_THREADS: Final = 4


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

    async def foreground(self, work: Callable[[], T], cost_us: float = float("inf")) -> T:
        """Run work that a statement may be waiting for."""
        if cost_us <= INLINE_US_MAX or not self._has_threads:
            return work()
        return await asyncio.get_running_loop().run_in_executor(self._foreground, work)

    async def background(self, work: Callable[[], T]) -> T:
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
