"""Connection pool whose work for a request does not depend on the number of connections.

The pool of httpcore compares all its connections with each other whenever a request begins or ends.
With a few hundred concurrent calls, that freezes the program.
"""

from collections import defaultdict, deque
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any

import httpcore

from kotoba_client.messages import IDLE_MAX

__all__ = ["AsyncPool"]


class AsyncPool(httpcore.AsyncConnectionPool):
    """Gives each request its own connection. ``options`` are those of a connection."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._open: set[httpcore.AsyncConnectionInterface] = set()
        self._idle = defaultdict[str, deque[httpcore.AsyncConnectionInterface]](deque)

    async def handle_async_request(self, request: httpcore.Request) -> httpcore.Response:
        idle = self._idle[str(origin := request.url.origin)]
        connection = await self._reusable(idle) or self.create_connection(origin)
        self._open.add(connection)
        try:
            response = await connection.handle_async_request(request)
        except BaseException:
            # It stays open if it was cancelled just after it connected.
            await self._drop(connection)
            raise

        async def release() -> None:
            if connection.is_idle() and len(idle) < IDLE_MAX:
                idle.append(connection)
            else:
                await self._drop(connection)

        response.stream = _Body(response.stream, release)
        return response

    async def _reusable(
        self, idle: deque[httpcore.AsyncConnectionInterface]
    ) -> httpcore.AsyncConnectionInterface | None:
        with suppress(IndexError):
            while (connection := idle.popleft()).has_expired():
                await self._drop(connection)
            return connection
        return None

    async def _drop(self, connection: httpcore.AsyncConnectionInterface) -> None:
        self._open.discard(connection)
        await connection.aclose()

    async def aclose(self) -> None:
        self._idle.clear()
        for connection in list(self._open):
            await self._drop(connection)


class _Body:
    """The body of a response, which releases its connection when it is closed."""

    def __init__(self, stream: Any, release: Callable[[], Any]) -> None:
        self._stream = stream
        self._releases = [release]

    def __aiter__(self) -> AsyncIterator[bytes]:
        parts: AsyncIterator[bytes] = self._stream.__aiter__()
        return parts

    async def aclose(self) -> None:
        while self._releases:
            release = self._releases.pop()
            try:
                await self._stream.aclose()
            finally:
                await release()
