"""The main loop of a worker process (``worker.py``).

A task can spend long in one call of a library. So the kernel enforces the limits, with signals:

- ``SIGPROF`` ends the process when a task has overrun its CPU time.
- ``SIGALRM`` makes it measure its resident memory, and raise MemoryError beyond its allowance.
  ``data_limit`` stops code that ignores signals.
"""

import pickle
import signal
from collections.abc import Callable
from time import thread_time
from typing import Final, NamedTuple, Protocol

from cluster_core.common.resources.resident import resident_bytes
from cluster_core.common.workers.child import attach, data_limit
from cluster_core.errors import KotobaError

__all__ = ["Request", "Task", "serve"]

_OVERRUN_S: Final = 0.25
_MEASURING_INTERVAL_S: Final = 0.002
"""In this time, a task touches a few MiB at most. It is real time: the timer of user time has the
resolution of a tick, and stands still during page faults."""


class Task(Protocol):
    """Work that can be pickled, and repeated after it has failed."""

    def prepare(self) -> Callable[[float], object]:
        """Import and compile, outside the limits. Return the work, which is given the thread time
        at which it should raise TimeoutError."""


class Request(NamedTuple):
    task: Task
    limit_s: float
    allowance_bytes: int


def serve(descriptor: int) -> None:
    """Answer each request on a socket with the task's result or error, followed by the memory that
    stays resident."""
    for number in (signal.SIGPIPE, signal.SIGPROF):
        signal.signal(number, signal.SIG_DFL)
    with attach(descriptor) as server, server.makefile("rb") as requests:
        while requests.peek():
            server.sendall(_outcome(pickle.load(requests)))
            server.sendall(pickle.dumps(resident_bytes()))


def _outcome(request: Request) -> bytes:
    work = request.task.prepare()
    signal.setitimer(signal.ITIMER_PROF, request.limit_s + _OVERRUN_S)
    try:
        end_s = thread_time() + request.limit_s
        return _within(request.allowance_bytes, lambda: pickle.dumps(work(end_s)))
    except (TimeoutError, MemoryError, KotobaError) as error:
        return pickle.dumps(error.with_traceback(None))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def _within(allowance_bytes: int, work: Callable[[], bytes]) -> bytes:
    """Raises MemoryError if the process outgrows its allowance during ``work``."""

    def measure(*_signal: object) -> None:
        if is_working:  # a signal may be handled late
            if resident_bytes() > allowance_bytes:
                raise MemoryError
            signal.setitimer(signal.ITIMER_REAL, _MEASURING_INTERVAL_S)

    is_working = True
    signal.signal(signal.SIGALRM, measure)
    signal.siginterrupt(signal.SIGALRM, False)
    with data_limit(2 * allowance_bytes):  # half of a buffer that doubles is untouched
        try:
            signal.setitimer(signal.ITIMER_REAL, _MEASURING_INTERVAL_S)
            return work()
        finally:
            is_working = False
            signal.setitimer(signal.ITIMER_REAL, 0)
