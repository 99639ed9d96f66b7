"""Concurrency primitives for threads. ``_async/world.py`` has the same interface."""

import threading
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TypeAlias

__all__ = ["Event", "Source", "each", "in_order", "sleep", "wait_for"]


Event: TypeAlias = threading.Event
type Source[T] = Iterable[T]

sleep = time.sleep


def wait_for(event: Event, timeout_s: float) -> None:
    event.wait(timeout_s)


def each[T](items: Source[T]) -> Iterator[T]:
    return iter(items)


def in_order[T, R](
    work: Callable[[T], Iterable[R]], items: Iterator[T], at_once: int
) -> Generator[R]:
    """Apply ``work`` to ``items`` concurrently and yield the results of each in input order.

    At most ``at_once`` calls run at a time, and at most ``2 * at_once`` items are pending.
    """
    working: deque[Future[Iterable[R]]] = deque()
    with ThreadPoolExecutor(at_once, thread_name_prefix="kotoba") as threads:
        try:
            for item in items:
                working.append(threads.submit(work, item))
                if len(working) == 2 * at_once:
                    yield from working.popleft().result()
            while working:
                yield from working.popleft().result()
        finally:
            for future in working:
                future.cancel()
