"""Tests of the simulated network: its delivery guarantees and its faults."""

import asyncio
import random
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from cluster_core.common.ports import Hello, Peer
from cluster_core.errors import Refused, Unreachable
from cluster_core.replication.messaging.rpc import RAFT, REQUEST
from cluster_core.topology.membership.handshake import SPOKEN, judge
from tests.simulation.harness.loop import Process, SimLoop
from tests.simulation.harness.network import NetworkFaults, SimNetwork, SimTransport


class Node:
    """A transport receiver that records every callback."""

    def __init__(self, world: Mesh, name: str):
        self.name = name
        self.process = Process(name, world.loop)
        self.transport = SimTransport(world.network, self.process, name)
        self.frames: list[tuple[str, bytes]] = []
        self.chunks: list[int] = []
        self.ups: list[str] = []
        self.downs: list[str] = []
        self.calls = 0
        self.cluster_id = ""

    async def start(self, peers: list[str], cluster_id: str = "c") -> None:
        await self.transport.listen(self.name, self)
        self.cluster_id = cluster_id
        self.transport.identify(Hello(SPOKEN, cluster_id, self.name, "s"))
        self.transport.set_peers({peer: Peer(peer, "s") for peer in peers})

    async def crash(self) -> None:
        self.transport.vanish()
        await self.process.kill()

    def on_hello(self, hello: Hello, *, certified: str | None = None) -> int:
        return judge(hello, Hello(SPOKEN, self.cluster_id, self.name, "s"), "s")

    def on_frames(self, peer: str, frames: list[bytes]) -> None:
        self.frames += [(peer, frame) for frame in frames]
        self.chunks.append(len(frames))

    def on_peer_up(self, peer: str) -> None:
        self.ups.append(peer)

    def on_peer_down(self, peer: str) -> None:
        self.downs.append(peer)

    async def on_call(self, method: str, body: bytes, *, certified: str | None = None) -> bytes:
        self.calls += 1
        if method == "refuse":
            raise Refused("another cluster", why="test")
        if method == "hang":
            await asyncio.sleep(1000)
        return method.encode() + b":" + body


class Mesh:
    def __init__(self, loop: SimLoop, faults: NetworkFaults | None = None, seed: int = 1):
        self.loop = loop
        self.network = SimNetwork(loop, random.Random(seed), faults)
        self.trace: list[str] = []
        self.nodes: list[Node] = []
        self.network.trace = lambda text: self.trace.append(f"{loop.time():.6f} {text}")

    def node(self, name: str) -> Node:
        node = Node(self, name)
        self.nodes.append(node)
        return node

    async def pair(self) -> tuple[Node, Node]:
        a, b = self.node("a"), self.node("b")
        await a.start(["a", "b"])
        await b.start(["a", "b"])
        await asyncio.sleep(1)
        return a, b


def simulate(
    main: Callable[[Mesh], Coroutine[Any, Any, None]],
    faults: NetworkFaults | None = None,
    seed: int = 1,
) -> Mesh:
    loop = SimLoop()
    rpc = Mesh(loop, faults, seed)

    async def run() -> None:
        await main(rpc)
        for node in rpc.nodes:
            await node.crash()

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(run())
    assert loop.failures == []
    return rpc


def test_frames_arrive_in_order_and_those_of_one_turn_in_one_chunk() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        assert a.ups == ["b"]
        assert b.ups == ["a"]
        for number in range(50):
            a.transport.send("b", b"%d" % number)
            a.transport.send("b", b"%d again" % number)
            await asyncio.sleep(0)
        await asyncio.sleep(1)
        expected = [frame for n in range(50) for frame in (b"%d" % n, b"%d again" % n)]
        assert b.frames == [("a", frame) for frame in expected]
        assert b.chunks == [2] * 50

    simulate(main)


