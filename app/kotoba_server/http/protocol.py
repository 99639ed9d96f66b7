"""uvicorn's protocols, with bounds on what a client may cost, and fewer system calls.

ASGI sends head and body of an answer as two messages and uvicorn writes each at once. On a loopback
or a fast network the second call costs as much as all of our own work on a small answer (measured:
10 of 60 µs), and the client is woken twice. So both go in one.

uvicorn has no bound on headers, and only one deadline: that of an idle connection.
"""

from __future__ import annotations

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
from kotoba_server.http.connections import HEAD_S_MAX, Connections, MinimumRate
from kotoba_server.http.exchange import (
    PEERS,
    Exchange,
    Prompt,
    WholeRequest,
    read_whole,
    with_headers,
)
from kotoba_server.tls import name_in

__all__ = ["HEAD_BYTES_MAX", "BoundedHttp", "BoundedWebSocket", "Holding"]

HEAD_BYTES_MAX: Final = 64 << 10
"""The first line of a request and all its headers."""
READ_BYTES_MAX: Final = 64 << 10
"""Who sends more at a time waits for a turn of the loop."""
CHUNKS_MAX: Final = 8 << 10
"""Chunks of a body that may come in one read, of 256 KiB at most: each takes a microsecond or more,
and none but an attacker's has less than 32 bytes on the average."""
SAID_BYTES_MAX: Final = 16 << 10
"""What the client of a WebSocket may say in a second: a key, and now and then a pong. Each ping of
10 bytes takes 10 µs, and has an answer."""
PIPELINED_MAX: Final = 256
"""Requests that a client may send ahead of their answers."""

_TCP_INFO: Final = socket.TCP_INFO if sys.platform == "linux" else None
_PROGRESS: Final = Struct("=120xQ16xI")
"""Of Linux's ``tcp_info``: the bytes that were acknowledged, and those that were not yet sent."""

STREAM: Final = b"/internal/v1/stream"


