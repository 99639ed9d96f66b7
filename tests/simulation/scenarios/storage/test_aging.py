"""Deleted entries count towards no limit, and statements soon stop reading them."""

import asyncio
from dataclasses import replace
from unittest.mock import Mock

import pytest

from cluster_core.graph.model.records import VERTEX
from cluster_core.replication import mvcc_gc
from cluster_core.storage.dead_spans import SkippingScan
from cluster_core.storage.memory import MemoryEngine
from tests.simulation.harness.world import SIM_CONFIG, World, play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.slow

STATEMENTS = {
    "MATCH (j:Job) WHERE j.at >= 0 WITH j ORDER BY j.at DESC LIMIT 1 SET j.n = 1 RETURN j.at": 500,
    "MATCH (j:Job) WHERE j.at >= 0 WITH j ORDER BY j.at LIMIT 1 SET j.n = 2 RETURN j.at": 500,
    "MATCH (j:Job) SET j.n = 3 RETURN count(j)": 1,
    "MATCH (n) SET n.n = 4 RETURN count(n)": 2,
    "MATCH (h:Hub)-[r:HAS]->(j) DELETE r CREATE (h)-[:HAS]->(j) RETURN j.at": 500,
}


async def run(world: World, statement: str) -> list[list[object]]:
    result = await world.nodes[0].ask(lambda cluster: cluster.execute_cypher(statement))
    return list(map(list, result.rows))


async def churn(world: World, jobs: int) -> None:
    await settle(world)
    await run(world, "CREATE INDEX FOR (j:Job) ON (j.at)")
    await run(world, "CREATE (:Hub)-[:HAS]->(:Job {at: 500, stays: true})")
    await asyncio.sleep(2)
    for at in range(0, jobs, 100):
        each = f"MATCH (h:Hub) UNWIND range({at}, {at + 99}) AS i"
        await run(world, f"{each} CREATE (h)-[:HAS]->(:Job {{at: i}})")
        await run(world, "MATCH (j:Job) WHERE j.stays IS NULL DETACH DELETE j")


def test_statements_pass_deleted_entries_once(monkeypatch: pytest.MonkeyPatch) -> None:
    fetch, read = SkippingScan.fetch, []

    def counting(scan: SkippingScan) -> list[tuple[bytes, bytes]]:
        read.extend(pairs := fetch(scan))
        return pairs

    async def scenario(world: World) -> None:
        await churn(world, 1_000)
        await asyncio.sleep(2)
        for statement, expected in STATEMENTS.items():
            for _ in range(3):
                read.clear()
                assert await run(world, statement) == [[expected]]
            assert len(read) < 60, statement
        sampler = world.nodes[0].database._sampler
        sampler._known.clear()
        assert (await sampler.of(VERTEX, "Job")).count == 1

    monkeypatch.setattr(SkippingScan, "fetch", counting)
    limits = replace(SIM_CONFIG.limits, query_scanned_max=800)
    play(1, scenario, nodes=1, config=replace(SIM_CONFIG, limits=limits))


def test_the_store_is_flushed_after_large_collections(monkeypatch: pytest.MonkeyPatch) -> None:
    flush = Mock()

    async def scenario(world: World) -> None:
        await churn(world, 100)
        assert not flush.called
        await asyncio.sleep(10)
        assert flush.call_count == 1

    monkeypatch.setattr(mvcc_gc, "FLUSH_PAIRS", 1_000)
    monkeypatch.setattr(MemoryEngine, "request_flush", flush)
    replication = replace(SIM_CONFIG.replication, history_retention_ms=5_000)
    play(1, scenario, nodes=1, config=replace(SIM_CONFIG, replication=replication))
