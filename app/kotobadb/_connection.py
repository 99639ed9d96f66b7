"""The client's connection to an open graph, which follows its server across crashes and forks."""

import atexit
import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

from kotoba_client import KotobaError, ProblemError
from kotoba_client._sync.channel import Channel
from kotoba_client._sync.connection import Connection
from kotoba_client._sync.transport import ConnectError, Response, Transport
from kotoba_client.routing import Cluster, Request

if sys.platform == "win32":
    raise ImportError("kotobadb needs Linux or macOS; on Windows, use WSL 2")

from kotoba_server.standalone.folder import CannotOpen, Endpoints
from kotoba_server.standalone.openers import FolderOpener, MemoryOpener, OtherSettings
from kotobadb._disk_room import require_room

__all__ = ["OpenFailed", "OpenedConnection"]

_OPEN: Final[set[OpenedConnection]] = set()


class OpenFailed(KotobaError):
    """A folder or a setting was refused, or the server could not start. The message says why."""

    __module__ = "kotobadb"


class _VerifyingTransport(Transport):
    """Verifies the server for each new connection: the port of a dead one may be anybody's now.

    An established connection needs no check, because it ends with the server's process.
    """

    def __init__(self, recognise: Callable[[str], None]) -> None:
        super().__init__(None)
        self._recognise = recognise

    def _connect(self, url: str) -> Channel:
        self._recognise(url)
        channel = super()._connect(url)
        try:
            self._recognise(url)  # the server may have died meanwhile
        except BaseException:
            channel.close()
            raise
        return channel


class OpenedConnection(Connection):
    def __init__(
        self,
        path: str | os.PathLike[str] | None,
        settings: Mapping[str, Any],
        warn: Callable[[str], None],
    ) -> None:
        self._place = "in memory" if path is None else repr(os.fspath(path))
        self.folder = None if path is None else os.path.realpath(os.path.expanduser(path))
        with _public_errors(), self._naming_own_openers():
            opener = MemoryOpener(settings) if path is None else FolderOpener(path, settings, warn)
            url = opener.endpoints().http_url
        self._opener, self.key = opener, opener.key
        self._begin([url], None)
        _OPEN.add(self)

    def _begin(self, urls: Sequence[str], session: str | None) -> None:
        super().__init__(urls, self.key, None, session, None)
        self._transport = _VerifyingTransport(self.recognise)

    @contextmanager
    def _naming_own_openers(self) -> Iterator[None]:
        try:
            yield
        except OtherSettings as error:
            if not (count := sum(other.folder == self.folder for other in list(_OPEN))):
                raise
            calls = "1 call of open is" if count == 1 else f"{count} calls of open are"
            raise CannotOpen(
                f"{error}. This process still holds it: {calls} not closed. If a db was lost, as "
                "when a notebook's cell runs twice, restart the process or kernel"
            ) from None

    def __str__(self) -> str:
        return f"{self._place}, {self.cluster.given[0] if self in _OPEN else 'closed'}"

    def endpoints(self) -> Endpoints:
        self._require_open()
        with _public_errors():
            return self._opener.endpoints()

    def _require_open(self) -> None:
        """Refuse a graph that was closed or moved. Its server takes a moment to notice a move."""
        if self not in _OPEN:
            raise OpenFailed("this graph was closed; open it again")
        with _public_errors():
            self._opener.require_in_place()

    @contextmanager
    def loading(self) -> Iterator[None]:
        """Hold the lock of ``load_graph``."""
        self.endpoints()  # refuses a graph that was closed or moved
        with _public_errors(), self._opener.loading():
            yield

    def ask(self, request: Request, timeout_s: float) -> Response:
        """Reword the server's advice: its options are keyword arguments of ``open`` here."""
        self._require_open()
        if request.everywhere and isinstance(request.body, bytes):  # a batch of writes
            require_room(self.folder, len(request.body))
        try:
            return super().ask(request, timeout_s)
        except ProblemError as error:
            if "--" in error.message:
                from kotoba_server.standalone.options import as_keywords  # slow to import

                advice = error.message.replace("start the server with --", "open the graph with --")
                error.message = as_keywords(advice)
            raise

    def recognise(self, url: str) -> None:
        if moved := self.follow_server(self.cluster, url):
            raise ConnectError(moved)

    def follow_server(self, cluster: Cluster, url: str) -> str | None:
        """Look for the server. If it is not at ``url``, tell ``cluster``, and return the reason."""
        if url == (current := self.endpoints().http_url):
            return None
        cluster.given = [current]
        return f"the server has moved to {current}"

    def close(self) -> None:
        _OPEN.discard(self)
        super().close()
        with _public_errors():
            self._opener.close()

    def leave_sockets_to_parent(self) -> None:
        self._begin(self.cluster.given, self.session)


@contextmanager
def _public_errors() -> Iterator[None]:
    try:
        yield
    except CannotOpen as error:
        raise OpenFailed(str(error)) from error.__cause__


def _for_all(action: Callable[[OpenedConnection], None]) -> None:
    for connection in list(_OPEN):
        action(connection)


# The folder can then be copied as soon as its program has exited.
atexit.register(_for_all, OpenedConnection.close)
os.register_at_fork(after_in_child=lambda: _for_all(OpenedConnection.leave_sockets_to_parent))
