"""Openers: each keeps a server running until it is closed, or its process ends.

Every method may raise CannotOpen. ``folder.py`` has the protocol among the openers of one folder.
"""

import fcntl
import os
import secrets
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from tempfile import TemporaryFile
from threading import Lock, Thread
from typing import IO, Any, Final

from cluster_core.common.liveness_file import UNSHARED_LOCKS, clear_unless_live
from kotoba_server.private_files import close_to_others
from kotoba_server.standalone.child import Child
from kotoba_server.standalone.folder import CannotOpen, Endpoints, Manifest, SharedFolder, is_held

__all__ = ["FolderOpener", "MemoryOpener", "OtherSettings"]

_SERVER: Final = "opened_server"
_POLL_S: Final = 0.01
_EXIT_S: Final = 5.0
"""The longest wait for the end of a server that has released its lock."""
_REAPERS: Final[dict[Path, Thread]] = {}
"""For each folder, the reaper of the last server that this process has started."""
_LOG_BYTES_MAX: Final = 4 << 20
"""A longer log is emptied when the next server starts."""
_LOG_TAIL_BYTES: Final = 2_000


class OtherSettings(CannotOpen):
    """The folder's server is running with other settings than those given."""


class MemoryOpener:
    """The only opener of a server without a folder. The server ends with its standard input."""

    def __init__(self, settings: Mapping[str, Any]) -> None:
        self.key: Final = secrets.token_hex()
        self._owner, self._loading = os.getpid(), Lock()
        request = {"folder": None, "key": self.key, "given": _normalized(settings)}
        with _os_errors("a graph in memory"), TemporaryFile() as log, ExitStack() as undo:
            self._child = Child(_SERVER, log)
            undo.callback(self._child.kill)
            self._endpoints = _start(self._child, request, log, 0).endpoints
            undo.pop_all()

    def endpoints(self) -> Endpoints:
        if os.getpid() == self._owner and not self._child.is_running:
            raise CannotOpen("the server has ended, and with it the graph in memory")
        return self._endpoints

    def require_in_place(self) -> None:
        """Do nothing, since there is no folder to move."""

    def loading(self) -> AbstractContextManager[object]:
        """Make the threads of the owner take turns. The server ends with it, and so its load."""
        return self._loading if os.getpid() == self._owner else nullcontext()

    def close(self) -> None:
        if os.getpid() == self._owner:
            self._child.kill()


