"""The child process of a worker, for regular expressions and plugins alike.

A thread would not do: it cannot be killed, and its memory cannot be limited.

The child leads a process group, so whatever it starts ends with it. ``SIGIO`` ends that group when
a pipe closes which only the server holds, so also after the server's ``SIGKILL``. Where the signal
is ignored, the child ends when it next uses its socket.
"""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Final

from cluster_core.common.resources.resident import resident_bytes

with suppress(ImportError):  # on Windows, ``kotoba`` imports this module but starts no worker
    import fcntl
    import resource

__all__ = ["Child", "attach", "data_limit"]

_SERVER_ONLY: Final = ("KOTOBA_", "NOTIFY_SOCKET")
"""The variables that hold the server's secrets, or speak for it."""
_WITHHELD: Final = ("AWS_", "AZURE_", "GOOGLE_", "OTEL_")
"""Those that may hold its credentials for other services."""
_DEFAULTS: Final = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "PYTHONUNBUFFERED": "1"}
_SHUTDOWN: Final = (signal.SIGINT, signal.SIGTERM)


class Child(subprocess.Popen[bytes]):
    """Runs ``module.serve(descriptor)``, and finds modules where this process does.

    The caller must close ``socket``. Unlike a pipe, that can time out in both directions.
    ``variables`` are patterns for the withheld variables that the child gets nevertheless.
    """

    def __init__(
        self,
        module: str,
        *,
        runs_site_hooks: bool = False,
        output: int | None = None,
        variables: Sequence[str] = (),
    ) -> None:
        folders = [str(Path(__file__).parents[3]), *filter(os.path.isabs, map(str, sys.path))]
        self._is_killed = False
        self.socket, theirs = socket.socketpair()
        with theirs:
            serve = f"from {module} import serve; serve({theirs.fileno()})"
            script = f"import sys; sys.path[:] = sys.argv[1:]; del sys.argv[1:]; {serve}"
            try:
                super().__init__(
                    [sys.executable, "-P" if runs_site_hooks else "-PS", "-c", script, *folders],
                    stdin=subprocess.PIPE,
                    stdout=output,
                    stderr=output,
                    env=_environment(variables),
                    pass_fds=[theirs.fileno()],
                    process_group=0,
                )
            except OSError:
                self.socket.close()
                raise
        self._statm = Path(f"/proc/{self.pid}/statm")

    def resident_bytes(self) -> int:
        return resident_bytes(self._statm)

    def descendants(self) -> list[int]:
        """Return the other processes of the child's group. Only Linux can tell."""
        found = []
        with suppress(OSError):
            for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
                with suppress(OSError):  # it has ended
                    if pid != self.pid and os.getpgid(pid) == self.pid:
                        found.append(pid)
        return found

    def is_runnable(self) -> bool:
        """Return True if the child is running or waits for a core. Only Linux can tell."""
        with suppress(OSError):
            status = Path(f"/proc/{self.pid}/stat").read_bytes()
            return status.rpartition(b") ")[2].startswith(b"R")
        return False

    def kill(self) -> None:
        """Kill the whole group, but only once: afterwards its number may be reused."""
        if not self._is_killed:
            self._is_killed = True
            with suppress(ProcessLookupError, PermissionError):  # it is empty, or has only zombies
                os.killpg(self.pid, signal.SIGKILL)
        super().kill()

    def end(self) -> int:
        """Kill the group, wait for the child, and return its exit status."""
        with self:
            self.kill()
        return self.wait()


def _environment(patterns: Sequence[str]) -> dict[str, str]:
    def is_passed(name: str) -> bool:
        if name.upper().startswith(_WITHHELD):
            return any(fnmatchcase(name, pattern) for pattern in patterns)
        return not name.upper().startswith(_SERVER_ONLY)

    return _DEFAULTS | {name: value for name, value in os.environ.items() if is_passed(name)}


def attach(descriptor: int) -> socket.socket:
    """In the child, tie its life to that of the server, and return the socket to the server."""
    for number in _SHUTDOWN:  # a server that shuts down ends its statements
        signal.signal(number, lambda *_: None)  # other programs would inherit SIG_IGN
    signal.signal(signal.SIGIO, signal.SIG_DFL)
    lifeline, null = os.dup(0), os.open(os.devnull, os.O_RDONLY)
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    os.dup2(null, 0)
    _raise_oom_score()
    os.set_inheritable(descriptor, False)
    os.register_at_fork(
        before=partial(signal.pthread_sigmask, signal.SIG_BLOCK, _SHUTDOWN),
        after_in_parent=partial(signal.pthread_sigmask, signal.SIG_UNBLOCK, _SHUTDOWN),
        after_in_child=partial(_detach, descriptor, null),
    )
    return socket.socket(fileno=descriptor)


def _raise_oom_score(root: Path = Path("/")) -> None:
    """Become the OOM killer's first victim, so that it spares the server.

    Where it kills a whole cgroup, as in Kubernetes, that would make the server the first victim.
    """
    with suppress(OSError):
        group = os.fsdecode((root / "proc/self/cgroup").read_bytes()).partition("0::/")[2].strip()
        if (root / "sys/fs/cgroup" / group / "memory.oom.group").read_text().strip() == "1":
            return
    with suppress(OSError):
        (root / "proc/self/oom_score_adj").write_text("1000")


def _detach(descriptor: int, null: int) -> None:
    """Make a fork an ordinary process. With the socket, its reply would answer a later request."""
    os.dup2(null, descriptor, inheritable=False)
    for number in _SHUTDOWN:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _SHUTDOWN)


@contextmanager
def data_limit(limit_bytes: int) -> Iterator[None]:
    """In the child and the processes that it starts, make allocations fail beyond a limit.

    This stops code that outruns the measurement of resident memory. It must be the higher limit,
    because ``RLIMIT_DATA`` counts untouched pages too: of buffers, stacks and private file maps.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    try:
        if soft == resource.RLIM_INFINITY or soft > limit_bytes:
            with suppress(ValueError, OSError):  # the system has no such limit
                resource.setrlimit(resource.RLIMIT_DATA, (limit_bytes, hard))
        yield
    finally:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
