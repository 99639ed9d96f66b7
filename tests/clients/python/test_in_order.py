"""Tests ``in_order``: bounded concurrent work whose results keep the input order."""

import asyncio
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing

import pytest

from kotoba_client._async import world as with_asyncio
from kotoba_client._sync import world as with_threads

ITEMS = 40
AT_ONCE = 4


class Worked:
    """Counts the items taken and the peak concurrency."""

    def __init__(self) -> None:
        self.taken = self.now = self.most = 0
        self._lock = threading.Lock()

    def items(self) -> Iterator[int]:
        for item in range(ITEMS):
            self.taken += 1
            yield item

    def change(self, by: int) -> None:
        with self._lock:
            self.now += by
            self.most = max(self.most, self.now)


async def test_results_keep_their_order_with_asyncio() -> None:
    worked = Worked()

    async def work(item: int) -> list[int]:
        worked.change(1)
        await asyncio.sleep(0.001 * (item % 3))
        worked.change(-1)
        return [item]

    def begin() -> AsyncIterator[int]:
        return with_asyncio.in_order(work, with_asyncio.each(worked.items()), AT_ONCE)

    assert [result async for result in begin()] == list(range(ITEMS))
    assert worked.most == AT_ONCE
    worked.taken = 0
    async with aclosing(begin()) as results:
        assert await anext(results) == 0
        assert worked.taken == 2 * AT_ONCE, "a consumer that stops reading stops the work"


def test_results_keep_their_order_with_threads() -> None:
    worked = Worked()

    def work(item: int) -> list[int]:
        worked.change(1)
        time.sleep(0.001 * (item % 3))
        worked.change(-1)
        return [item]

    assert list(with_threads.in_order(work, worked.items(), AT_ONCE)) == list(range(ITEMS))
    assert worked.most == AT_ONCE
    worked.taken = 0
    results = with_threads.in_order(work, worked.items(), AT_ONCE)
    assert next(results) == 0
    assert worked.taken == 2 * AT_ONCE, "a consumer that stops reading stops the work"


async def test_the_first_failure_stops_the_iteration() -> None:
    async def work(item: int) -> list[int]:
        if item == 3:
            raise ValueError(item)
        return [item]

    with pytest.raises(ValueError, match="3"):
        async for _ in with_asyncio.in_order(work, with_asyncio.each(range(ITEMS)), AT_ONCE):
            pass
