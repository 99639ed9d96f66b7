"""A bound on the bytes that are under way."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

__all__ = ["ByteBudget"]


class ByteBudget:
    """Who has waited for :meth:`room` takes what he needs in the same turn of the loop."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._taken = 0
        self._freed = asyncio.Event()
        self._first_in_line = asyncio.Lock()
        """Hundreds may wait: what is freed wakes one."""

    async def room(self, size: int = 0) -> None:
        """Return when so many more are within the bound, or nothing else is under way."""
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
