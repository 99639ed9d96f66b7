"""HTTP transport for threads, on ``http.client``. ``_async/transport.py`` has the same interface.

It takes a fraction of the CPU of httpx, both to import and for each call. Responses and errors have
the names of httpx's, so that the generated modules run on either transport. A message is sent once,
and only the caller retries.
"""

import json
import ssl
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from http.client import HTTPException, HTTPMessage, HTTPResponse, IncompleteRead
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from kotoba_client._sync.channel import Channel, connect, origin_of
from kotoba_client._sync.liveness import Liveness
from kotoba_client.messages import IDLE_MAX, Message

if TYPE_CHECKING:
    from kotoba_client._sync.cookies import Cookies

__all__ = [
    "NOT_SENT",
    "ConnectError",
    "ConnectTimeout",
    "ReadError",
    "ReadTimeout",
    "Response",
    "Transport",
    "TransportError",
    "with_content",
]

_PART_BYTES: Final = 64 << 10


class TransportError(Exception):
    """There is no complete response."""


class ConnectError(TransportError):
    """No connection was made, so nothing was sent."""


class ConnectTimeout(ConnectError, TimeoutError):
    """No connection was made in time."""


class ReadError(TransportError):
    """The connection failed, and the request may have arrived."""


class ReadTimeout(ReadError, TimeoutError):
    """The server stopped taking the request, or sending the response."""


NOT_SENT: Final = (ConnectError,)


class Response:
    """A response. It holds a connection until its body is read to the end, or it is closed."""

    content: bytes
    """The body, after :meth:`read`."""

    def __init__(self, url: str, status_code: int, headers: HTTPMessage) -> None:
        self.url, self.status_code, self.headers = url, status_code, headers
        self.is_success = 200 <= status_code < 300

    @property
    def text(self) -> str:
        return self.content.decode(errors="replace")

    def json(self) -> Any:
        return json.loads(self.content)

    def read(self) -> bytes:
        return self.content

    def iter_bytes(self) -> Iterator[bytes]:
        """Yield the parts of the body as they arrive."""
        yield self.content

    def close(self) -> None:
        """Release the connection, if this has one."""


def with_content(response: Response, status: int, content: bytes) -> Response:
    """Return a read response with the headers of ``response``."""
    other = Response(response.url, status, response.headers)
    other.content = content
    return other


class _Arriving(Response):
    """A response on a connection. ``release`` is told once if that can carry another request."""

    def __init__(self, url: str, body: HTTPResponse, release: Callable[[bool], None]) -> None:
        super().__init__(url, body.status, body.headers)
        self._body, self._releases = body, [release]

    def read(self) -> bytes:
        if self._releases:
            self.content = self._receive(self._body.read)
        return self.content

    def iter_bytes(self) -> Iterator[bytes]:
        if not self._releases:
            yield self.content
        while self._releases:
            if part := self._receive(self._read_part):
                yield part

    def _read_part(self) -> bytes:
        if not (part := self._body.read1(_PART_BYTES)):
            if self._body.length:
                raise IncompleteRead(part, self._body.length)
            self._body.close()
        return part

    def _receive(self, read: Callable[[], bytes]) -> bytes:
        try:
            received = read()
        except BaseException as error:
            self.close()
            if isinstance(error, OSError | HTTPException):
                raise _read_error(error) from error
            raise
        if self._body.isclosed():
            self._release(is_reusable=not self._body.will_close)
        return received

    def close(self) -> None:
        self._body.close()
        self._release(is_reusable=False)

    def _release(self, *, is_reusable: bool) -> None:
        while self._releases:
            self._releases.pop()(is_reusable)


class Transport:
    """A connection pool. ``tls`` is None for plain HTTP.

    Threads need no lock, since each step on the collections is atomic.
    """

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._liveness = Liveness(self._probe)
        self._open: set[Channel] = set()
        self._idle = defaultdict[str, deque[Channel]](deque)
        self._cookies: Cookies | None = None
        self._is_closed = False

    def send(self, message: Message) -> Response:
        """Make one attempt. Raises TransportError."""
        if self._is_closed:
            raise RuntimeError("Cannot send a request, as the client has been closed.")
        channel = self._reusable(message.url) or self._connect(message.url)
        self._open.add(channel)
        try:
            body = self._exchange(channel, message)
        except BaseException as error:
            self._drop(channel)
            if isinstance(error, OSError | HTTPException):
                raise _read_error(error) from error
            raise
        response = _Arriving(message.url + message.path, body, partial(self._release, channel))
        if not message.streamed:
            response.read()
        return response

    def close(self) -> None:
        self._is_closed = True
        self._idle.clear()
        for channel in list(self._open):
            self._drop(channel)

    def _exchange(self, channel: Channel, message: Message) -> HTTPResponse:
        body = channel.exchange(self._cookies.added_to(message) if self._cookies else message)
        if "Set-Cookie" in body.headers:
            from kotoba_client._sync.cookies import Cookies

            self._cookies = self._cookies or Cookies()
            self._cookies.store(message, body)
        return body

    def _reusable(self, url: str) -> Channel | None:
        with suppress(IndexError):
            while (channel := self._idle[url].popleft()).is_stale():
                self._drop(channel)
            return channel
        return None

    def _connect(self, url: str) -> Channel:
        try:
            return Channel(url, connect(origin_of(url), self._tls), self._liveness)
        except TimeoutError as error:
            raise ConnectTimeout(str(error)) from error
        except (OSError, ValueError) as error:
            raise ConnectError(str(error)) from error

    def _release(self, channel: Channel, is_reusable: bool) -> None:
        idle = self._idle[channel.url]
        if is_reusable and len(idle) < IDLE_MAX and not self._is_closed:
            channel.idle_since = monotonic()
            idle.append(channel)
        else:
            self._drop(channel)

    def _drop(self, channel: Channel) -> None:
        self._open.discard(channel)
        channel.close()

    def _probe(self, url: str, path: str, timeout_s: float) -> int | None:
        with suppress(TransportError):
            return self.send(Message("GET", url, path, {}, timeout_s)).status_code
        return None


def _read_error(error: OSError | HTTPException) -> ReadError:
    if isinstance(error, TimeoutError):
        return ReadTimeout(str(error))
    if isinstance(error, IncompleteRead):
        return ReadError("the connection was closed before the end of the response")
    return ReadError(str(error))
