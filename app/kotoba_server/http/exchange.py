"""HTTP fast path for a request that arrives in one read and is answered in one write.

Nearly all requests do, because clients reuse connections and wait for each response. uvicorn's
incremental handling takes 36 µs for such a request; this takes 15 µs and reaches the same
application. Anything unusual is left to uvicorn: a chunked body, ``Expect``, a ``%`` in the path,
extra whitespace, or pipelined requests.
"""

import asyncio
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, NamedTuple

from uvicorn.protocols.http.httptools_impl import (
    STATUS_LINE,
    HttpToolsProtocol,
    RequestResponseCycle,
)

__all__ = ["PEERS", "Exchange", "FastPath", "WholeRequest", "read_whole", "with_headers"]

PEERS: Final = b"/internal/"
"""Path prefix of peer requests, whose connections have separate limits."""

HEAD_BYTES_MAX: Final = 4 << 10
HEADER_CACHE_SIZE: Final = 256
CACHED_HEADER_BYTES_MAX: Final = 1 << 10
"""Largest header block that is cached. Clients repeat their headers, but the parsed form takes up
to 25 times the space.
"""
CACHED_LINES_MAX: Final = 32
"""A larger block is cached too if it has few lines, as one with a single sign-on token does."""
DIGITS_MAX: Final = 9

_METHODS: Final = {b"GET": "GET", b"POST": "POST"}

# Allowed bytes. `translate` deletes them, so valid input leaves nothing.
_PATH: Final = bytes(set(range(0x21, 0x7F)) - set(b"%?#"))
_QUERY: Final = bytes(set(range(0x21, 0x7F)) - set(b"#"))
_NAME: Final = b"!#$&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyz"
_TEXT: Final = bytes((0x09, *range(0x20, 0x7F), *range(0x80, 0x100)))

_SPECIAL_HEADERS: Final = frozenset(
    (b"transfer-encoding", b"expect", b"upgrade", b"trailer", b"te", b"proxy-connection")
)
"""Request headers that may change how a request is read or answered."""
_FRAMING: Final = frozenset((b"transfer-encoding", b"connection"))
"""Response headers that mean a chunked response or a closing connection."""

Headers = tuple[tuple[bytes, bytes], ...]


class WholeRequest(NamedTuple):
    """A completely parsed request."""

    method: str
    path: bytes
    query_string: bytes
    headers: Headers
    body: bytes


def read_whole(data: bytes) -> WholeRequest | None:
    """Parse ``data``. Return None unless it is exactly one simple request."""
    head, end, body = data.partition(b"\r\n\r\n")
    if not end or len(head) > HEAD_BYTES_MAX:
        return None
    line, _, lines = head.partition(b"\r\n")
    words = line.split(b" ")
    if len(words) != 3 or words[2] != b"HTTP/1.1":
        return None
    method = _METHODS.get(words[0])
    path, mark, query_string = words[1].partition(b"?")
    if method is None or path.translate(None, _PATH) or query_string.translate(None, _QUERY):
        return None
    if not path.startswith(b"/") or path.startswith((b"//", PEERS)) or (mark and not query_string):
        return None
    is_cached = len(lines) <= CACHED_HEADER_BYTES_MAX or lines.count(b"\n") < CACHED_LINES_MAX
    known = (_read_again if is_cached else _read_headers)(lines)
    if known is None or known[1] != len(body):
        return None
    return WholeRequest(method, path, query_string, known[0], body)


def _read_headers(lines: bytes) -> tuple[Headers, int] | None:
    """Return the headers and the body length, or None if any header is unusual."""
    headers = []
    length: int | None = None
    for line in lines.split(b"\r\n"):
        name, _, value = line.partition(b": ")
        name = name.lower()
        if not _is_plain(name, value):
            return None
        if name == b"content-length":
            if length is not None or not value.isdigit() or len(value) > DIGITS_MAX:
                return None
            length = int(value)
        headers.append((name, value))
    return tuple(headers), length or 0


