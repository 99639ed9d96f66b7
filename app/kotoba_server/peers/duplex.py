"""Full-duplex httpx transport for requests with an endless body.

The stock transport reads nothing until the body is sent, so it misses a refusal, and notices a dead
peer only at the third write. This one reads while it writes: the response may arrive early, and a
lost connection ends the request within milliseconds. It uses HTTP/1.1 with a chunked body and one
connection per request.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Iterable
from typing import Final, cast

import httptools
import httpx

from kotoba_server.tls import name_in

__all__ = ["CONNECT_TIMEOUT_S", "DuplexTransport", "port_of", "socket_options"]

CONNECT_TIMEOUT_S: Final = 1.0

SocketOption = tuple[int, int, int]


def socket_options(user_timeout_ms: int) -> list[SocketOption]:
    """Return TCP_NODELAY, and a timeout of ``user_timeout_ms`` for unacknowledged bytes.

    Without the timeout, a network that drops all packets is noticed only after 15 minutes.
    """
    options: list[SocketOption] = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)]
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        options.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, user_timeout_ms))
    return options


def port_of(url: httpx.URL) -> int:
    """Return the port, which httpx omits when it is the scheme's default."""
    return url.port or (443 if url.scheme == "https" else 80)


class DuplexTransport(httpx.AsyncBaseTransport):
    """Sends a request body until a response arrives or the connection ends.

    The request extension ``certified`` is the server name that the peer's certificate must contain.
    """

    def __init__(
        self, *, ssl: ssl.SSLContext | None = None, socket_options: Iterable[SocketOption] = ()
    ) -> None:
        self._ssl = ssl
        self._socket_options = tuple(socket_options)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        exchange = await self._connect(request)
        pump = asyncio.get_running_loop().create_task(exchange.pump(request))
        try:
            return await exchange.response(request)
        finally:
            pump.cancel()
            await asyncio.gather(pump, return_exceptions=True)
            exchange.close()

    async def _connect(self, request: httpx.Request) -> _Exchange:
        host, port = request.url.host, port_of(request.url)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                connection, exchange = await asyncio.get_running_loop().create_connection(
                    _Exchange, host, port, ssl=self._ssl if request.url.scheme == "https" else None
                )
        except TimeoutError:
            raise httpx.ConnectTimeout("no connection in time", request=request) from None
        except OSError as error:
            raise httpx.ConnectError(str(error), request=request) from error
        for option in self._socket_options:
            connection.get_extra_info("socket").setsockopt(*option)
        name = name_in(connection.get_extra_info("peercert"))
        if name is not None and name.node_id != request.extensions.get("certified"):
            exchange.close()
            raise httpx.ConnectError(f"the certificate there names {name.node_id}", request=request)
        return exchange


class _Exchange(asyncio.Protocol):
    """One connection, which writes a request and parses the response concurrently."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._parser = httptools.HttpResponseParser(self)
        self._headers: list[tuple[bytes, bytes]] = []
        self._body: list[bytes] = []
        self._answer: asyncio.Future[httpx.Response] = loop.create_future()
        self._answer.add_done_callback(_retrieve)
        self._writable = asyncio.Event()
        self._writable.set()

    async def response(self, request: httpx.Request) -> httpx.Response:
        response = await self._answer
        response.request = request
        return response

    async def pump(self, request: httpx.Request) -> None:
        """Write the request. An error from its body fails the exchange."""
        assert self._transport is not None
        try:
            self._transport.write(_head_of(request))
            assert isinstance(request.stream, httpx.AsyncByteStream)
            body: AsyncIterator[bytes] = aiter(request.stream)
            async for chunk in body:
                # One write, because TLS would encrypt each piece as a separate record.
                self._transport.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))
                if not self._writable.is_set():
                    await self._writable.wait()
            self._transport.write(b"0\r\n\r\n")
        except Exception as error:
            self._fail(error)

    def close(self) -> None:
        self._answer.cancel()
        if self._transport is not None:
            # close() would wait until everything queued for a suspended peer is sent.
            self._transport.abort()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # A cast instead of an assert: uvloop's transports do not derive from asyncio's.
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            self._fail(httpx.RemoteProtocolError(f"no HTTP response: {error}"))

    def connection_lost(self, exc: Exception | None) -> None:
        self._writable.set()
        self._fail(httpx.ReadError(str(exc) if exc else "the connection was closed"))

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    # httptools

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers.append((name, value))

    def on_body(self, body: bytes) -> None:
        self._body.append(body)

    def on_message_complete(self) -> None:
        if not self._answer.done():
            self._answer.set_result(
                httpx.Response(
                    self._parser.get_status_code(),
                    headers=self._headers,
                    content=b"".join(self._body),
                )
            )

    def _fail(self, error: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(error)


def _head_of(request: httpx.Request) -> bytes:
    lines = [b"%s %s HTTP/1.1" % (request.method.encode(), request.url.raw_path)]
    lines += [name + b": " + value for name, value in request.headers.raw]
    return b"\r\n".join(lines) + b"\r\n\r\n"


def _retrieve(answer: asyncio.Future[httpx.Response]) -> None:
    """Retrieve the exception, so that asyncio does not log one that has no waiter."""
    if not answer.cancelled():
        answer.exception()
