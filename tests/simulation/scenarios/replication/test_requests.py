"""Tests of peer RPC: responses after a restart, deadlines and malformed responses."""

import asyncio

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.errors import NoLeader, OutcomeUnknown
from cluster_core.graph.requests.operations import UpdateNode
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import (
    CLOSED_S,
    FIVE_PARTITIONS,
    at_home,
    at_three_leaders,
    execute,
    leading,
    named,
    read,
    settle,
    table_of,
    write,
)

pytestmark = pytest.mark.simulation


class Waiting:
    """RPC handler that responds once ``go_on`` is set."""

    def __init__(self, answer: bytes) -> None:
        self.answer = answer
        self.began = asyncio.Event()
        self.go_on = asyncio.Event()

    async def __call__(self, _peer: NodeId, _body: bytes) -> bytes:
        self.began.set()
        await self.go_on.wait()
        return self.answer


def test_a_response_to_a_dead_process_is_not_delivered_to_its_successor() -> None:
    """A stale response could, for example, confirm a prepare and wrongly commit a transaction."""

    async def scenario(world: World) -> None:
        await settle(world)
        asker, server = world.nodes[0], world.nodes[1]
        early, late = Waiting(b"early"), Waiting(b"late")
        server.cluster.node.rpc.handle("early", early)
        server.cluster.node.rpc.handle("late", late)

        async def ask_early(cluster: KotobaCluster) -> bytes:
            return await cluster.node.rpc.request(server.name, "early", b"", deadline=within(60))

        async def ask_late(cluster: KotobaCluster) -> bytes:
            rpc = cluster.node.rpc
            while rpc.last_request < number - 1:
                rpc.expect(server.name, deadline=within(60))  # as other requests would
            return await rpc.request(server.name, "late", b"", deadline=within(60))

        await asyncio.sleep(3)
        asked = asyncio.ensure_future(asker.ask(ask_early))
        await early.began.wait()
        number = asker.cluster.node.rpc.last_request
        await asker.crash()
        await asyncio.gather(asked, return_exceptions=True)
        await settle(world)
        asked = asyncio.ensure_future(asker.ask(ask_late))
        await late.began.wait()
        early.go_on.set()
        await asyncio.sleep(0.1)
        late.go_on.set()
        assert await asked == b"late"

    play(1, scenario)


def test_the_search_for_a_leader_among_suspended_servers_times_out() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        members = table_of(world.nodes[0], 1).nodes
        asker = next(node for node in world.nodes if node.name not in members)
        pauses = [asyncio.ensure_future(named(world, name).pause(1)) for name in members]

        async def look(cluster: KotobaCluster) -> float:
            cluster.node.router.forget(1)
            deadline = within(0.3)
            with pytest.raises(NoLeader):
                await cluster.node.router.find_leader(1, deadline)
            return asyncio.get_running_loop().time() - deadline

        late_s = await asker.ask(look)
        assert late_s < 0.1
        await asyncio.gather(*pauses)

    play(1, scenario, nodes=5)


def garble_one(node: SimNode, method: str) -> None:
    """Make the server execute the next ``method`` request but send a malformed response."""
    handlers = node.cluster.node.rpc._handlers
    serve = handlers[method]

    async def garbled(peer: NodeId, body: bytes) -> bytes:
        handlers[method] = serve
        await serve(peer, body)
        return b"\xc1"

    handlers[method] = garbled


def test_a_write_with_an_undecodable_response_has_an_unknown_outcome() -> None:
    """With an idempotency key, the outcome is determined by a retry."""

    async def scenario(world: World) -> None:
        group, vertex = next(iter((await at_home(world)).items()))
        leader, _ = leading(world, group)
        other = next(node for node in world.nodes if node is not leader)
        garble_one(leader, "execute")
        with pytest.raises(OutcomeUnknown):
            await execute(other, UpdateNode(vertex, {"n": 1}))
        garble_one(leader, "execute")
        await execute(other, UpdateNode(vertex, {"n": 2}), idempotency_key="once")
        assert await read(other, vertex) == [2]

    play(1, scenario)


def test_a_prepare_with_an_undecodable_response_is_retried() -> None:
    async def scenario(world: World) -> None:
        vertices = await at_home(world)
        (_, home), (_, other), _ = (leaders := at_three_leaders(world, vertices)).items()
        garble_one(other, "txn.prepare")
        written = [vertices[group] for group in leaders]
        await write(home, *written)
        assert await read(home, *written) == [1, 1, 1]

    play(1, scenario, config=FIVE_PARTITIONS)
