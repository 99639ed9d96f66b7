"""HTTP and WebSocket protocols: uvicorn's, with resource limits and write coalescing.

uvicorn has no limit on header size, and its only deadline is for idle connections. These subclasses
bound the memory and time that one client can take.

ASGI sends the head and the body of a response as two messages, and uvicorn writes each at once. On
a fast network the second system call costs as much as all our own work on a small response
(measured: 10 of 60 µs) and wakes the client twice, so both are sent in one write.
"""

import asyncio
import contextlib
import socket
import sys
from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Any, Final

import httptools
import orjson
from uvicorn.protocols.http.httptools_impl import (
    STATUS_LINE,
    HttpToolsProtocol,
    RequestResponseCycle,
)
from uvicorn.protocols.utils import ClientDisconnected
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

from cluster_core.common.types import NodeId
from cluster_core.errors import HeadersTooLarge, KotobaError, Overloaded, RetryError
from kotoba_server.client_settings import TOKEN_BYTES_MAX
from kotoba_server.http.connections import HEAD_S_MAX, Connections, MinimumRate
from kotoba_server.http.exchange import (
    PEERS,
    Exchange,
    FastPath,
    WholeRequest,
    read_whole,
    with_headers,
)
from kotoba_server.tls import name_in

__all__ = ["HEAD_BYTES_MAX", "BoundedHttp", "BoundedWebSocket", "MeteredTransport"]

HEAD_BYTES_MAX: Final = 64 << 10
"""Limit on the request line and all headers together."""
READ_BYTES_MAX: Final = 64 << 10
"""After a larger read, the connection yields to the event loop."""
CHUNKS_MAX: Final = 8 << 10
"""Body chunks allowed in one read, which has at most 256 KiB. Each costs a microsecond or more, and
only an attacker averages less than 32 bytes per chunk.
"""
WEBSOCKET_BYTES_PER_S_MAX: Final = TOKEN_BYTES_MAX + (8 << 10)
"""Bytes that a WebSocket client may send per second. It needs only a token and occasional pongs,
while each 10-byte ping costs 10 µs and a reply.
"""
PIPELINED_MAX: Final = 256
"""Requests that a client may send ahead of their responses."""

_TCP_INFO: Final = socket.TCP_INFO if sys.platform == "linux" else None
_PROGRESS: Final = Struct("=120xQ16xI")
"""Fields of Linux's ``tcp_info``: bytes acknowledged, and bytes not yet sent."""

STREAM: Final = b"/internal/v1/stream"


