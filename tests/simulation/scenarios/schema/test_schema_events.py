"""Tests that events drive a change of a constraint, and that polls make up for lost ones."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.catalog.schema import index_backfill, index_progress, indexes
from cluster_core.catalog.schema.index_progress import IndexProgress
from cluster_core.coordinator.statements.execution.services import schema
from cluster_core.errors import KotobaError
from cluster_core.server import upkeep
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import IDLE, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

CONFIG = replace(IDLE, partition_count=4)
RARE_POLL_S = 4.0


async def change_constraints(world, database):
    """Create and drop constraints through each server. Each takes under a virtual second."""

    async def run(node, statement):
        began = world.loop.time()
        await node.ask(lambda cluster: cluster.database(database).execute_cypher(statement))
        assert world.loop.time() - began < 1, statement

    await settle(world, 1)
    await world.nodes[0].ask(lambda cluster: cluster.create_database("shop"))
    await asyncio.sleep(2 * RARE_POLL_S)
    await run(world.nodes[0], "UNWIND range(1, 40) AS n CREATE (:Doc {n: n})")
    for node in world.nodes:
        for label, rule in (("Unused", "UNIQUE"), ("Doc", "UNIQUE"), ("Doc", "NOT NULL")):
            violation = f"CREATE (:{label} {{n: 0}}), (:{label} {{n: 0}}), (:{label})"
            await run(node, f"CREATE CONSTRAINT rule FOR (d:{label}) REQUIRE d.n IS {rule}")
            with pytest.raises(KotobaError, match=r"unique key|must have"):
                await run(node, violation)
            await run(node, "DROP CONSTRAINT rule")
            await run(node, violation)
            await run(node, f"MATCH (d:{label}) WHERE coalesce(d.n, 0) = 0 DELETE d")


@pytest.mark.parametrize(("servers", "database"), [(1, "neo4j"), (3, "neo4j"), (4, "shop")])
def test_a_change_of_a_constraint_waits_for_no_poll(servers, database, monkeypatch):
    monkeypatch.setattr(upkeep, "LOOK_EVERY_S", RARE_POLL_S)
    monkeypatch.setattr(index_backfill, "LOOK_EVERY_S", RARE_POLL_S)
    monkeypatch.setattr(indexes, "ADVANCE_EVERY_S", RARE_POLL_S)
    monkeypatch.setattr(index_progress, "LIFT_POLL_S", RARE_POLL_S)
    monkeypatch.setattr(schema, "POLL_INTERVAL_S", RARE_POLL_S)
    play(0, lambda world: change_constraints(world, database), nodes=servers, config=CONFIG)


def test_a_change_of_a_constraint_ends_without_announcements(monkeypatch):
    monkeypatch.setattr(IndexProgress, "announce", lambda _: None)
    play(0, lambda world: change_constraints(world, "neo4j"), nodes=3, config=CONFIG)
