"""Supervision of a server's background tasks, so that none ends unnoticed.

- :meth:`Supervisor.start` runs a long-lived task and restarts it with bounded backoff.
- :meth:`Supervisor.start_once` runs a task that is not safe to restart. Its crash is *fatal*: the
  server reports that it cannot serve until the process is restarted.
- :func:`spawn` runs a short fire-and-forget task and logs its exception.

A crash is any exception but a request to exit, which includes PyO3's ``PanicException``. It goes to
the event loop's exception handler, which logs it in production and fails the run in the simulator.
Health, metrics and issues read :meth:`Supervisor.statuses`.

Any long-lived task may be the first to read a damaged block. That is no crash: the engine reports
the damage, and the server stops its tasks to repair the store.
"""

import asyncio
import logging
import sys
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final

from cluster_core.common.reports.status import TaskStatus
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.errors import StorageDamaged

__all__ = ["Supervisor", "Work", "is_crash", "report_failure", "spawn"]

BACKOFF_S_MIN: Final = 0.1
BACKOFF_S_MAX: Final = 10.0
STABLE_S: Final = 60.0
"""A task counts as failing, and its backoff grows, until it has not failed for this long."""


Work = Callable[[], Coroutine[Any, Any, object]]


@dataclass(slots=True)
class _History:
    """The failures of the tasks with one name."""

    failures: int = 0
    failed_at: float = 0.0
    error: str | None = None
    is_fatal: bool = False

    def add(self, error: BaseException | None) -> None:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        self.failures += 1
        self.failed_at = asyncio.get_running_loop().time()
        self.error = "unexpected return" if error is None else type(error).__name__

    @property
    def is_failing(self) -> bool:
        if not self.failures:
            return False
        return self.is_fatal or asyncio.get_running_loop().time() < self.failed_at + STABLE_S


_CURRENT: Final[ContextVar[_History | None]] = ContextVar("supervised task", default=None)


class Supervisor:
    """Starts the long-lived tasks of one server and records their failures.

    The caller owns each returned task: it cancels and awaits it on shutdown.
    """

    def __init__(self) -> None:
        self._histories: dict[str, _History] = {}

    def start(self, name: str, work: Work, *, may_return: bool = False) -> asyncio.Task[None]:
        """Run ``work()`` until cancelled. Restart it if it crashes or, unless ``may_return``, if it
        returns. ``work`` must not leave tasks of its own running when it ends."""
        restarting = _restart_on_crash(name, work, self.register(name), may_return=may_return)
        return spawn(restarting, name=name)

    def start_once[T](self, name: str, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run ``work``, which may return. A crash is fatal."""

        def record(task: asyncio.Task[T]) -> None:
            if not task.cancelled() and (error := task.exception()) is not None:
                self.record_fatal(name, error)

        task = spawn(work, name=name)
        task.add_done_callback(record)
        return task

    def register(self, name: str) -> _History:
        """List a task in the statuses from now on, whether or not it has run."""
        return self._histories.setdefault(name, _History())

    def record_fatal(self, name: str, error: BaseException) -> None:
        """Record a crash that only a restart of the process repairs. The caller logs it."""
        history = self.register(name)
        history.add(error)
        history.is_fatal = True

    def statuses(self) -> list[TaskStatus]:
        """All tasks, sorted by name."""
        return [
            TaskStatus(name, one.failures, one.error, one.is_failing, one.is_fatal)
            for name, one in sorted(self._histories.items())
        ]

    def failing(self) -> list[TaskStatus]:
        """The tasks that failed recently or fatally."""
        return [task for task in self.statuses() if task.is_failing]


async def _restart_on_crash(name: str, work: Work, history: _History, *, may_return: bool) -> None:
    """Each attempt is a task of its own. That tells our cancellation from a ``CancelledError`` that
    leaks out of ``work``, which is a crash like any other."""
    supervising = asyncio.current_task()
    assert supervising is not None
    _CURRENT.set(history)
    pause = DoublingPause(BACKOFF_S_MIN, BACKOFF_S_MAX)
    pause.take()  # an earlier task of this name may be failing
    while True:
        error: BaseException | None = None
        try:
            await asyncio.create_task(work(), name=name)
        except BaseException as raised:
            if supervising.cancelling() or isinstance(raised, _EXITS):
                raise
            error = raised
        if supervising.cancelling() or (error is None and may_return):
            return
        if not history.is_failing:
            pause.reset()
        backoff_s = pause.take()
        if not isinstance(error, StorageDamaged):
            history.add(error)
            how = "returned unexpectedly" if error is None else "crashed"
            _log_crash(supervising, f"{how}; restarting it in {backoff_s:g} s", error)
        await asyncio.sleep(backoff_s)


_EXITS: Final = (GeneratorExit, KeyboardInterrupt, SystemExit)


def is_crash(error: BaseException) -> bool:
    """False for a cancellation or a request to exit, which must propagate."""
    return not isinstance(error, (asyncio.CancelledError, *_EXITS))


def report_failure(log: logging.Logger, message: str, *args: object) -> None:
    """Log the exception being handled and count it against the current supervised task.

    For a loop that must survive a bug in one item, such as one partition, to serve the others.
    """
    error = sys.exception()
    log.error(message, *args, exc_info=error)
    if (history := _CURRENT.get()) is not None:
        history.add(error)


def spawn[T](
    work: Coroutine[Any, Any, T],
    tasks: set[asyncio.Task[T]] | None = None,
    *,
    name: str | None = None,
) -> asyncio.Task[T]:
    """Run ``work`` in a task whose exception is logged at once. ``tasks`` holds the task while it
    runs; without it the caller must keep a reference."""

    def finish(task: asyncio.Task[T]) -> None:
        if tasks is not None:
            tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _log_crash(task, "crashed", error)

    task = asyncio.create_task(work, name=name)
    if tasks is not None:
        tasks.add(task)
    task.add_done_callback(finish)
    return task


def _log_crash(task: asyncio.Task[Any], what: str, error: BaseException | None) -> None:
    message = f"background task {task.get_name()!r} {what}"
    # A handler runs in the context of "task", which a running task has entered.
    source = {"task": task} if task.done() else {}
    task.get_loop().call_exception_handler({"message": message, "exception": error, **source})
