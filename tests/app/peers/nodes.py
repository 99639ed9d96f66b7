"""Test harness: two or three peer transports on loopback sockets."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from cluster_core.common.config import RaftConfig
from cluster_core.common.ports import Hello, Peer, Protocols
from cluster_core.topology.membership.handshake import SPOKEN, judge
from kotoba_server.daemon.dev_cluster import free_ports
from kotoba_server.peers.transport import HttpTransport

SECRET = "known to all of us"

QUICK = RaftConfig(tick_ms=20, election_ticks=10)
"""Silence is noticed after 200 ms."""

PATIENT = RaftConfig(election_ticks=36_000)
"""Silence is noticed after an hour: what a test sees was noticed by other means."""

POLL_S = 0.002
CALL_S = 60.0
"""The timeout of a call that is expected to be answered."""


def free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


def free_address() -> str:
    return free_addresses(1)[0]


async def until(condition: Callable[[], bool], *, within: float = 30.0) -> float:
    """Wait for ``condition``, and return the seconds slept between polls.

    That excludes the time for computing and for stalls, so a slow machine does not increase it.
    """
    began, polls = time.monotonic(), 0
    while not condition():
        assert time.monotonic() - began < within, "it did not happen in time"
        await asyncio.sleep(POLL_S)
        polls += 1
    return polls * POLL_S


class Node:
    """A transport and the receiver that notes what it is told."""

    def __init__(
        self,
        node_id: str,
        address: str | None = None,
        *,
        secret: str = SECRET,
        accepted: str = "",
        config: RaftConfig = PATIENT,
    ) -> None:
        self.node_id = node_id
        self.address = address or free_address()
        self.transport = HttpTransport(
            secret=secret,
            accepted_secret=accepted,
            config=config,
            random=random.Random(f"seed of {node_id}"),
        )
        self.hello = Hello(SPOKEN, "", node_id, "")
        self.frames: list[tuple[str, bytes]] = []
        self.batches: list[int] = []
        self.events: list[str] = []
        self.answer: Callable[[str, bytes], Awaitable[bytes]] | None = None
        self.certified: str | None = None
        """The name in the last caller's certificate."""

    def on_hello(self, hello: Hello, *, certified: str | None = None) -> int:
        peer = self.transport._wanted.get(hello.node_id)
        return judge(hello, self.hello, peer.store_id if peer else None, certified=certified)

    def on_frames(self, peer: str, frames: list[bytes]) -> None:
        self.frames += [(peer, frame) for frame in frames]
        self.batches.append(len(frames))

    def on_peer_up(self, peer: str) -> None:
        self.events.append(f"{peer} up")

    def on_peer_down(self, peer: str) -> None:
        self.events.append(f"{peer} down")

    async def on_call(
        self, method: str, body: bytes, *, certified: str | None = None, is_anonymous: bool = False
    ) -> bytes:
        assert self.answer is not None
        self.certified = certified
        return await self.answer(method, body)

    async def start(
        self,
        *peers: Node,
        cluster: str = "c1",
        store: str | None = None,
        protocols: Protocols = SPOKEN,
    ) -> None:
        store = store or f"store of {self.node_id}"
        self.hello = Hello(protocols, cluster, self.node_id, store, address=self.address)
        await self.transport.listen(self.address, self)
        self.transport.identify(self.hello)
        self.transport.set_peers(known(self, *peers))

    def is_up(self, peer: Node) -> bool:
        seen = [event for event in self.events if event.startswith(f"{peer.node_id} ")]
        return bool(seen) and seen[-1].endswith(" up")


def known(*nodes: Node, **moved: str) -> dict[str, Peer]:
    """``nodes`` as their cluster knows them; ``moved``: addresses under which some are reached."""
    return {
        node.node_id: Peer(moved.get(node.node_id, node.address), f"store of {node.node_id}")
        for node in nodes
    }


@asynccontextmanager
async def closing(*nodes: Node) -> AsyncIterator[None]:
    before = asyncio.all_tasks()
    try:
        yield
    finally:
        for node in nodes:
            await node.transport.close()
        await asyncio.sleep(0)
        assert asyncio.all_tasks() <= before, "tasks are left"


async def exchange(a: Node, b: Node) -> None:
    """A frame each way, so both streams are known to stand at both ends."""
    a.frames.clear()
    b.frames.clear()
    a.transport.send(b.node_id, b"x")
    b.transport.send(a.node_id, b"y")
    await until(lambda: bool(a.frames and b.frames))


@asynccontextmanager
async def pair(config: RaftConfig = PATIENT) -> AsyncIterator[tuple[Node, Node]]:
    a, b = Node("a", config=config), Node("b", config=config)
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)
        for node in (a, b):
            node.frames.clear()
            node.batches.clear()
        yield a, b
