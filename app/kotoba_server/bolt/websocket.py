"""Bolt over WebSocket, for drivers in a browser: a transport on top of a socket's transport.

The payloads of the binary frames form the same byte stream as plain Bolt, and frame boundaries mean
nothing. So authentication, message limits and deadlines are those of any Bolt connection. The
opening handshake has the Host and Origin checks of HTTP. With single sign-on, a plain ``GET /``
gets the discovery document, because Neo4j Browser looks for the providers here.

Input is unframed in slices, and only while the connection reads. A flood of tiny frames therefore
neither stalls the event loop nor gets past backpressure.
"""

import asyncio
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Final

import orjson
from websockets.exceptions import SecurityError
from websockets.frames import CloseCode, Frame, Opcode
from websockets.http11 import Request, Response
from websockets.protocol import SEND_EOF, State
from websockets.server import ServerProtocol
from websockets.version import version as websockets_version

from kotoba_server.client_settings import TOKEN_BYTES_MAX
from kotoba_server.gateway.access import attach_caller
from kotoba_server.gateway.discovery import cors_headers, discovery
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.problems import Forbidden
from kotoba_server.http.protocol import HEAD_BYTES_MAX, MeteredTransport

__all__ = ["LINGER_S", "NOT_HTTP", "WebSocketTransport"]

FRAME_BYTES_MAX: Final = 1 << 20
"""A frame is buffered whole. Browsers split a longer message into fragments."""
GREETING_FRAME_BYTES_MAX: Final = TOKEN_BYTES_MAX + (8 << 10)
"""Limit on the buffered part of a frame before authentication."""
SLICE_BYTES: Final = 4 << 10
FRAMES_PER_TURN: Final = 256
"""Frames between yields to the event loop, at about 5 µs each."""
UNREAD_BYTES_MAX: Final = 1 << 20
"""A client with more unread output gets no pongs, which would pile up without bound."""
LINGER_S: Final = 1.0
"""Delay before closing, so that a client that is still sending can read the error."""

NOT_HTTP: Final = (
    "This port is for Bolt, the protocol of Neo4j's drivers. HTTP is at the server's --address.\n"
)


class _Protocol15(ServerProtocol):
    """Applies ``max_size`` to each frame. websockets 15 can only apply it to a whole message."""

    cur_size: int | None

    def recv_frame(self, frame: Frame) -> None:
        super().recv_frame(frame)
        if self.cur_size is not None:
            self.cur_size = 0


def _new_protocol() -> ServerProtocol:
    """Return a protocol that limits the size of frames, but not of messages."""
    if websockets_version.startswith("15."):
        return _Protocol15(max_size=FRAME_BYTES_MAX)
    return ServerProtocol(max_size=(None, FRAME_BYTES_MAX))


