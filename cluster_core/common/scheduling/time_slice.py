"""Cooperative time slicing: a long computation counts its work and yields to the event loop.

No loop over a large input may run to its end without giving way (``scheduler.py``). A slice should
take about 2 ms. It ends by estimated work, and earlier if the clock shows the estimate to be low.
"""

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import islice

from cluster_core.common.scheduling.scheduler import Scheduler, give_way, lose_priority, scheduler

__all__ = ["TimeSlice", "in_chunks", "in_slices"]


class TimeSlice:
    """Counts the work of one task, and yields to the event loop when it reaches ``work_max``.

    The caller chooses the unit of work. With ``is_long``, a request that fills one slice is long.
    """

    __slots__ = ("_is_long", "_queue", "_scheduler", "_work_max", "work")

    def __init__(self, work_max: int, *, is_long: bool = False, queue: str = "") -> None:
        self._is_long = is_long
        self._queue = queue
        self._scheduler: Scheduler | None = None
        """Set by the first yield, so that small work never reads the clock."""
        self._work_max = work_max
        self.work = 0
        """Work done in the current slice. Code that cannot await adds to it directly."""

    @property
    def is_used_up(self) -> bool:
        return self.work >= self._work_max or (
            self._scheduler is not None and self._scheduler.is_overdue()
        )

    async def spend(self, work: int) -> None:
        """Count ``work``, and yield if the slice is used up."""
        self.work += work
        if self.work >= self._work_max or (self._scheduler and self._scheduler.is_overdue()):
            await self.yield_now()

    async def yield_if_used_up(self) -> None:
        if self.work >= self._work_max or (self._scheduler and self._scheduler.is_overdue()):
            await self.yield_now()

    async def yield_now(self) -> None:
        """Let the event loop run, and start a new slice."""
        self.work, self._scheduler = 0, scheduler()
        if self._is_long:
            lose_priority()
        await give_way(self._queue)


def in_chunks[T](items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Split ``items`` into lists of ``size``; the last may be shorter."""
    iterator = iter(items)
    while chunk := list(islice(iterator, size)):
        yield chunk


def in_slices[T](items: Iterable[T], size: int) -> AsyncIterator[list[T]]:
    """Like :func:`in_chunks`, and yield to the event loop between chunks: for one chunk, never."""
    return _Slices(iter(items), size)


class _Slices[T](AsyncIterator[list[T]]):
    """Not a generator, which asyncio would have to close in a task if its loop is left early."""

    def __init__(self, items: Iterator[T], size: int) -> None:
        self._items = items
        self._size = size
        self._is_first = True

    async def __anext__(self) -> list[T]:
        if not (chunk := list(islice(self._items, self._size))):
            raise StopAsyncIteration
        if not self._is_first:
            await give_way()
        self._is_first = False
        return chunk
