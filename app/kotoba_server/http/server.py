"""Embedded uvicorn server: runs in an existing event loop, with its own accept loop.

It installs no signal handlers and does not configure logging.
"""

import asyncio
import contextlib
import errno
import itertools
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator, MutableMapping
from functools import partial
from typing import Any, Final

import uvicorn

from cluster_core.common.resources import descriptors
from cluster_core.common.scheduling.supervision import Supervisor, spawn
from cluster_core.errors import CannotListen
from kotoba_server.client_settings import TOKEN_BYTES_MAX
from kotoba_server.http.connections import (
    HEAD_S_MAX,
    Connections,
    ServerRegistry,
    SessionConnection,
)
from kotoba_server.http.exchange import FastPath
from kotoba_server.http.protocol import BoundedHttp, BoundedWebSocket
from kotoba_server.settings import parse_address

__all__ = ["ASGIApp", "EmbeddedServer", "ProtocolFactory", "Receive", "Scope", "Send"]

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]
ASGIApp = Callable[[Scope, Receive, Send], Awaitable[None]]
ProtocolFactory = Callable[[Connections, ServerRegistry], Any]
"""Protocol factory for a port. The protocol is a ``TrackedConnection`` and a ``SessionConnection``.
Like uvicorn's protocols, it adds itself and its tasks to the registry.
"""

MESSAGE_BYTES_MAX: Final = TOKEN_BYTES_MAX + (4 << 10)
"""Limit on a WebSocket message from a client, which sends only its credentials."""
DRAIN_POLL_S: Final = 0.01

GRACE_S: Final = 1
"""Time that requests in flight get when the ports close. A daemon has drained them before."""

ACCEPTED_PER_TURN: Final = 64
ACCEPT_AGAIN_S: Final = 0.1
TICK_S: Final = 0.1
"""As in uvicorn, which counts ticks to renew the Date header."""
CHECK_TICKS: Final = 10


