"""The child process of a worker, for regular expressions and plugins alike.

A thread would not do: it cannot be killed, and its memory cannot be limited.

``SIGIO`` ends the child when its stdin closes. That is a pipe which only the server holds, so the
child ends with the server, even after ``SIGKILL``. Where the signal is ignored, it ends when it
next uses its socket.
"""

from __future__ import annotations

import fcntl
import os
import resource
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

__all__ = ["attach", "data_limit", "start_child"]


def start_child(
    module: str,
    *,
    runs_site_hooks: bool = False,
    environment: Mapping[str, str] | None = None,
    output: int | None = None,
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Run ``module.serve(descriptor)`` in a child, which finds modules where this process does.

    Return the child and a socket to it. Unlike a pipe, that can time out in both directions.
    """
    folders = [str(Path(__file__).parents[3]), *filter(os.path.isabs, map(str, sys.path))]
    ours, theirs = socket.socketpair()
    with theirs:
        serve = f"from {module} import serve; serve({theirs.fileno()})"
        script = f"import sys; sys.path[:] = sys.argv[1:]; del sys.argv[1:]; {serve}"
        try:
            child = subprocess.Popen(
                [sys.executable, "-P" if runs_site_hooks else "-PS", "-c", script, *folders],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                env=environment,
                pass_fds=[theirs.fileno()],
            )
        except OSError:
            ours.close()
            raise
    return child, ours


def attach(descriptor: int) -> socket.socket:
    """In the child, tie its life to that of the server, and return the socket to the server."""
    for number in (signal.SIGINT, signal.SIGTERM):  # a server that shuts down ends its statements
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGIO, signal.SIG_DFL)
    fcntl.fcntl(0, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(0, fcntl.F_SETFL, os.O_ASYNC)
    os.set_inheritable(descriptor, False)
    return socket.socket(fileno=descriptor)


@contextmanager
def data_limit(allowance_bytes: int) -> Iterator[None]:
    """In the child, make allocations fail at twice the allowance.

    This stops code that outruns the measurement of resident memory. It cannot be the only limit,
    because ``RLIMIT_DATA`` counts untouched pages too, up to half of a buffer that doubles.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    try:
        if soft == resource.RLIM_INFINITY or soft > 2 * allowance_bytes:
            with suppress(ValueError, OSError):  # the system has no such limit
                resource.setrlimit(resource.RLIMIT_DATA, (2 * allowance_bytes, hard))
        yield
    finally:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
