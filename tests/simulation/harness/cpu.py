"""Slow servers: simulated processes whose callbacks take time on cores that they share.

A process that has work waits in one run queue with the others and with *rivals*, which stand for
busy loops. It then keeps a core until it is idle, or for one time slice. Work that a server adds
therefore delays all of them, as on an overloaded machine.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import Final

from tests.simulation.harness.loop import Process
from tests.simulation.harness.world import World

__all__ = ["shared_cores"]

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