def test_frames_are_dropped_before_connection_and_to_unknown_peers() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = rpc.node("a"), rpc.node("b")
        await a.start(["b"])
        a.transport.send("b", b"too early")
        a.transport.send("stranger", b"?")
        await asyncio.sleep(1)
        assert a.ups == []
        await b.start(["a"])
        await asyncio.sleep(1)
        a.transport.send("b", b"in time")
        await asyncio.sleep(1)
        assert b.frames == [("a", b"in time")]

    simulate(main)


def test_servers_of_different_clusters_do_not_connect() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = rpc.node("a"), rpc.node("b")
        await a.start(["b"], cluster_id="one")
        await b.start(["a"], cluster_id="two")
        await asyncio.sleep(10)
        assert a.ups == b.ups == []

    simulate(main)


def test_a_crash_is_detected_within_milliseconds_and_a_new_process_connects() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        a.transport.send("b", b"last words")
        await asyncio.sleep(0)
        await a.crash()
        await asyncio.sleep(0.01)
        assert set(b.downs) == {"a"}
        a.transport.send("b", b"from the dead")
        reborn = rpc.node("a")
        await reborn.start(["b"])
        await asyncio.sleep(2)
        assert reborn.ups == ["b"]
        assert b.ups == ["a", "a"]
        reborn.transport.send("b", b"hello again")
        await asyncio.sleep(1)
        assert b.frames[-1] == ("a", b"hello again")
        assert ("a", b"from the dead") not in b.frames
        assert a.downs == []

    simulate(main)


def test_a_broken_stream_loses_a_suffix_and_both_ends_hear_of_it() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        for number in range(2000):
            a.transport.send("b", number.to_bytes(2, "big"))
            await asyncio.sleep(0.001)
        await asyncio.sleep(5)
        numbers = [int.from_bytes(frame, "big") for _, frame in b.frames]
        assert numbers == sorted(set(numbers))
        assert 100 < len(numbers) < 2000
        assert "b" in a.downs
        assert "a" in b.downs
        assert len(a.ups) >= 2

    simulate(main, NetworkFaults(break_rate=0.01))


def test_single_frames_vanish_without_notice() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        for number in range(1000):
            a.transport.send("b", number.to_bytes(2, "big"))
            await asyncio.sleep(0.001)
        await asyncio.sleep(1)
        assert 800 < len(b.frames) < 1000
        assert a.downs == b.downs == []

    simulate(main, NetworkFaults(frame_loss_rate=0.05))


@pytest.mark.parametrize("way", [("a", "b"), ("b", "a")])
def test_a_one_way_cut_takes_both_streams_down_after_the_watchdog(way: tuple[str, str]) -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        rpc.network.cut(*way)
        for source, target in ((a, "b"), (b, "a")):
            source.transport.send(target, b"hello")
        await asyncio.sleep(1)
        blind, seeing = (b, a) if way == ("a", "b") else (a, b)
        assert blind.frames == []
        assert len(seeing.frames) == 1
        assert a.downs == b.downs == []
        await asyncio.sleep(2)
        assert set(a.downs) == {"b"}
        assert set(b.downs) == {"a"}
        await asyncio.sleep(10)
        assert len(a.ups) == len(b.ups) == 1
        rpc.network.heal_all()
        await asyncio.sleep(2)
        assert len(a.ups) == len(b.ups) == 2
        assert blind.frames == []

    simulate(main)


def test_frames_held_during_a_short_partition_arrive_late_and_in_order() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        rpc.network.cut("a", "b", hold=True)
        for number in range(3):
            a.transport.send("b", b"%d" % number)
            await asyncio.sleep(0.1)
        assert b.frames == []
        rpc.network.heal("a", "b")
        a.transport.send("b", b"3")
        await asyncio.sleep(1)
        assert [frame for _, frame in b.frames] == [b"0", b"1", b"2", b"3"]
        assert a.downs == b.downs == []

    simulate(main)


def test_a_peer_that_is_taken_off_the_list_is_disconnected() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        a.transport.set_peers({})
        await asyncio.sleep(1)
        a.transport.send("b", b"?")
        await asyncio.sleep(1)
        assert b.frames == []
        assert len(a.ups) == 1

    simulate(main)


