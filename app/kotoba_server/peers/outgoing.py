"""The outgoing side of the peer transport: one httpx client, for calls and for the links' streams.

A server without peers never imports this module, and so starts without httpx.
"""

from collections.abc import Callable

import httpx

from cluster_core.common.ports import Hello, Peer, Random, Receiver
from cluster_core.common.scheduling.supervision import Supervisor
from cluster_core.common.types import NodeId
from cluster_core.errors import Unreachable
from kotoba_server.peers.calls import Calls
from kotoba_server.peers.duplex import DuplexTransport, socket_options
from kotoba_server.peers.handshake import CALL
from kotoba_server.peers.keyring import PeerKeyring
from kotoba_server.peers.links import LinkContext, PeerLink
from kotoba_server.tls import NodeTls

__all__ = ["Outgoing"]


class Outgoing:
    """A peer that is silent for ``silence_s`` is down."""

    def __init__(self, keyring: PeerKeyring, tls: NodeTls | None, silence_s: float) -> None:
        self._silence_s, self._scheme = silence_s, "http" if tls is None else "https"
        transport = DuplexTransport(
            ssl=None if tls is None else tls.to_peers,
            socket_options=socket_options(int(silence_s * 1000)),
        )
        # trust_env: traffic between servers must not use a proxy from the environment.
        self._client = httpx.AsyncClient(transport=transport, trust_env=False)
        self._calls = Calls(keyring, self._client, self._scheme)

    async def call(self, address: str, method: str, body: bytes, timeout: float) -> bytes:
        try:
            return await self._calls.post(address, CALL + method, body, timeout=timeout)
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            reason = str(error) or type(error).__name__
            raise Unreachable(f"no response from {address}: {reason}", address=address) from None

    def link(
        self,
        peer: NodeId,
        known: Peer,
        *,
        receiver: Receiver,
        hello: Callable[[], Hello],
        random: Random,
        supervisor: Supervisor,
    ) -> PeerLink:
        context = LinkContext(
            receiver=receiver,
            calls=self._calls,
            streams=self._client,
            hello=hello,
            random=random,
            silence_s=self._silence_s,
            scheme=self._scheme,
            supervisor=supervisor,
        )
        return PeerLink(peer, known, context)

    async def close(self) -> None:
        await self._client.aclose()
