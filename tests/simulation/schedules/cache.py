"""Schedules for record cache invalidation: a vertex and its edges change after being cached."""

import asyncio
from dataclasses import replace
from typing import Final

from cluster_core.common.types import Digest, Timestamp
from cluster_core.graph.requests.operations import CreateEdge, DeleteEdge, DeleteNode
from cluster_core.scan.plan import Traverse
from cluster_core.scan.results import CountRow
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, World
from tests.simulation.schedules.steps import (
    ask,
    at_home,
    at_rest,
    execute,
    read,
    replica_of,
    set_links,
    update,
)

__all__ = ["IN_CHUNKS", "change_what_was_read", "replace_what_was_read"]

IN_CHUNKS: Final = replace(SIM_CONFIG, limits=replace(SIM_CONFIG.limits, detach_step_edges_max=1))


async def change_what_was_read(world: World) -> None:
    """Change cached data by single-partition writes, transactions and a chunked deletion.

    All earlier timestamps are read again after each step.
    """
    watch, node = Watch(world), world.nodes[0]
    vertex, hub, other, _ = (await at_home(world)).values()
    past: list[tuple[Timestamp, int, int]] = []

    async def all_see(n: int, neighbours: int) -> None:
        past.append((await _all_see(world, vertex, n, neighbours), n, neighbours))
        for moment, *then in past:
            await _all_see(world, vertex, *then, as_of=moment)

    await all_see(0, 0)
    await update(node, vertex, n=1)
    await all_see(1, 0)
    edge = await execute(node, CreateEdge("KNOWS", other, vertex))
    await all_see(1, 1)
    await execute(node, DeleteEdge(edge.digest, other))
    await all_see(1, 0)
    for ends in ((vertex, hub), (hub, vertex), (hub, other)):
        await execute(node, CreateEdge("KNOWS", *ends))
    await all_see(1, 1)
    await execute(node, DeleteNode(hub, detach=True))
    await all_see(1, 0)
    assert all(one.cluster.node.host.record_cache.hits for one in world.nodes)
    await at_rest(world, watch, History())


async def replace_what_was_read(world: World) -> None:
    """An isolated server catches up by snapshot, so it never applies the individual changes."""
    watch = Watch(world)
    node, second, away = world.nodes
    group, vertex = next(iter((await at_home(world)).items()))
    await _all_see(world, vertex, 0, 0)
    before = replica_of(away, group)
    set_links(world, away, node, second, cut=True)
    await asyncio.sleep(5)
    for turn in range(30):
        await update(node, vertex, n=1, turn=turn, filling="x" * 2_000)
    await asyncio.sleep(3)
    set_links(world, away, node, second, cut=False)
    await at_rest(world, watch, History())
    assert replica_of(away, group) is not before, "it has caught up without a snapshot"
    await _all_see(world, vertex, 1, 0)


async def _all_see(
    world: World, vertex: Digest, n: int, neighbours: int, *, as_of: Timestamp | None = None
) -> Timestamp:
    around = Traverse(start=(vertex,), direction="both", max_depth=1, return_="count")
    for node in world.nodes:
        assert await read(node, vertex, as_of=as_of) == [n], f"{node.name} tells another version"
        found = await ask(node, around, as_of=as_of)
        assert found.rows == [CountRow(count=neighbours)], f"{node.name} tells other edges"
    return found.timestamp