class BoundedHttp(HttpToolsProtocol):
    """See the module. A request's scope has, as ``certified``, the node id that its sender's
    certificate names, or None; as ``whole``, where its body is there already, True; as ``yields``,
    what is to be called when it is answered to anybody, and may be cut where there are too many;
    that of a stream has, as ``lasts``, what is to be called when it has proven to be a peer's, and
    as ``pours`` what is to be called with whoever takes the rest of its body as it comes."""

    _certified: NodeId | None = None
    _sink: Callable[[bytes], None] | None = None

    def __init__(
        self, connections: Connections, prompt: Prompt | None = None, **of_uvicorn: Any
    ) -> None:
        super().__init__(**of_uvicorn)
        self._all = connections
        self._prompt = prompt
        self._sending = MinimumRate()
        self._received = 0
        self._chunk_bytes = 0
        self._chunks = 0
        """Of a chunked body, in what came last."""
        self._in_head = False
        """Or in the headers that may follow a chunked body, which have the same bounds."""
        self._head_since: float | None = None
        """Set where a head did not come in one chunk."""
        self._later_bytes = 0
        """Of such a head, in the chunks after its first."""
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
            and self not in self._all.streams
        )

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(Holding(transport))  # type: ignore[arg-type]
        if name := name_in(transport.get_extra_info("peercert")):
            self._certified = name.node_id
        self._all.came(self)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._all.left(self)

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
                self._let_others_on()

    def _is_free(self) -> bool:
        """Whether what came is the beginning of a request, which needs no place: there was one
        before it on this connection, and its answer is complete."""
        cycle = self.cycle
        return (
            cycle is not None
            and cycle.response_complete
            and cycle.keep_alive
            and not (cycle.more_body or self._in_head)
            and self._chunk_bytes <= READ_BYTES_MAX
        )

    def _begin(self, request: WholeRequest) -> None:
        self._all.asks(self)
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
            "yields": self._yield,
            "whole": True,
        }
        self.cycle = exchange = Exchange(scope, request.body, self)
        if self._prompt is None or not self._prompt(exchange):
            exchange.pass_to(self.app)

    @property
    def is_prompt(self) -> bool:
        """Whether it owes an answer for which no task waits."""
        return bool(self.pipeline) or (isinstance(self.cycle, Exchange) and self.cycle.is_prompt)

    def _let_others_on(self) -> None:
        """uvloop would read 32 times in a row; small chunks of a body take seconds then."""
        if not self.flow.read_paused and not self.transport.is_closing():
            self.transport.pause_reading()
            self.loop.call_soon(self._read_on)

    def _read_on(self) -> None:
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
        """Counts only where it may be: that takes a microsecond."""
        if self._chunk_bytes + self._later_bytes <= HEAD_BYTES_MAX:
            return False
        known = sum(len(name) + len(value) + 4 for name, value in self.headers)
        return len(self.url) + known > HEAD_BYTES_MAX

    def _refuse(self) -> None:
        """Say why, unless an earlier request waits for its answer, and hang up."""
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
        """Who is still sending when the connection is closed may never read the answer."""
        if self.transport.can_write_eof():
            self.transport.write_eof()
            self._head_since = self.loop.time()
            self._all.rests(self)
        else:
            self.transport.close()

    def handle_websocket_upgrade(self) -> None:
        """To a head that it cannot take, as one with a line over 8 KiB, websockets says nothing."""
        if self._owes_answer():  # which would come in the middle of the other protocol
            self.transport.close()
            return
        self._all.left(self)  # from here on the connection has another protocol
        super().handle_websocket_upgrade()
        websocket: Any = self.transport.get_protocol()
        if websocket.conn.handshake_exc is not None and not self.transport.is_closing():
            self.send_400_response("Invalid WebSocket request received.")
        elif websocket.handshake_initiated and not websocket.close_sent:
            websocket.waits(self._all)

    # httptools

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self.scope["certified"] = self._certified  # type: ignore[typeddict-unknown-key]
        self.scope["yields"] = self._yield  # type: ignore[typeddict-unknown-key]
        self._in_head = True
        self._sink = None

    def on_headers_complete(self) -> None:
        if self.parser.should_upgrade() and self._offers_another_protocol():
            return  # the head comes again, without that
        self._all.asks(self)
        self._refused = self._why_not()
        if self._refused is not None or len(self.pipeline) >= PIPELINED_MAX:
            raise _Refused
        self._end_head()
        super().on_headers_complete()
        if self.expect_100_continue and self.cycle is not None:
            _close_unless_continued(self.cycle)

    def on_chunk_header(self) -> None:
        """What follows is a part of the body, or, after the last one, headers again."""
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
        """As Java's client does, HTTP/2. A server may ignore that (RFC 9110, section 7.8), but the
        parser takes the body for the other protocol's."""
        return not self._should_upgrade() and any(name == b"upgrade" for name, _ in self.headers)

    def _head_without_upgrade(self) -> bytes:
        version = self.parser.get_http_version().encode()
        lines = [b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, version)]
        lines += [b"%b: %b" % header for header in self.headers if header[0] != b"upgrade"]
        return b"\r\n".join((*lines, b"", b""))

    def _end_head(self) -> None:
        self._in_head = False
        self._head_since = None
        self._later_bytes = 0

    def _why_not(self) -> KotobaError | None:
        if self._is_head_too_large():
            return _too_large()
        if self.url.startswith(PEERS):
            if self.url == STREAM:
                self.scope["lasts"] = self._last  # type: ignore[typeddict-unknown-key]
                self.scope["pours"] = partial(self._pour, self.scope)  # type: ignore[typeddict-unknown-key]
        elif self.cycle is None and not self._all.has_place():
            return Overloaded("All connections of this node are in use")
        return None

    def _last(self) -> None:
        self._all.lasts(self)

    def _pour(self, scope: object, sink: Callable[[bytes], None]) -> None:
        """Through ASGI each piece would wait for a turn of the loop, and pass six coroutines."""
        if scope is self.scope:  # else its body is over, and another request has begun
            self._sink = sink

    def _yield(self) -> None:
        if not self.transport.is_closing():
            self._all.rests(self)

    def on_response_complete(self) -> None:
        """As uvicorn's, without a timer for each connection."""
        self.server_state.total_requests += 1
        if self.transport.is_closing():
            return
        self.flow.resume_reading()
        if self.pipeline:
            self._all.asks(self)
            cycle, app = self.pipeline.pop()
            self._start_asgi_task(cycle, app)
        else:
            self._all.rests(self)


