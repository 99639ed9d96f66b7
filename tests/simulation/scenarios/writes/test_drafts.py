"""Tests that a write interrupted by an internal error leaves no partial state."""

import asyncio
from typing import Any

import pytest

from cluster_core.common.types import group_of, partition_of
from cluster_core.replication.evaluation import Draft
from tests.simulation.harness.world import World, simulate
from tests.simulation.schedules.steps import at_home, leading, read, update

pytestmark = pytest.mark.simulation


def test_writes_of_a_failed_evaluation_are_never_visible(monkeypatch: pytest.MonkeyPatch) -> None:
    class Bug(Exception):
        pass

    async def scenario(world: World) -> None:
        vertex = next(iter((await at_home(world)).values()))
        group = group_of(partition_of(vertex, world.config.partition_count))
        leader, _ = leading(world, group)

        def fail(*_: Any) -> None:
            raise Bug

        with monkeypatch.context() as patch:
            patch.setattr(Draft, "change", fail)
            with pytest.raises(Bug):
                await update(leader, vertex, n=1, m=1)
        assert await read(leader, vertex) == [0]
        async with asyncio.timeout(5):
            await update(leader, vertex, n=2)
        assert await read(leader, vertex) == [2]

    world = simulate(1, scenario)
    assert all("half-way" in failure for failure in world.failures), world.failures
