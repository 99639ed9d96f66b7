"""Fuzzes peer RPCs with mutations of the messages recorded between servers.

The receiving server must still serve writes and reads, and must log no internal error.
"""

import asyncio
import random
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import msgspec
import pytest

from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.common.wire import UNREADABLE
from cluster_core.cypher.prepared import offloading
from cluster_core.errors import KotobaError, RetryError
from cluster_core.raft.messages import Message
from cluster_core.replication.messaging.relay import Relay
from cluster_core.replication.messaging.rpc import RAFT, RELAY, REPLY, REQUEST, Frame, PeerRpc
from cluster_core.replication.snapshots.messages import SNAPSHOT
from cluster_core.server.lifecycle import Lifecycle
from tests.fuzz.life import LIFE, be_restored_and_followed, live
from tests.fuzz.mutation import mutated_message
from tests.fuzz.runs import fuzz
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import are_there, create, settle

SAMPLES: Final = 50
MUTANTS: Final = 20
ORIGINS: Final[tuple[dict[str, str] | None, ...]] = (
    None,
    {},
    {"x-request-id": "a\nb\0"},
    {"traceparent": "00-", "baggage": ",;="},
)
"""Request origin headers, valid and malformed."""
SHUTTING: Final = ("restore.", "follow.")
"""These RPCs can close the cluster to writes, so afterwards a server only has to respond."""


