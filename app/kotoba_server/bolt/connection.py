"""Bolt connection: socket I/O with bounded input and backpressure on output.

Bolt shares the connection limit, TLS, minimum transfer rate and graceful shutdown of the HTTP
server (:mod:`kotoba_server.http.connections`). An unauthenticated client gets ten seconds, and may
send only short messages, one at a time. An authenticated one may idle in a driver's pool until its
slot is needed.

Two rules differ from HTTP. Drivers read rows from the socket only as the application consumes them,
so an authenticated client may read at any rate above zero. And drivers give up on a silent server,
so NOOP chunks are sent while a request is being received or executed.
"""

import asyncio
import socket
from collections import deque
from contextlib import suppress
from typing import Any, Final

from cluster_core.common.scheduling import scheduler
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.errors import KotobaError
from kotoba_server.bolt.framing import NOOP, Chunks
from kotoba_server.bolt.handler import OUT_BYTES, BoltHandler
from kotoba_server.bolt.handshake import Handshake
from kotoba_server.bolt.messages import RESET
from kotoba_server.bolt.session import Session, State
from kotoba_server.bolt.websocket import LINGER_S, NOT_HTTP, WebSocketTransport
from kotoba_server.client_settings import TOKEN_BYTES_MAX
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.parsing.parameter_memory import Allocation
from kotoba_server.http.connections import HEAD_S_MAX, Connections, MinimumRate, ServerRegistry
from kotoba_server.http.protocol import MeteredTransport

__all__ = ["BoltConnection"]

GREETING_BYTES_MAX: Final = TOKEN_BYTES_MAX + (4 << 10)
"""Message size limit before authentication. Drivers send a few hundred bytes beside a token."""
LONG_INPUT_BYTES: Final = 4 << 10
"""More input than this suggests that the client is still sending."""
AHEAD_MAX: Final = 32
AHEAD_BYTES_MAX: Final = 64 << 10
"""Limits on queued messages. Reading pauses when either is reached."""
HELD_S_MAX: Final = 600.0
"""Time limit for an open transaction, an open result or unread output without progress."""
KEEP_ALIVE_S: Final = 1.0
"""Interval of NOOP chunks. Far below ``RECEIVE_TIMEOUT_S``, since a busy event loop runs late."""

_NO_HTTP: Final = (
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n"
    + NOT_HTTP.encode()
)


