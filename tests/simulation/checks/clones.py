"""Invariant: a clone is exactly one snapshot of its source, and pins history only while it runs."""

import asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.status import RestoreStatus
from tests.simulation.checks.database_contents import Graph, graph_of
from tests.simulation.harness.world import World

__all__ = ["require_snapshot", "require_unpinned"]


async def require_snapshot(
    world: World, name: str, outcome: RestoreStatus | None, snapshot: Graph
) -> None:
    assert outcome is not None, "the clone is gone"
    assert outcome.state == "done", f"the clone does not open: {outcome.problem}"
    await asyncio.sleep(0.5)  # until every server has applied that
    for node in world.nodes:
        assert await graph_of(node, name) == snapshot, "the clone is not the snapshot"


async def require_unpinned(world: World) -> None:
    await asyncio.sleep(1)
    pins = await world.nodes[0].ask(KotobaCluster.pins)
    assert not pins, f"a pin outlives its clone: {pins}"
