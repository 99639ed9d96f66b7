"""One keep-alive HTTP/1.1 connection: ``http.client`` frames the messages, and this does the I/O.

The file of a socket is unusable after a timeout, whereas a read that probes its server goes on.
"""

import select
import socket
import ssl
from base64 import b64encode
from contextlib import suppress
from functools import lru_cache, partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPResponse
from io import BufferedReader, RawIOBase
from time import monotonic
from typing import Any, Final, NamedTuple
from urllib.parse import quote, unquote, urlencode, urlsplit

from kotoba_client._sync.liveness import Liveness
from kotoba_client.messages import CONNECT_S, IDLE_S, SOCKET_OPTIONS, Message

__all__ = ["Channel", "Origin", "connect", "origin_of"]

_PORTS: Final = {"http": 80, "https": 443}
_SAFE: Final = "!$%&'()*+,/:;=?@[]"
"""The characters of a path and its query that are sent as they are."""
_BUFFER_BYTES: Final = 16 << 10
"""A request up to this size takes one write, so that it wakes the server once."""


class Origin(NamedTuple):
    """The parts of a server's URL."""

    is_tls: bool
    host: str
    port: int
    prefix: str
    headers: dict[str, str]
    """Those that the URL implies. They replace the message's."""


@lru_cache(256)
def origin_of(url: str) -> Origin:
    """Raises ValueError."""
    parts = urlsplit(url)
    if parts.scheme not in _PORTS or not parts.hostname:
        raise ValueError("the address must be HOST:PORT, or a URL with http:// or https://")
    authority = parts.netloc.rpartition("@")[2]
    headers = {"Host": authority.encode("idna").decode(), "User-Agent": "kotoba-client"}
    if parts.username or parts.password:
        pair = unquote(f"{parts.username}:{parts.password or ''}")
        headers["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
    port = _PORTS[parts.scheme] if parts.port is None else parts.port
    return Origin(parts.scheme == "https", parts.hostname, port, parts.path, headers)


def connect(origin: Origin, tls: ssl.SSLContext | None) -> socket.socket:
    """Raises OSError."""
    opened = socket.create_connection((origin.host, origin.port), CONNECT_S)
    try:
        for option in SOCKET_OPTIONS:
            opened.setsockopt(*option)
        if origin.is_tls:
            context = tls or ssl.create_default_context()
            return context.wrap_socket(opened, server_hostname=origin.host)
    except BaseException:
        opened.close()
        raise
    return opened


class Channel:
    """Carries one request at a time to the server at ``url``."""

    def __init__(self, url: str, opened: socket.socket, liveness: Liveness) -> None:
        self.url: Final = url
        self.idle_since = monotonic()
        self._origin = origin_of(url)
        self._socket = opened
        self._wire = _Wire(url, opened, liveness)
        self._http = HTTPConnection(self._origin.host, self._origin.port)
        self._http.sock, self._http.response_class = self._wire, _FinalResponse

    def exchange(self, message: Message) -> HTTPResponse:
        """Return the response, with its body unread. Raises OSError or HTTPException."""
        self._wire.wait_s, self._wire.is_open_ended = message.wait_s, message.open_ended
        target = quote(self._origin.prefix + message.path.partition("#")[0], _SAFE)
        if message.parameters:
            target = f"{target.partition('?')[0]}?{urlencode(message.parameters)}"
        headers = {**message.headers, **self._origin.headers}
        self._http.request(message.method.upper(), target, message.content, headers)
        return self._http.getresponse()

    def is_stale(self) -> bool:
        """Return True if this idle connection has expired, or its server has closed it."""
        if monotonic() - self.idle_since > IDLE_S or self._socket.fileno() < 0:
            return True
        if not hasattr(select, "poll"):  # Windows, where select takes any descriptor
            return bool(select.select([self._socket], [], [], 0)[0])
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(0))

    def close(self) -> None:
        self._socket.close()


class _FinalResponse(HTTPResponse):
    """Skips the interim responses of a proxy, of which ``http.client`` skips only 100."""

    def begin(self) -> None:
        super().begin()
        while HTTPStatus.PROCESSING <= self.status < HTTPStatus.OK:
            self.headers = None  # type: ignore[assignment]  # makes it read another head
            super().begin()


class _Wire:
    """A socket as ``http.client`` uses it."""

    def __init__(self, url: str, opened: socket.socket, liveness: Liveness) -> None:
        self.wait_s, self.is_open_ended = CONNECT_S, False
        self._url, self._socket, self._liveness = url, opened, liveness
        self._unsent: list[bytes] = []

    def sendall(self, data: bytes) -> None:
        self._unsent.append(data)

    def makefile(self, _mode: str) -> BufferedReader[Any]:
        """Send the request, and return the stream of its response."""
        parts, self._unsent = self._unsent, []
        if sum(map(len, parts)) <= _BUFFER_BYTES:
            parts = [b"".join(parts)]
        self._socket.settimeout(self.wait_s)
        # A server that refuses a large body may respond and close before it has all of it.
        with suppress(ConnectionError, ssl.SSLError):
            for part in parts:
                unsent = memoryview(part)
                while unsent:  # sendall would time the whole body
                    unsent = unsent[self._socket.send(unsent) :]
        return BufferedReader(_Reader(self), _BUFFER_BYTES)

    def receive(self, buffer: memoryview) -> int:
        if self.is_open_ended:
            return self._liveness.read(self._url, partial(self._receive_within, buffer))
        return self._socket.recv_into(buffer)

    def _receive_within(self, buffer: memoryview, timeout_s: float) -> int | None:
        self._socket.settimeout(timeout_s)
        try:
            return self._socket.recv_into(buffer)
        except TimeoutError as error:
            if error.errno is not None:  # TCP keep-alive has given up
                raise
            return None

    def close(self) -> None:
        """Leave the socket open: ``http.client`` calls this before it reads a last response."""


class _Reader(RawIOBase):
    def __init__(self, wire: _Wire) -> None:
        self._wire = wire

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._wire.receive(buffer)