class BoltConnection(asyncio.Protocol):
    """asyncio protocol for one Bolt client: handshake, message queue, deadlines and keep-alives."""

    transport: Any
    _may_linger = False
    """True if the input of an authenticated client was refused."""

    def __init__(self, gateway: Gateway, connections: Connections, server: ServerRegistry) -> None:
        self._gateway = gateway
        self._connections = connections
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._websocket: WebSocketTransport | None = None
        self._handshake = Handshake()
        self._handler: BoltHandler | None = None
        self._chunks = Chunks()
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._is_reading = True
        self._is_backlogged = False
        """True if input is unparsed or held back, so that each message taken may admit more."""
        self._allocation = Allocation(gateway.parameter_memory)
        """The memory of the input that the handler has not taken yet."""
        self._refused: KotobaError | None = None
        """An error in the input, reported after the messages queued before it."""
        self._task: asyncio.Task[None] | None = None
        """Answers all messages. A stopping server waits for it while it is in ``server.tasks``."""
        self._input: asyncio.Future[None] | None = None
        """Wakes the task when a message is queued."""
        self._is_answering = False
        self._writable = asyncio.Event()
        self._writable.set()
        self._since = self._loop.time()
        """When an authenticated client last got or read output; before that, when it connected."""
        self._received = 0
        self._sending = MinimumRate()
        self._taken: int | None = None
        """Bytes that the client had read at the last check; None if no output was pending."""
        self._keep_alive: asyncio.TimerHandle | None = None
        self._is_stopping = False

    # Called by the HTTP server.

    def is_late(self, now: float) -> bool:
        if (
            self._may_linger
            and self._task
            and self._task.done()
            and not self.transport.is_closing()
        ):
            return False  # _linger ends it
        session = self._handler and self._handler.session
        if not session or not session.is_authenticated:
            return now - self._since > HEAD_S_MAX
        taken, unread = self.transport.progress()
        if unread and taken != self._taken:
            self._since = now
        self._taken = taken if unread else None
        waits_for_client = unread or (session.holds and not self._is_answering)
        if waits_for_client and now - self._since > HELD_S_MAX:
            return True
        # While a request is executed the client waits for the server, whatever it has pipelined.
        owing = self._unparsed() > 0 and self._has_room() and not self._is_answering
        return not self._sending.is_kept(now, self._received, owing=owing)

    def shutdown(self) -> None:
        """Close after the current work. A transaction may finish, or its commit is in doubt."""
        self._is_stopping = True
        if self._task not in self._server.tasks and not self.transport.is_closing():
            self.transport.close()

    def is_busy(self) -> bool:
        return self._task in self._server.tasks or not self.transport.is_drained()

    def abort_session(self) -> None:
        """Answer the next message in advance, since a COMMIT without an answer is in doubt."""
        is_idle = not self._is_answering and not self._waiting
        if is_idle and self._handler and self._handler.session.state is State.TRANSACTION:
            self._refused = self._handler.shutdown_error()
            self._wake()

    # asyncio.Protocol

    def connection_made(self, transport: Any) -> None:
        self.transport = MeteredTransport(transport)
        if self._gateway.is_draining or not self._connections.has_slot():
            transport.abort()
            return
        self._server.connections.add(self)
        self._connections.mark_connected(self)
        if raw_socket := transport.get_extra_info("socket"):
            with suppress(OSError, ValueError):  # it is closed already; the latter is uvloop's
                raw_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

    def connection_lost(self, exc: Exception | None) -> None:
        self._server.connections.discard(self)
        self._connections.remove(self)
        self._chunks = Chunks()
        self._allocation.close()
        if self._keep_alive is not None:
            self._keep_alive.cancel()
        if self._handler is not None:
            self._handler.interrupt()
        self._wake()
        self._writable.set()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def data_received(self, data: bytes) -> None:
        if not self._received and data.startswith(b"G"):  # of GET; no Bolt handshake starts so
            self.transport = self._websocket = WebSocketTransport(
                self.transport, self._gateway, self._receive, self._is_authenticated
            )
        self._received += len(data)
        if self._websocket is None:
            self._receive(data)
        else:
            self._websocket.feed(data)

    # Input.

    def _is_authenticated(self) -> bool:
        return self._handler is not None and self._handler.session.is_authenticated

    def _unparsed(self) -> int:
        """Return the size of the input that is not yet part of a queued message."""
        return self._chunks.size + (0 if self._websocket is None else self._websocket.buffered)

    def _receive(self, data: bytes) -> None:
        if self._handler is None:
            data = self._read_handshake(data)
        if self._handler is None or self._refused is not None:
            return
        self._chunks.feed(data)
        self._queue_messages(self._handler, len(data))
        if len(data) > LONG_INPUT_BYTES:  # uvloop would read 32 times in a row
            self._set_reading(False)
            self._loop.call_soon(lambda: self._set_reading(self._wants_input()))
        if self._waiting or self._refused:
            self._task = self._task or spawn(self._serve(self._handler), self._server.tasks)
            self._wake()
        if self._keep_alive is None:
            self._keep_alive = self._loop.call_later(KEEP_ALIVE_S, self._send_keep_alive)

    def _wake(self) -> None:
        waiter, self._input = self._input, None
        if self._task is not None and waiter is not None and not waiter.done():
            self._server.tasks.add(self._task)
            waiter.set_result(None)

    def _read_handshake(self, data: bytes) -> bytes:
        """Process the handshake, and return the bytes that follow it."""
        handshake = self._handshake
        if handshake.is_refused:
            return b""
        reply = handshake.feed(data)
        if handshake.is_refused:
            is_http = not reply and not handshake.has_manifest and handshake.unread[:3].isalpha()
            self._disconnect(_NO_HTTP if is_http else reply)
        elif reply:
            self.transport.write(reply)
        if handshake.version is None:
            return b""
        self._handler = BoltHandler(
            self._gateway,
            handshake.version,
            self.transport.get_extra_info("peername"),
            self._flush,
            self.transport.abort,
            has_manifest=handshake.has_manifest,
        )
        rest, handshake.unread = handshake.unread, b""
        return rest

    def _queue_messages(self, handler: BoltHandler, size: int = 0) -> None:
        """Queue complete messages while there is room. ``size`` bytes have just arrived."""
        is_authenticated = handler.session.is_authenticated
        limits = self._gateway.database.config.limits
        bytes_max = limits.cypher_body_bytes_max if is_authenticated else GREETING_BYTES_MAX
        setting = "cypher_body_bytes_max" if is_authenticated else None
        chunks = self._chunks
        try:
            handler.receives(size, may_refuse=chunks.size > AHEAD_BYTES_MAX)
            while chunks.size and self._has_room() and (message := chunks.next(bytes_max, setting)):
                self._waiting.append(message)
                self._waiting_bytes += len(message)
                if message == RESET:
                    handler.interrupt()
            unparsed = self._unparsed()
            if not self.transport.is_closing():
                self._allocation.owner = handler.owner
                self._allocation.resize(unparsed + self._waiting_bytes)
        except KotobaError as error:
            self._refused = error.with_traceback(None)  # its frames hold the input
            self._may_linger = is_authenticated
            self._chunks, unparsed = Chunks(), 0
            self._allocation.close()
        wants_input = self._wants_input()
        self._is_backlogged = unparsed > 0 or not wants_input
        if wants_input != self._is_reading:
            self._set_reading(wants_input)

    def _has_room(self) -> bool:
        if self._refused is not None or self._handler is None:
            return False
        if not self._handler.session.is_authenticated:
            return not self._waiting and not self._is_answering
        return len(self._waiting) < AHEAD_MAX and self._waiting_bytes < AHEAD_BYTES_MAX

    def _wants_input(self) -> bool:
        return self._refused is not None or self._has_room()  # after an error, it is discarded

    def _set_reading(self, is_reading: bool) -> None:
        self._is_reading = is_reading
        if self.transport.is_closing():
            return
        if is_reading:
            self.transport.resume_reading()
        else:
            self.transport.pause_reading()

    # Output.

    async def _serve(self, handler: BoltHandler) -> None:
        """Answer the queued messages and wait for more, until the session or the server ends."""
        session = handler.session
        try:
            while session.state is not State.DEFUNCT and not self.transport.is_closing():
                if self._waiting:
                    await self._answer(handler)
                elif self._refused is not None:
                    handler.refuse(self._refused)
                elif self._is_stopping and not session.holds:
                    break
                else:
                    self._send(handler)
                    if not session.holds:
                        self._rest(session)
                    self._input = self._loop.create_future()
                    await self._input
        except BaseException:
            self.transport.abort()
            raise
        finally:
            handler.end()
            self._disconnect(bytes(handler.out))

    async def _answer(self, handler: BoltHandler) -> None:
        if handler.session.is_authenticated:
            self._connections.mark_busy(self)
        self._is_answering = True
        if len(handler.out) >= OUT_BYTES:
            self._send(handler)
        if not self._writable.is_set():
            await self._writable.wait()
        message = self._waiting.popleft()
        self._waiting_bytes -= len(message)
        if self._is_backlogged:  # a RESET or a disconnect behind a large message must be seen
            self._queue_messages(handler)
        with scheduler.Request():
            await handler.answer(message)
        self._is_answering = False
        if handler.session.is_authenticated:
            self._since = self._loop.time()
        if self._is_backlogged:
            await asyncio.sleep(0)  # a client that keeps sending must not hold the loop
            self._queue_messages(handler)

    def _send(self, handler: BoltHandler) -> None:
        if handler.out:
            self.transport.write(bytes(handler.out))
            handler.out.clear()

    async def _flush(self) -> None:
        """Send the buffered messages, and wait until the transport accepts more."""
        assert self._handler is not None
        self._send(self._handler)
        await asyncio.sleep(0)  # uvloop defers a write to the end of the loop iteration
        await self._writable.wait()

    def _send_keep_alive(self) -> None:
        """Repeats while a request is pending. Only whole messages are written to the transport, so
        a NOOP never lands inside one."""
        self._keep_alive = None
        is_pending = self._is_answering or self._waiting or self._chunks.size
        if is_pending and self._handler is not None and self._is_authenticated():
            if self._writable.is_set() and self._handler.session.has_noop:
                self.transport.write(NOOP)
            self._keep_alive = self._loop.call_later(KEEP_ALIVE_S, self._send_keep_alive)

    def _rest(self, session: Session) -> None:
        assert self._task is not None
        self._server.tasks.discard(self._task)
        if session.is_authenticated:
            self._connections.mark_pooled(self)
        else:
            self._connections.mark_idle(self)

    def _disconnect(self, last: bytes) -> None:
        self.transport.write(last)
        if self._refused is None or self.transport.is_closing():
            self.transport.close()
            return
        if self.transport.can_write_eof():
            self.transport.write_eof()
        self._loop.call_later(LINGER_S, self._linger, self._received, self._loop.time())

    def _linger(self, received: int, began: float) -> None:
        """Close, unless the client is still sending a long message and so cannot read the error."""
        is_sending = self._received - received > LONG_INPUT_BYTES
        if is_sending and self._may_linger and self._loop.time() - began < HELD_S_MAX:
            self._loop.call_later(HEAD_S_MAX, self._linger, self._received, began)
        else:
            self.transport.abort()
