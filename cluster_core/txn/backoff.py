"""Retry backoff after a transaction conflict.

An operation that is blocked by a specific lock waits for its release. Otherwise it uses exponential
backoff to reduce contention, with jitter so that contenders do not retry in step.
"""

import asyncio
from typing import Final

from cluster_core.common.ports import Random
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.scheduler import lose_priority

__all__ = ["PAUSE_S", "PAUSE_S_MAX", "Backoff"]

PAUSE_S: Final = 0.02
"""Upper bound of the first pause. A two-partition transaction takes a few milliseconds."""
PAUSE_S_MAX: Final = 0.32
"""A sixteenth of the default request timeout, so that retries continue until the deadline."""


class Backoff:
    """The backoff state of one operation. ``deadline`` is in event-loop time."""

    __slots__ = ("_deadline", "_pause", "_random")

    def __init__(self, random: Random, deadline: float) -> None:
        self._random = random
        self._deadline = deadline
        self._pause = DoublingPause(PAUSE_S, PAUSE_S_MAX)

    async def pause(self, released: asyncio.Future[None] | None) -> bool:
        """Wait for ``released`` if given, else for a random pause. Return False at the deadline."""
        lose_priority()
        clock = asyncio.get_running_loop().time
        remaining = max(0.0, self._deadline - clock())
        if released is None:
            await asyncio.sleep(min(self._random.uniform(0.5, 1.0) * self._pause.take(), remaining))
        else:
            await asyncio.wait([released], timeout=remaining)
            # The future fails if leadership was lost, which the next attempt detects.
            released.cancel()
        return clock() < self._deadline
