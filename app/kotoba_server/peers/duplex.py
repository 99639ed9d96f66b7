"""Full-duplex httpx transport for peer streams and calls, over HTTP/1.1.

The stock transport reads nothing until the body is sent, so it misses a refusal, and notices a dead
peer only at the third write. This one reads while it writes: the response may arrive early, and a
lost connection ends the request within milliseconds. It also times the TCP and the TLS handshake
separately, and closes the socket of a request that is cancelled during either.

A stream has a connection of its own, and an endless chunked body that its source writes straight to
the socket: an iterator would cost a task switch for each chunk. Calls reuse idle connections.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Final, Protocol, cast

import httptools
import httpx

from kotoba_server.http.connections import HEAD_S_MAX
from kotoba_server.peers.handshake import port_of
from kotoba_server.tls import name_in

__all__ = ["SLOW_PEER_S", "ChunkSource", "DuplexTransport", "socket_options"]

CONNECT_TIMEOUT_S: Final = 1.0
"""Limit for the TCP handshake. The peer's kernel answers it however busy the peer is, so the limit
is short and fixed: a server that returns after a network partition is found at once.
"""

SLOW_PEER_S: Final = HEAD_S_MAX
"""The longest wait for a peer that has accepted a connection. It is also the time that a server
allows for a TLS handshake.
"""

IDLE_S: Final = 5.0
"""Time after which an unused connection is closed."""

SocketOption = tuple[int, int, int]
_Origin = tuple[str, str, int]


def socket_options(user_timeout_ms: int) -> list[SocketOption]:
    """Return TCP_NODELAY, and a timeout of ``user_timeout_ms`` for unacknowledged bytes.

    Without the timeout, a network that drops all packets is noticed only after 15 minutes.
    """
    options: list[SocketOption] = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)]
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        options.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, user_timeout_ms))
    return options


class ChunkSource(Protocol):
    """The body of a stream."""

    def open(self, write: Callable[[bytes], None]) -> None:
        """Start passing non-empty chunks to ``write``. The head of the request has been sent."""

    def pause(self) -> None:
        """Stop writing, because the socket is full or closed."""

    def resume(self) -> None: ...


class DuplexTransport(httpx.AsyncBaseTransport):
    """Sends a request body until a response arrives or the connection ends.

    The request extension ``chunks``, a :class:`ChunkSource`, makes the request a stream. The
    extension ``certified``, if given, is the server name that the peer's certificate must contain.
    The timeouts of httpx are ignored: the caller limits the wait for a response.
    """

    def __init__(
        self, *, ssl: ssl.SSLContext | None = None, socket_options: Iterable[SocketOption] = ()
    ) -> None:
        self._ssl = ssl
        self._socket_options = tuple(socket_options)
        self._idle: dict[_Exchange, tuple[_Origin, asyncio.TimerHandle]] = {}
        self._closed = False

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        origin = (request.url.scheme, request.url.host, port_of(request.url))
        if "chunks" in request.extensions:
            return await self._stream(origin, request)
        exchange = self._take_idle(origin) or await self._connect(origin, request)
        try:
            exchange.send(request)
            return await exchange.response(request)
        finally:
            if exchange.is_reusable and not self._closed:
                expiry = asyncio.get_running_loop().call_later(IDLE_S, self._discard, exchange)
                self._idle[exchange] = origin, expiry
            else:
                exchange.close()

    async def aclose(self) -> None:
        self._closed = True
        for exchange in list(self._idle):
            self._discard(exchange)

    async def _stream(self, origin: _Origin, request: httpx.Request) -> httpx.Response:
        exchange = await self._connect(origin, request)
        try:
            exchange.stream(request)
            return await exchange.response(request)
        finally:
            exchange.close()

    def _take_idle(self, origin: _Origin) -> _Exchange | None:
        for exchange, (its_origin, expiry) in reversed(self._idle.items()):
            if its_origin == origin and exchange.is_reusable:
                expiry.cancel()
                del self._idle[exchange]
                exchange.expect_response()
                return exchange
        return None

    def _discard(self, exchange: _Exchange) -> None:
        _, expiry = self._idle.pop(exchange)
        expiry.cancel()
        exchange.close()

    async def _connect(self, origin: _Origin, request: httpx.Request) -> _Exchange:
        exchange = _Exchange()
        try:
            await self._open(exchange, origin, request)
        except BaseException as error:
            exchange.close()
            if isinstance(error, TimeoutError):
                raise httpx.ConnectTimeout("no connection in time", request=request) from None
            if isinstance(error, OSError):
                reason = str(error) or "the connection was closed"
                raise httpx.ConnectError(reason, request=request) from error
            raise
        return exchange

    async def _open(self, exchange: _Exchange, origin: _Origin, request: httpx.Request) -> None:
        scheme, host, port = origin
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            connection, _ = await loop.create_connection(lambda: exchange, host, port)
        if connection.is_closing():
            raise ConnectionResetError
        for option in self._socket_options:
            connection.get_extra_info("socket").setsockopt(*option)
        if scheme != "https":
            return
        assert self._ssl is not None
        secured = await loop.start_tls(
            connection, exchange, self._ssl, server_hostname=host, ssl_handshake_timeout=SLOW_PEER_S
        )
        if secured is None or secured.is_closing():
            raise ConnectionResetError
        exchange.connection_made(secured)
        name = name_in(secured.get_extra_info("peercert"))
        if name is not None and name.node_id != request.extensions.get("certified", name.node_id):
            raise httpx.ConnectError(f"the certificate there names {name.node_id}", request=request)


class _Exchange(asyncio.Protocol):
    """One connection, which writes a request and parses the response concurrently."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._parser = httptools.HttpResponseParser(self)
        self._chunks: ChunkSource | None = None
        self.expect_response()

    def expect_response(self) -> None:
        """Prepare for the next request."""
        self._headers: list[tuple[bytes, bytes]] = []
        self._body: list[bytes] = []
        self._keeps_alive = False
        self._ends_at_close = False
        self._answer: asyncio.Future[httpx.Response] = asyncio.get_running_loop().create_future()
        self._answer.add_done_callback(_retrieve)

    @property
    def is_reusable(self) -> bool:
        """True if request and response are complete, and the peer keeps the connection open."""
        assert self._transport is not None
        return (
            self._keeps_alive
            and not self._transport.is_closing()
            and not self._transport.get_write_buffer_size()
        )

    def send(self, request: httpx.Request) -> None:
        """Write a request whose body is in memory."""
        assert self._transport is not None
        if self._transport.is_closing():
            raise httpx.WriteError("the connection was closed", request=request)
        self._transport.write(_head_of(request) + request.content)

    async def response(self, request: httpx.Request) -> httpx.Response:
        response = await self._answer
        response.request = request
        return response

    def stream(self, request: httpx.Request) -> None:
        """Write the head of ``request``, and let its source write the body."""
        del request.headers["content-length"]
        request.headers["transfer-encoding"] = "chunked"
        self.send(request)
        chunks = self._chunks = request.extensions["chunks"]
        chunks.open(self._write_chunk)

    def _write_chunk(self, chunk: bytes) -> None:
        assert self._transport is not None
        if not self._transport.is_closing():  # uvloop raises on a closed transport
            # One write, because TLS would encrypt each piece as a separate record.
            self._transport.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))

    def close(self) -> None:
        self._keeps_alive = False
        self._answer.cancel()
        self.pause_writing()
        if self._transport is not None:
            # close() would wait until everything queued for a suspended peer is sent.
            self._transport.abort()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # A cast instead of an assert: uvloop's transports do not derive from asyncio's.
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._answer.done():  # nothing was asked
            self.close()
            return
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self._fail(httpx.RemoteProtocolError(f"no HTTP response: {error}"))

    def connection_lost(self, exc: Exception | None) -> None:
        if self._ends_at_close and exc is None:
            self.on_message_complete()
        self._fail(httpx.ReadError(str(exc) if exc else "the connection was closed"))

    def pause_writing(self) -> None:
        if self._chunks is not None:
            self._chunks.pause()

    def resume_writing(self) -> None:
        if self._chunks is not None:
            self._chunks.resume()

    # httptools

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        names = {name.lower() for name, _ in self._headers}
        self._ends_at_close = names.isdisjoint({b"content-length", b"transfer-encoding"})

    def on_body(self, body: bytes) -> None:
        self._body.append(body)

    def on_message_complete(self) -> None:
        self._keeps_alive = not self._answer.done() and self._parser.should_keep_alive()
        if not self._answer.done():
            status, body = self._parser.get_status_code(), httpx.ByteStream(b"".join(self._body))
            self._answer.set_result(httpx.Response(status, headers=self._headers, stream=body))

    def _fail(self, error: Exception) -> None:
        self._keeps_alive = False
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
