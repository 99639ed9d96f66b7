"""The statements of a node share its event loop.

Each pauses by itself, after a piece of work. But a hundred of them, each with a piece in the same
turn of the loop, would hold up heartbeats for as long as all pieces take together, and one piece
can take tenths of a second (``running/run.py``). So the work of all is counted here. When a turn is
used up, nobody begins a piece until the loop has had a rest, and then in the order of their coming.
"""

from __future__ import annotations

import asyncio
from typing import Final

__all__ = ["Turns"]

TURN_WORK: Final = 20_000
"""In about microseconds, as all work."""
REST_SHARE: Final = 0.5
"""Of the time of the work before it: a write takes a dozen turns, so one would not do."""


class Turns:
    """See the module."""

    def __init__(self) -> None:
        self.is_used_up = False
        self._work = 0
        self._queue = asyncio.Lock()
        self._rested = asyncio.Event()

    def count(self, work: int) -> None:
        if not self._work and work:
            asyncio.get_running_loop().call_soon(self._end)
        self._work += work
        self.is_used_up = self._work > TURN_WORK

    async def next(self) -> None:
        """Return when a new piece may begin."""
        await asyncio.sleep(0)
        async with self._queue:
            while self.is_used_up:
                self._rested.clear()
                await self._rested.wait()

    def _end(self) -> None:
        if self.is_used_up:
            asyncio.get_running_loop().call_later(REST_SHARE * self._work / 1e6, self._begin)
        else:
            self._begin()

    def _begin(self) -> None:
        self._work, self.is_used_up = 0, False
        self._rested.set()
