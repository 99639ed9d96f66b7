"""Admission control for backup segments: bounds those in flight by the server's memory budget."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.jobs.archive.segments import Segment
from cluster_core.jobs.ingest.backpressure import ByteBudget

__all__ = ["SegmentMemory"]

_BUDGET_SHARE: Final = 4
_USUAL_BYTES: Final = 2 << 20
_ROW_BYTES: Final = 500
"""A row's objects and keys. Its block is in memory twice more: as read, and as a record."""


class SegmentMemory:
    """Admits segments up to a quarter of the budget, and always one. None is ever refused.

    A segment's size is unknown until it is decoded, so it is admitted with that of the latest one.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._in_flight = ByteBudget(budget.capacity_bytes // _BUDGET_SHARE)
        self._latest_bytes = _USUAL_BYTES

    @asynccontextmanager
    async def admitted(self) -> AsyncIterator[Callable[[Segment], Segment]]:
        """Wait for room, and yield a function that charges the decoded segment and returns it."""
        await self._in_flight.room(self._latest_bytes)
        reservation = self._budget.reserve("bodies")

        def charge(segment: Segment) -> Segment:
            block_bytes = sum(len(row.block) for row in segment.rows)
            rows = len(segment.rows) + len(segment.keys)
            self._latest_bytes = 2 * block_bytes + _ROW_BYTES * rows
            reservation.record(self._latest_bytes)
            self._budget.settle()
            return segment

        try:
            with self._in_flight.taken(max(self._latest_bytes, _USUAL_BYTES // 2)):
                yield charge
        finally:
            reservation.release()
