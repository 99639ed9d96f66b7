"""Simulated wall clocks with offset, drift and jumps."""

import asyncio
from typing import Final

__all__ = ["EPOCH_MS", "SimClock"]

EPOCH_MS: Final = 1_700_000_000_000
"""The wall-clock time at which virtual time starts. Any realistic value would do."""


class SimClock:
    """The ``Clock`` port on the loop's virtual time, off by ``offset_ms`` and fast by ``drift``."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, *, offset_ms: float = 0.0, drift: float = 0.0
    ):
        self._loop = loop
        self.offset_ms = offset_ms
        self.drift = drift

    def wall_ms(self) -> int:
        return int(EPOCH_MS + self._loop.time() * 1000 * (1 + self.drift) + self.offset_ms)

    def steady_s(self) -> float:
        return self._loop.time()

    uptime_s = steady_s

    def jump(self, milliseconds: float) -> None:
        """Step the clock in either direction, as NTP or an operator would."""
        self.offset_ms += milliseconds