class Corpus:
    """Recorded peer traffic by kind: samples of frame bodies, and the bodies of calls."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.frames: dict[tuple[int, str], list[Any]] = {}
        self.calls: dict[str, list[bytes]] = {}
        self.packets: dict[int, tuple[NodeId, NodeId, bytes]] = {}
        """The receiver, the sender and the frame of one relay packet of each step."""
        on_packets = Relay.on_frames
        on_frames, on_call = PeerRpc.on_frames, Lifecycle.on_call

        def note_frames(rpc: PeerRpc, peer: NodeId, frames: list[bytes]) -> None:
            for kind, _, _, body in map(msgspec.msgpack.decode, frames):
                known = self.frames.setdefault((kind, body[0] if kind == REQUEST else ""), [])
                if len(known) < SAMPLES and body not in known:
                    known.append(body)
            on_frames(rpc, peer, frames)

        def note_packets(relay: Relay, peer: NodeId, frames: list[bytes]) -> None:
            for frame in frames:
                if frame[1:2] == bytes((RELAY,)):
                    step = msgspec.msgpack.decode(frame)[3][0]
                    self.packets.setdefault(step, (relay._own, peer, frame))
            on_packets(relay, peer, frames)

        async def note_call(life: Lifecycle, method: str, body: bytes, **how: Any) -> bytes:
            self.calls.setdefault(method, []).append(body)
            return await on_call(life, method, body, **how)

        patch.setattr(Relay, "on_frames", note_packets)
        patch.setattr(PeerRpc, "on_frames", note_frames)
        patch.setattr(Lifecycle, "on_call", note_call)


async def _is_well(node: SimNode) -> None:
    """Check that the server writes and reads. The timeout of the run bounds the retries."""
    while True:
        with suppress(RetryError):
            made = await create(node, n=0)
            assert await are_there(node, made.digest)
            return
        await asyncio.sleep(0.1)


async def _answers(node: SimNode) -> None:
    await asyncio.sleep(0.1)
    await node.ask(KotobaCluster.get_status)


def _methods_of(world: World) -> set[str]:
    rpc = world.nodes[0].cluster.node.rpc
    return {*rpc._handlers, *rpc._prompt}


async def _hear_mutants(
    world: World, corpus: Corpus, methods: set[str], is_well: Callable[[SimNode], Awaitable[None]]
) -> None:
    """Deliver mutated requests of ``methods``, mutated responses and mutated calls."""
    unheard = methods - {method for _, method in corpus.frames}
    assert not unheard, f"extend tests/fuzz/life.py so that the servers send {sorted(unheard)}"
    # Membership requests are skipped, because they are granted to any member.
    kinds = sorted(
        (kind, method)
        for kind, method in corpus.frames
        if kind != RAFT and method in {"", *methods} and not method.startswith("members.")
    )

    def mutant(chance: random.Random, number: int) -> bytes:
        kind, method = chance.choice(kinds)
        body = chance.choice(corpus.frames[kind, method])
        if kind == REQUEST and chance.random() < 0.9:
            body = [method, mutated_message(chance, body[1]), chance.choice(ORIGINS)]
            return msgspec.msgpack.encode((kind, number, 0, body))
        return mutated_message(chance, msgspec.msgpack.encode((kind, number, 0, body)))

    async def run(chance: random.Random) -> None:
        node, peer = chance.sample(world.nodes, 2)

        async def hear(cluster: KotobaCluster) -> None:
            rpc = cluster.node.rpc
            number, answer = rpc.expect(peer.name, deadline=within(1))
            frames = [mutant(chance, number) for _ in range(MUTANTS)]
            rpc.on_frames(peer.name, frames)
            rpc.on_frames(peer.name, [msgspec.msgpack.encode((REPLY, number, 0, b""))])
            with suppress(KotobaError):
                await answer
            for receiver, sender, frame in corpus.packets.values():
                if receiver == node.name:
                    packets = [mutated_message(chance, frame) for _ in range(MUTANTS)]
                    cluster.node.relay.on_frames(sender, packets)
            call = chance.choice(sorted(corpus.calls))
            body = mutated_message(chance, chance.choice(corpus.calls[call]))
            with suppress(KotobaError):
                await cluster.lifecycle.on_call(call, body)

        await node.ask(hear)
        await is_well(node)
        assert not world.loop.failures, world.loop.failures

    with pytest.MonkeyPatch.context() as patch:
        # Members are trusted about membership and addresses, so here updates are only decoded.
        patch.setattr(MemberDirectory, "_take", lambda self, told: None)
        patch.setattr(offloading, "LONG_CHARACTERS", sys.maxsize)  # no threads in virtual time
        await fuzz(run, cases=280)


@pytest.mark.slow
def test_fuzzed_member_messages_are_handled() -> None:
    async def scenario(world: World) -> None:
        with pytest.MonkeyPatch.context() as patch:
            corpus = Corpus(patch)
            await live(world)
        assert SNAPSHOT in corpus.calls
        methods = {one for one in _methods_of(world) if not one.startswith(SHUTTING)}
        await _hear_mutants(world, corpus, methods, _is_well)

    play(1, scenario, nodes=4, config=LIFE)


@pytest.mark.slow
def test_fuzzed_member_messages_are_handled_during_restore_and_standby() -> None:
    async def scenario(world: World) -> None:
        with pytest.MonkeyPatch.context() as patch:
            corpus = Corpus(patch)
            follower = await be_restored_and_followed(world)
        methods = {one for one in _methods_of(world) if one.startswith(SHUTTING)}
        for each in follower, world:
            await _hear_mutants(each, corpus, methods, _answers)

    play(1, scenario)


@pytest.mark.slow
def test_fuzzed_raft_message_streams_are_handled() -> None:
    """Inject corrupt and duplicate frames between valid ones.

    Mutants that decode to a different message are left out, because members trust each other.
    """

    async def scenario(world: World) -> None:
        await settle(world)
        chance = random.Random(0)
        on_frames = PeerRpc.on_frames

        def disturb(rpc: PeerRpc, peer: NodeId, frames: list[bytes]) -> None:
            heard = []
            for frame in frames:
                if frame[1] == RAFT:
                    mutants = [mutated_message(chance, frame) for _ in range(3)]
                    heard += [one for one in mutants if _raft(one) in (None, _raft(frame))]
                    heard += [frame] * chance.choice((0, 0, 1))
                heard.append(frame)
            on_frames(rpc, peer, heard)

        async def run(seeded: random.Random) -> None:
            chance.setstate(seeded.getstate())
            await _is_well(chance.choice(world.nodes))
            assert not world.loop.failures, world.loop.failures

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(PeerRpc, "on_frames", disturb)
            await fuzz(run, cases=440)

    play(1, scenario)


def _raft(data: bytes) -> tuple[int, list[Message]] | None:
    """The clock and the messages of a frame; None where it cannot be read."""
    with suppress(*UNREADABLE):
        frame = msgspec.msgpack.decode(data, type=Frame)
        return frame.clock, msgspec.msgpack.decode(frame.body, type=list[Message])
    return None
