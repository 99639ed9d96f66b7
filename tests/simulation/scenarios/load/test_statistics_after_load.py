"""A statement that follows a large commit is planned by the statistics of the new graph."""

from dataclasses import replace

import pytest

from cluster_core.coordinator.statements.reads import statistics
from tests.cluster_core.cypher.town import NO_CACHE, plan_of, rows_of
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.restoring import load_ring
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.slow

COUNT = 300


@pytest.fixture(autouse=True)
def lasting_samples(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(statistics, "SAMPLE_TTL_S", (3600, 3600))


async def estimate_at(server: SimNode, pattern: str = "(n:Many)") -> float:
    scan, *_ = await server.ask(lambda it: plan_of(it, f"EXPLAIN MATCH {pattern} RETURN n"))
    assert scan.estimated_rows is not None
    return scan.estimated_rows


@pytest.mark.parametrize("partitions", [1, 4])
@pytest.mark.parametrize("reader", [0, 1, 2])
def test_every_server_plans_by_a_commit_that_was_just_acknowledged(
    partitions: int, reader: int
) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        assert await estimate_at(world.nodes[reader]) == 1
        load = f"UNWIND range(1, {COUNT}) AS i CREATE (:Many {{id: i}})"
        await world.nodes[0].ask(lambda it: rows_of(it, load))
        assert await estimate_at(world.nodes[reader]) > COUNT / 3

    play(1, scenario, config=replace(SIM_CONFIG, partition_count=partitions, storage=NO_CACHE))


def test_a_bulk_load_outdates_the_samples() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        assert [await estimate_at(server, "(n)") for server in world.nodes] == [1, 1, 1]
        await load_ring(world)
        assert min([await estimate_at(server, "(n)") for server in world.nodes]) > 10

    play(1, scenario, config=replace(SIM_CONFIG, storage=NO_CACHE))


def test_a_few_writes_draw_no_new_sample() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        (server,) = world.nodes
        assert await estimate_at(server) == 1
        await server.ask(lambda it: rows_of(it, "UNWIND range(1, 20) AS i CREATE (:Many)"))
        assert await estimate_at(server) == 1

    play(1, scenario, nodes=1, config=replace(SIM_CONFIG, storage=NO_CACHE))
