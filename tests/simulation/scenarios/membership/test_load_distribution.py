"""Tests of replica distribution and of the operator requests that change it."""

import asyncio
from dataclasses import replace
from typing import Final

import pytest

from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.topology.placement.distribution import NodeLoad
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation

TEN_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=10)


async def until_settled(world: World, node: SimNode) -> None:
    tables = node.cluster.node.tables
    await world.until(lambda: all(one.settled for one in tables.values()), 60, "nothing moves")


async def loads(node: SimNode) -> dict[str, NodeLoad]:
    stats = await node.cluster.get_distribution_stats()
    return {load.node_id: load for load in stats.nodes}


@pytest.mark.slow
def test_a_server_with_more_weight_gets_more_replicas() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        node = world.nodes[1]
        await until_settled(world, node)
        assert all(5 <= load.replicas <= 7 for load in (await loads(node)).values())
        after = await node.ask(lambda cluster: cluster.add_node("node1", 300))
        assert after.nodes[0].virtual_nodes == 300
        assert after.variance > 2  # its target is all 10, and 5 for each other server
        await asyncio.sleep(2)
        await until_settled(world, node)
        assert (await loads(node))["node1"].replicas >= 9
        assert (await node.cluster.get_distribution_stats()).variance <= 1

    play(1, scenario, nodes=5, config=TEN_PARTITIONS)


@pytest.mark.slow
def test_a_server_declared_lost_is_replaced_at_once_and_may_return() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        node, dead = world.nodes[0], world.nodes[3]
        await until_settled(world, node)
        with pytest.raises(InvalidRequest, match="node4 is healthy"):
            await node.ask(lambda cluster: cluster.handle_node_failure("node4"))
        with pytest.raises(NotFound):
            await node.ask(lambda cluster: cluster.handle_node_failure("node9"))
        await dead.crash()
        await asyncio.sleep(10)
        assert (await loads(node))["node4"].replicas >= 5  # it may just be restarting
        status = await node.ask(lambda cluster: cluster.handle_node_failure("node4"))
        assert status.moving
        assert {source for move in status.moving for source in move.sources} == {"node4"}
        await world.until(lambda: not holds(node, "node4"), 30, "others have it all")
        dead.start()
        await world.until_ready()
        await world.until(lambda: len(holds(node, "node4")) >= 5, 30, "it has its share again")
        assert not any(member.given_up for member in node.cluster.node.members.applied)

    play(2, scenario, nodes=5, config=TEN_PARTITIONS)


def holds(node: SimNode, name: str) -> list[int]:
    """Return the partitions that ``name`` holds, according to ``node``."""
    tables = node.cluster.node.tables
    return [group for group, table in tables.items() if group and name in table.members.values()]


@pytest.mark.slow
def test_an_irreplaceable_server_is_not_declared_lost() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        await world.nodes[2].crash()
        await asyncio.sleep(2)
        node = world.nodes[0]
        with pytest.raises(InvalidRequest, match="start 1 more first"):
            await node.ask(lambda cluster: cluster.handle_node_failure("node3"))
        assert not any(member.given_up for member in node.cluster.node.members.applied)

    play(3, scenario)


@pytest.mark.slow
def test_requested_rebalancing_starts_at_once_unless_paused() -> None:
    async def scenario(world: World) -> None:
        await settle(world, 2)
        node = world.nodes[1]
        await until_settled(world, node)
        await node.ask(lambda cluster: cluster.change_rebalancing(paused=True))
        await node.ask(lambda cluster: cluster.add_node("node1", 300))
        await asyncio.sleep(2)
        status = await node.ask(lambda cluster: cluster.rebalancing())
        assert (status.paused, status.moving) == (True, [])
        status = await node.ask(lambda cluster: cluster.rebalance())
        assert not status.paused
        assert {target for move in status.moving for target in move.targets} <= {"node1"}
        assert len(status.moving) >= 2

    play(4, scenario, nodes=5, config=TEN_PARTITIONS)
