"""What the statements of a node share: its event loop, and its memory.

Each pauses by itself, after a piece of work. But a hundred of them, each with a piece in the same
turn of the loop, would hold up heartbeats for as long as all pieces take together, and one piece
can take tenths of a second (``cypher/runtime/context.py``). So the work of all is counted here. When a turn is
used up, nobody begins a piece until the loop has had a rest, and then in the order of their coming.

Each is bounded in memory, too, but a hundred of the largest would be the end of the process. So
what one holds beyond a little, it claims of a sum for all, until it ends.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.errors import Overloaded

__all__ = ["CLAIM_BYTES", "ResourceGovernor", "Turns"]

TURN_WORK: Final = 20_000
"""In about microseconds, as all work."""
REST_SHARE: Final = 0.5
"""Of the time of the work before it: a write takes a dozen turns, so one would not do."""
CLAIM_BYTES: Final = 1 << 20
"""Memory is claimed in steps of this; a statement has the first without asking."""
LARGEST_AT_ONCE: Final = 4
"""All statements together hold as much as so many of the largest."""


class Turns:
    """Of the event loop; see the module."""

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


@dataclass(slots=True)
class ResourceGovernor:
    """See the module."""

    turns: Turns = field(default_factory=Turns)
    claimed_bytes: int = 0

    def claim(self, size_bytes: int, limits: LimitConfig) -> None:
        """Raises Overloaded."""
        bound, name = LARGEST_AT_ONCE * limits.cypher_memory_bytes_max, "cypher_memory_bytes_max"
        if self.claimed_bytes + size_bytes > bound:
            detail = f"the statements at this node hold {LARGEST_AT_ONCE} times {name} together"
            raise Overloaded(detail, limit=bound, name=name)
        self.claimed_bytes += size_bytes

    def release(self, size_bytes: int) -> None:
        self.claimed_bytes -= size_bytes