class BoundedHttp(HttpToolsProtocol):
    """HTTP/1.1 protocol with limits on header size, pipelining and slow clients.

    It adds these keys to the ASGI scope:

    - ``certified``: the server name in the sender's certificate, or None.
    - ``body_complete``: True if the whole body has already arrived.
    - ``break_off``: call it to close the connection after an unfinished response.
    - ``mark_evictable``: call it for a response that needs no authentication; the connection may
      then be evicted when there are too many.
    - ``mark_long_lived`` (peer streams and WebSockets): call it after authentication to exempt the
      connection from eviction.
    - ``set_body_sink`` (peer streams): call it with a sink that receives the rest of the body.
    """

    _certified: NodeId | None = None
    _sink: Callable[[bytes], None] | None = None

    def __init__(
        self, connections: Connections, prompt: FastPath | None = None, **uvicorn_options: Any
    ) -> None:
        super().__init__(**uvicorn_options)
        self._connections = connections
        self._prompt = prompt
        self._sending = MinimumRate()
        self._received = 0
        self._chunk_bytes = 0
        self._chunks = 0
        """Body chunks in the latest read."""
        self._in_head = False
        """Also true in the trailers of a chunked body, which have the same limits."""
        self._head_since: float | None = None
        """Set when a head spans several reads."""
        self._later_bytes = 0
        """Bytes of such a head after its first read."""
        self._refused: KotobaError | None = None

    def is_late(self, now: float) -> bool:
        if self._head_since is not None and now - self._head_since > HEAD_S_MAX:
            return True
        if not self._sending.is_kept(now, self._received, owing=self._owes_body()):
            return True
        return self.transport.is_late(now)  # type: ignore[attr-defined, no-any-return]

    def _owes_body(self) -> bool:
        cycle = self.cycle
        return (
            cycle is not None
            and cycle.more_body
            and not cycle.response_complete
            and not self.flow.read_paused
            and self not in self._connections.streams
        )

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(CoalescingTransport(transport))  # type: ignore[arg-type]
        if name := name_in(transport.get_extra_info("peercert")):
            self._certified = name.node_id
        self._connections.mark_connected(self)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._connections.remove(self)

    def data_received(self, data: bytes | memoryview) -> None:
        if self._refused is not None:
            return
        self._chunk_bytes = len(data)
        self._chunks = 0
        self._received += self._chunk_bytes
        if self._is_free() and (request := read_whole(bytes(data))) is not None:
            self._begin(request)
            return
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserError:
            self._refuse()
        except httptools.HttpParserUpgrade as upgrade:
            if self._should_upgrade():
                self.handle_websocket_upgrade()
            elif self._in_head:
                self.data_received(self._head_without_upgrade())
                self.data_received(memoryview(data)[upgrade.args[0] :])
        else:
            if self._in_head:
                self._wait_for_head()
            if self._chunk_bytes > READ_BYTES_MAX:
                self._yield_to_loop()

    def _is_free(self) -> bool:
        """Return True if the data starts a new request that needs no admission, because the
        previous response on this connection is complete.
        """
        cycle = self.cycle
        return (
            cycle is not None
            and cycle.response_complete
            and cycle.keep_alive
            and not (cycle.more_body or self._in_head)
            and self._chunk_bytes <= READ_BYTES_MAX
        )

    def _begin(self, request: WholeRequest) -> None:
        self._connections.mark_busy(self)
        scope = {
            "type": "http",
            "asgi": {"version": self.asgi_version, "spec_version": "2.3"},
            "http_version": "1.1",
            "server": self.server,
            "client": self.client,
            "scheme": self.scheme,
            "root_path": "",
            "method": request.method,
            "path": request.path.decode(),
            "raw_path": request.path,
            "query_string": request.query_string,
            "headers": list(request.headers),
            "state": {},
            "certified": self._certified,
            "mark_evictable": self._mark_evictable,
            "break_off": self._break_off,
            "body_complete": True,
        }
        self.cycle = exchange = Exchange(scope, request.body, self)
        if self._prompt is None or not self._prompt(exchange):
            exchange.pass_to(self.app)

    @property
    def has_taskless_response(self) -> bool:
        """True if a response is pending that no task represents."""
        return bool(self.pipeline) or (
            isinstance(self.cycle, Exchange) and self.cycle.has_taskless_response
        )

    def _yield_to_loop(self) -> None:
        """Yield to the loop. uvloop would read 32 times in a row: seconds, with tiny chunks."""
        if not self.flow.read_paused and not self.transport.is_closing():
            self.transport.pause_reading()
            self.loop.call_soon(self._resume_reading)

    def _resume_reading(self) -> None:
        is_ours = self.transport.get_protocol() is self
        if is_ours and not self.flow.read_paused and not self.transport.is_closing():
            self.transport.resume_reading()

    def _wait_for_head(self) -> None:
        if self._head_since is None:
            self._head_since = self.loop.time()
        else:
            self._later_bytes += self._chunk_bytes
        if self._later_bytes > HEAD_BYTES_MAX or self._is_head_too_large():
            self._refused = _too_large()
            self._refuse()

    def _is_head_too_large(self) -> bool:
        """Check the size. Summing takes a microsecond, so it is skipped for short input."""
        if self._chunk_bytes + self._later_bytes <= HEAD_BYTES_MAX:
            return False
        known = sum(len(name) + len(value) + 4 for name, value in self.headers)
        return len(self.url) + known > HEAD_BYTES_MAX

    def _refuse(self) -> None:
        """Send the error, unless an earlier response is still pending, and close."""
        if self._owes_answer():
            self.transport.close()
        elif self._refused is None:
            self.send_400_response("Invalid HTTP request received.")
        else:
            answer = _answer(self._refused)
            self.transport.write(with_headers(answer, self.server_state.default_headers))
            self._linger()

    def _owes_answer(self) -> bool:
        return bool(self.pipeline) or not (self.cycle is None or self.cycle.response_complete)

    def _linger(self) -> None:
        """Half-close, because a client that is still sending could lose the response to a reset."""
        if self.transport.can_write_eof():
            self.transport.write_eof()
            self._head_since = self.loop.time()
            self._connections.mark_idle(self)
        else:
            self.transport.close()

    def handle_websocket_upgrade(self) -> None:
        """Upgrade, and send a 400 where websockets rejects silently, as for lines over 8 KiB."""
        if self._owes_answer():  # that response would corrupt the WebSocket stream
            self.transport.close()
            return
        self._connections.remove(self)  # the WebSocket protocol takes over the connection
        super().handle_websocket_upgrade()
        websocket: Any = self.transport.get_protocol()
        if websocket.conn.handshake_exc is not None and not self.transport.is_closing():
            self.send_400_response("Invalid WebSocket request received.")
        elif websocket.handshake_initiated and not websocket.close_sent:
            websocket.waits(self._connections)

    # httptools

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self.scope["certified"] = self._certified  # type: ignore[typeddict-unknown-key]
        self.scope["mark_evictable"] = self._mark_evictable  # type: ignore[typeddict-unknown-key]
        self.scope["break_off"] = self._break_off  # type: ignore[typeddict-unknown-key]
        self._in_head = True
        self._sink = None

    def on_headers_complete(self) -> None:
        if self.parser.should_upgrade() and self._offers_another_protocol():
            return  # the head is parsed again without the Upgrade header
        self._connections.mark_busy(self)
        self._refused = self._refusal()
        if self._refused is not None or len(self.pipeline) >= PIPELINED_MAX:
            raise _Refused
        self._end_head()
        self._start_request()
        if self.expect_100_continue and self.cycle is not None:
            _close_unless_continued(self.cycle)

    def on_chunk_header(self) -> None:
        """Assume a head until body data arrives: the last chunk is followed by trailers."""
        self._in_head = True
        self._chunks += 1
        if self._chunks > CHUNKS_MAX:
            raise _Refused

    def on_body(self, body: bytes) -> None:
        self._in_head = False
        if self._head_since is not None:
            self._end_head()
        if self._sink is None:
            super().on_body(body)
        else:
            self._sink(body)

    def on_chunk_complete(self) -> None:
        self._in_head = False
        if self._head_since is not None:
            self._end_head()

    def on_message_complete(self) -> None:
        if not self._in_head:
            super().on_message_complete()

    def _offers_another_protocol(self) -> bool:
        """Detect an upgrade other than WebSocket, such as the HTTP/2 offer of Java's client.

        A server may ignore it (RFC 9110, section 7.8), but the parser would treat the body as data
        of the new protocol.
        """
        return not self._should_upgrade() and any(name == b"upgrade" for name, _ in self.headers)

    def _head_without_upgrade(self) -> bytes:
        version = self.parser.get_http_version().encode()
        lines = [b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, version)]
        lines += [b"%b: %b" % header for header in self.headers if header[0] != b"upgrade"]
        return b"\r\n".join((*lines, b"", b""))

    def _start_request(self) -> None:
        """Serve a request also without exactly one ``Host``, which newer uvicorn refuses.

        The scope keeps the headers as they were sent.
        """
        sent = self.headers
        self.headers = [(b"host", b""), *(header for header in sent if header[0] != b"host")]
        try:
            super().on_headers_complete()
        finally:
            self.headers = sent

    def _end_head(self) -> None:
        self._in_head = False
        self._head_since = None
        self._later_bytes = 0

    def _refusal(self) -> KotobaError | None:
        if self._is_head_too_large():
            return _too_large()
        if self.url.startswith(PEERS):
            if self.url == STREAM:
                self.scope["mark_long_lived"] = self._mark_long_lived  # type: ignore[typeddict-unknown-key]
                self.scope["set_body_sink"] = partial(self._set_body_sink, self.scope)  # type: ignore[typeddict-unknown-key]
        elif self.cycle is None and not self._connections.has_slot():
            return Overloaded("All connections of this server are in use")
        return None

    def _mark_long_lived(self) -> None:
        self._connections.mark_peer_stream(self)

    def _set_body_sink(self, scope: object, sink: Callable[[bytes], None]) -> None:
        """Bypass ASGI, where each piece waits for a loop iteration and passes six coroutines."""
        if scope is self.scope:  # otherwise the body ended and another request has begun
            self._sink = sink

    def _break_off(self) -> None:
        self.cycle.disconnected = True
        self.transport.close()

    def _mark_evictable(self) -> None:
        if not self.transport.is_closing():
            self._connections.mark_idle(self)

    def on_response_complete(self) -> None:
        """Do what uvicorn does, but without a keep-alive timer for each connection."""
        self.server_state.total_requests += 1
        if self.transport.is_closing():
            return
        self.flow.resume_reading()
        if self.pipeline:
            self._connections.mark_busy(self)
            cycle, app = self.pipeline.pop()
            self._start_asgi_task(cycle, app)
        else:
            self._connections.mark_idle(self)