class FolderOpener:
    """One of any number of openers of a folder. ``warn`` announces the upgrade of a format."""

    def __init__(
        self, path: str | os.PathLike[str], settings: Mapping[str, Any], warn: Callable[[str], None]
    ) -> None:
        if not os.fspath(path):
            raise CannotOpen("the folder's name is empty")
        self._folder = folder = SharedFolder(Path(path).expanduser().resolve())
        self._given, self._warn = dict(settings), warn
        self._is_checked = False
        self.key_file: Final = folder.key_file
        with _os_errors(folder.path), ExitStack() as undo:
            if not folder.state.is_dir():
                self._check()
                folder.state.mkdir(mode=0o700, parents=True, exist_ok=True)
                with suppress(PermissionError):  # a mounted volume; its files are private
                    close_to_others(folder.path)
            self._hold = undo.enter_context(folder.open("openers"))
            fcntl.flock(self._hold, fcntl.LOCK_SH)
            manifest = self._attach()
            self._require_agreement(manifest)
            self.key: Final = self._folder.read_key()
            undo.pop_all()
        self._given = manifest.given  # for a successor of this server

    def endpoints(self) -> Endpoints:
        """Return the addresses of the server. If it has died, start another one first."""
        with _os_errors(self._folder.path):
            return self._attach().endpoints

    def require_in_place(self) -> None:
        with _os_errors(path := self._folder.path):
            if not self._folder.contains("openers", self._hold):
                raise CannotOpen(f"{path} was moved or deleted while it was open")

    @contextmanager
    def loading(self) -> Iterator[None]:
        """Wait for other loads, and show the server that this one is alive."""
        with ExitStack() as held:
            with _os_errors(self._folder.path):
                held.enter_context(self._folder.mutex("load"))
            yield

    def close(self) -> None:
        """Release the folder. The last opener returns when the server's process is gone."""
        if self._hold.closed:
            return
        folder = self._folder
        with self._hold, _os_errors(folder.path), suppress(FileNotFoundError):
            if folder.contains("openers", self._hold):
                with folder.mutex():
                    self._hold.close()
                    while folder.is_stopping():
                        time.sleep(_POLL_S)
                    with folder.open("server") as server:
                        if not is_held(server) and (reaper := _REAPERS.pop(folder.path, None)):
                            reaper.join(_EXIT_S)

    def _attach(self) -> Manifest:
        folder = self._folder
        while True:
            self.require_in_place()
            with folder.open("server") as server:
                if is_held(server):
                    manifest = Manifest.parse(server.read())
                else:
                    request = self._claim(server)
                    manifest = None if request is None else self._start(server, request)
            if manifest is not None:
                return self._reachable(manifest)
            time.sleep(_POLL_S)  # another opener is starting the server

    def _reachable(self, manifest: Manifest) -> Manifest:
        served, path = manifest.folder or "", self._folder.path
        if os.path.exists(served) and path.samefile(served):
            return manifest
        raise CannotOpen(f"{path} is open as {served}: in another container, or before a move")

    def _claim(self, server: IO[bytes]) -> dict[str, Any] | None:
        """Take the server's lock, and return its request, unless another opener was quicker."""
        with self._folder.mutex():
            if is_held(server):
                return None
            self._refuse_if_live()
            self._check()
            self._folder.hide_key_from_git()
            if not self._folder.key_file.exists():
                self._folder.create_key()
            path, crashed = str(self._folder.path), Manifest.parse(server.read())
            request = {"folder": path, "key": self._folder.read_key(), "given": self._given}
            if crashed is not None and crashed.folder == path:  # its drivers may still be dialling
                request["preferred"] = crashed.settings
            server.truncate(0)
            fcntl.flock(server, fcntl.LOCK_EX)  # last, since a fork would keep it after the server
        return request | {"lock": server.fileno()}

    def _start(self, server: IO[bytes], request: Mapping[str, Any]) -> Manifest:
        with self._folder.open("server.log") as log:
            if (logged := log.seek(0, os.SEEK_END)) > _LOG_BYTES_MAX:
                logged = log.truncate(0)
            child = Child(_SERVER, log, [server.fileno()])
            try:
                server.close()
                return _start(child, request, log, logged)
            finally:
                _REAPERS[self._folder.path] = child.detach()

    def _refuse_if_live(self) -> None:
        """A free lock means a crash only if the file system shares its locks.

        A server that holds the folder's lock may be suspended, and must keep its liveness file.
        """
        from kotoba_server.standalone.store_checks import is_served, refuse_if_served

        path = self._folder.path
        if not is_served(path) and not clear_unless_live(path):
            refuse_if_served(path)
            raise CannotOpen(f"another server is running on {path}, and {UNSHARED_LOCKS}")

    def _check(self) -> None:
        from kotoba_server.standalone.store_checks import check_before_start

        if not self._is_checked:
            self._given = _normalized(self._given)
            check_before_start(self._folder, self._given, self._warn)
            self._is_checked = True

    def _require_agreement(self, manifest: Manifest) -> None:
        def differing(settings: Mapping[str, Any]) -> list[str]:
            return [
                f"{name}={manifest.settings.get(name)!r}, not {value!r}"
                for name, value in settings.items()
                if value is not None and value != manifest.settings.get(name)
            ]

        if differing(self._given) and (found := differing(_normalized(self._given))):
            raise OtherSettings(
                f"{self._folder.path} is already open with {'; '.join(found)}. Leave the setting "
                "out, or close the folder everywhere first"
            )


def _normalized(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Validate settings. Importing their model takes longer than the rest of attaching."""
    if not (given := {name: value for name, value in settings.items() if value is not None}):
        return {}
    from kotoba_server.standalone.options import normalized

    return normalized(given)


def _start(child: Child, request: Mapping[str, Any], log: IO[bytes], logged: int) -> Manifest:
    """Wait until the server is ready. ``logged`` is the size of its log before it began."""
    reply = child.request(request)
    if reply is not None and "error" not in reply:
        return Manifest(**reply)
    code = child.wait()
    if reply is not None:
        raise CannotOpen(reply["error"])
    cause = signal.strsignal(-code) if code < 0 else f"exit code {code}"
    log.seek(max(logged, log.seek(0, os.SEEK_END) - _LOG_TAIL_BYTES))
    last_lines = log.read().decode(errors="replace")
    raise CannotOpen(f"the server ended while it started ({cause})\n{last_lines}".strip())


@contextmanager
def _os_errors(subject: object) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise CannotOpen(f"cannot open {subject}: {reason}") from error
