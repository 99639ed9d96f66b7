"""Tests of the graph catalog on several servers: copies, crashes, partitions and drops."""

import asyncio

import pytest

from cluster_core.coordinator.derived import named_graphs
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.procedures.algo import jobs
from cluster_core.errors import Unavailable
from tests.simulation.harness.loop import run_at_once
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS, set_links, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

PROJECT = "UNWIND range(1, 40) AS i RETURN gds.graph.project('g', 0, i).nodeCount"
MUTATE = "CALL gds.degree.mutate('g', {mutateProperty: $name}) YIELD nodePropertiesWritten"
TOTAL = """CALL gds.graph.nodeProperties.stream('g', $names) YIELD propertyValue
    RETURN sum(propertyValue)"""


@pytest.fixture(autouse=True)
def without_threads(monkeypatch):
    monkeypatch.setattr(jobs, "run_steps", run_at_once)


async def rows(node, statement, database="neo4j", **parameters):
    result = await node.ask(lambda c: c.database(database).execute_cypher(statement, parameters))
    return result.rows


def held(world):
    return [node.founded.memory.used_bytes["named_graphs"] for node in world.nodes]


async def restart(world, *nodes):
    for node in nodes:
        await node.crash()
    for node in nodes:
        node.start()
    await settle(world, 3)


def test_a_graph_outlives_its_server_and_is_lost_with_its_last_copy(monkeypatch):
    monkeypatch.setattr(named_graphs, "CHUNK_BYTES", 100)

    async def scenario(world):
        await settle(world, 1)
        first, second, third = world.nodes
        assert await rows(first, PROJECT) == [[41]]
        await asyncio.gather(*(rows(node, MUTATE, name=node.name) for node in world.nodes))
        names = [node.name for node in world.nodes]
        await first.crash()
        await asyncio.sleep(5)
        assert await rows(second, TOTAL, names=names) == [[120]]
        await rows(third, MUTATE, name="later")
        first.start()
        await settle(world, 3)
        assert await rows(first, TOTAL, names=[*names, "later"]) == [[160]]
        await restart(world, second, third)
        assert await rows(third, TOTAL, names=["later"]) == [[40]]
        await restart(world, *world.nodes)
        with pytest.raises(ProcedureCallFailed, match="does not exist"):
            await rows(second, TOTAL, names=names)
        assert await rows(third, PROJECT) == [[41]]

    play(1, scenario, config=TWO_PARTITIONS)


def test_a_graph_whose_holder_is_down_is_unavailable_but_can_be_dropped(monkeypatch):
    monkeypatch.setattr(named_graphs, "PEER_COPIES", 0)

    async def scenario(world):
        await settle(world, 1)
        first, second, _ = world.nodes
        await rows(first, PROJECT)
        await first.crash()
        await asyncio.sleep(5)
        with pytest.raises(Unavailable, match="no reachable server holds the graph `g`"):
            await rows(second, MUTATE, name="d")
        assert len(await rows(second, "CALL gds.graph.drop('g')")) == 1
        assert await rows(second, PROJECT) == [[41]]

    play(2, scenario, config=TWO_PARTITIONS)


def test_a_drop_frees_every_copy_even_on_a_server_that_missed_it():
    async def scenario(world):
        await settle(world, 1)
        first, second, third = world.nodes
        await rows(first, PROJECT)
        assert min(held(world)) > 0
        set_links(world, third, first, second, cut=True)
        await asyncio.sleep(5)
        await rows(second, "CALL gds.graph.drop('g')")
        assert [size > 0 for size in held(world)] == [False, False, True]
        set_links(world, third, first, second, cut=False)
        await asyncio.sleep(2 * named_graphs.SWEEP_INTERVAL_S)
        assert held(world) == [0, 0, 0]

        await first.ask(lambda cluster: cluster.create_database("shop"))
        await rows(first, PROJECT, "shop")
        assert min(held(world)) > 0
        await first.ask(lambda cluster: cluster.drop_database("shop"))
        await first.ask(lambda cluster: cluster.create_database("shop"))
        await settle(world, 1)
        assert (await rows(third, "CALL gds.graph.list()", "shop"), held(world)) == ([], [0, 0, 0])

    play(3, scenario, config=TWO_PARTITIONS)
