"""Liveness file: shows that a server uses a data folder, where its lock is not visible.

A lock does not reach across every mount: ``flock`` may succeed twice on Docker Desktop's bind
mounts, and two servers on one store destroy it. So the holder of the lock also counts up in the
file ``IN_USE``, and removes that file when it stops. A process that gets the lock but finds the
file watches it. If the count moves, a server is running. Otherwise the file is left from a crash,
or came with a copy of the folder, and is removed.

A server that was suspended for the whole watch looks dead. It finds its file gone when it resumes,
and must not write again. It cannot tell that from a file that a user has deleted. So a server's own
process exits in both cases, and its successor checks the folder afresh.

The file is only a second line of defence. A disk that refuses it does not stop a server.
"""

import logging
import os
import time
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from secrets import token_hex
from threading import Event, Thread
from typing import Final

__all__ = ["LOST", "NAME", "UNSHARED_LOCKS", "LivenessFile", "clear_unless_live", "exit_when_lost"]

log = logging.getLogger("kotoba.storage")

NAME: Final = "IN_USE"
LOST: Final = f"another server has opened the data folder, or its file {NAME} was deleted"
UNSHARED_LOCKS: Final = (
    "its file system does not share locks between the two; with Docker Desktop, use a named volume "
    "instead of a bind mount"
)
BEAT_S: Final = 0.25
WATCH_S: Final = 2.0
_POLL_S: Final = 0.02
_exits: Final = Event()


def exit_when_lost() -> None:
    """Make the loss of a file end this process. An embedded server only stops writing."""
    _exits.set()


class LivenessFile:
    """Creates the file, and counts in it until :meth:`close`. Raises FileExistsError."""

    def __init__(self, folder: int) -> None:
        """``folder`` is a descriptor, which follows the folder if that is moved."""
        self.is_lost = False
        """Another process has taken the folder for abandoned."""
        self._folder, self._pid = folder, os.getpid()
        self._opener = partial(os.open, mode=0o600, dir_fd=folder)
        self._owner = f"{_pid_namespace()} {self._pid} {token_hex(8)} ".encode()
        self._closed = Event()
        self._thread: Thread | None = None
        try:
            with open(NAME, "xb", opener=self._opener) as file:
                file.write(self._content(0))
        except FileExistsError:
            if os.access(".", os.W_OK, dir_fd=folder):  # else a stale file could not be removed
                raise
            return
        except OSError:
            return
        self._thread = Thread(target=self._count, name="liveness file", daemon=True)
        self._thread.start()

    def close(self) -> None:
        if self._thread is not None and os.getpid() == self._pid:  # a fork has no such thread
            self._closed.set()
            self._thread.join()

    def _content(self, count: int) -> bytes:
        """Its length is fixed, so a full disk can still take it."""
        return self._owner + b"%020d\n" % count

    def _count(self) -> None:
        count = 0
        while not (self._closed.wait(BEAT_S) or self.is_lost):
            self._write(count := count + 1)
            if self.is_lost and _exits.is_set():
                log.error("this server exits, because %s; start it again", LOST)
                os._exit(1)  # an orderly stop would write to the folder
        if self._write(count + 1):
            with suppress(OSError):
                os.unlink(NAME, dir_fd=self._folder)

    def _write(self, count: int) -> bool:
        """Open the file each time, since a shared mount may publish a write only at the close."""
        with suppress(OSError):
            try:
                with open(NAME, "r+b", opener=self._opener) as file:
                    if file.read().startswith(self._owner):
                        file.seek(0)
                        file.write(self._content(count))
                        return True
                self.is_lost = True
            except FileNotFoundError:
                self.is_lost = True
        return False


def clear_unless_live(folder: str | os.PathLike[str]) -> bool:
    """Remove the file of a server that has ended. Return False if its server is running.

    The caller has found the folder's lock free. This blocks for up to :data:`WATCH_S`.
    """
    path, deadline = Path(folder, NAME), time.monotonic() + WATCH_S
    with suppress(OSError):
        first = path.read_bytes()
        while not _has_ended(first) and time.monotonic() < deadline:
            time.sleep(_POLL_S)
            if path.read_bytes() != first:
                return False
    with suppress(OSError):
        path.unlink()
    return True


def _has_ended(content: bytes) -> bool:
    """Spare the watch after a crash, if this process can tell that the writer is gone.

    A file of this very process is a copy, since RocksDB opens no store twice in one process.
    """
    match content.decode(errors="replace").split():
        case [namespace, pid, _, _] if namespace == _pid_namespace() != "unknown":
            return pid == str(os.getpid()) or not os.path.exists(f"/proc/{pid}")
    return False


@cache
def _pid_namespace() -> str:
    """Identify the processes that ``/proc`` lists: those of one container, since one boot."""
    with suppress(OSError):
        if os.readlink("/proc/self") == str(os.getpid()):
            boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
            return f"{boot}/{os.readlink('/proc/self/ns/pid')}"
    return "unknown"
