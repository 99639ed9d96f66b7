"""Fault schedules for bounded staleness: an isolated server reports the age of its data.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Awaitable, Callable

from cluster_core.errors import KotobaError
from cluster_core.graph.model.entities import Vertex
from cluster_core.scan.plan import FindNodes, Get
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import CLOSED_S, ask, create, set_links, settle, update

__all__ = ["read_what_grew_old", "restart_while_cut_off"]


async def read_what_grew_old(
    world: World, mishap: Callable[[World, SimNode], Awaitable[None]]
) -> None:
    """An isolated server misses a write. It never reports less staleness than that write's age."""
    await settle(world)
    made = await create(world.nodes[0], n=0)
    await asyncio.sleep(CLOSED_S)
    lonely = world.nodes[2]
    set_links(world, lonely, *world.nodes[:2], cut=True)
    await asyncio.sleep(5)  # others lead what was led there
    await update(world.nodes[0], made.digest, n=1)
    missed_at = world.loop.time()
    await mishap(world, lonely)
    await asyncio.sleep(15)
    for query in (Get(cids=(made.digest,)), FindNodes(labels=("Thing",))):
        for bound in (1_000, 10_000, None):
            how = {"consistency": "eventual", "max_staleness_ms": bound, "timeout_ms": 500}
            try:
                found = await ask(lonely, query, **how)
            except KotobaError:
                assert bound, "what this node has is always served"
                continue
            old = [row for row in found.rows if isinstance(row, Vertex)]
            assert [row.properties["n"] for row in old] == [0]
            age_ms = (world.loop.time() - missed_at) * 1000
            assert bound is None, f"{age_ms:.0f} ms are taken for {bound}"
            staleness_ms = found.statistics.staleness_ms
            assert staleness_ms is None or staleness_ms >= age_ms, (
                f"{age_ms:.0f} ms are called {staleness_ms}"
            )


async def restart_while_cut_off(world: World) -> None:
    """A server that has been isolated since its restart cannot bound its staleness."""

    async def restart(world: World, node: SimNode) -> None:
        await node.crash()
        await asyncio.sleep(15)
        node.start()

    await read_what_grew_old(world, restart)
