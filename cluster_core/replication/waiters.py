"""Wait lists: futures that wait for a replica's progress, such as an applied index."""

import asyncio
from collections.abc import Awaitable, Sequence
from typing import Any, Final

__all__ = ["Waiters", "concurrently", "ignore_outcome"]

PRUNE_MIN: Final = 64


class Waiters[Told](list[tuple[int, asyncio.Future[Told]]]):
    """Futures that wait for one kind of event, each ``at`` a position in its sequence.

    A caller gives up by cancelling its future, which is pruned as others are added. So memory stays
    proportional to the live waiters, even in a group that has no quorum for an hour.

    It is a list because every flush tests several for emptiness, which then takes no Python call.
    """

    __slots__ = ("_bound",)

    def __init__(self) -> None:
        self._bound = PRUNE_MIN

    def wait(self, at: int = 0) -> asyncio.Future[Told]:
        future: asyncio.Future[Told] = asyncio.get_running_loop().create_future()
        self.add(at, future)
        return future

    def add(self, at: int, future: asyncio.Future[Told]) -> None:
        if len(self) >= self._bound:
            self[:] = [one for one in self if not one[1].done()]
            self._bound = max(PRUNE_MIN, 2 * len(self))
        self.append((at, future))

    def tell(self, told: Told, *, up_to: int = 0) -> None:
        """Resolve all futures at positions up to ``up_to`` with ``told``."""
        waiting, self[:] = self[:], ()
        for one in waiting:
            at, future = one
            if future.done():
                continue
            if at <= up_to:
                future.set_result(told)
            else:
                self.append(one)

    def fail(self, error: Exception) -> None:
        """Fail all futures with ``error``."""
        waiting, self[:] = self[:], ()
        for _, future in waiting:
            if not future.done():
                future.set_exception(error)


async def concurrently[Told](work: Sequence[Awaitable[Told]]) -> list[Told]:
    """Like ``asyncio.gather``, but a single awaitable runs in the caller's task."""
    if len(work) == 1:
        return [await work[0]]
    return await asyncio.gather(*work) if work else []


def ignore_outcome(future: asyncio.Future[Any]) -> None:
    """Mark ``future`` as possibly unawaited, so that its failure is not logged."""
    future.add_done_callback(_look)


def _look(future: asyncio.Future[Any]) -> None:
    if not future.cancelled():
        future.exception()
