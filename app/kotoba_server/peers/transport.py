"""Peer transport over HTTP: httpx for outgoing requests, Starlette for incoming ones.

::

    POST /internal/v1/hello          announces a stream; a refusal is a readable response
    POST /internal/v1/stream         an endless body of length-prefixed frames, in one direction
    POST /internal/v1/call/<method>  a single RPC, as during bootstrap and join

``hello`` and ``call`` are routed endpoints (``routes.py``). The stream bypasses the router: it
carries all Raft traffic, and takes its bytes directly from the HTTP parser.

Two servers have one stream in each direction; acknowledgements travel on the opposite one. Requests
and responses prove knowledge of the cluster secret (``authentication.py``).

The same port serves the public application on all other paths, unless peers have a separate
address; then each port serves only its own paths. With TLS peers always have a separate address,
and both sides present a server certificate.
"""

import asyncio
import math
import secrets
from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING, Final

from cluster_core.common.config import RaftConfig
from cluster_core.common.ports import Hello, Peer, Random, Receiver
from cluster_core.common.resources import descriptors
from cluster_core.common.scheduling.supervision import Supervisor
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import (
    InvalidRequest,
    NotFound,
    Refused,
    Unavailable,
    Unreachable,
)
from cluster_core.topology.membership.handshake import SESSION_BYTES, Welcome
from kotoba_server.http.exchange import FastPath
from kotoba_server.http.server import ASGIApp, EmbeddedServer, ProtocolFactory, Receive, Scope, Send
from kotoba_server.peers.authentication import PROOF_HEADER, ClusterSecret
from kotoba_server.peers.handshake import NODE_HEADER, STREAM, decode_hello, encode
from kotoba_server.peers.keyring import PeerKeyring
from kotoba_server.peers.routes import (
    create_peer_app,
    error_response,
    ok_response,
    refusal_response,
)
from kotoba_server.tls import NodeTls

if TYPE_CHECKING:
    from kotoba_server.peers.links import Inbound, PeerLink
    from kotoba_server.peers.outgoing import Outgoing

__all__ = ["HttpTransport"]


PREFIX: Final = "/internal/"

KEEP_ALIVE_TICKS: Final = 3
"""Interval between checks for an idle stream. A peer that declares the stream dead after ten ticks
has missed three keep-alives.
"""


