"""The files by which several processes share the server of one data folder.

They rest on ``flock``, which the kernel releases however a process ends. So no process id is ever
trusted, and neither a crash nor a copy of the folder leaves anything to clean up. Where a mount
shares no locks, the server's liveness file refuses a second one (``common/liveness_file.py``).

===========  ========================  ==========================================================
File         Locked by                 Meaning
===========  ========================  ==========================================================
``openers``  Each opener, shared       The server stops once it gets this lock exclusively. It
                                       keeps the lock until it exits, so a late opener waits for
                                       the stop, and then starts a new server.
``server``   The server, for its life  If it is free, an opener empties the file, locks it, and
                                       passes the lock to a new server. That writes its
                                       ``Manifest`` into the file when it is ready.
``mutex``    An opener, briefly        Openers take turns to start a server, and to close. No
                                       request needs it, so a suspended opener delays none.
``load``     An opener, in             Loads take turns. If it is free, the server gives up the
             ``load_graph``            bulk load that its holder began (``abandoned_loads.py``).
===========  ========================  ==========================================================
"""

import fcntl
import json
import os
import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final, NamedTuple
from weakref import WeakSet

from cluster_core.common.durable_files import write_atomically

__all__ = ["CannotOpen", "Endpoints", "Manifest", "SharedFolder", "is_held", "try_lock"]

_STATE: Final = "kotoba-open"
_MUTEXES: Final = WeakSet[IO[bytes]]()


class CannotOpen(Exception):
    """A folder or a setting is refused, or the server has not started."""


class Endpoints(NamedTuple):
    http_url: str
    bolt_url: str


class Manifest(NamedTuple):
    """A server's description of itself. Other releases read it, so fields may only be added."""

    folder: str | None
    given: dict[str, Any]
    """The settings that its opener chose."""
    settings: dict[str, Any]
    """The value of each setting that an opener may choose."""

    @property
    def endpoints(self) -> Endpoints:
        address, bolt_address = self.settings["address"], self.settings["bolt_address"]
        return Endpoints(f"http://{address}", f"bolt://{bolt_address}")

    @classmethod
    def parse(cls, content: bytes) -> Manifest | None:
        """Return None for a file that is empty, or only partly written."""
        try:
            fields = json.loads(content)
        except ValueError:
            return None
        return cls(*(fields[name] for name in cls._fields))


class SharedFolder:
    def __init__(self, path: Path) -> None:
        self.path: Final = path
        self.state: Final = path / _STATE
        self.key_file: Final = path / "admin-key"

    def open(self, name: str) -> IO[bytes]:
        """Open a file to read or append. Each call has its own lock, even in one process."""
        descriptor = os.open(self.state / name, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        return open(descriptor, "r+b", buffering=0)

    def read_key(self) -> str:
        with suppress(FileNotFoundError):
            if re.fullmatch(rb"[!-~]{32,256}", key := self.key_file.read_bytes().strip()):
                return key.decode()
        raise CannotOpen(
            f"{self.key_file} holds no API key. For a new key, close the folder everywhere, and "
            "open it without that file"
        )

    def create_key(self) -> None:
        draft = self.state / "admin-key.new"
        draft.touch(0o600)
        write_atomically(self.key_file, f"{secrets.token_hex()}\n".encode(), draft=draft)

    def hide_key_from_git(self) -> None:
        """Create a ``.gitignore``, unless the user has one, so that no commit publishes the key."""
        with suppress(FileExistsError):
            (path := self.path / ".gitignore").touch(0o600, exist_ok=False)
            path.write_text(f"/{self.key_file.name}\n/{_STATE}/\n")

    @contextmanager
    def mutex(self, name: str = "mutex") -> Iterator[None]:
        with self.open(name) as file:
            _MUTEXES.add(file)
            fcntl.flock(file, fcntl.LOCK_EX)
            try:
                yield
            finally:
                if not file.closed:
                    fcntl.flock(file, fcntl.LOCK_UN)  # another thread may have forked meanwhile

    def contains(self, name: str, file: IO[bytes]) -> bool:
        """Return False if the folder was moved or deleted since ``file`` was opened."""
        try:
            return os.path.samestat(os.stat(f"{self.state}/{name}"), os.fstat(file.fileno()))
        except FileNotFoundError, NotADirectoryError:
            return False

    def is_stopping(self) -> bool:
        """Return True if a server runs, but has no opener. The caller holds the mutex."""
        with self.open("server") as server, self.open("openers") as openers:
            if not is_held(server):
                return False
            return try_lock(openers) or not try_lock(openers, fcntl.LOCK_SH)


def is_held(file: IO[bytes] | int) -> bool:
    """Return True if a file is locked exclusively. Concurrent tests do not affect each other."""
    try:
        return not try_lock(file, fcntl.LOCK_SH)
    finally:
        fcntl.flock(file, fcntl.LOCK_UN)


def try_lock(file: IO[bytes] | int, mode: int = fcntl.LOCK_EX) -> bool:
    try:
        fcntl.flock(file, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _leave_mutexes_to_parent() -> None:
    """A fork shares the locks of its parent, and would hold them after that was killed."""
    for file in list(_MUTEXES):
        file.close()


os.register_at_fork(after_in_child=_leave_mutexes_to_parent)
