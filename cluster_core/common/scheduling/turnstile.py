"""Turnstile: lets a crowd of readers that one event has woken run over several turns of the loop.

Sockets are polled between turns. A turn that ran all readers of a snapshot would keep this server
from answering the next round, on which the readers of every other server wait. The servers would
form a *convoy*, and work in alternation however many cores they have.

1. A reader that finds the turnstile idle passes without yielding.
2. The others pass in the order of their arrival, one in each turn.
3. A long queue widens the turnstile, so that any reader is woken within ``TURNS_MAX`` turns.
4. A transaction that holds claims never queues, since other transactions may be waiting for it.

The turnstile only delays a reader that has its snapshot, so it plays no part in consistency.
"""

import asyncio
from collections import deque
from math import ceil
from typing import Final

from cluster_core.common.resources.tenants import OWNER

__all__ = ["Turnstile"]

TURNS_MAX: Final = 16


class Turnstile:
    """The queue of woken readers of one event loop, for all its databases."""

    def __init__(self) -> None:
        self._queue: deque[asyncio.Future[None]] = deque()
        self._is_idle = True
        self._longest = 0
        """The greatest length of the queue since it was last empty."""

    @property
    def has_waiters(self) -> bool:
        return bool(self._queue)

    async def enter(self) -> None:
        """Return in the turn in which the caller may run."""
        if self._is_idle:
            self._is_idle = False
            asyncio.get_running_loop().call_soon(self._turn)
        elif (holds_claims := OWNER.get().holds_claims) is None or not holds_claims():
            self._queue.append(waiter := asyncio.get_running_loop().create_future())
            await waiter

    def _turn(self) -> None:
        """Wake the readers of the next turn. It runs in every turn until it finds none."""
        self._is_idle = not self._queue
        if self._is_idle:
            return
        longest = max(self._longest, len(self._queue))
        self._wake(ceil(longest / TURNS_MAX))
        self._longest = longest if self._queue else 0
        asyncio.get_running_loop().call_soon(self._turn)

    def _wake(self, width: int) -> None:
        while width and self._queue:
            if not (waiter := self._queue.popleft()).cancelled():
                waiter.set_result(None)
                width -= 1
