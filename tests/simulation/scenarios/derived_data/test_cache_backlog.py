"""Tests of who waits for the column cache beside and after a large transaction."""

import asyncio

import pytest

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.coordinator.derived import backlog, column_cache, version_source
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.coordinator.statements.execution import store
from cluster_core.coordinator.statements.execution.store import cache_access
from tests.simulation.harness.world import play
from tests.simulation.schedules.column_cache import cached, stored_or_cached
from tests.simulation.schedules.footprints import start, unresolved
from tests.simulation.schedules.steps import IDLE

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

BATCH = "UNWIND range(1, 40) AS n CREATE (:Post)"
HOP = "MATCH (:A)-[:T]->(b) RETURN b.n"


@pytest.fixture(autouse=True)
def _scaled_down(monkeypatch):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", 0)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 0.2)
    monkeypatch.setattr(backlog, "CHANGE_S", 0.002)


async def warm(world):
    await start(world)
    assert await cached(world.nodes[1], HOP) == [4]
    return world.nodes[1]


def test_a_cheap_statement_does_not_wait_behind_a_large_transaction():
    async def scenario(world):
        node = await warm(world)
        async with unresolved(world, BATCH):
            began = world.loop.time()
            assert await stored_or_cached(node, HOP) == [4]
            assert world.loop.time() - began < cache_access.PATIENCE_S_MIN / 4
        await asyncio.sleep(2 * column_cache.RETRY_S)
        await stored_or_cached(node, "CREATE (:Post)")
        assert await cached(node, "MATCH (p:Post) RETURN count(*)") == [41]

    play(0, scenario, config=IDLE)


@pytest.mark.parametrize("is_recent", [True, False])
def test_only_a_recently_read_cache_advances_during_a_burst_of_writes(is_recent):
    async def scenario(world):
        node = await warm(world)
        cache = node.cluster.node.default.statements.columns
        await asyncio.sleep(0 if is_recent else column_cache.RECENT_S)
        written = []
        for _ in range(5):
            written.append(await node.ask(lambda cluster: cluster.execute_cypher(BATCH)))
            await asyncio.sleep(0.4)
        assert (cache.latest.watermark >= written[0].timestamp) == is_recent
        await asyncio.sleep(2 * backlog.BURST_GAP_S)
        assert cache.latest.watermark >= written[-1].timestamp

    play(0, scenario, config=IDLE)


@pytest.mark.parametrize(("last_build_s", "builds"), [(0, 2), (60, 1)])
def test_a_cache_that_a_burst_outran_is_rebuilt_unasked_unless_that_costs_far_more(
    last_build_s, builds
):
    async def scenario(world):
        node = await warm(world)
        node.cluster.node.default.statements.columns.built_s = last_build_s
        await asyncio.sleep(column_cache.RECENT_S)
        await stored_or_cached(node, "UNWIND range(1, 300) AS n CREATE (:Post)")
        await asyncio.sleep(4)
        assert node.cluster.node.column_metrics.builds == builds
        assert await cached(node, "MATCH (p:Post) RETURN count(*)") == [300]

    play(0, scenario, config=IDLE)


@pytest.mark.parametrize(
    ("page_s", "page_versions", "misses", "waited_s_max"),
    [(0.06, 8, 0, 0.8), (0.06, 1, 1, 0.9), (0.5, 100, 1, 0.2)],
    ids=["progresses", "too long", "stuck"],
)
def test_a_costly_statement_waits_while_the_advance_progresses(
    monkeypatch, page_s, page_versions, misses, waited_s_max
):
    read_page, columns = VersionSource._page, store.SnapshotStore.columns

    async def slowly(self, request):
        await asyncio.sleep(page_s)
        return await read_page(self, request)

    async def costly(self, cost, *rest):
        return await columns(self, 0.1 / cache_access.COST_S, *rest)

    async def scenario(world):
        node = await warm(world)
        monkeypatch.setattr(VersionSource, "_page", slowly)
        monkeypatch.setattr(version_source, "PAGE_VERSIONS", page_versions)
        monkeypatch.setattr(store.SnapshotStore, "columns", costly)
        await stored_or_cached(node, BATCH)
        began = world.loop.time()
        assert await stored_or_cached(node, HOP) == [4]
        assert 0.1 < world.loop.time() - began < waited_s_max
        assert node.cluster.node.column_metrics.misses == misses

    play(0, scenario, config=IDLE)


def test_an_advance_ends_although_a_full_page_would_time_out(monkeypatch):
    class SlowDisk(TimeSlice):
        async def spend(self, work):
            await asyncio.sleep(0.02 * IDLE.limits.timeout_ms / 1000)

    async def scenario(world):
        node = await warm(world)
        cache = node.cluster.node.default.statements.columns
        monkeypatch.setattr(version_source, "TimeSlice", SlowDisk)
        statement = "UNWIND range(1, 80) AS n CREATE (:Post)"
        written = await node.ask(lambda cluster: cluster.execute_cypher(statement))
        await world.until(lambda: cache.latest.watermark >= written.timestamp, 30, "it advances")
        assert node.cluster.node.column_metrics.builds == 1

    play(0, scenario, config=IDLE)
