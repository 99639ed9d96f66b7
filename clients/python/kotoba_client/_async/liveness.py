"""HTTP transport on which a read without a timeout lasts as long as its server is alive.

Only the server knows how long a Cypher statement may take: the timeout of ``IN TRANSACTIONS``
starts again for each batch. A client that gave up early would stop the statement halfway. So a
connection that has gone quiet probes ``/livez`` on another connection, and fails only when the
server has answered neither for :data:`FROZEN_S`. TCP keep-alive detects a connection that is broken
although its server is alive.
"""

import socket
import ssl
from collections.abc import Iterable
from contextlib import suppress
from math import inf
from time import monotonic
from typing import Any, Final

import httpcore
import httpx

from kotoba_client._async.pool import AsyncPool
from kotoba_client._async.world import Event, Network, wait_for

__all__ = ["FROZEN_S", "AsyncProbingTransport"]

QUIET_S: Final = 1.0
"""Silence on a connection after which its server is probed."""
FROZEN_S: Final = 6.0
"""Time without any sign of life after which a server counts as frozen."""
_KEEP_ALIVE: Final = [
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    *(
        (socket.IPPROTO_TCP, getattr(socket, name), seconds)
        for name, seconds in (("TCP_KEEPIDLE", 15), ("TCP_KEEPINTVL", 5))
        if hasattr(socket, name)
    ),
]


class AsyncProbingTransport(httpx.AsyncHTTPTransport):
    """A connection pool. ``tls`` is None for plain HTTP."""

    def __init__(self, tls: ssl.SSLContext | None, idle_s: float) -> None:
        super().__init__(verify=tls or False, trust_env=False)
        self._backend = _Backend(tls)
        self._pool = AsyncPool(  # httpx has no argument for the pool or the backend
            ssl_context=tls,
            keepalive_expiry=idle_s,
            network_backend=self._backend,
            socket_options=_KEEP_ALIVE,
        )

    async def aclose(self) -> None:
        await super().aclose()
        await self._backend.probes.aclose()


class _Backend(httpcore.AsyncNetworkBackend):
    """Opens connections, and probes servers on behalf of all of them."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.probes: Final = AsyncPool(ssl_context=tls)
        self._network = Network()
        self._answered_at: dict[str, float] = {}
        self._probing: dict[str, Event] = {}

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        inner = await self._network.connect_tcp(host, port, timeout, local_address, socket_options)
        return _Stream(inner, self, "http", f"[{host}]:{port}" if ":" in host else f"{host}:{port}")

    async def is_alive(self, url: str) -> bool:
        """Probe ``url``, unless another connection is doing so, or has just had an answer."""
        recent = monotonic() - QUIET_S
        if self._answered_at.get(url, -inf) > recent:
            return True
        if (probed := self._probing.setdefault(url, own := Event())) is not own:
            await wait_for(probed, FROZEN_S - 2 * QUIET_S)
            return self._answered_at.get(url, -inf) > recent
        try:
            return await self._probe(url)
        finally:
            del self._probing[url]
            own.set()

    async def _probe(self, url: str) -> bool:
        timeouts = dict.fromkeys(("connect", "write", "read"), FROZEN_S - 2 * QUIET_S)
        try:
            response = await self.probes.request("GET", url, extensions={"timeout": timeouts})
        except httpcore.TimeoutException, httpcore.NetworkError, httpcore.ProtocolError:
            return False
        if response.status >= httpx.codes.INTERNAL_SERVER_ERROR:  # from a proxy
            return False
        self._answered_at[url] = monotonic()
        return True


class _Stream(httpcore.AsyncNetworkStream):
    def __init__(
        self, inner: httpcore.AsyncNetworkStream, backend: _Backend, scheme: str, address: str
    ) -> None:
        self._inner = inner
        self._backend = backend
        self._address = address
        self._probe_url = f"{scheme}://{address}/livez"

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        if timeout is not None:
            return await self._inner.read(max_bytes, timeout)
        frozen_at = inf  # set only by a failed probe, since this process may itself be paused
        while True:
            with suppress(httpcore.ReadTimeout):
                return await self._inner.read(max_bytes, QUIET_S)
            if (now := monotonic()) >= frozen_at:
                raise httpcore.ReadTimeout(f"no sign of life for {FROZEN_S:g} s")
            is_alive = await self._backend.is_alive(self._probe_url)
            frozen_at = inf if is_alive else min(frozen_at, now + FROZEN_S - QUIET_S)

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
        return _Stream(inner, self._backend, "https", self._address)

    def get_extra_info(self, info: str) -> Any:
        return self._inner.get_extra_info(info)