class EmbeddedServer:
    """Serves ``app`` in the running loop until :meth:`close`, with TLS if ``ssl`` is given.

    ``places`` limits concurrent connections. It defaults to the clients' share of the file
    descriptors.
    """

    def __init__(
        self,
        app: ASGIApp,
        *,
        ssl: ssl.SSLContext | None = None,
        places: int | None = None,
        supervisor: Supervisor | None = None,
    ) -> None:
        config = uvicorn.Config(
            app,
            http="httptools",
            ws=BoundedWebSocket,
            ws_max_size=MESSAGE_BYTES_MAX,
            lifespan="off",
            interface="asgi3",
            proxy_headers=False,
            log_config=None,
            log_level="warning",
            access_log=False,
            server_header=False,
            timeout_graceful_shutdown=GRACE_S,
            ssl_context_factory=None if ssl is None else lambda config, default: ssl,
        )
        self._server = _Server(config, places or descriptors.for_clients())
        self.connections: Final = self._server.connections
        self._supervisor = supervisor or Supervisor()
        self._serving: asyncio.Task[None] | None = None
        self._ports: dict[str, tuple[list[socket.socket], ProtocolFactory]] = {}
        """Ports that are bound but not yet listening, by address."""
        self._listeners: dict[socket.socket, asyncio.Task[None]] = {}
        self._session_sockets: list[socket.socket] = []
        """The sockets of the additional ports."""

    def set_fast_path(self, prompt: FastPath | None) -> None:
        """Set the fast-path handler, which sees simple requests on new connections first."""
        self._server.prompt = prompt

    async def bind(self, address: str, reception: ProtocolFactory | None = None) -> list[str]:
        """Bind a port without listening, and return the bound IP addresses.

        With ``reception`` it is an additional port for another protocol. Raises CannotListen.
        """
        if address in self._ports:
            raise CannotListen(f"address {address} is in use", address=address)
        sockets = await _bind(address)
        self._ports[address] = sockets, reception or self._server.receive_http
        if reception is not None:
            self._session_sockets += sockets
        return [opened.getsockname()[0] for opened in sockets]

    async def listen(self, address: str) -> None:
        """Start accepting connections on all bound ports. Raises CannotListen."""
        assert self._serving is None
        if address not in self._ports:
            await self.bind(address)
        for bound, (sockets, _) in self._ports.items():
            _begin_to_listen(sockets, bound)
        ports, self._ports = self._ports, {}
        start = self._supervisor.start
        serve = partial(self._server.serve, sockets=[])
        self._serving = start(f"HTTP server {address}", serve, may_return=True)
        self._listeners = {
            one: start(f"listener {bound}", partial(self._server.accept, one, reception))
            for bound, (sockets, reception) in ports.items()
            for one in sockets
        }

    async def close_session_ports(self) -> None:
        """Close the additional ports, and each of their connections once its work is done."""
        await self._close_listeners(self._session_sockets)
        for session in self._sessions():
            session.shutdown()

    def abort_sessions(self) -> None:
        for session in self._sessions():
            session.abort_session()

    def is_busy(self) -> bool:
        """Return True if a session is busy, or a client is still reading an HTTP response."""
        connections: set[Any] = self._server.server_state.connections
        transports: list[Any] = [
            connection.transport
            for connection in connections
            if isinstance(connection, BoundedHttp)
        ]
        return any(session.is_busy() for session in self._sessions()) or not all(
            transport.is_drained() for transport in transports
        )

    def _sessions(self) -> list[SessionConnection]:
        connections: set[Any] = self._server.server_state.connections
        return [
            connection
            for connection in connections
            if not isinstance(connection, BoundedHttp | BoundedWebSocket)
        ]

    async def drain(self, streams: Callable[[], int]) -> None:
        """Refuse new requests, and wait at most :data:`GRACE_S` for those in flight.

        ``streams()`` counts the peer streams, which are closed separately and not waited for.
        """
        if self._serving is None:
            return
        await self._stop_accepting()
        state = self._server.server_state
        for connection in list(state.connections):
            connection.shutdown()  # closes now if idle, otherwise after the response
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(GRACE_S):
                while self._is_answering(streams()):  # noqa: ASYNC110 (uvicorn has no event for it)
                    await asyncio.sleep(DRAIN_POLL_S)

    def _is_answering(self, streams: int) -> bool:
        state = self._server.server_state
        return len(state.tasks) > streams or any(
            isinstance(one, BoundedHttp) and one.has_taskless_response for one in state.connections
        )

    async def close(self) -> None:
        """Stop accepting, give requests in flight a second, and end. Idempotent."""
        for sockets, _ in self._ports.values():
            _close(sockets)
        if self._serving is None:
            return
        serving, self._serving = self._serving, None
        await self._stop_accepting()
        self._server.exiting.set()
        await serving
        # uvicorn cancels the tasks that outlast the grace period, but does not await them.
        if left := list(self._server.server_state.tasks):
            await asyncio.wait(left, timeout=0.1)
        # A client that does not read its output would block shutdown indefinitely.
        for connection in list(self._server.server_state.connections):
            connection.transport.abort()

    async def _stop_accepting(self) -> None:
        await self._close_listeners(list(self._listeners))
        await self._server.abort_connecting()

    async def _close_listeners(self, sockets: list[socket.socket]) -> None:
        listeners = {key: self._listeners.pop(key) for key in sockets if key in self._listeners}
        for accepting in listeners.values():
            accepting.cancel()
        await asyncio.gather(*listeners.values(), return_exceptions=True)
        for listener in listeners:
            listener.close()


