"""A deterministic event loop with virtual time, and simulated processes that can be killed.

Time stands still while any callback is ready, and jumps to the next timer when none is. There are
no threads, sockets or wall clock, so a run depends only on the code and the random source.

A :class:`Process` owns the tasks and timers that start in its context, so a crash can end exactly
those. Ownership is a context variable, which asyncio propagates to every task, timer and callback.
"""

import asyncio
import heapq
import logging
import traceback
import weakref
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context, ContextVar, copy_context
from typing import Any, Final, NoReturn

from cluster_core.common.scheduling.scheduler import SCHEDULER, Scheduler
from cluster_core.cypher.runtime.vectors import arrow

__all__ = ["Deadlock", "Process", "ProcessDied", "SimLoop", "run_at_once"]


_log = logging.getLogger(__name__)
_log.addHandler(logging.NullHandler())

_OWNER: ContextVar[Process | None] = ContextVar("simulated process", default=None)

_REAP_ROUNDS_MAX: Final = 100
"""A task may catch its cancellation a few times. One that does so indefinitely is a bug."""


class Deadlock(RuntimeError):
    """No callback is ready and no timer is set, so the simulation cannot make progress."""


class ProcessDied(Exception):
    """The process crashed before it responded. The outcome of the request is unknown."""


class _Due(float):
    """The time of a timer. A heap compares floats far faster than it does asyncio's handles."""

    __slots__ = ("timer",)
    timer: asyncio.TimerHandle


