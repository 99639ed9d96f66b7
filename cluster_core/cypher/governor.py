"""Resource governor: shares event-loop time and memory among a server's concurrent statements.

Each statement yields after a slice of work, but one slice can take tenths of a second
(``runtime/context.py``), and a hundred slices in one iteration of the event loop would delay Raft
heartbeats by their sum. The scheduler therefore counts the work of all statements. When the budget
of an iteration is used up, no slice starts until the loop has had an idle period; statements then
resume in FIFO order.

Each statement has a memory limit, but a hundred statements at that limit would exhaust the
process. Beyond a small allowance, a statement therefore claims its memory from the server's budget
(``common/memory.py``), and holds the claim until it ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.memory import Ceiling, MemoryBudget, Reservation
from cluster_core.errors import TooLarge

__all__ = ["CLAIM_BYTES", "FairScheduler", "ResourceGovernor"]

TURN_WORK: Final = 20_000
"""The work budget of one event-loop iteration. A unit of work is about a microsecond."""
_CARRIED_WORK_MAX: Final = 1_000
"""So little is carried into the next iteration, which saves a small statement an iteration."""
REST_SHARE: Final = 0.5
"""Idle time as a share of the preceding work. A write needs a dozen iterations, not just one."""
CLAIM_BYTES: Final = 256 << 10
"""Memory is claimed in steps of this size. The first step needs no claim."""
NESTING_MAX: Final = 8
"""Each level of dynamic Cypher adds its operators to the depth of the interpreter's stack."""
LARGEST_AT_ONCE: Final = 4
"""The memory of all large statements, as a multiple of the limit for one statement."""


class FairScheduler:
    """Limits the work of all statements per event-loop iteration, and resumes them in order."""

    def __init__(self) -> None:
        self.is_used_up = False
        self._work = 0
        self._queue = asyncio.Lock()
        self._rested = asyncio.Event()

    def count(self, work: int) -> None:
        if self._work <= _CARRIED_WORK_MAX < self._work + work:
            asyncio.get_running_loop().call_soon(self._end)
        self._work += work
        self.is_used_up = self._work > TURN_WORK

    async def next(self) -> None:
        """Yield, and return when the caller may start its next slice."""
        await asyncio.sleep(0)
        async with self._queue:
            while self.is_used_up:
                self._rested.clear()
                await self._rested.wait()

    def finish_later(self, steps: Iterator[None]) -> None:
        """Run one of ``steps`` in each iteration of the event loop. Nobody waits for them."""
        for _ in steps:
            asyncio.get_running_loop().call_soon(self.finish_later, steps)
            break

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
    """The scheduler and the memory budget that all statements on a server share."""

    memory: MemoryBudget = field(default_factory=MemoryBudget)
    scheduler: FairScheduler = field(default_factory=FairScheduler)
    depth: int = 0
    """The number of statements that are waiting for this one, which is their dynamic Cypher."""
    outer_bytes: int = 0
    """The memory of those statements, which counts against the limit of this one."""

    def nested(self, held_bytes: int) -> ResourceGovernor:
        """Return the governor of an inner statement. Raises TooLarge."""
        if self.depth == NESTING_MAX:
            detail = f"dynamic Cypher may be nested at most {NESTING_MAX} deep"
            raise TooLarge(detail, limit=NESTING_MAX)
        return replace(self, depth=self.depth + 1, outer_bytes=self.outer_bytes + held_bytes)

    def reserve(self, limits: LimitConfig) -> Reservation:
        """Return an empty reservation for one statement."""
        together = LARGEST_AT_ONCE * limits.cypher_memory_bytes_max
        return self.memory.reserve(
            "statements", ceiling=Ceiling("cypher_memory_bytes_max", together)
        )
