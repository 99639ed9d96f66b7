"""Lets respx answer the synchronous client, which does not use httpx.

While respx is active, the client gets a socket that passes the bytes of its request to the routes.
All of its transport thus runs, except for the system calls.
"""

from collections.abc import Iterator
from io import BytesIO

import h11
import httpx
import pytest
from respx.mocks import HTTPCoreMocker

from kotoba_client._sync import transport
from kotoba_client._sync.channel import Origin, connect


class MockedSocket:
    """Carries one request."""

    def __init__(self, origin: Origin) -> None:
        self._scheme = "https" if origin.is_tls else "http"
        self._parser = h11.Connection(h11.SERVER)
        self._response: BytesIO | None = None

    def send(self, data: memoryview) -> int:
        self._parser.receive_data(bytes(data))
        return len(data)

    def recv_into(self, buffer: memoryview) -> int:
        self._response = self._response or BytesIO(self._respond())
        return self._response.readinto(buffer)

    def settimeout(self, _timeout_s: float) -> None:
        pass

    def close(self) -> None:
        pass

    def _request(self) -> httpx.Request:
        head = self._parser.next_event()
        assert isinstance(head, h11.Request)
        content = b""
        while isinstance(part := self._parser.next_event(), h11.Data):
            content += part.data
        url = f"{self._scheme}://{dict(head.headers)[b'host'].decode()}{head.target.decode()}"
        return httpx.Request(head.method.decode(), url, headers=head.headers, content=content)

    def _respond(self) -> bytes:
        try:
            response = HTTPCoreMocker.handler(self._request())
        except httpx.ConnectError as error:  # a route is only chosen by the request
            raise transport.ConnectError(str(error)) from error
        except httpx.ReadError as error:
            raise ConnectionResetError(str(error)) from error
        headers = [it for it in response.headers.raw if it[0].lower() != b"transfer-encoding"]
        lines = [b"HTTP/1.1 %d X" % response.status_code, *map(b": ".join, headers)]
        return b"\r\n".join([*lines, b"Connection: close", b"", response.read()])


@pytest.fixture(scope="session", autouse=True)
def mocked_sockets() -> Iterator[None]:
    def connect_or_mock(origin: Origin, tls: None) -> object:
        return MockedSocket(origin) if HTTPCoreMocker.routers else connect(origin, tls)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(transport, "connect", connect_or_mock)
        yield