def test_calls_answer_refuse_and_fail() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = rpc.node("a"), rpc.node("b")
        await b.transport.listen("b", b)
        assert await a.transport.call("b", "echo", b"x", timeout=1) == b"echo:x"
        with pytest.raises(Refused) as refusal:
            await a.transport.call("b", "refuse", b"", timeout=1)
        assert refusal.value.extra == {"why": "test"}
        with pytest.raises(Unreachable):
            await a.transport.call("nowhere", "echo", b"", timeout=1)
        started = rpc.loop.time()
        with pytest.raises(Unreachable):
            await a.transport.call("b", "hang", b"", timeout=2)
        assert rpc.loop.time() == pytest.approx(started + 2)
        for way in (("a", "b"), ("b", "a")):
            rpc.network.cut(*way)
            with pytest.raises(Unreachable):
                await a.transport.call("b", "echo", b"", timeout=2)
            rpc.network.heal(*way)
        # Echo, refuse and hang were executed, and so was the call whose response was lost.
        assert b.calls == 4

    simulate(main)


def test_a_call_to_a_server_that_crashes_raises_unreachable() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = rpc.node("a"), rpc.node("b")
        await b.transport.listen("b", b)
        asking = asyncio.create_task(a.transport.call("b", "hang", b"", timeout=9))
        await asyncio.sleep(1)
        await b.crash()
        with pytest.raises(Unreachable):
            await asking

    simulate(main)


def test_the_same_seed_gives_the_same_run() -> None:
    async def main(rpc: Mesh) -> None:
        nodes = [rpc.node(name) for name in "abc"]
        for node in nodes:
            await node.start(list("abc"))
        for number in range(300):
            for node in nodes:
                for peer in "abc":
                    node.transport.send(peer, b"%d" % number)
            await asyncio.sleep(0.001)
            if number == 100:
                rpc.network.cut("a", "b")
            if number == 200:
                rpc.network.heal_all()
        for node in nodes:
            rpc.network.trace(f"{node.name} {node.frames} {node.ups} {node.downs}")

    faults = {"frame_loss_rate": 0.1, "break_rate": 0.02, "slow_rate": 0.1}
    first, again, other = (
        simulate(main, NetworkFaults(**faults), seed=seed).trace for seed in (5, 5, 6)
    )
    assert first == again
    assert first != other


def test_raft_messages_may_be_duplicated_and_requests_may_not() -> None:
    async def main(rpc: Mesh) -> None:
        a, b = await rpc.pair()
        rpc.network.faults.stray_rate = 0.5
        messages = [bytes((0x94, RAFT, number)) for number in range(100)]
        requests = [bytes((0x94, REQUEST, number)) for number in range(100)]
        for message, request in zip(messages, requests, strict=True):
            a.transport.send("b", message)
            a.transport.send("b", request)
            await asyncio.sleep(0.001)
        await asyncio.sleep(2)
        arrived = [frame for _, frame in b.frames]
        assert [frame for frame in arrived if frame[1] == REQUEST] == requests
        strayed = [frame for frame in arrived if frame[1] == RAFT]
        assert set(strayed) == set(messages)
        assert len(strayed) > len(messages)
        assert list(dict.fromkeys(strayed)) != messages

    simulate(main)


def test_distant_servers_have_higher_latency() -> None:
    async def main(rpc: Mesh) -> None:
        rpc.network.distance = lambda source, target: 0.04 if target == "b" else 0.01
        a, b = await rpc.pair()
        start = rpc.loop.time()
        await a.transport.call("b", "echo", b"", timeout=1)
        assert 0.05 < rpc.loop.time() - start < 0.06
        a.transport.send("b", b"a frame")
        await asyncio.sleep(0.039)
        assert not b.frames
        await asyncio.sleep(0.005)
        assert b.frames

    simulate(main)
