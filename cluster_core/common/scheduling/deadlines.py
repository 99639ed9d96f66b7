"""Deadlines and periodic timers.

A deadline is a time of the event loop. Each server has its own loop, so a deadline is sent to a
peer as the number of milliseconds left.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Annotated, Any, Final

from msgspec import Meta

from cluster_core.common.scheduling.shielding import shielded

__all__ = [
    "Alarm",
    "Expiry",
    "Milliseconds",
    "Ticker",
    "in_ms",
    "left_ms",
    "now",
    "part_way",
    "within",
]


Milliseconds = Annotated[int, Meta(ge=0, lt=1 << 31)]
"""The wire form of a deadline."""


class Ticker:
    """Periodic timer that ticks every ``every_s`` from its creation. Missed ticks are skipped.

    Tickers that start together coincide if one interval is a multiple of the other, so an idle
    process wakes up once for all of them.
    """

    def __init__(self, every_s: float) -> None:
        self._every_s = every_s
        self._began = asyncio.get_running_loop().time()

    async def next(self) -> float:
        """Wait for the next tick, and return how many seconds late it is."""
        loop = asyncio.get_running_loop()
        moment = loop.time()
        await asyncio.sleep(wait_s := self._wait_s(moment))
        return max(0.0, loop.time() - moment - wait_s)

    async def next_or(self, event: asyncio.Event) -> None:
        """Wait for the next tick or for ``event``, and clear it."""
        loop = asyncio.get_running_loop()
        timer = loop.call_later(self._wait_s(loop.time()), event.set)
        try:
            await event.wait()
        finally:
            timer.cancel()
        event.clear()

    def _wait_s(self, moment: float) -> float:
        left = 1 - (moment - self._began) / self._every_s % 1
        # A timer may fire slightly early. Do not count the same tick twice.
        return (left if left > _EARLY else left + 1) * self._every_s


_EARLY: Final = 0.05


class Alarm:
    """One timer for many deadlines, most of which are never reached.

    ``ring()`` is called at most :data:`EXPIRY_S` after the earliest deadline, and sets those again
    that are still ahead. Polling at that interval instead would wake a lightly loaded server once
    more for each request.
    """

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._timer: asyncio.TimerHandle | None = None
        self._at = math.inf

    def set(self, deadline: float) -> None:
        if self._timer is None or deadline + EXPIRY_S < self._at:
            loop = asyncio.get_running_loop()
            moment = loop.time()
            delay_s = min(max(deadline - moment, 0.0) + EXPIRY_S, _ALARM_S_MAX)
            if (
                self._timer is None or moment + delay_s < self._at
            ):  # a past deadline postpones nothing
                self.cancel()
                self._at = moment + delay_s
                self._timer = loop.call_later(delay_s, self._fire)

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _fire(self) -> None:
        self._timer = None
        self._ring()


_ALARM_S_MAX: Final = 0.25
"""An alarm rings at least this often, so that its owner forgets what has completed."""


class Expiry:
    """Fails futures with ``late()`` at their deadlines, using one shared timer.

    A timer for each future would add a tenth to the cost of a strong read.
    """

    def __init__(self, late: Callable[[], Exception]) -> None:
        self._late = late
        self._alarm = Alarm(self._look)
        self._watched: list[tuple[float, asyncio.Future[Any]]] = []

    def watch[T](self, future: asyncio.Future[T], deadline: float) -> asyncio.Future[T]:
        """Return ``future``, which now completes at most :data:`EXPIRY_S` after ``deadline``."""
        self._alarm.set(deadline)
        self._watched.append((deadline, future))
        return future

    def watch_shared[T](self, shared: asyncio.Future[T], deadline: float) -> asyncio.Future[T]:
        """Like :meth:`watch`, but neither expiry nor cancellation affects ``shared``."""
        return shared if shared.done() else self.watch(shielded(shared), deadline)

    def _look(self) -> None:
        moment = asyncio.get_running_loop().time()
        watched, self._watched = self._watched, []
        for deadline, future in watched:
            if future.done():
                continue
            if deadline <= moment:
                future.set_exception(self._late())
            else:
                self.watch(future, deadline)


EXPIRY_S: Final = 0.01


def now() -> float:
    """The time of the event loop, to compare with deadlines."""
    return asyncio.get_running_loop().time()


def within(seconds: float) -> float:
    """The deadline that is ``seconds`` away."""
    return asyncio.get_running_loop().time() + seconds


def in_ms(milliseconds: int) -> float:
    """The deadline that is ``milliseconds`` away."""
    return asyncio.get_running_loop().time() + milliseconds / 1000


def left_ms(deadline: float) -> int:
    """Return the milliseconds left until ``deadline``, at least 1."""
    return max(1, int((deadline - asyncio.get_running_loop().time()) * 1000))


def part_way(deadline: float, fraction: float) -> float:
    """The time at which ``fraction`` of what is left until ``deadline`` has passed."""
    return within(fraction * left_ms(deadline) / 1000)