class SimLoop(asyncio.BaseEventLoop):
    """The ``asyncio`` event loop with a virtual clock and no selector."""

    _scheduled: list[_Due]
    _ready: deque[asyncio.Handle]
    _stopping: bool

    def __init__(self) -> None:
        super().__init__()
        arrow.library()  # a statement would import it in a thread
        self._now = 0.0
        self.failures: list[str] = []
        """Errors that asyncio would have logged: unretrieved exceptions and failed callbacks."""
        self.after_turn: Callable[[], None] | None = None
        """Called after each turn. An exception from it ends the run."""
        self.set_task_factory(_make_task)  # type: ignore[arg-type]
        self.set_exception_handler(_note_failure)  # type: ignore[arg-type]

    def time(self) -> float:
        return self._now

    def work(self, seconds: float) -> None:
        """Let the running callback take time."""
        self._now += seconds

    def create_future(self) -> asyncio.Future[Any]:
        future: _Future[Any] = _Future(loop=self)
        future.owner = _OWNER.get()
        return future

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.Handle:
        self._check_closed()
        self._ready.append(handle := asyncio.Handle(callback, args, self, context))
        return handle

    def call_at(
        self,
        when: float,
        callback: Callable[..., object],
        *args: Any,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        self._check_closed()
        due = _Due(when)
        due.timer = asyncio.TimerHandle(when, callback, args, self, context)
        heapq.heappush(self._scheduled, due)
        return due.timer

    def drop_timers(self, process: Process) -> None:
        """Cancel and remove every timer that ``process`` set."""
        kept = [due for due in self._scheduled if not _is_owned(due.timer, process)]
        for due in self._scheduled:
            if _is_owned(due.timer, process):
                due.timer.cancel()
        self._scheduled[:] = kept
        heapq.heapify(self._scheduled)

    def _run_once(self) -> None:
        """Run one turn: the callbacks that are ready now, but not those that they schedule."""
        ready, timers = self._ready, self._scheduled
        while timers and timers[0].timer._cancelled:
            heapq.heappop(timers)
        if not ready and not self._stopping:
            if not timers:
                raise Deadlock("nothing is ready and no timer is set")
            self._now = max(self._now, timers[0].timer._when)
        while timers and timers[0] <= self._now:
            ready.append(heapq.heappop(timers).timer)
        for _ in range(len(ready)):
            handle = ready.popleft()
            if handle._cancelled:
                continue
            owner = handle._context.get(_OWNER)
            if owner is not None and owner.frozen is not None:
                owner.frozen.append(handle)
            else:
                handle._run()
        if self.after_turn is not None:
            self.after_turn()

    def thaw(self, process: Process) -> None:
        """Resume a frozen process. The callbacks that it missed run now, in their order."""
        if process.frozen is not None:
            self._ready.extend(process.frozen)
            process.frozen = None

    def _write_to_self(self) -> None:
        pass

    def run_in_executor(self, *_: Any, **__: Any) -> NoReturn:  # type: ignore[override]
        raise AssertionError("threads are not part of a deterministic run")


def _is_owned(handle: asyncio.TimerHandle, process: Process) -> bool:
    context: Context = handle._context  # type: ignore[attr-defined]
    return context.get(_OWNER) is process


class Process:
    """A simulated operating system process, whose tasks and timers can be killed together.

    Disable the ports of the process (transport and disk) before calling :meth:`kill`. Cancellation
    runs ``except`` and ``finally`` blocks that a real crash would not run, and they must not affect
    anything that survives. ``kill`` then drops the timers and cancels tasks until none is left.
    """

    def __init__(self, name: str, loop: SimLoop):
        self.name = name
        self.alive = True
        self.frozen: list[asyncio.Handle] | None = None
        """The callbacks that became ready while the process was frozen. None if it is running."""
        self._loop = loop
        self._tasks: list[weakref.ref[asyncio.Task[Any]]] = []
        self._tasks_kept = 64
        self._callers: dict[asyncio.Future[Any], None] = {}
        self.context = copy_context()
        self.context.run(_OWNER.set, self)
        self.context.run(SCHEDULER.set, Scheduler())

    def __repr__(self) -> str:
        return f"<process {self.name} {'alive' if self.alive else 'dead'}>"

    @staticmethod
    def current() -> Process | None:
        """Return the process in which the caller runs, if any."""
        return _OWNER.get()

    def freeze(self) -> None:
        """Suspend the process, as SIGSTOP or CPU starvation would. See :meth:`SimLoop.thaw`."""
        if self.alive and self.frozen is None:
            self.frozen = []

    def adopt(self, task: asyncio.Task[Any]) -> None:
        """Track ``task`` weakly, as asyncio does, so that an unreferenced task shows as a bug."""
        self._tasks.append(weakref.ref(task))
        if len(self._tasks) > self._tasks_kept:
            self._tasks = [weakref.ref(each) for each in self._running()]
            self._tasks_kept = max(64, 2 * len(self._tasks))

    def _running(self) -> list[asyncio.Task[Any]]:
        tasks = [reference() for reference in self._tasks]
        return [task for task in tasks if task is not None and not task.done()]

    def call[T](self, function: Callable[..., T], *args: Any) -> T:
        """Call ``function`` in this process, which owns any tasks and timers that it starts."""
        assert self.alive
        return self.context.copy().run(function, *args)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        """Run ``coroutine`` in this process. The future fails with ProcessDied if it is killed."""
        answer: asyncio.Future[T] = self._loop.create_future()
        if not self.alive:
            coroutine.close()
            answer.set_exception(ProcessDied(self.name))
            return answer
        task = self._loop.create_task(coroutine, context=self.context.copy())
        self._callers[answer] = None
        answer.add_done_callback(lambda _: self._callers.pop(answer, None))
        answer.add_done_callback(lambda _: task.cancel() if answer.cancelled() else None)
        task.add_done_callback(lambda done: _hand_over(done, answer))
        return answer

    async def kill(self) -> None:
        """End all tasks and timers of this process without advancing virtual time."""
        self.alive = False
        self._loop.thaw(self)  # frozen tasks cannot be cancelled
        self._loop.drop_timers(self)
        for answer in list(self._callers):
            if not answer.done():
                answer.set_exception(ProcessDied(self.name))
                answer.exception()  # mark it as retrieved, because the caller may be gone
        for _ in range(_REAP_ROUNDS_MAX):
            tasks = self._running()
            if not tasks:
                break
            for task in tasks:
                task.cancel()
            await asyncio.sleep(0)
            self._loop.drop_timers(self)
        else:
            raise AssertionError(f"{self.name}: tasks that cannot be cancelled: {tasks}")
        self._tasks.clear()


class _Task[T](asyncio.Task[T]):
    owner: Process | None


class _Future[T](asyncio.Future[T]):
    owner: Process | None


def _hand_over[T](done: asyncio.Task[T], answer: asyncio.Future[T]) -> None:
    if done.cancelled():
        if not answer.done():
            answer.set_exception(AssertionError("a request was cancelled by its own node"))
        return
    error = done.exception()
    if answer.done():
        return
    if error is None:
        answer.set_result(done.result())
    else:
        answer.set_exception(error)


def _make_task[T](
    loop: SimLoop,
    coroutine: Coroutine[Any, Any, T],
    *,
    context: Context | None = None,
    name: str | None = None,
    **_: Any,
) -> asyncio.Task[T]:
    task = _Task(coroutine, loop=loop, context=context, name=name)
    task.owner = _OWNER.get() if context is None else context.get(_OWNER)
    if task.owner is not None:
        task.owner.adopt(task)
    return task


def _note_failure(loop: SimLoop, context: dict[str, Any]) -> None:
    """Record an unhandled exception as a bug, unless its process was killed."""
    source = context.get("task") or context.get("future") or context.get("handle")
    owner = _owner_of(source)
    if owner is not None and not owner.alive:
        return
    error = context.get("exception")
    trace = "" if error is None else "".join(traceback.format_exception(error))
    where = "" if owner is None else f"{owner.name}: "
    loop.failures.append(f"{where}{context['message']} {source!r}\n{trace}")
    # A run that fails for another reason first never reports ``failures``.
    _log.warning("%s%s", where, context["message"], exc_info=error)


def _owner_of(source: Any) -> Process | None:
    if isinstance(source, asyncio.Handle):
        context: Context = source._context  # type: ignore[attr-defined]
        return context.get(_OWNER)
    return getattr(source, "owner", None)


async def run_at_once[T](steps: Generator[int, None, T]) -> T:
    """Replace the algorithms' ``run_steps``, which needs a thread."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]
