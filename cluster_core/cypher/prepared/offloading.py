"""Offloading: long statements are parsed and planned outside the event loop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

__all__ = ["LONG_CHARACTERS", "in_thread_if_long"]


LONG_CHARACTERS: Final = 2_000
"""Preparation takes about 5 µs per character. Longer statements are prepared in a thread."""
_THREAD: Final = ThreadPoolExecutor(1, "cypher")
"""A single thread, so the event loop keeps half of the interpreter under any load."""


async def in_thread_if_long[T](characters: int, work: Callable[[], T]) -> T:
    if characters <= LONG_CHARACTERS:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)
