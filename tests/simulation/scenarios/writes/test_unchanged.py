"""Tests that a no-op write keeps its idempotency record as long as any other write."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.graph.requests.operations import UpdateNode
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules.steps import at_home, execute, read, update

pytestmark = pytest.mark.simulation


@pytest.mark.slow
def test_a_retried_no_op_update_does_not_undo_a_later_write() -> None:
    async def scenario(world: World) -> None:
        vertex, *_ = (await at_home(world)).values()
        node, unchanged = world.nodes[0], UpdateNode(vertex, {"n": 0})
        await asyncio.sleep(5)
        first = await execute(node, unchanged, idempotency_key="key")
        await update(node, vertex, n=2)
        await asyncio.sleep(3)
        assert await execute(node, unchanged, idempotency_key="key") == first
        assert await read(node, vertex) == [2]

    replication = replace(SIM_CONFIG.replication, dedupe_retention_ms=5_000, sweep_interval_ms=20)
    play(0, scenario, config=replace(SIM_CONFIG, replication=replication))
