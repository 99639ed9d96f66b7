"""Keeps Python's memory management from blocking the event loop while the heap is large.

Freeing a million objects takes about 0.1 s, and a full garbage collection 0.3 s for each million
that are alive. A large transaction holds several million.
"""

import asyncio
import gc
import weakref
from collections.abc import Iterable, Iterator
from typing import ClassVar, Final

__all__ = ["PostponedCollection", "finish_later", "free_gradually"]

TURNS: Final = 64
POSTPONED_OBJECTS: Final = 20_000_000
"""A full collection is put off by at most this many net allocations, however transactions overlap.
That is more than the write transactions of a server can hold, and it bounds the cyclic garbage.
"""


def free_gradually(collections: Iterable[Iterable[object]], last: object = None) -> None:
    """Keep the items of ``collections`` alive, and drop them over many event-loop turns, then
    ``last``. The collections are not changed; their owner should drop them in this turn.
    """
    asyncio.get_running_loop().call_soon(_drop_some, list(map(list, collections)), TURNS, last)


def finish_later(steps: Iterator[None]) -> None:
    """Run one of ``steps`` in each turn of the event loop. Nobody waits for them."""
    for _ in steps:
        asyncio.get_running_loop().call_soon(finish_later, steps)
        break


def _drop_some(lists: list[list[object]], turns: int, last: object) -> None:
    for items in lists:
        del items[len(items) - len(items) // turns :]
    if turns > 1:
        asyncio.get_running_loop().call_soon(_drop_some, lists, turns - 1, last)


class PostponedCollection:
    """Postpones the full garbage collections of this process while any instance is alive."""

    _count: ClassVar[int] = 0
    _usual: ClassVar[tuple[int, int, int]]

    def __init__(self) -> None:
        self._begin()
        weakref.finalize(self, self._end)

    @classmethod
    def _begin(cls) -> None:
        cls._count += 1
        if cls._count == 1:
            young, middle, old = cls._usual = gc.get_threshold()
            per_middle_collection = max(1, young) * (middle + 1)
            gc.set_threshold(young, middle, old + POSTPONED_OBJECTS // per_middle_collection)

    @classmethod
    def _end(cls) -> None:
        cls._count -= 1
        if not cls._count:
            gc.set_threshold(*cls._usual)
