"""CPU throttle: limits background work to a share of a core with short time slices and sleeps."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Annotated, Final

from msgspec import Meta

from cluster_core.common.scheduling.scheduler import give_way, lose_priority

__all__ = ["SHARE_MIN", "Share", "Throttle"]

TURN_S: Final = 0.002
"""The length of a time slice: a request waits no longer for it than for a query."""

REST_S_MAX: Final = 1.0
"""Caps the sleep, since a slice during which the process was paused was not work."""

SHARE_MIN: Final = 0.01

Share = Annotated[float, Meta(ge=SHARE_MIN, le=1.0)]


class Throttle:
    """A throttle whose users share one CPU budget."""

    def __init__(self, steady_s: Callable[[], float]) -> None:
        self._steady_s = steady_s
        self._lock = asyncio.Lock()
        self._owed_s = 0.0

    @asynccontextmanager
    async def turn(self, share: float) -> AsyncIterator[Callable[[], bool]]:
        """Run one time slice, which must not await. Yields a function that tells when it is
        over.
        """
        async with self._lock:
            rested = self._steady_s()
            lose_priority()
            if self._owed_s >= TURN_S:
                await asyncio.sleep(self._owed_s)
            await give_way()
            began = self._steady_s()
            self._owed_s = max(0.0, self._owed_s - (began - rested))
            try:
                yield lambda: self._steady_s() >= began + TURN_S
            finally:
                self._owed_s += min((self._steady_s() - began) * (1 / share - 1), REST_S_MAX)
