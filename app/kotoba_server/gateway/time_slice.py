"""Long work in pieces, so that heartbeats leave in time, however many requests bring much of it."""

from __future__ import annotations

import asyncio
from typing import Final

__all__ = ["OPERATIONS_PER_TURN", "TimeSlice"]

OPERATIONS_PER_TURN: Final = 500
"""So many short operations are read in 5 ms: one piece."""


class TimeSlice:
    """Lets one request work on, piece by piece. Those that share ``turns`` do so one after another:
    each with a piece in the same turn of the event loop, they would hold it up for seconds."""

    def __init__(self, turns: asyncio.Lock) -> None:
        self._turns = turns
        self._work = 0

    async def before(self, work: int) -> None:
        """Ask ahead of ``work``, counted in short operations."""
        self._work += work
        if self._work >= OPERATIONS_PER_TURN:
            await self.turn()

    async def turn(self) -> None:
        """Return when a new piece may begin."""
        self._work = 0
        async with self._turns:
            await asyncio.sleep(0)
