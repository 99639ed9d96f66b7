"""Tests of batched ReadIndex: leader confirmation and waiting in single-partition strong reads."""

import asyncio
from typing import Any

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import NodeId
from cluster_core.coordinator.read.read_index import ReadIndexBatcher
from cluster_core.errors import Unavailable
from cluster_core.replication import confirmed_leaders
from cluster_core.replication.confirmed_leaders import ConfirmedLeaders
from cluster_core.replication.replica_tables import Here
from tests.simulation.harness.world import World, play
from tests.simulation.schedules.steps import (
    IDLE,
    at_home,
    hand_over,
    leading,
    read,
    replica_of,
    write,
)
from tests.simulation.schedules.strict_reads import read_what_was_promised, stands

pytestmark = pytest.mark.simulation


async def read_at_a_leader_that_stood_still(world: World) -> Any:
    """Read from a paused leader before it can learn that it was deposed."""
    group, vertex = next(iter((await at_home(world)).items()))
    leader, _ = leading(world, group)
    others = [node for node in world.nodes if node is not leader]
    standing_still = asyncio.ensure_future(leader.pause(8))

    def another_leads() -> bool:
        return any(replica_of(node, group).evaluation for node in others)

    await world.until(another_leads, 6, "another leader")
    await write(others[0], vertex)
    reading = asyncio.ensure_future(read(leader, vertex))
    await standing_still
    return await reading


@pytest.mark.slow
def test_a_paused_leader_is_not_trusted() -> None:
    async def scenario(world: World) -> None:
        assert await read_at_a_leader_that_stood_still(world) == [1]

    play(1, scenario)


def test_trusting_any_claim_of_leadership_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(world: World) -> None:
        assert await read_at_a_leader_that_stood_still(world) == [0]

    monkeypatch.setattr(confirmed_leaders, "_is_followed", lambda *_: True)
    play(1, scenario)


def test_a_read_waits_for_what_its_leader_promised_to_a_snapshot() -> None:
    play(1, read_what_was_promised, config=IDLE)


def test_concurrent_readers_share_a_round(monkeypatch: pytest.MonkeyPatch) -> None:
    begun: list[ReadIndexBatcher] = []
    begin = ReadIndexBatcher._begin

    def counted(self: ReadIndexBatcher) -> None:
        begun.append(self)
        begin(self)

    async def scenario(world: World) -> None:
        vertices = (await at_home(world)).values()

        monkeypatch.setattr(ReadIndexBatcher, "_begin", counted)
        found = await asyncio.gather(*(read(world.nodes[0], vertex) for vertex in vertices))
        assert found == [[0]] * len(vertices)
        assert len(begun) == 1

    play(1, scenario)


@pytest.mark.slow
def test_a_paused_server_delays_only_reads_of_partitions_it_leads() -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        still, _ = leading(world, next(iter(vertices)))
        reader = next(node for node in world.nodes if node is not still)
        led = [vertices[one] for one in vertices if leading(world, one)[0] is still]
        others = [vertex for vertex in vertices.values() if vertex not in led]
        assert others

        standing_still = asyncio.ensure_future(still.pause(0.4))
        began = world.loop.time()
        waiting = [asyncio.ensure_future(read(reader, vertex)) for vertex in led]
        for _ in range(5):
            for vertex in others:
                assert await read(reader, vertex) == [0]
        assert world.loop.time() - began < 0.4
        assert not any(reading.done() for reading in waiting)
        await standing_still
        assert await asyncio.gather(*waiting) == [[0]] * len(led)

    play(1, scenario)


@pytest.mark.slow
def test_a_delayed_response_does_not_claim_a_later_leader_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise a leader of a later term would confirm a read index of an earlier term."""
    told: dict[tuple[NodeId, int], list[Here]] = {}
    look, learn = ConfirmedLeaders.look, ConfirmedLeaders.learn

    def looked(self: ConfirmedLeaders) -> int:
        version = look(self)
        told[self._router.node_id, version] = self.table
        return version

    def learned(
        self: ConfirmedLeaders, node: NodeId, version: int, table: list[Here] | None
    ) -> None:
        assert table is None or table == told[node, version]
        learn(self, node, version, table)

    async def scenario(world: World) -> None:
        (group, vertex), (other, _), *_ = (await at_home(world)).items()
        leader, replica = leading(world, group)
        reader = next(node for node in world.nodes if node is not leader)
        asked: list[asyncio.Future[Any]] = []

        async def change_leaders() -> None:
            before = replica.applied
            asked.append(write(leader, vertex))
            await world.until(lambda: replica.applied > before, 1, "applied", every=0.01)
            asked.append(asyncio.ensure_future(read(reader, vertex)))
            await asyncio.sleep(0.1)
            led = leading(world, other)[0]
            await hand_over(world, other, next(node for node in world.nodes if node is not led))
            assert not any(one.done() for one in asked), "nothing was held"

        monkeypatch.setattr(ConfirmedLeaders, "look", looked)
        monkeypatch.setattr(ConfirmedLeaders, "learn", learned)
        await world.nodes[0].ask(stands(change_leaders))
        _, seen = await asyncio.gather(*asked)
        assert seen == [1]

    play(1, scenario)


@pytest.mark.slow
@pytest.mark.parametrize("method", ["moments", "snapshot"])
def test_an_undecodable_response_is_ignored(method: str) -> None:
    async def scenario(world: World) -> None:
        (group, vertex), (_, other), *_ = (await at_home(world)).items()
        leader, _ = leading(world, group)
        reader = next(node for node in world.nodes if node is not leader)
        rpc = leader.cluster.node.rpc
        serve = rpc._prompt[method]

        def garble_one(peer: NodeId, request_id: int, body: bytes) -> None:
            rpc._prompt[method] = serve
            rpc.reply(peer, request_id, b"\xc1")

        rpc._prompt[method] = garble_one
        began = world.loop.time()
        vertices = [vertex] if method == "moments" else [vertex, other]
        assert await read(reader, *vertices) == [0] * len(vertices)
        assert rpc._prompt[method] is serve
        assert world.loop.time() - began < 0.2, "it was waited for"

    play(1, scenario)


def test_a_held_response_fails_at_once_when_its_server_stops() -> None:
    async def scenario(world: World) -> None:
        group, vertex = next(iter((await at_home(world)).items()))
        leader, replica = leading(world, group)

        async def hold(cluster: KotobaCluster) -> None:
            node = cluster.node
            assert node.router.holds.begin(("reader", 1), node.clock.latest, 2.0)

        await leader.ask(hold)
        before = replica.applied
        writing = write(leader, vertex)
        await world.until(lambda: replica.applied > before, 1, "applied", every=0.001)
        reading = asyncio.ensure_future(read(leader, vertex))
        await asyncio.sleep(0.05)
        assert not reading.done()
        await leader.ask(lambda cluster: cluster.node.stop())
        with pytest.raises(Unavailable):
            await asyncio.wait_for(reading, 0.1)
        await asyncio.gather(writing, return_exceptions=True)

    play(1, scenario)
