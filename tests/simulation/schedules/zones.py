"""Fault schedules for zone failure: one of three distant regions fails and recovers."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import Digest
from cluster_core.errors import KotobaError
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_rest,
    leading,
    one_in_each_partition,
    read,
    settle,
    table_of,
    update,
)

__all__ = ["lose_a_region", "lose_the_largest_region"]

REGIONS: Final = ("europe", "asia", "america")

ROUND_TRIPS_S: Final = {
    frozenset({"america", "europe"}): 0.08,
    frozenset({"america", "asia"}): 0.06,
    frozenset({"asia", "europe"}): 0.03,
}


def spread(world: World, regions_of_machines: Sequence[str] = REGIONS * 2) -> None:
    """Assign regions and latencies to the servers, by default two servers per region."""
    regions = dict(zip(world.addresses, regions_of_machines, strict=True))
    for node in world.nodes:
        node.zone = regions[node.address]

    def distance(source: str, target: str) -> float:
        return ROUND_TRIPS_S.get(frozenset({regions[source], regions[target]}), 0.0) / 2

    world.network.distance = distance


def machines(world: World, region: str) -> list[SimNode]:
    return [node for node in world.nodes if node.zone == region]


def europe_leads(world: World) -> bool:
    with suppress(AssertionError):  # a group has no leader
        return all(leading(world, group)[0].zone == "europe" for group in world.groups)
    return False


async def prefer_europe(cluster: KotobaCluster) -> None:
    await cluster.node.rebalancer.change(paused=None, leader_zones=["europe"], deadline=within(2.0))


async def write_all(node: SimNode, vertices: Iterable[Digest], n: int) -> float:
    """Write each vertex, and return the slowest write's duration in seconds."""
    slowest = 0.0
    for vertex in vertices:
        start = asyncio.get_running_loop().time()
        await write(node, vertex, n)
        slowest = max(slowest, asyncio.get_running_loop().time() - start)
    return slowest


async def write(node: SimNode, vertex: Digest, n: int) -> None:
    """Update the vertex, retrying until it succeeds."""
    while True:
        try:
            await update(node, vertex, n=n)
        except KotobaError:
            await asyncio.sleep(0.05)
        else:
            return


async def lose_a_region(world: World) -> None:
    spread(world)
    watch = Watch(world)
    await settle(world)
    regions = {node.name: str(node.zone) for node in world.nodes}
    for group in world.groups[1:]:
        voters = table_of(world.nodes[0], group).voter_nodes
        assert {regions[node] for node in voters} == set(REGIONS)

    await world.nodes[0].ask(prefer_europe)
    await world.until(lambda: europe_leads(world), 10, "leaders in Europe")
    vertices = (await one_in_each_partition(world)).values()
    europe, asia, america = (machines(world, region) for region in REGIONS)
    assert 0.03 < await write_all(europe[0], vertices, n=1) < 0.06  # Asia and back

    for node in europe:
        await node.crash()
    assert await write_all(asia[0], vertices, n=2) < 2.0
    assert await read(america[0], *vertices) == [2] * len(vertices)

    await at_rest(world, watch)
    await world.until(lambda: europe_leads(world), 10, "leaders in Europe again")
    assert await read(europe[0], *vertices) == [2] * len(vertices)


async def lose_the_largest_region(world: World) -> None:
    """The region with most servers fails. Purely even placement would put whole groups there."""
    spread(world, ("europe",) * (len(world.nodes) - 2) + ("asia", "america"))
    watch = Watch(world)
    await settle(world)
    vertices = (await one_in_each_partition(world)).values()
    *europe, asia, america = world.nodes
    for node in europe:
        await node.crash()
    writing = asyncio.ensure_future(write_all(asia, vertices, n=1))
    await world.until(writing.done, 20, "every partition has a leader again")
    assert await read(america, *vertices) == [1] * len(vertices)
    await at_rest(world, watch)
