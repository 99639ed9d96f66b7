"""A transport between servers of one event loop, so that they can keep any recorded address."""

import asyncio

from msgspec.structs import replace

from cluster_core.common.ports import Hello, Peer, Receiver
from cluster_core.errors import Unreachable

__all__ = ["DirectTransport"]


class DirectTransport:
    """Reaches the others in ``network``, a shared table by address. It loses nothing."""

    _receiver: Receiver

    def __init__(self, network: dict[str, DirectTransport]) -> None:
        self._network = network
        self._address = ""
        self._hello: Hello | None = None
        self._peers: dict[str, Peer] = {}
        self._streams: dict[str, DirectTransport] = {}

    async def listen(self, address: str, receiver: Receiver) -> None:
        self._address, self._receiver = address, receiver
        self._network[address] = self

    def identify(self, hello: Hello) -> None:
        self._hello = hello
        asyncio.get_running_loop().call_soon(self._connect)

    def set_peers(self, peers: dict[str, Peer]) -> None:
        self._peers = peers
        asyncio.get_running_loop().call_soon(self._connect)

    def _connect(self) -> None:
        for name, peer in self._peers.items():
            other = self._network.get(peer.address)
            if name in self._streams or not (self._hello and other and other._hello):
                continue
            own_name = self._hello.node_id
            if own_name in other._peers:
                other._receiver.on_hello(replace(self._hello, seeks=name))
                self._receiver.on_hello(replace(other._hello, seeks=own_name))
                self._streams[name], other._streams[own_name] = other, self
                self._receiver.on_peer_up(name)
                other._receiver.on_peer_up(own_name)

    def send(self, peer: str, frame: bytes) -> None:
        if self._hello and (other := self._streams.get(peer)):
            asyncio.get_running_loop().call_soon(other._deliver, self._hello.node_id, frame)

    def _deliver(self, sender: str, frame: bytes) -> None:
        if self._address in self._network:
            self._receiver.on_frames(sender, [frame])

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        if address not in self._network:
            raise Unreachable(f"no server listens at {address}")
        return await self._network[address]._receiver.on_call(method, body)

    async def drain(self) -> None:
        """Do nothing: client requests do not pass through this transport."""

    async def close(self) -> None:
        self._network.pop(self._address, None)
