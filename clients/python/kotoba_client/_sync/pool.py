# Written by `make clients` from _async/pool.py; do not edit.

"""Connection pool whose work for a request does not depend on the number of connections.

The pool of httpcore compares all its connections with each other whenever a request begins or ends.
With a few hundred concurrent calls, that freezes the program.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

import httpcore

__all__ = ["Pool"]

IDLE_MAX: Final = 128
"""Idle connections that are kept for each server."""


class Pool(httpcore.ConnectionPool):
    """Gives each request its own connection. ``options`` are those of a connection.

    Threads need no lock, since each step on the collections is atomic.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._open: set[httpcore.ConnectionInterface] = set()
        self._idle = defaultdict[str, deque[httpcore.ConnectionInterface]](deque)

    def handle_request(self, request: httpcore.Request) -> httpcore.Response:
        idle = self._idle[str(origin := request.url.origin)]
        connection = self._reusable(idle) or self.create_connection(origin)
        self._open.add(connection)
        try:
            response = connection.handle_request(request)
        except BaseException:
            self._drop(connection)  # it stays open if it was cancelled just after it connected
            raise

        def release() -> None:
            if connection.is_idle() and len(idle) < IDLE_MAX:
                idle.append(connection)
            else:
                self._drop(connection)

        response.stream = _Body(response.stream, release)
        return response

    def _reusable(
        self, idle: deque[httpcore.ConnectionInterface]
    ) -> httpcore.ConnectionInterface | None:
        with suppress(IndexError):
            while (connection := idle.popleft()).has_expired():
                self._drop(connection)
            return connection
        return None

    def _drop(self, connection: httpcore.ConnectionInterface) -> None:
        self._open.discard(connection)
        connection.close()

    def close(self) -> None:
        self._idle.clear()
        for connection in list(self._open):
            self._drop(connection)


class _Body:
    """The body of a response, which releases its connection when it is closed."""

    def __init__(self, stream: Any, release: Callable[[], Any]) -> None:
        self._stream = stream
        self._releases = [release]

    def __iter__(self) -> Iterator[bytes]:
        parts: Iterator[bytes] = self._stream.__iter__()
        return parts

    def close(self) -> None:
        while self._releases:
            release = self._releases.pop()
            try:
                self._stream.close()
            finally:
                release()
