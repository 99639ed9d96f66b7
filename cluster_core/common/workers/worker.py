"""The server's side of a worker process, which runs tasks that are too slow for the event loop.

The process (``worker_process.py``) starts with the first task. It is killed if its task is
cancelled, if it fails to answer in time, or if it stays large after a task. The next task starts
another.
"""

import asyncio
import atexit
import logging
import os
import pickle
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event
from typing import Any, Final

from cluster_core.common.workers import worker_process
from cluster_core.common.workers.allowances import FIXED_BYTES
from cluster_core.common.workers.child import Child
from cluster_core.common.workers.worker_process import Request, Task
from cluster_core.errors import Overloaded

__all__ = ["Worker"]

log = logging.getLogger("kotoba.workers")

_IDLE_BYTES_MAX: Final = FIXED_BYTES * 3 // 4
"""A larger process would leave the next task too little of the fixed allowance."""
_SILENCE_S: Final = 5.0
_SLOWDOWN_MAX: Final = 3
"""The watchdog: a process counts as hung after this silence, plus so many times its CPU limit,
unless it is running or waits for a core. The kernel enforces that limit.
"""


class Worker:
    """Runs one task at a time in a process. A thread waits for the answer.

    ``purpose`` completes "the process for …". A process that stays larger than
    ``idle_bytes_max`` after a task is ended.
    """

    def __init__(self, purpose: str, idle_bytes_max: int = _IDLE_BYTES_MAX) -> None:
        self._idle_bytes_max = idle_bytes_max
        self._purpose = purpose
        self._reset()
        atexit.register(self.stop)
        if hasattr(os, "register_at_fork"):  # on Windows, ``kotoba`` creates unused workers
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        """A fork of a program that embeds a server has lost the thread, and must share no pipe."""
        self._thread = ThreadPoolExecutor(1, "worker")
        self._process: _Process | None = None
        self._running: Event | None = None
        """The cancellation flag of the running call."""

    async def run(self, task: Task, limit_s: float, allowance_bytes: int = FIXED_BYTES) -> Any:
        """Return the result of ``task``, which gets ``limit_s`` of CPU time.

        Raises the task's KotobaError, TimeoutError or MemoryError at a limit, and Overloaded if
        the process fails twice. Cancellation ends the task at once.
        """
        loop, cancelled = asyncio.get_running_loop(), Event()
        request = Request(task, limit_s, allowance_bytes)
        try:
            outcome = await loop.run_in_executor(self._thread, self._call, request, cancelled)
        except asyncio.CancelledError:
            cancelled.set()
            if self._running is cancelled and (process := self._process) is not None:
                process.child.kill()
            raise
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def stop(self) -> int | None:
        """End the process, and return its exit status. No call may be running."""
        process, self._process = self._process, None
        return None if process is None else process.end()

    def stop_when_idle(self) -> None:
        """End the process after the calls made so far, without waiting for them."""
        with suppress(RuntimeError):  # the interpreter exits, and ends the process itself
            self._thread.submit(self.stop)

    def _call(self, request: Request, cancelled: Event) -> object:
        self._running = cancelled
        try:
            for _ in range(2):  # the process may have been killed or stopped since the last call
                try:
                    process = self._process = self._process or _Process()
                    outcome = None if cancelled.is_set() else process.exchange(request)
                    if process.resident_bytes > self._idle_bytes_max:
                        self.stop()
                    return outcome
                except Exception as error:  # an unread response would answer the next call
                    if self.stop() == -signal.SIGPROF or cancelled.is_set():
                        return TimeoutError()
                    log.warning("the process for %s has failed: %s", self._purpose, error)
            return Overloaded(f"the process for {self._purpose} has failed")
        finally:
            self._running = None


class _Process:
    """A child, and a socket to it."""

    def __init__(self) -> None:
        self.resident_bytes = 0
        """Its size after the last task."""
        self.child = Child(worker_process.__name__)
        self._socket = self.child.socket

    def exchange(self, request: Request) -> object:
        self._socket.settimeout(_SILENCE_S + _SLOWDOWN_MAX * request.limit_s)
        self._socket.sendall(pickle.dumps(request))
        while not self._has_answered():
            if not self.child.is_runnable():
                raise TimeoutError("it does not answer")
        with self._socket.makefile("rb") as response:
            outcome, self.resident_bytes = pickle.load(response), pickle.load(response)
        return outcome

    def _has_answered(self) -> bool:
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except TimeoutError:
            return False
        return True

    def end(self) -> int:
        with self._socket:
            return self.child.end()