class WebSocketTransport:
    """Frames what is written to it, and passes the payloads of the input to ``receive``."""

    def __init__(
        self,
        socket: MeteredTransport,
        gateway: Gateway,
        receive: Callable[[bytes], None],
        is_authenticated: Callable[[], bool],
    ) -> None:
        self._socket = socket
        self._gateway = gateway
        self._receive = receive
        self._is_authenticated = is_authenticated
        self._loop = asyncio.get_running_loop()
        self._protocol = _new_protocol()
        self._backlog = bytearray()
        self._head_bytes = 0
        self._is_reading = True
        self._next_turn: asyncio.Handle | None = None

    # Input.

    @property
    def buffered(self) -> int:
        """The bytes that have arrived and have not been passed on."""
        return len(self._backlog) + len(self._protocol.reader.buffer)

    def feed(self, data: bytes) -> None:
        """Take bytes from the socket."""
        self._backlog += data
        if self._next_turn is None:
            self._unframe()

    def is_reading(self) -> bool:
        return self._is_reading

    def pause_reading(self) -> None:
        self._is_reading = False
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._is_reading = True
        self._continue()

    def _continue(self) -> None:
        """Read from the socket only when the backlog is used up."""
        if self._socket.is_closing():
            return
        if self._is_reading and not self._backlog:
            self._socket.resume_reading()
            return
        self._socket.pause_reading()
        if self._is_reading and self._next_turn is None:
            self._next_turn = self._loop.call_soon(self._unframe)

    def _unframe(self) -> None:
        self._next_turn, frames = None, 0
        while self._backlog and self._is_reading and frames < FRAMES_PER_TURN:
            if self._socket.is_closing():
                return
            data = self._backlog[:SLICE_BYTES]
            del self._backlog[:SLICE_BYTES]
            frames += self._parse(data)
        self._continue()

    def _parse(self, data: bytearray) -> int:
        """Process one slice of the input, and return the number of its frames."""
        protocol = self._protocol
        if protocol.eof_sent:
            return 0
        protocol.receive_data(data)
        events = protocol.events_received()
        if protocol.state is State.CONNECTING and not protocol.eof_sent:
            self._open(events[0] if events else None, len(data))
        elif protocol.handshake_exc and isinstance(protocol.handshake_exc.__cause__, SecurityError):
            # Older releases of websockets would close without a response.
            status = HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE
            self._socket.write(protocol.reject(status, "The headers are too large\n").serialize())
        frames = [event for event in events if isinstance(event, Frame)]
        if protocol.state is State.OPEN:
            self._deliver(frames)
        if protocol.state is State.OPEN and self._socket.get_write_buffer_size() > UNREAD_BYTES_MAX:
            protocol.data_to_send()
        self._send()
        return len(frames)

    def _deliver(self, frames: list[Frame]) -> None:
        protocol = self._protocol
        if any(frame.opcode is Opcode.TEXT for frame in frames):
            protocol.fail(CloseCode.UNSUPPORTED_DATA, "Bolt needs binary frames")
        elif (
            len(protocol.reader.buffer) > GREETING_FRAME_BYTES_MAX and not self._is_authenticated()
        ):
            protocol.fail(CloseCode.MESSAGE_TOO_BIG, "The frame is too large before authentication")
        else:
            payloads = (it.data for it in frames if it.opcode in (Opcode.BINARY, Opcode.CONT))
            self._receive(b"".join(payloads))

    # The opening handshake.

    def _open(self, request: object, size: int) -> None:
        self._head_bytes += size
        if isinstance(request, Request):
            self._protocol.send_response(self._response_to(request))
        elif self._head_bytes > HEAD_BYTES_MAX:
            detail = f"The request headers exceed {HEAD_BYTES_MAX} bytes\n"
            status = HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE
            self._protocol.send_response(self._protocol.reject(status, detail))

    def _response_to(self, request: Request) -> Response:
        is_plain = "Upgrade" not in request.headers
        if is_plain and (self._gateway.sign_on is None or request.path != "/"):
            return self._protocol.reject(HTTPStatus.BAD_REQUEST, NOT_HTTP)
        scope = {
            "type": "bolt",
            "path": request.path,
            "client": self._socket.get_extra_info("peername"),
            "server": self._socket.get_extra_info("sockname"),
            "headers": [
                (name.encode(), value.encode(errors="replace"))
                for name in ("host", "origin")
                for value in request.headers.get_all(name)
            ],
        }
        try:
            self._gateway.origins.check(scope)
        except Forbidden as error:
            self._gateway.access.audit.note_refusal(attach_caller(scope), error)
            return self._protocol.reject(HTTPStatus.FORBIDDEN, f"{error.detail}\n")
        return self._discovery(request) if is_plain else self._protocol.accept(request)

    def _discovery(self, request: Request) -> Response:
        headers = {name.lower(): value for name, value in request.headers.raw_items()}
        gateway, host = self._gateway, headers.get("host", "")
        bolt = gateway.dialled_routing.only_address(host) if gateway.dialled_routing else None
        document = discovery(gateway.database, gateway.sign_on, host, bolt)
        response = self._protocol.reject(HTTPStatus.OK, orjson.dumps(document).decode())
        del response.headers["Content-Type"]
        response.headers.update({"Content-Type": "application/json", "Cache-Control": "no-store"})
        response.headers.update(cors_headers(headers.get("origin")))
        return response

    # Output.

    def write(self, data: bytes) -> None:
        if data and self._protocol.state is State.OPEN:
            self._protocol.send_binary(data)
            self._send()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        """Send the close frame."""
        if self._protocol.state is State.OPEN:
            self._protocol.send_close(CloseCode.NORMAL_CLOSURE)
            self._send()

    def close(self) -> None:
        self.write_eof()
        self._socket.close()

    def _send(self) -> None:
        for data in self._protocol.data_to_send():
            if data != SEND_EOF:
                self._socket.write(data)
            elif self._protocol.close_rcvd is not None or self._socket.is_closing():
                self._socket.close()
            else:
                if self._socket.can_write_eof():
                    self._socket.write_eof()
                self._loop.call_later(LINGER_S, self._socket.abort)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)
