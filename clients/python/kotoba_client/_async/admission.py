"""Admission of concurrent calls. ``_sync/admission.py`` has the same interface.

``asyncio.gather`` may start thousands of calls at once. They wait here in order, before their
timeout begins, so that a few connections serve them all. A call that turns out to be slow gives up
its place, so long statements do not hold up short ones.
"""

import asyncio
import os
from collections import OrderedDict, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

__all__ = ["Admission"]

PLACES: Final = 64
SLOW_S: Final = 0.1
RUNNING_MAX: Final = 2_048
"""With the slow calls. This is half of the requests that a server accepts at a time."""


class Admission:
    def __init__(self) -> None:
        descriptors = os.sysconf("SC_OPEN_MAX") if hasattr(os, "sysconf") else -1
        self._running_max = min(RUNNING_MAX, descriptors // 2) if descriptors > 0 else RUNNING_MAX
        self._running = 0
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._slow_at: OrderedDict[asyncio.Future[None], float] = OrderedDict()
        """The calls that have a place, each with the time at which it loses that."""
        self._timer: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def admitted(self) -> AsyncIterator[None]:
        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        self._admit(turn.get_loop())
        try:
            await turn
            yield
        finally:
            if not turn.cancelled():
                self._running -= 1
                self._slow_at.pop(turn, None)
            self._admit(turn.get_loop())

    def _admit(self, loop: asyncio.AbstractEventLoop) -> None:
        now, waiting, slow_at = loop.time(), self._waiting, self._slow_at
        while slow_at and next(iter(slow_at.values())) <= now:
            slow_at.popitem(last=False)
        while waiting and (waiting[0].cancelled() or self._has_room()):
            if not (turn := waiting.popleft()).cancelled():
                turn.set_result(None)
                self._running += 1
                slow_at[turn] = now + SLOW_S
        if self._timer is not None:
            self._timer.cancel()
        is_timed = waiting and slow_at
        due = next(iter(slow_at.values()), now)
        self._timer = loop.call_at(due, self._admit, loop) if is_timed else None

    def _has_room(self) -> bool:
        return len(self._slow_at) < PLACES and self._running < self._running_max
