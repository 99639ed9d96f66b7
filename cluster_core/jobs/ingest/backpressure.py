"""Backpressure for ingest: a bound on the bytes in flight."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

__all__ = ["ByteBudget"]


class ByteBudget:
    """A byte semaphore. After :meth:`room`, call :meth:`taken` without awaiting in between."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._taken = 0
        self._freed = asyncio.Event()
        self._first_in_line = asyncio.Lock()
        """Hundreds of tasks may wait; a release wakes only the first."""

    async def room(self, size: int = 0) -> None:
        """Wait until ``size`` more bytes fit, or nothing else is in flight."""
        async with self._first_in_line:
            while self._taken and self._taken + size > self._bytes_max:
                self._freed.clear()
                await self._freed.wait()

    @contextmanager
    def taken(self, size: int) -> Iterator[None]:
        self._taken += size
        try:
            yield
        finally:
            self._taken -= size
            self._freed.set()