class BoundedWebSocket(WebSocketsSansIOProtocol):
    """uvicorn's, closed when it is not read. It counts as idle until whoever serves it has called
    ``lasts`` of its scope: he may have to wait for an API key."""

    _all: Connections | None = None
    _said = 0
    """Bytes, since the last look."""

    def waits(self, connections: Connections) -> None:
        self._all = connections
        self._all.rests(self)
        self.scope["lasts"] = self._last  # type: ignore[typeddict-unknown-key]

    def _last(self) -> None:
        assert self._all is not None
        self._all.asks(self)

    def data_received(self, data: bytes) -> None:
        if self._all is not None:  # else it is the head of the request
            self._said += len(data)
            if self._said > SAID_BYTES_MAX:
                self.transport.abort()
                return
        super().data_received(data)

    async def send(self, message: Any) -> None:
        """Neither what the client breaks nor a refusal is an error for the log, where anybody could
        have as many as he likes."""
        if self.close_sent:
            raise ClientDisconnected
        await super().send(message)
        if message["type"] == "websocket.http.response.body" and self.close_sent:
            self.handshake_complete = True

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if self._all is not None:
            self._all.left(self)

    def is_late(self, now: float) -> bool:
        self._said = 0
        return self.transport.is_late(now)  # type: ignore[attr-defined, no-any-return]


class _Refused(Exception):
    """Makes the parser stop."""


class Holding:
    """A transport that holds a write back until the next one, or the end of the loop's turn.

    That is good for a whole answer too: a write wakes its client, which may take our core and its
    caches. So all answers of a turn are made first, and then sent.
    """

    __slots__ = ("_beneath", "_held", "_taking", "_transport", "_written", "is_closing")

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self.is_closing = transport.is_closing
        has_tls = transport.get_extra_info("sslcontext") is not None
        self._beneath = transport.get_extra_info("socket") if has_tls and _TCP_INFO else None
        self._held = b""
        self._written = 0
        self._taking = MinimumRate()

    def is_late(self, now: float) -> bool:
        """Whether the other end takes what is for it too slowly."""
        taken, left = self.progress()
        return not self._taking.is_kept(now, taken, owing=left > 0)

    def is_taken(self) -> bool:
        """Whether the other end has all that is for it, or will without our doing."""
        return self.progress()[1] == 0

    def progress(self) -> tuple[int, int]:
        """Bytes that the other end has taken, and bytes that wait for it. With TLS a transport does
        not count what it has handed to the one beneath; where that waits, something waits in the
        kernel too."""
        if self._beneath is not None:
            with contextlib.suppress(OSError, ValueError):  # it is closed; the latter is uvloop's
                known = self._beneath.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _PROGRESS.size)
                if len(known) == _PROGRESS.size:  # an old kernel knows less
                    taken, left = _PROGRESS.unpack(known)
                    return taken, left
        left = self._transport.get_write_buffer_size()
        return self._written - left, left

    def write(self, data: bytes) -> None:
        if self._held:
            data, self._held = self._held + data, b""
            self._put(data)
        else:
            self._held = data
            asyncio.get_running_loop().call_soon(self._let_go)

    def writelines(self, parts: list[bytes]) -> None:
        self.write(b"".join(parts))

    def write_eof(self) -> None:
        self._let_go()
        self._transport.write_eof()

    def close(self) -> None:
        self._let_go()
        self._transport.close()

    def _let_go(self) -> None:
        if self._held:
            data, self._held = self._held, b""
            self._put(data)

    def _put(self, data: bytes) -> None:
        self._written += len(data)
        if not self.is_closing():  # uvloop raises then
            self._transport.write(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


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
    detail = f"The headers of a request may have {HEAD_BYTES_MAX} bytes together"
    return HeadersTooLarge(detail, limit=HEAD_BYTES_MAX)


def _answer(error: KotobaError) -> bytes:
    """The whole answer to a request that the application never sees."""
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
