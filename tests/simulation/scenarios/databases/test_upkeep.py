"""Tests that `neo4j` and other databases have one life cycle, and that idling costs no reader."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.catalog.schema import index_backfill
from cluster_core.coordinator.derived import backlog, cache_upkeep, version_source
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.replication import router
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.world import play
from tests.simulation.schedules.search import play_searched
from tests.simulation.schedules.steps import IDLE, held, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

both_databases = pytest.mark.parametrize("name", ["neo4j", "shop"])

CONFIG = replace(IDLE, partition_count=1)
DOCS = "UNWIND range(1, 40) AS n CREATE (:Doc {n: n, v: [1.0, n]})"
SUM = "MATCH (d:Doc) RETURN sum(d.n)"
INDEX = "CREATE VECTOR INDEX near FOR (d:Doc) ON d.v"
SEARCH = "CALL db.index.vector.queryNodes('near', 100, [1, 1]) YIELD node RETURN count(node)"


async def opened(world, name):
    """Return the only server, a database of it with some nodes, and a runner of statements."""

    async def rows(statement):
        return (await node.ask(lambda c: c.database(name).execute_cypher(statement))).rows

    await settle(world, 1)
    (node,) = world.nodes
    await node.ask(lambda c: c.create_database("shop"))
    await rows(DOCS)
    server = node.founded
    return server, server.databases.opened[server.database_catalog.find(name).id], rows


@both_databases
def test_catalog_tasks_run_only_during_a_change_and_always_have_metrics(name):
    async def scenario(world):
        server, database, rows = await opened(world, name)
        names = {task.name for task in server.supervisor.statuses()}
        assert names > {"index table", "index starter", "index builder", "restore"}
        assert "search indexes" in names
        began = world.loop.time()
        await rows("CREATE CONSTRAINT FOR (d:Doc) REQUIRE d.n IS UNIQUE")
        assert world.loop.time() - began < 2.5 * index_backfill.LOOK_EVERY_S
        await asyncio.sleep(0.2)
        assert database._tasks.keys() == {"change feed", "column cache"}

    play(0, scenario, nodes=1, config=CONFIG)


@pytest.mark.parametrize(
    ("name", "idle_s"),
    [("neo4j", 80), ("shop", 80), pytest.param("neo4j", 3_700, marks=pytest.mark.full)],
)
def test_the_first_statement_and_search_after_idling_read_no_file_and_no_version(name, idle_s):
    async def scenario(world):
        server, _, rows = await opened(world, name)
        columns, searches = server.column_metrics, server.search_metrics
        for statement in INDEX, SUM, SEARCH:
            await rows(statement)
        await asyncio.sleep(1)
        hits, work = columns.hits, (columns.builds, columns.read_bytes, searches.builds)
        await asyncio.sleep(idle_s)
        with held(VersionSource, "_read") as reads:
            assert (await rows(SUM), await rows(SEARCH), reads) == ([[820]], [[40]], [])
        assert (columns.builds, columns.read_bytes, searches.builds) == work
        assert columns.hits > hits

    hourly = replace(CONFIG.replication, consistency_check_interval_ms=3_600_000)
    with eager_cache(patience_s=30):
        play_searched(scenario, 0, nodes=1, config=replace(CONFIG, replication=hourly))


@both_databases
def test_a_graph_that_a_burst_of_writes_made_large_is_cached_unasked(name, monkeypatch):
    monkeypatch.setattr(version_source, "LARGE_GRAPH_VERSIONS", 60)
    monkeypatch.setattr(backlog, "CHANGE_S", 0.002)

    async def scenario(world):
        server, _, rows = await opened(world, name)
        await asyncio.sleep(5)
        assert server.column_metrics.builds == 0
        await rows(DOCS)
        await asyncio.sleep(3)
        assert server.column_metrics.builds == 1

    play(0, scenario, nodes=1, config=CONFIG)


@both_databases
def test_a_database_stays_warm_only_while_it_has_its_share_of_the_partitions(name, monkeypatch):
    monkeypatch.setattr(router, "WARM_DATABASES_MAX", 3)
    monkeypatch.setattr(cache_upkeep, "IDLE_S", 1)

    async def scenario(world):
        _, database, rows = await opened(world, name)
        await rows(SUM)
        await world.nodes[0].ask(lambda c: c.create_database("blog"))
        await asyncio.sleep(10)
        assert database._tasks.keys() == {"change feed"}
        await world.nodes[0].ask(lambda c: c.drop_database("blog"))
        await asyncio.sleep(3)
        assert database._tasks.keys() == {"change feed", "column cache"}

    with eager_cache(patience_s=30):
        play(0, scenario, nodes=1, config=CONFIG)
