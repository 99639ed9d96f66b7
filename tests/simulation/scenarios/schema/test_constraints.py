"""Tests of constraints under targeted schedules, on a promoted standby and after a restore."""

import asyncio

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import ConstraintViolated, InvalidRequest
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import World, play
from tests.simulation.schedules import constraints, restoring, standby
from tests.simulation.schedules.constraints import CONSTRAINTS, EXISTS, cypher
from tests.simulation.schedules.steps import at_rest, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

GRAPH = """
    CREATE (p:Part {n: 1}), (b:Bin {row: 1, slot: 1}), (b)-[:HOLDS {n: 1}]->(p)
    WITH p UNWIND range(1, 5) AS k CREATE (p)-[:FITS {k: k}]->(:Part {n: k})
"""
VIOLATIONS = (
    "CREATE (:Part)",
    "CREATE (:Part {n: 'one'})",
    "CREATE (:Bin {row: 2})",
    "CREATE ()-[:HOLDS]->()",
    "CREATE ()-[:FITS {k: 2}]->()",
)
SHOWN = "SHOW CONSTRAINTS YIELD name, type, labelsOrTypes, properties, propertyType"


@pytest.mark.parametrize("name", constraints.__all__)
def test_no_entity_violates_a_ready_constraint(name: str) -> None:
    play(1, getattr(constraints, name))


async def constrain(world: World) -> None:
    for statement in (GRAPH, *CONSTRAINTS, "MATCH (p:Part {n: 5}) DETACH DELETE p"):
        await cypher(world.nodes[0], statement)


async def require_enforced(world: World, original: World) -> None:
    assert await cypher(world.nodes[0], SHOWN) == await cypher(original.nodes[0], SHOWN)
    for statement in VIOLATIONS:
        with pytest.raises(ConstraintViolated):
            await cypher(world.nodes[0], statement)
    await cypher(world.nodes[0], "CREATE ()-[:FITS {k: 5}]->()")


async def back_up(world: World) -> None:
    await asyncio.sleep(1)
    await world.nodes[0].ask(lambda cluster: cluster.back_up(world.target.url))
    await asyncio.sleep(5)


async def empty_twin(world: World) -> World:
    other = Pair(world).second
    other.target = world.target
    await settle(other)
    return other


def test_constraints_survive_a_restart_and_a_restore() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await constrain(world)
        await back_up(world)
        await world.nodes[0].crash()
        await settle(world)
        await require_enforced(world, world)
        other = await empty_twin(world)
        watch = Watch(other, beside=True)
        await restoring.begin(other.nodes[0])
        await restoring.come_to(other, "done")
        await require_enforced(other, world)
        await at_rest(other, watch, History())

    play(1, scenario, nodes=1)


def test_a_constraint_that_restored_data_violates_is_conflicted_until_it_is_corrected() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await cypher(world.nodes[0], "CREATE (:Part)")
        await back_up(world)
        other = await empty_twin(world)
        node = other.nodes[0]
        await cypher(node, EXISTS)
        await restoring.begin(node)
        await restoring.come_to(other, "done")
        await asyncio.sleep(1)
        (status,) = await node.ask(KotobaCluster.indexes)
        assert status.state == "conflicted"
        assert "must have the property `n`" in (status.violation or "")
        await cypher(node, "MATCH (p:Part) SET p.n = 1")
        await asyncio.sleep(2)
        assert [one.state for one in await node.ask(KotobaCluster.indexes)] == ["ready"]

    play(1, scenario, nodes=1)


@pytest.mark.parametrize(("saved", "existing"), [("KEY", "UNIQUE"), (":: INTEGER", ":: STRING")])
def test_a_restore_that_would_lose_a_constraint_is_refused(saved: str, existing: str) -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await cypher(world.nodes[0], f"CREATE CONSTRAINT FOR (p:Part) REQUIRE p.n IS {saved}")
        await back_up(world)
        other = (await empty_twin(world)).nodes[0]
        await cypher(other, f"CREATE CONSTRAINT FOR (p:Part) REQUIRE p.n IS {existing}")
        with pytest.raises(InvalidRequest, match=r"a different constraint on Part\.n"):
            await restoring.begin(other)

    play(1, scenario, nodes=1)


def test_a_bulk_load_is_refused_under_a_constraint_that_it_cannot_enforce() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        await cypher(world.nodes[0], EXISTS)
        with pytest.raises(InvalidRequest, match="create the other constraints after the load"):
            await restoring._begin_load(world, "first")

    play(1, scenario, nodes=1)


def test_a_promoted_standby_enforces_the_constraints_of_its_primary() -> None:
    async def scenario(world: World) -> None:
        pair = Pair(world)
        await standby.Run.following(pair)
        await constrain(world)
        await standby.caught_up(world, pair.second)
        await cypher(world.nodes[0], "MATCH ()-[f:FITS]->() SET f.k = 5 - f.k")
        await standby.caught_up(world, pair.second)
        watch = Watch(pair.second, beside=True)
        await standby.insist(pair.second, KotobaCluster.promote)
        await standby.come_to(pair.second, "promoted")
        await require_enforced(pair.second, world)
        await at_rest(pair.second, watch, History())

    play(1, scenario, nodes=1)
