"""Cancel scopes and shared timers, for the blocks and deadlines that every request has.

``asyncio.timeout`` gives each block a timer of the event loop. With uvloop, closing that timer
costs one more iteration of the loop, and so a system call, although it almost never fires.
"""

import asyncio
from collections.abc import Callable
from math import inf
from typing import Any

__all__ = ["CancelScope", "Timeout", "Timers"]


class CancelScope:
    """A ``with`` block that :meth:`cancel` ends with ``error()``. It may be used again."""

    __slots__ = ("_cancelling", "_error", "_is_cancelled", "_pending", "_task")

    def __init__(self, error: Callable[[], Exception]) -> None:
        self._error = error
        self._task: asyncio.Task[Any] | None = None
        self._cancelling = 0
        """The task's cancellations from before the block."""
        self._pending: asyncio.Handle | None = None
        self._is_cancelled = False

    def __enter__(self) -> None:
        self._task = task = asyncio.current_task()
        assert task is not None
        self._cancelling = task.cancelling()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        task, self._task = self._task, None
        if self._pending is None or task is None:
            return
        self._pending.cancel()
        was_cancelled, self._pending, self._is_cancelled = self._is_cancelled, None, False
        if was_cancelled and task.uncancel() <= self._cancelling and kind is asyncio.CancelledError:
            raise self._error() from None

    def cancel(self) -> None:
        """Cancel the block, if one is running and still runs in the next iteration of the loop.

        The delay lets a task cancel its own block, which it may leave without awaiting anything.
        """
        if self._task is not None and self._pending is None:
            self._pending = self._task.get_loop().call_soon(self._cancel_task, self._task)

    def _cancel_task(self, task: asyncio.Task[Any]) -> None:
        self._is_cancelled = True
        task.cancel()


class Timeout(CancelScope):
    """An ``async with`` block that also ends with ``error()`` at its deadline, or if it raises
    TimeoutError."""

    __slots__ = ("_deadline", "_timers")

    def __init__(self, timers: Timers, deadline: float, error: Callable[[], Exception]) -> None:
        super().__init__(error)
        self._timers = timers
        self._deadline = deadline

    async def __aenter__(self) -> None:
        self.__enter__()
        self._timers.set(self.cancel, self._deadline)

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._timers.clear(self.cancel)
        self.__exit__(kind)
        if kind is TimeoutError:
            raise self._error() from None

    def reschedule(self, deadline: float) -> None:
        """Move the deadline, if the block is running."""
        if self._task is not None:
            self._timers.set(self.cancel, deadline)


class Timers:
    """Calls functions at their deadlines, from one timer of the event loop.

    That timer is moved only for an earlier deadline. When it fires it looks at all deadlines, so
    this suits those that are seldom reached.
    """

    def __init__(self) -> None:
        self._deadlines: dict[Callable[[], object], float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._fires_at = inf

    def set(self, callback: Callable[[], object], deadline: float) -> None:
        """Call ``callback`` once at ``deadline``, which replaces its earlier one."""
        self._deadlines[callback] = deadline
        if deadline < self._fires_at:
            self._fire_at(deadline)

    def clear(self, callback: Callable[[], object]) -> None:
        self._deadlines.pop(callback, None)

    def _fire_at(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._fires_at = deadline
        self._timer = asyncio.get_running_loop().call_at(deadline, self._fire)

    def _fire(self) -> None:
        now = max(self._fires_at, asyncio.get_running_loop().time())  # a timer may fire early
        self._timer, self._fires_at = None, inf
        try:
            for callback in list(self._deadlines):
                if self._deadlines.get(callback, inf) <= now:  # an earlier call may have moved it
                    del self._deadlines[callback]
                    callback()
        finally:
            if (earliest := min(self._deadlines.values(), default=inf)) < self._fires_at:
                self._fire_at(earliest)