class BoundedWebSocket(WebSocketsSansIOProtocol):
    """WebSocket protocol that disconnects slow readers and limits what a client may send.

    The connection counts as idle until the application, which may be waiting for an API key, calls
    ``lasts`` from the scope.
    """

    _connections: Connections | None = None
    _received_bytes = 0
    """Bytes received since the last deadline check."""

    def waits(self, connections: Connections) -> None:
        self._connections = connections
        self._connections.mark_idle(self)
        self.scope["mark_long_lived"] = self._mark_long_lived  # type: ignore[typeddict-unknown-key]

    def _mark_long_lived(self) -> None:
        assert self._connections is not None
        self._connections.mark_busy(self)

    def data_received(self, data: bytes) -> None:
        if self._connections is not None:  # otherwise this is the upgrade request
            self._received_bytes += len(data)
            if self._received_bytes > WEBSOCKET_BYTES_PER_S_MAX:
                self.transport.abort()
                return
        super().data_received(data)

    async def send(self, message: Any) -> None:
        """Send without logging client faults or refusals, with which anyone could flood the log."""
        if self.close_sent:
            raise ClientDisconnected
        await super().send(message)
        if message["type"] == "websocket.http.response.body" and self.close_sent:
            self.handshake_complete = True

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if self._connections is not None:
            self._connections.remove(self)

    def is_late(self, now: float) -> bool:
        self._received_bytes = 0
        return self.transport.is_late(now)  # type: ignore[attr-defined, no-any-return]


