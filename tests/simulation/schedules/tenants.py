"""Schedules in which one database must neither reach nor disturb another."""

import asyncio
from collections.abc import Collection
from typing import Any
from unittest import mock

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.deadlines import within
from cluster_core.errors import NoLeader
from cluster_core.graph.requests import nonces
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.replica import Replica
from cluster_core.scan.cursor import cursor_timestamp, position_of
from cluster_core.scan.plan import FindNodes
from tests.simulation.harness.world import World
from tests.simulation.schedules.steps import hand_over, leading, settle


async def _with_tenant(world: World) -> None:
    world.use_tenant(3)
    await settle(world, 1.0)
    await world.create_tenant()


def _create(cluster: KotobaCluster) -> Any:
    return cluster.execute_operation(CreateNode(("Thing",), {}))


async def place_vertices(world: World) -> None:
    """Every server leads partitions of both databases, and places vertices in only one."""
    await _with_tenant(world)
    steer, foreign = nonces.steer, []

    def checked(block: bytes, wanted: Collection[int], partitions: Partitions) -> Any:
        foreign.extend(partition for partition in wanted if partition not in partitions)
        return steer(block, partitions if foreign else wanted, partitions)  # or it never ends

    with mock.patch.object(nonces, "steer", checked):
        placed = {(await node.ask(_create)).partition for node in world.nodes for _ in range(8)}
    assert not foreign, "a vertex is placed in a partition of another database"
    assert placed == {0, 1, 2}


async def page_through_a_tenant(world: World) -> None:
    """Cursors have relative partition numbers."""
    await _with_tenant(world)
    node, query, seen = world.nodes[0], FindNodes(limit=2), []
    created = [(await node.ask(_create)).digest for _ in range(9)]
    while True:
        page = await node.ask(lambda cluster, query=query: cluster.execute_query(query))
        seen += [row.digest for row in page.rows]
        if page.cursor is None:
            break
        query = FindNodes(limit=2, cursor=page.cursor)
        partition = int.from_bytes(position_of(query, cursor_timestamp(query))[:2])
        assert partition == world.partitions.relative(world.partitions.of(seen[-1]))
    assert sorted(seen) == sorted(created)


async def disturb_a_tenant(world: World) -> None:
    """A hold and an election in the tenant delay, void and wake nothing in ``neo4j``."""
    await _with_tenant(world)
    await asyncio.sleep(3)
    node = world.nodes[0]

    async def hold(cluster: KotobaCluster) -> None:
        holds = cluster.node.databases.get(world.database).router.holds
        assert holds.begin(("reader", 1), cluster.node.clock.latest, 2.0)

    for server in world.nodes:
        await server.ask(hold)
    held = asyncio.ensure_future(node.ask(_create))
    await node.ask(lambda cluster: _create(cluster.database("neo4j")))
    await asyncio.sleep(0.5)
    assert not held.done(), "neo4j has waited for the tenant's hold, or that holds nothing"
    await held
    await asyncio.sleep(1)

    defaults = [server.cluster.node.default for server in world.nodes]
    versions, group = [it.leaders.look() for it in defaults], world.partitions.groups[0]
    leader, _ = leading(world, group)
    with mock.patch.object(Replica, "wake", autospec=True, side_effect=Replica.wake) as wake:
        await hand_over(world, group, next(it for it in world.nodes if it is not leader))
        await asyncio.sleep(0.3)
    woken = {call.args[0].group for call in wake.call_args_list}
    assert group in woken
    assert woken.isdisjoint(defaults[0].partitions.groups)
    assert [it.leaders.look() for it in defaults] == versions


async def ask_for_a_foreign_group(world: World) -> None:
    """The receiver of a request serves only the groups of the database that it names."""
    await _with_tenant(world)

    async def ask(cluster: KotobaCluster) -> None:
        reads, foreign = cluster.node.databases.get(world.database).reads, 0
        with pytest.raises(NoLeader):
            await reads.strong(foreign, within(0.5))
        with pytest.raises(NoLeader):
            reads.require_histories([foreign], cluster.now())

    await world.nodes[0].ask(ask)
