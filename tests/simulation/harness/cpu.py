"""Slow servers: simulated processes whose callbacks take time on a core.

With :func:`shared_cores`, a process that has work waits in one run queue with the others and with
*rivals*, which stand for busy loops. It then keeps a core until it is idle, or for one time slice.
Work that a server adds therefore delays all of them, as on an overloaded machine.

With :func:`dedicated_cores`, each process has a core to itself. That shows how long servers wait
for each other, which no measure of CPU time does.
"""

import asyncio
import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import Final

from tests.simulation.harness.loop import Process, SimLoop
from tests.simulation.harness.world import World

__all__ = ["DedicatedCore", "dedicated_cores", "shared_cores"]

SLICE_S: Final = 0.003


class _Backlog(list[asyncio.Handle]):
    """The callbacks of a frozen process. The first one makes it runnable."""

    def __init__(self, on_first: Callable[[], None]) -> None:
        self.on_first = on_first

    def append(self, handle: asyncio.Handle) -> None:
        super().append(handle)
        if len(self) == 1:
            self.on_first()


class _Cores:
    def __init__(self, world: World, cores: int, callback_s: float) -> None:
        self.is_on = True
        self._loop, self._random = world.loop, world.random
        self._idle, self._callback_s = cores, callback_s
        self._queue = deque[Process | None]()

    def suspend(self, process: Process) -> None:
        if self.is_on and process.alive:
            process.frozen = _Backlog(partial(self.enqueue, process))

    def enqueue(self, process: Process | None) -> None:
        """Make a process runnable, or with None a rival."""
        self._queue.append(process)
        if self._idle:
            self._idle -= 1
            self._later(0, self._dispatch)

    def _dispatch(self) -> None:
        if not self._queue:
            self._idle += 1
        elif (process := self._queue.popleft()) is None:
            self._later(self._random.uniform(0, 2 * SLICE_S), self._preempt, None)
        else:
            self._run(process, SLICE_S)

    def _run(self, process: Process, left_s: float) -> None:
        """Run one turn of its event loop, and keep the core for as long as that takes."""
        if not process.frozen:
            self.suspend(process)
            self._dispatch()
        elif left_s <= 0:
            self._preempt(process)
        else:
            turn_s = len(process.frozen) * self._callback_s
            self._loop.thaw(process)
            self._loop.call_soon(self._end_turn, process, context=Context())
            self._later(turn_s, self._run, process, left_s - turn_s)

    def _end_turn(self, process: Process) -> None:
        if self.is_on:
            process.freeze()

    def _preempt(self, process: Process | None) -> None:
        self._queue.append(process)
        self._dispatch()

    def _later(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        if self.is_on:
            self._loop.call_later(delay_s, action, *arguments, context=Context())


@contextmanager
def shared_cores(world: World, *, cores: int, rivals: int, callback_s: float) -> Iterator[None]:
    """Slow down the servers that are running now. None of them may be paused meanwhile."""
    machine = _Cores(world, cores, callback_s)
    processes = [node._running()[0] for node in world.nodes if node.alive]
    for process in processes:
        machine.suspend(process)
    for _ in range(rivals):
        machine.enqueue(None)
    try:
        yield
    finally:
        machine.is_on = False
        for process in processes:
            world.loop.thaw(process)


def _run_counting_calls(handle: asyncio.Handle) -> int:
    calls, tracer = 0, sys.gettrace()

    def count(frame: object, event: str, argument: object) -> None:
        nonlocal calls
        calls += 1

    if not handle.cancelled():
        sys.settrace(count)
        try:
            handle._run()
        finally:
            sys.settrace(tracer)
    return calls


class DedicatedCore:
    """Runs the callbacks of one process in order, each once its predecessor's time has passed."""

    def __init__(self, loop: SimLoop, process: Process, callback_s: float, call_s: float) -> None:
        self.busy_s = 0.0
        self._loop, self._process = loop, process
        self._callback_s, self._call_s = callback_s, call_s
        self._is_running = False
        self._backlog = process.frozen = _Backlog(self._wake)

    def _wake(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._loop.call_soon(self._run_next, context=Context())

    def _run_next(self) -> None:
        self._is_running = self._process.frozen is self._backlog and bool(self._backlog)
        if not self._is_running:
            return
        cost_s = self._callback_s + self._call_s * _run_counting_calls(self._backlog.pop(0))
        self.busy_s += cost_s
        self._loop.call_later(cost_s, self._run_next, context=Context())


@contextmanager
def dedicated_cores(
    world: World, *, callback_s: float, call_s: float = 0.0
) -> Iterator[list[DedicatedCore]]:
    """Give each running server a core. None of them may be paused or reconnect meanwhile.

    A callback takes ``callback_s``, and ``call_s`` for each Python function that it calls.
    """
    processes = [node._running()[0] for node in world.nodes if node.alive]
    try:
        yield [DedicatedCore(world.loop, process, callback_s, call_s) for process in processes]
    finally:
        for process in processes:
            world.loop.thaw(process)