class _Server(uvicorn.Server):
    """uvicorn server with its own accept loop, so that a connection counts from its arrival."""

    def __init__(self, config: uvicorn.Config, places: int) -> None:
        super().__init__(config)
        config.load()
        self.connections = Connections(self.server_state.connections, places)
        self._connecting: set[asyncio.Task[None]] = set()
        self.prompt: FastPath | None = None
        self.exiting: Final = asyncio.Event()

    def receive_http(self, connections: Connections, state: ServerRegistry) -> BoundedHttp:
        return BoundedHttp(
            connections, self.prompt, config=self.config, server_state=state, app_state={}
        )

    async def accept(self, listener: socket.socket, reception: ProtocolFactory) -> None:
        """Accept connections on ``listener`` until cancelled."""
        for number in itertools.count(1):
            try:
                accepted = await _accept(listener)
            except OSError:  # the client is gone, or no descriptor is left
                await asyncio.sleep(ACCEPT_AGAIN_S)
                continue
            try:
                await self.connections.room()
            except asyncio.CancelledError:
                accepted.close()
                raise
            connection = reception(self.connections, self.server_state)
            self.connections.mark_arriving(connection, accepted)
            spawn(self._connect(accepted, connection), self._connecting)
            if number % ACCEPTED_PER_TURN == 0:
                await asyncio.sleep(0)

    async def _connect(self, accepted: socket.socket, connection: Any) -> None:
        tls = self.config.ssl
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: connection,
                accepted,
                ssl=tls,
                ssl_handshake_timeout=HEAD_S_MAX if tls is not None else None,
            )
        except OSError:  # the client is gone, or its TLS handshake failed
            accepted.close()
        finally:
            self.connections.arriving.pop(connection, None)

    async def abort_connecting(self) -> None:
        """Close the connections that are still being established."""
        self.connections.abort_arriving()
        await asyncio.gather(*self._connecting, return_exceptions=True)

    async def main_loop(self) -> None:
        """Tick like uvicorn, but end as soon as ``exiting`` is set."""
        for counter in itertools.count():
            await self.on_tick(counter)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(TICK_S):
                    await self.exiting.wait()
                    return

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Skip uvicorn's grace period, which is at least a tick, if nothing is left to end."""
        if self.server_state.connections or self.server_state.tasks:
            await super().shutdown(sockets)

    async def on_tick(self, counter: int) -> bool:
        if counter % CHECK_TICKS == 0:
            await self.connections.close_overdue(asyncio.get_running_loop().time())
        return await super().on_tick(counter)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave signals to the embedding program."""
        yield


async def _accept(listener: socket.socket) -> socket.socket:
    """Accept a connection, without yielding if one is pending.

    uvloop accepts one per loop iteration, so on a busy server the last of a hundred simultaneous
    clients would wait for a hundred long iterations.
    """
    while True:
        try:
            accepted, _ = listener.accept()
        except BlockingIOError:
            await _wait_readable(listener)
        else:
            accepted.setblocking(False)
            return accepted


async def _wait_readable(listener: socket.socket) -> None:
    """Wait for a connection. ``sock_accept`` loses one that arrives as it is cancelled."""
    loop, waits = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener, waits.set)
    try:
        await waits.wait()
    finally:
        loop.remove_reader(listener)


async def _bind(address: str) -> list[socket.socket]:
    """Return a bound socket for every IP address of the host in ``address``."""
    try:
        host, port = parse_address(address)
    except ValueError as error:
        raise CannotListen(f"address {address} {error}", address=address) from None
    loop = asyncio.get_running_loop()
    try:
        found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except OSError as error:
        raise CannotListen(f"address {address}: {error.strerror}", address=address) from None
    sockets: list[socket.socket] = []
    problem: OSError | None = None
    for family, kind, protocol, _, where in dict.fromkeys(found):
        try:
            sockets.append(_bound(family, kind, protocol, where))
        except OSError as error:
            problem = error
            if error.errno == errno.EADDRINUSE:
                break
    # `localhost` may resolve to an IPv6 address that the host lacks. One working address is enough.
    if sockets and (problem is None or problem.errno != errno.EADDRINUSE):
        return sockets
    _close(sockets)
    assert problem is not None
    raise CannotListen(f"address {address} {_reason(problem)}", address=address)


def _begin_to_listen(sockets: list[socket.socket], address: str) -> None:
    try:
        for opened in sockets:
            # Two sockets with SO_REUSEADDR may bind the same port; only one of them may listen.
            opened.listen(2048)
    except OSError as error:
        _close(sockets)
        raise CannotListen(f"address {address} {_reason(error)}", address=address) from None


def _close(sockets: list[socket.socket]) -> None:
    for opened in sockets:
        opened.close()


def _bound(
    family: socket.AddressFamily, kind: socket.SocketKind, protocol: int, where: Any
) -> socket.socket:
    opened = socket.socket(family, kind, protocol)
    try:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        opened.bind(where)
        opened.setblocking(False)
    except OSError:
        opened.close()
        raise
    return opened


def _reason(error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return "is in use"
    if error.errno == errno.EADDRNOTAVAIL:
        return "is not an address of this machine"
    return f"cannot be used: {os.strerror(error.errno) if error.errno else error}"