class HttpTransport:
    """:class:`~cluster_core.common.ports.Transport` over HTTP/1.1.

    ``app`` serves every path outside ``/internal/`` and may be set until :meth:`listen`. Without a
    ``secret``, any peer is accepted while the cluster is open (``keyring.py``). ``accepted_secret``
    is also accepted, for secret rotation. ``peer_address`` is a separate address for peers; with
    ``tls`` they are served only there.

    A peer that is silent for an election timeout is down, so an idle stream sends keep-alives,
    checked every third tick.
    """

    def __init__(
        self,
        *,
        secret: str = "",
        accepted_secret: str = "",
        app: ASGIApp | None = None,
        config: RaftConfig | None = None,
        random: Random,
        peer_address: str | None = None,
        tls: NodeTls | None = None,
    ) -> None:
        config = config or RaftConfig()
        self.app = app
        self.supervisor = Supervisor()
        """The cluster that uses this transport adopts it."""
        self.prompt: FastPath | None = None
        """Fast-path handler that sees simple requests before ``app``. Set it before listening."""
        self.keyring = PeerKeyring(secret, accepted_secret, has_certificates=tls is not None)
        """The cluster that uses this transport gives it the generated secret."""
        self._peer_app = create_peer_app(self.keyring, self._on_hello, self._on_call)
        self._random = random
        self._keep_alive_s = KEEP_ALIVE_TICKS * config.tick_ms / 1000
        self._silence_s = config.election_ticks * config.tick_ms / 1000
        self._receiver: Receiver | None = None
        self._peer_address = peer_address
        self._tls = tls
        self._public: EmbeddedServer | None = None
        self._internal: EmbeddedServer | None = None
        """Serves peers. It is the public server unless peers have a separate address."""
        self._hello: Hello | None = None
        """This server's hello; None until its identity is known."""
        self._wanted: dict[NodeId, Peer] = {}
        self._links: dict[NodeId, PeerLink] = {}
        self._ending: set[asyncio.Task[None]] = set()
        self._ticker: asyncio.Task[None] | None = None
        self._outgoing: Outgoing | None = None
        self._closed = False

    async def bind(self, address: str) -> list[str]:
        """Bind the ports before :meth:`listen` and return the bound IP addresses.

        Raises CannotListen.
        """
        assert self._public is None
        for_clients, from_peers = (
            (None, None) if self._tls is None else (self._tls.for_clients, self._tls.from_peers)
        )
        together = self._peer_address is None and self._tls is None
        app = self.asgi if together else self._serve_clients
        self._public = self._internal = EmbeddedServer(
            app, ssl=for_clients, supervisor=self.supervisor
        )
        bound = await self._public.bind(address)
        if self._peer_address is not None:
            self._internal = EmbeddedServer(
                self._serve_peers,
                ssl=from_peers,
                places=descriptors.for_peers(),
                supervisor=self.supervisor,
            )
            bound += await self._internal.bind(self._peer_address)
        return bound

    async def bind_beside(self, address: str, reception: ProtocolFactory) -> list[str]:
        """Bind an additional client port for another protocol. Call :meth:`bind` first."""
        assert self._public is not None
        return await self._public.bind(address, reception)

    @property
    def client_server(self) -> EmbeddedServer:
        """The server of the client ports. Call :meth:`bind` first."""
        assert self._public is not None
        return self._public

    # ports.Transport

    async def listen(self, address: str, receiver: Receiver) -> None:
        """Serve peers and the application. Raises CannotListen."""
        if self._public is None:
            await self.bind(address)
        assert self._public is not None
        assert self._internal is not None
        self._receiver = receiver
        self._public.set_fast_path(self.prompt)
        await self._public.listen(address)
        if self._peer_address is not None:
            await self._internal.listen(self._peer_address)

    def identify(self, hello: Hello) -> None:
        assert self._receiver is not None, "listen first"
        is_new, self._hello = self._hello is None, hello
        if is_new:
            self._sync_links()

    def set_peers(self, peers: dict[NodeId, Peer]) -> None:
        self._wanted = dict(peers)
        self._sync_links()

    def send(self, peer: NodeId, frame: bytes) -> None:
        link = self._links.get(peer)
        if link is not None:
            link.send(frame)

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        return await self._to_peers().call(address, method, body, timeout)

    async def drain(self) -> None:
        if self._public is not None and self._public is not self._internal:
            await self._public.drain(lambda: 0)
        if self._internal is not None:
            await self._internal.drain(self._count_inbound)

    def _count_inbound(self) -> int:
        return sum(link.inbound is not None for link in self._links.values())

    async def close(self) -> None:
        """Close all streams, then the HTTP servers, within about a second. Idempotent."""
        self._closed = True
        tasks = [link.close() for link in self._links.values()]
        self._links.clear()
        if self._ticker is not None:
            self._ticker.cancel()
            tasks.append(self._ticker)
        tasks += sorted(self._ending, key=lambda task: task.get_name())
        await asyncio.gather(*tasks, return_exceptions=True)
        if self._outgoing is not None:
            await self._outgoing.close()
        for server in (self._public, self._internal):
            if server is not None:
                await server.close()

    def dropped(self) -> dict[NodeId, int]:
        """Count the frames dropped for each peer because it was disconnected or its queue full."""
        return {
            peer: link.dropped + (link.outbox.dropped if link.outbox is not None else 0)
            for peer, link in self._links.items()
        }

    # Outgoing

    def _sync_links(self) -> None:
        """Open and close links to match the wanted peers, once this server has an identity."""
        if self._hello is None or self._closed:
            return
        wanted = {k: v for k, v in self._wanted.items() if k != self._hello.node_id}
        for peer, link in list(self._links.items()):
            if peer not in wanted or wanted[peer].store_id != link.store_id:
                self._drop(self._links.pop(peer))
        for peer, known in wanted.items():
            if peer in self._links:
                self._links[peer].move(known.address)
            else:
                self._links[peer] = self._open_link(peer, known)
        if self._ticker is None:
            self._ticker = self.supervisor.start("peer keep-alive", self._tick)

    def _drop(self, link: PeerLink) -> None:
        link.lose()
        task = link.close()
        self._ending.add(task)
        task.add_done_callback(self._ending.discard)

    def _own_hello(self) -> Hello:
        assert self._hello is not None
        return self._hello

    def _open_link(self, peer: NodeId, known: Peer) -> PeerLink:
        assert self._receiver is not None
        return self._to_peers().link(
            peer,
            known,
            receiver=self._receiver,
            hello=self._own_hello,
            random=self._random,
            supervisor=self.supervisor,
        )

    def _to_peers(self) -> Outgoing:
        if self._closed:
            raise Unreachable("this server is stopping")
        if self._outgoing is None:
            from kotoba_server.peers.outgoing import Outgoing

            self._outgoing = Outgoing(self.keyring, self._tls, self._silence_s)
        return self._outgoing

    async def _tick(self) -> None:
        loop = asyncio.get_running_loop()
        planned = loop.time()
        while True:
            silent_at = min((link.silent_at for link in self._links.values()), default=math.inf)
            planned = min(planned + self._keep_alive_s, max(planned, silent_at))
            await asyncio.sleep(planned - loop.time())
            now = loop.time()
            late, planned = max(0.0, now - planned), now
            for link in list(self._links.values()):
                link.tick(now, late)

    # Incoming

    def asgi(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """ASGI entry point: dispatch ``/internal/`` to peer handlers, and the rest to ``app``.

        Neither this nor :meth:`_serve_clients` is a coroutine, because each resumption of a request
        passes through every coroutine above it.
        """
        is_internal = scope["type"] == "http" and scope["path"].startswith(PREFIX)
        return (self._serve_peers if is_internal else self._serve_clients)(scope, receive, send)

    def _serve_clients(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        return (self.app or _serve_nothing)(scope, receive, send)

    async def _serve_peers(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await send({"type": "websocket.close"})
            return
        if scope["method"] != "POST" or _header(scope, "origin"):
            # Browsers send Origin with every POST. Host is not checked: a peer may use any name.
            detail = "this path is only for the servers of a cluster"
            await refusal_response(403, "Forbidden", detail)(scope, receive, send)
        elif scope["path"] == STREAM:
            await self._serve_stream(scope, receive, send)
        else:
            await self._peer_app(scope, receive, send)

    async def _serve_stream(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await self._receive_stream(scope, receive)
        except Exception as error:
            response = error_response(STREAM, error)
        else:
            response = ok_response(b"", close=True)
        await response(scope, receive, send)

    async def _on_call(
        self, method: str, body: bytes, secret: ClusterSecret, *, certified: NodeName | None
    ) -> bytes:
        if self._receiver is None or self._closed:
            raise Unavailable("this server is stopping")
        return await self._receiver.on_call(
            method, body, certified=certified, is_anonymous=self.keyring.is_anonymous(secret)
        )

    def _on_hello(self, body: bytes, secret: ClusterSecret, *, certified: NodeName | None) -> bytes:
        """Accept a hello, or raise the reason for refusing it.

        ``certified`` is the name in the peer's certificate, or None without TLS.
        """
        try:
            hello = decode_hello(body)
        except UNREADABLE:
            raise InvalidRequest("this is no hello", errors=[]) from None
        if self._receiver is None or self._closed:
            raise Unavailable("this server is stopping")
        self._receiver.on_hello(hello, certified=certified)
        link = self._links.get(hello.node_id)
        if link is None or self._hello is None:
            raise Unavailable("this server is not (yet) a member of a cluster")
        session = secrets.token_bytes(SESSION_BYTES)
        link.expect_stream(secret.stream(session))
        return encode(Welcome(self._hello, session))

    async def _receive_stream(self, scope: Scope, receive: Receive) -> None:
        """Deliver frames until the sender, a newer stream or this server ends the stream."""
        link = self._links.get(_header(scope, NODE_HEADER).decode("latin-1"))
        if link is None:
            raise Refused("this stream was not announced")
        _check_certificate(link.peer, scope.get("certified"))
        task = asyncio.current_task()
        assert task is not None
        inbound = link.open_inbound(task, _header(scope, PROOF_HEADER))
        if mark_long_lived := scope.get("mark_long_lived"):
            mark_long_lived()
        try:
            await _receive_body(link, inbound, scope, receive)
        except asyncio.CancelledError:
            if not inbound.ended:
                raise
            task.uncancel()
        finally:
            link.inbound_ended(inbound)
        if inbound.refusal is not None:
            raise inbound.refusal


async def _receive_body(link: PeerLink, inbound: Inbound, scope: Scope, receive: Receive) -> None:
    """Pass the body to ``link``: first what ASGI has buffered, then directly from the parser."""
    take = partial(link.take, inbound)
    while (message := await receive())["type"] != "http.disconnect":
        take(message["body"])
        if inbound.ended or not message["more_body"]:
            return
        if set_body_sink := scope.get("set_body_sink"):
            set_body_sink(take)


async def _serve_nothing(scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "http":
        await error_response(scope["path"], NotFound("nothing is served here"))(
            scope, receive, send
        )


def _check_certificate(node_id: NodeId, certified: NodeName | None) -> None:
    """Refuse a peer whose certificate names another server. ``certified`` is None without TLS."""
    if certified not in (None, name_of(node_id)):
        raise Refused(f"the certificate is of {certified}, not of {node_id}")


def _header(scope: Scope, name: str) -> bytes:
    wanted = name.encode()
    return next((value for key, value in scope["headers"] if key == wanted), b"")
