"""Tests of operator requests about members and replicas: their effects and progress reports."""

import asyncio

import pytest

from cluster_core.common.reports.status import ListedMember
from cluster_core.errors import (
    InvalidRequest,
    NoLeader,
    NotFound,
    OutcomeUnknown,
    Unavailable,
)
from cluster_core.graph.model.events import ClusterEvent, EventType
from cluster_core.graph.requests.operations import BatchOperation, CreateNode
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import until_rest

pytestmark = [pytest.mark.simulation]


async def member(at: SimNode, name: str) -> ListedMember | None:
    listed = (await at.ask(lambda cluster: cluster.members())).members
    return next((one for one in listed if one.node_id == name), None)


async def state_of(at: SimNode, name: str) -> str:
    found = await member(at, name)
    return "gone" if found is None else found.state


async def put(at: SimNode, count: int) -> None:
    """Create vertices of 1 kB each, too much data for replicas to catch up from the log."""
    thing = CreateNode(properties={"text": "x" * 1_000})
    things = [BatchOperation(thing)] * count
    await at.ask(lambda cluster: cluster.execute_batch(things))


@pytest.mark.slow
def test_a_join_and_a_departure_are_announced_to_all_servers() -> None:
    async def scenario(world: World) -> None:
        world.start_all()
        await world.until_ready()
        first, second, third = world.nodes
        told = third.cluster.subscribe_events([EventType.NODE_JOINED, EventType.NODE_LEFT])
        await put(first, 300)
        fourth = world.add(peers=[second])
        fourth.start()
        await world.until_ready()
        joined = await anext(told)
        assert isinstance(joined, ClusterEvent)
        assert (joined.type, joined.node_id) == ("NodeJoined", "node4")

        copied = 0
        async with asyncio.timeout(60):
            while not copied:
                status = await second.ask(lambda cluster: cluster.rebalancing())
                copied = sum(move.copied_bytes for move in status.moving if move.step == "copying")
                await asyncio.sleep(0.01)
        assert status.replicas_left > 0
        assert "node4" in {name for move in status.moving for name in move.targets}
        await until_rest(first)
        here = await member(first, "node4")
        assert here is not None
        assert (here.state, here.heard) == ("active", "active")
        assert here.replicas > 1

        leaving = await second.ask(lambda cluster: cluster.remove_member("node4"))
        assert leaving.state == "draining"
        assert await state_of(second, "node4") == "draining"
        kept = await third.ask(lambda cluster: cluster.keep_member("node4"))
        assert kept.state == "active"
        listening = fourth.cluster.subscribe_events()
        await first.ask(lambda cluster: cluster.remove_member("node4"))
        left = await anext(told)
        assert isinstance(left, ClusterEvent)
        assert (left.type, left.node_id) == ("NodeLeft", "node4")
        assert await state_of(third, "node4") == "gone"
        everybody = await third.ask(lambda cluster: cluster.members(removed=True))
        assert [one.state for one in everybody.members] == ["active"] * 3 + ["removed"]
        with pytest.raises(NotFound, match="was removed from this cluster; to let it join again"):
            await first.ask(lambda cluster: cluster.keep_member("node4"))
        async with asyncio.timeout(10):
            heard = [event async for event in listening]
        assert "NodeLeft" in [one.type for one in heard if isinstance(one, ClusterEvent)]
        with pytest.raises(Unavailable, match="was removed"):
            fourth.cluster.subscribe_events()
        await world.retire(fourth)

    play(1, scenario, nodes=3)


def test_an_invalid_request_is_refused_with_a_reason_and_changes_nothing() -> None:
    async def scenario(world: World) -> None:
        world.start_all()
        await world.until_ready()
        node = world.nodes[0]
        before = await node.ask(lambda cluster: cluster.members())
        with pytest.raises(InvalidRequest, match="and 2 would be left: start 1 more first"):
            await node.ask(lambda cluster: cluster.remove_member("node2"))
        with pytest.raises(InvalidRequest, match="and 2 would be left: start 1 more first"):
            await node.ask(lambda cluster: cluster.change_member("node2", role="witness"))
        with pytest.raises(InvalidRequest, match="node2 is healthy"):
            await node.ask(lambda cluster: cluster.remove_member("node2", force=True))
        with pytest.raises(NotFound, match="there is no server node9"):
            await node.ask(lambda cluster: cluster.remove_member("node9"))
        with pytest.raises(
            InvalidRequest, match="no server in the zone mars; zones with servers: none"
        ):
            await node.ask(lambda cluster: cluster.change_rebalancing(leader_zones=["mars"]))
        after = await node.ask(lambda cluster: cluster.members())
        assert after.version == before.version

    play(1, scenario, nodes=3)


@pytest.mark.slow
def test_leaders_follow_the_preferred_zone_and_a_pause_persists() -> None:
    async def scenario(world: World) -> None:
        world.start_all()
        await world.until_ready()
        first, second, third = world.nodes
        told = third.cluster.subscribe_events([EventType.CONFIG_CHANGED])
        there = await first.ask(lambda cluster: cluster.change_member("node2", zone="eu/1"))
        assert there.zone == "eu/1"
        event = await anext(told)
        assert isinstance(event, ClusterEvent)
        assert (event.node_id, event.detail) == ("node2", "it is a voter in zone eu/1")
        status = await third.ask(lambda cluster: cluster.change_rebalancing(leader_zones=["eu"]))
        assert status.leader_zones == ["eu"]

        leader = first.cluster.node.router.leader
        groups = range(1, world.config.partition_count + 1)
        await world.until(lambda: {leader(group) for group in groups} == {"node2"}, 60, "led there")
        paused = await second.ask(lambda cluster: cluster.change_rebalancing(paused=True))
        assert (paused.paused, paused.leader_zones) == (True, ["eu"])
        fourth = world.add(peers=[second])
        fourth.start()
        await world.until_ready()
        await asyncio.sleep(5)
        waiting = await first.ask(lambda cluster: cluster.rebalancing())
        assert (waiting.paused, waiting.moving, waiting.seconds_left) == (True, [], None)
        assert waiting.replicas_left > 1
        await first.ask(lambda cluster: cluster.change_rebalancing(paused=False))
        await until_rest(first)

    play(1, scenario, nodes=3)


def test_a_committed_change_is_not_reported_as_failed_when_the_leader_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(world: World) -> None:
        world.start_all()
        await world.until_ready()
        first, second, _ = world.nodes

        async def hear_nothing(deadline: float) -> None:
            raise NoLeader("the meta group has no leader")

        with monkeypatch.context() as broken:
            broken.setattr(first.cluster.node.placements, "bring_up_to_date", hear_nothing)
            with pytest.raises(OutcomeUnknown, match="committed, but not yet applied"):
                await first.ask(lambda cluster: cluster.change_member("node2", zone="eu"))
        changed = await second.ask(lambda cluster: cluster.change_member("node2"))
        assert changed.zone == "eu"

    play(1, scenario, nodes=3)