_read_again: Final = lru_cache(maxsize=HEADER_CACHE_SIZE)(_read_headers)


def _is_plain(name: bytes, value: bytes) -> bool:
    if not name or not value or name.translate(None, _NAME) or value.translate(None, _TEXT):
        return False
    if name in _SPECIAL_HEADERS or value != value.strip():
        return False
    return name != b"connection" or value.lower() == b"keep-alive"


class Exchange(RequestResponseCycle):
    """uvicorn's request cycle, for a request that has arrived completely.

    It holds the response head until the body is known. Streamed responses fall back to uvicorn.
    """

    def __init__(self, scope: Any, body: bytes, protocol: HttpToolsProtocol) -> None:
        # Sets the base class's attributes directly; its constructor needs more and is slower.
        self.scope = scope
        self.transport = protocol.transport
        self.flow = protocol.flow
        self.logger = protocol.logger
        self.access_log = False
        self.default_headers = protocol.server_state.default_headers
        self.message_event = asyncio.Event()
        self.on_response = protocol.on_response_complete
        self.disconnected = False
        self.keep_alive = True
        self.waiting_for_100_continue = False
        self.body = bytearray()
        self.more_body = False
        self.response_started = False
        self.response_complete = False
        self.chunked_encoding = None
        self.expected_content_length = 0
        self._unread: bytes | None = body
        self._start: Any = None
        self._start_task: Callable[[Exchange, Any], None] | None = protocol._start_asgi_task

    def answer(self, whole: bytes) -> bool:
        """Send a serialized response. Return False if it cannot be written at once."""
        if self.flow.write_paused or self.disconnected or not self.keep_alive:
            return False
        self.response_started = self.response_complete = True
        self.transport.write(with_headers(whole, self.default_headers))
        self.message_event.set()
        self.on_response()
        self._start_task = None
        self.on_response = _nothing  # break the reference cycle, as uvicorn does
        return True

    def pass_to(self, app: Any) -> None:
        """Let an ASGI application handle the request."""
        start_task, self._start_task = self._start_task, None
        assert start_task is not None
        start_task(self, app)

    @property
    def has_taskless_response(self) -> bool:
        """True if the response is pending and no task represents it."""
        return self._start_task is not None

    async def receive(self) -> Any:
        body, self._unread = self._unread, None
        if body is None or self.disconnected:
            return await super().receive()
        return {"type": "http.request", "body": body, "more_body": False}

    async def send(self, message: Any) -> None:
        if message["type"] == "http.response.start" and not self.response_started:
            self._start = message
            return
        start, self._start = self._start, None
        if start is not None:
            if (whole := self._whole(start, message)) is not None and self.answer(whole):
                return
            await super().send(start)
        await super().send(message)

    def _whole(self, start: Any, end: Any) -> bytes | None:
        """Serialize the response. Return None unless it is simple and complete."""
        if end.get("more_body"):
            return None
        body: bytes = end.get("body", b"")
        parts = [STATUS_LINE[start["status"]]]
        length = b""
        for name, value in start["headers"]:
            if name in _FRAMING:
                return None
            if name == b"content-length":
                length = value
            parts += (name, b": ", value, b"\r\n")
        head = b"".join(parts)
        lines = 1 + len(parts) // 4
        if length != b"%d" % len(body):
            return None
        if head.translate(None, _TEXT) != b"\r\n" * lines:  # a value could inject a header line
            return None
        return b"".join((head, b"\r\n", body))


def with_headers(response: bytes, headers: list[tuple[bytes, bytes]]) -> bytes:
    """Insert the server's default headers (Date) after the status line, where uvicorn puts them."""
    for header in reversed(headers):
        response = response.replace(b"\r\n", b"\r\n%b: %b\r\n" % header, 1)
    return response


def _nothing() -> None:
    pass


FastPath = Callable[[Exchange], bool]
"""Fast-path handler. Returns True if it will send the response, possibly without a task."""
