"""The main loop of a worker process (``worker.py``).

One call of an engine can take long without reading the clock. So the kernel enforces the limits,
with signals that end the process:

- ``SIGPROF``, when a job has overrun its CPU time.
- ``SIGIO``, when stdin closes. That is a pipe which only the server holds, so the worker ends with
  the server, even after ``SIGKILL``. Where the signal is ignored, it ends after its job.
"""

from __future__ import annotations

import fcntl
import os
import pickle
import resource
import signal
import socket
from contextlib import suppress
from time import thread_time
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.regex.jobs import Job
from cluster_core.cypher.sizes import limiting_values
from cluster_core.errors import TooLarge

__all__ = ["MEMORY_BYTES_MAX", "Request", "serve"]

MEMORY_BYTES_MAX: Final = 1 << 30
_OVERRUN_S: Final = 0.25


class Request(NamedTuple):
    job: Job
    limit_s: float
    limits: LimitConfig


def serve(descriptor: int) -> None:
    """Answer each request on a socket with the job's result, or the error of a limit."""
    for number in (signal.SIGINT, signal.SIGTERM):  # a server that shuts down ends its statements
        signal.signal(number, signal.SIG_IGN)
    for number in (signal.SIGPIPE, signal.SIGPROF, signal.SIGIO):
        signal.signal(number, signal.SIG_DFL)
    fcntl.fcntl(0, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(0, fcntl.F_SETFL, os.O_ASYNC)
    with suppress(ValueError, OSError):  # the limit is lower already, or the system has none
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    with socket.socket(fileno=descriptor) as server, server.makefile("rb") as requests:
        while requests.peek():
            server.sendall(pickle.dumps(_outcome(pickle.load(requests))))


def _outcome(request: Request) -> object:
    program = request.job.program()
    signal.setitimer(signal.ITIMER_PROF, request.limit_s + _OVERRUN_S)
    try:
        with limiting_values(request.limits):
            return request.job.run(program, thread_time() + request.limit_s)
    except (TimeoutError, MemoryError, TooLarge) as error:
        return error.with_traceback(None)
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