class _Refused(Exception):
    """Raised in a callback to stop the parser."""


class MeteredTransport:
    """A transport that knows how much of its output the client has read."""

    __slots__ = ("_socket", "_taking", "_transport", "_written", "is_closing")

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self.is_closing = transport.is_closing
        has_tls = transport.get_extra_info("sslcontext") is not None
        self._socket = transport.get_extra_info("socket") if has_tls and _TCP_INFO else None
        self._written = 0
        self._taking = MinimumRate()

    def is_late(self, now: float) -> bool:
        """Return True if the client reads too slowly."""
        taken, left = self.progress()
        return not self._taking.is_kept(now, taken, owing=left > 0)

    def is_drained(self) -> bool:
        """Return True if no output is waiting for the client."""
        return self.progress()[1] == 0

    def progress(self) -> tuple[int, int]:
        """Return the bytes that the client has taken, and the bytes still waiting.

        A TLS transport does not count what it passed to the underlying one, so the kernel is asked:
        whenever that transport has a backlog, the kernel has one too.
        """
        if self._socket is not None:
            with contextlib.suppress(OSError, ValueError):  # closed; uvloop raises the latter
                known = self._socket.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _PROGRESS.size)
                if len(known) == _PROGRESS.size:  # old kernels return fewer fields
                    taken, left = _PROGRESS.unpack(known)
                    return taken, left
        left = self._transport.get_write_buffer_size()
        return self._written - left, left

    def write(self, data: bytes) -> None:
        self._written += len(data)
        if not self.is_closing():  # uvloop raises on a closed transport
            self._transport.write(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


class CoalescingTransport(MeteredTransport):
    """Write-coalescing transport: defers a write until the next one or the next loop iteration.

    This also helps complete responses. A write wakes the client, which may take over our core and
    its caches, so all responses of an iteration are computed first and then sent.
    """

    __slots__ = ("_held",)

    _put = MeteredTransport.write

    def __init__(self, transport: asyncio.Transport) -> None:
        super().__init__(transport)
        self._held = b""

    def write(self, data: bytes) -> None:
        if self._held:
            data, self._held = self._held + data, b""
            self._put(data)
        else:
            self._held = data
            asyncio.get_running_loop().call_soon(self._flush)

    def writelines(self, parts: list[bytes]) -> None:
        self.write(b"".join(parts))

    def write_eof(self) -> None:
        self._flush()
        self._transport.write_eof()

    def close(self) -> None:
        self._flush()
        self._transport.close()

    def _flush(self) -> None:
        if self._held:
            data, self._held = self._held, b""
            self._put(data)


def _close_unless_continued(cycle: RequestResponseCycle) -> None:
    """Close the connection after a response that comes instead of ``100 Continue``.

    The client may or may not send the body then, so the start of its next request could not be
    found (RFC 9110, section 10.1.1).
    """
    send = cycle.send

    async def send_and_close(message: Any) -> None:
        if cycle.waiting_for_100_continue and cycle.more_body:
            cycle.keep_alive = False
        await send(message)

    cycle.send = send_and_close  # type: ignore[method-assign]


def _too_large() -> KotobaError:
    detail = f"The request headers exceed {HEAD_BYTES_MAX} bytes"
    return HeadersTooLarge(detail, limit=HEAD_BYTES_MAX)


def _answer(error: KotobaError) -> bytes:
    """Serialize the response to a request that is refused before it reaches the application."""
    document = {"type": f"/problems/{error.code}", "title": error.title, "status": error.status}
    body = orjson.dumps({**document, **error.fields()})
    headers = [
        b"content-type: application/problem+json",
        b"content-length: %d" % len(body),
        b"cache-control: no-store",
        b"connection: close",
    ]
    if isinstance(error, RetryError):
        headers.append(b"retry-after: %d" % error.retry_after_s)
    return STATUS_LINE[error.status] + b"\r\n".join((*headers, b"", body))
