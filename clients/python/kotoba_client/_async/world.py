"""Concurrency primitives for asyncio. ``_sync/world.py`` has the same interface."""

import asyncio
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
)
from contextlib import suppress
from typing import TypeAlias

__all__ = ["Event", "Source", "each", "in_order", "sleep", "wait_for"]


Event: TypeAlias = asyncio.Event
type Source[T] = Iterable[T] | AsyncIterable[T]

sleep = asyncio.sleep


async def wait_for(event: Event, timeout_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


async def each[T](items: Source[T]) -> AsyncIterator[T]:
    if isinstance(items, AsyncIterable):
        async for item in items:
            yield item
    else:
        for item in items:
            yield item


async def in_order[T, R](
    work: Callable[[T], Awaitable[Iterable[R]]], items: AsyncIterator[T], at_once: int
) -> AsyncGenerator[R]:
    """Apply ``work`` to ``items`` concurrently and yield the results of each in input order.

    At most ``at_once`` calls run at a time, and at most ``2 * at_once`` items are pending.
    """
    working: deque[asyncio.Future[Iterable[R]]] = deque()
    free = asyncio.Semaphore(at_once)

    async def start(item: T) -> Iterable[R]:
        async with free:
            return await work(item)

    try:
        async for item in items:
            working.append(asyncio.ensure_future(start(item)))
            if len(working) == 2 * at_once:
                for result in await working.popleft():
                    yield result
        while working:
            for result in await working.popleft():
                yield result
    finally:
        for task in working:
            task.cancel()
        await asyncio.gather(*working, return_exceptions=True)
