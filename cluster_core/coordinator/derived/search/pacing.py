"""Pacing of one search index: its builds draw on the server's background budget (``pacer.py``).

A build runs at full speed while it delays searches or ``db.awaitIndexes()``, since pacing it would
invert their priority.
"""

import asyncio
import math
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from typing import Final

from cluster_core.common.scheduling.pacer import SHARE, SLICE_S_MAX, Pacer
from cluster_core.common.scheduling.scheduler import scheduler

__all__ = ["BuildPacing"]

UNPACED_S: Final = 0.1
"""A build does this much work at full speed, so that a small index is ready at once."""
URGENT_S: Final = 2.0
"""A build stays urgent this long after it delayed a search. A peer's search polls for its end."""


class BuildPacing:
    """Charges the work of builds to the budget, and rests after each piece."""

    def __init__(self, pacer: Pacer) -> None:
        self.rested_s = 0.0
        self._pacer = pacer
        self._worked_s = 0.0
        self._waiters = 0
        self._urgent_until = -math.inf

    def begin_build(self) -> None:
        self._worked_s = self.rested_s = 0.0

    def note_delayed_search(self) -> None:
        self._urgent_until = asyncio.get_running_loop().time() + URGENT_S

    @contextmanager
    def waiting_search(self) -> Iterator[None]:
        self._waiters += 1
        try:
            yield
        finally:
            self._waiters -= 1
            self.note_delayed_search()

    async def rest(self, worked_s: float) -> None:
        """Pay for work slice by slice, so that a search ends a long rest early."""
        now = asyncio.get_running_loop().time
        while worked_s > 0:
            began, slice_s = now(), min(worked_s, SLICE_S_MAX)
            worked_s -= slice_s
            self._worked_s += slice_s
            is_urgent = self._waiters or began < self._urgent_until or self._worked_s <= UNPACED_S
            await self._pacer.rest("search_builds", slice_s, floor=1.0 if is_urgent else SHARE / 2)
            self.rested_s += now() - began

    async def run(self, step: Awaitable[None]) -> None:
        """Wait for a step in a worker thread, and pay for it."""
        began = scheduler().steady_s()
        await step
        await self.rest(scheduler().steady_s() - began)
