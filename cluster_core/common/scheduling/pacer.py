"""Pacer: slows bulk work down while clients read anywhere in the cluster.

The scheduler (``scheduler.py``) is not enough for index builds, imports and rebalancing. They run
on all servers at once, and much of their cost is replication, which never gives way. A strong read
needs a response from each of those servers. So while snapshot rounds for clients keep arriving, a
server runs one small *step* of bulk work at a time, and rests in proportion to its duration.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Final

from cluster_core.common.scheduling.deadlines import part_way
from cluster_core.common.scheduling.scheduler import (
    LOCK_HOLDERS,
    give_way,
    lose_priority,
    scheduler,
)

__all__ = ["EVALUATION_REST", "Pacer", "paced_until"]

READS_MIN: Final = 4
WINDOW_S: Final = 2.0
"""Bulk work is paced if there were so many reads in this time."""
EVALUATION_REST: Final = 5.0
"""The rest after a step that only evaluates and proposes. Its replication runs meanwhile."""
BACKGROUND_REST: Final = 4.0
BACKGROUND_REST_S_MAX: Final = 0.1
"""The same for local work that no client waits for, and that all servers do at the same time."""
REST_S_MAX: Final = 1.0
STEP_S_MAX: Final = 1.0
"""A step that takes longer is probably blocked, and loses its turn."""
PACED_FRACTION: Final = 0.4
UNPACED_S: Final = 10.0
"""A request is paced for that fraction of its time, not counting so many seconds at its end."""


def paced_until(deadline: float) -> float:
    """Return the end of a request's pacing. One with a short timeout is never paced."""
    return min(part_way(deadline - UNPACED_S, PACED_FRACTION), deadline - UNPACED_S)


class Pacer:
    """The bulk work of one server."""

    def __init__(self) -> None:
        self._reads = deque([-math.inf], READS_MIN)
        self._turn = asyncio.Lock()
        self._blocked_reads = 0

    @contextmanager
    def blocked_read(self) -> Iterator[None]:
        """Mark a read that waits for a build, and so starts no rounds that would pace others."""
        self._blocked_reads += 1
        try:
            yield
        finally:
            self._blocked_reads -= 1

    async def rest_for_blocked_reads(self) -> None:
        """Leave the server to the builds that reads wait for, against priority inversion."""
        if self._blocked_reads:
            await asyncio.sleep(REST_S_MAX)

    def note_read(self) -> None:
        """Count a snapshot round for a client, of this server or another."""
        self._reads.append(asyncio.get_running_loop().time())

    @property
    def is_active(self) -> bool:
        return asyncio.get_running_loop().time() < self._reads[0] + WINDOW_S

    def rest_s(self, began: float) -> float:
        """Return the rest for a lone background task, whose step began at that steady time."""
        worked_s = scheduler().steady_s() - began
        return min(BACKGROUND_REST * worked_s, BACKGROUND_REST_S_MAX) if self.is_active else 0.0

    @asynccontextmanager
    async def step(self, rest: float, until: float | None = None) -> AsyncIterator[None]:
        """Run a step, and delay the next by ``rest`` times its duration.

        No step waits beyond ``until``.
        """
        if not (self.is_active and await self._take_turn(until)):
            yield
            return
        steady_s, began = scheduler().steady_s, None
        loop = asyncio.get_running_loop()
        is_held = True

        def release() -> None:
            nonlocal is_held
            if is_held:
                is_held = False
                self._turn.release()

        expiry = loop.call_later(STEP_S_MAX, release)
        try:
            await give_way(LOCK_HOLDERS)
            began = steady_s()
            yield
        finally:
            rest_s = 0.0 if began is None else min(rest * (steady_s() - began), REST_S_MAX)
            if not loop.is_closed():
                expiry.cancel()
                loop.call_later(rest_s, release)

    async def _take_turn(self, until: float | None) -> bool:
        lose_priority()
        try:
            async with asyncio.timeout_at(until):
                return await self._turn.acquire()
        except TimeoutError:
            return False
