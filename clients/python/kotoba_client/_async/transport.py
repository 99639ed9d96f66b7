"""HTTP transport for asyncio, on httpx. ``_sync/transport.py`` has the same interface."""

import ssl
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import httpcore
import httpx
from httpx import ConnectError, ReadError, Response, TransportError

from kotoba_client._async.liveness import AsyncLiveness
from kotoba_client._async.pool import AsyncPool
from kotoba_client.messages import CONNECT_S, IDLE_S, SOCKET_OPTIONS, Message

__all__ = [
    "NOT_SENT",
    "AsyncTransport",
    "ConnectError",
    "ReadError",
    "Response",
    "TransportError",
    "with_content",
]

NOT_SENT: Final = (ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
_OF_TRANSFER: Final = ("content-encoding", "transfer-encoding")


class AsyncTransport:
    """A connection pool. ``tls`` is None for plain HTTP."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._backend = _Backend(tls)
        transport = httpx.AsyncHTTPTransport(verify=tls or False, trust_env=False)
        transport._pool = AsyncPool(  # httpx has no argument for the pool or the backend
            ssl_context=tls,
            keepalive_expiry=IDLE_S,
            network_backend=self._backend,
            socket_options=SOCKET_OPTIONS,
        )
        self._http = httpx.AsyncClient(transport=transport, trust_env=False)

    async def send(self, message: Message) -> Response:
        """Make one attempt. Raises TransportError."""
        read_s = None if message.open_ended else message.wait_s
        request = self._http.build_request(
            message.method,
            message.url + message.path,
            params=message.parameters or None,
            content=message.content,
            headers=message.headers,
            timeout=httpx.Timeout(message.wait_s, read=read_s, connect=CONNECT_S),
        )
        return await self._http.send(request, stream=message.streamed)

    async def aclose(self) -> None:
        await self._http.aclose()
        await self._backend.probes.aclose()


def with_content(response: Response, status: int, content: bytes) -> Response:
    """Return a read response with the headers of ``response``."""
    headers = {name: value for name, value in response.headers.items() if name not in _OF_TRANSFER}
    return Response(status, headers=headers, content=content)


class _Backend(httpcore.AsyncNetworkBackend):
    """Opens connections on which a read without a timeout probes the server."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.probes: Final = AsyncPool(ssl_context=tls)
        self._network = httpcore.AnyIOBackend()
        self._liveness = AsyncLiveness(self._probe)

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        inner = await self._network.connect_tcp(host, port, timeout, local_address, socket_options)
        address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        return _Stream(inner, self._liveness, "http", address)

    async def _probe(self, url: str, path: str, timeout_s: float) -> int | None:
        extensions = {"timeout": dict.fromkeys(("connect", "write", "read"), timeout_s)}
        with suppress(httpcore.TimeoutException, httpcore.NetworkError, httpcore.ProtocolError):
            return (await self.probes.request("GET", url + path, extensions=extensions)).status
        return None


class _Stream(httpcore.AsyncNetworkStream):
    def __init__(
        self, inner: httpcore.AsyncNetworkStream, liveness: AsyncLiveness, scheme: str, address: str
    ) -> None:
        self._inner = inner
        self._liveness = liveness
        self._address = address
        self._url = f"{scheme}://{address}"

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        if timeout is not None:
            return await self._inner.read(max_bytes, timeout)
        try:
            return await self._liveness.read(self._url, partial(self._read_within, max_bytes))
        except TimeoutError as error:
            raise httpcore.ReadTimeout(str(error)) from None

    async def _read_within(self, max_bytes: int, timeout_s: float) -> bytes | None:
        with suppress(httpcore.ReadTimeout):
            return await self._inner.read(max_bytes, timeout_s)
        return None

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        await self._inner.write(buffer, timeout)

    async def aclose(self) -> None:
        await self._inner.aclose()

    async def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> httpcore.AsyncNetworkStream:
        inner = await self._inner.start_tls(ssl_context, server_hostname, timeout)
        return _Stream(inner, self._liveness, "https", self._address)

    def get_extra_info(self, info: str) -> Any:
        return self._inner.get_extra_info(info)
