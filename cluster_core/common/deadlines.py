"""Deadlines are moments of the event loop's time. Each node has a loop of its own, so from one to
another travels how many milliseconds are left. And the moments at which a node looks after this and
that."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Annotated, Any, Final, TypeVar

from msgspec import Meta

__all__ = ["Expiry", "Milliseconds", "Ticker", "in_ms", "left_ms", "within"]

_T = TypeVar("_T")

Milliseconds = Annotated[int, Meta(ge=0, lt=1 << 31)]
"""As they travel."""


class Ticker:
    """Moments that are ``every_s`` apart, from now on.

    Those of a node that begin together fall together, where one interval is a multiple of another:
    so an idle process wakes up once for all of them. What is missed is not made up for.
    """

    def __init__(self, every_s: float) -> None:
        self._every_s = every_s
        self._began = asyncio.get_running_loop().time()

    async def next(self) -> float:
        """Return at the next one, with how many seconds too late that is."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        left = 1 - (now - self._began) / self._every_s % 1
        # A timer may be a little early: then it was this one.
        wait_s = (left if left > _EARLY else left + 1) * self._every_s
        await asyncio.sleep(wait_s)
        return max(0.0, loop.time() - now - wait_s)


_EARLY: Final = 0.05


class Expiry:
    """Fails futures with ``late()`` at their deadlines. One timer does for all of them: a time-out
    for each would be a tenth of what a strong read costs."""

    def __init__(self, late: Callable[[], Exception]) -> None:
        self._late = late
        self._watched: list[tuple[float, asyncio.Future[Any]]] = []

    def watch(self, future: asyncio.Future[_T], deadline: float) -> asyncio.Future[_T]:
        """``future``, which ends by ``deadline`` now, or at most :data:`EXPIRY_S` later."""
        if not self._watched:
            future.get_loop().call_later(EXPIRY_S, self._look)
        self._watched.append((deadline, future))
        return future

    def _look(self) -> None:
        now = asyncio.get_running_loop().time()
        watched, self._watched = self._watched, []
        for deadline, future in watched:
            if future.done():
                continue
            if deadline <= now:
                future.set_exception(self._late())
            else:
                self.watch(future, deadline)


EXPIRY_S: Final = 0.01


def within(seconds: float) -> float:
    """The deadline that is ``seconds`` away."""
    return asyncio.get_running_loop().time() + seconds


def in_ms(milliseconds: int) -> float:
    """The deadline that is ``milliseconds`` away."""
    return asyncio.get_running_loop().time() + milliseconds / 1000


def left_ms(deadline: float) -> int:
    """What is left until ``deadline``, at least a millisecond."""
    return max(1, int((deadline - asyncio.get_running_loop().time()) * 1000))
