"""Tests that derived data costs what its job does, and that its builds survive errors."""

import asyncio
import logging
import re
from contextlib import nullcontext
from dataclasses import replace

import pytest

from cluster_core.columns.lifecycle import builder
from cluster_core.common.config import LimitConfig
from cluster_core.coordinator.derived import cache_builds, version_source
from cluster_core.coordinator.derived.version_source import VersionSource
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads.snapshot_reader import _StatementGather
from cluster_core.errors import NoLeader, OutcomeUnknown, TooLarge, Unavailable
from cluster_core.graph.requests.operations import DeleteNode
from cluster_core.scan.plan import FindNodes
from cluster_core.txn.detach import EdgeDeletion
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.simulation.clients.search import INDEXES
from tests.simulation.harness.world import play
from tests.simulation.schedules import search
from tests.simulation.schedules.column_cache import cached, play_cached, stored_or_cached
from tests.simulation.schedules.search import cypher, play_searched, searched
from tests.simulation.schedules.steps import AT_HOME_S, IDLE, execute, held, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

HUBS = replace(
    IDLE, limits=replace(IDLE.limits, transaction_detach_edges_max=2, detach_step_edges_max=2)
)
WITHOUT_CACHE = replace(IDLE.storage, column_cache_bytes_max=0)
PROGRESS = r"\d+ % done, about \d+ (s|min) left"
NESTED_SCAN = "CALL apoc.cypher.run('MATCH (a) RETURN sum(a.n) AS n', {}) YIELD value"
EDGES = "MATCH ()-[e]->() RETURN e.n"


@pytest.fixture
def records_read(monkeypatch):
    read, records = VersionSource._read, []

    async def counted(self, request):
        page = await read(self, request)
        records.extend(page.records)
        return page

    monkeypatch.setattr(VersionSource, "_read", counted)
    return records


def test_a_search_index_reads_only_its_labels(records_read):
    others = "UNWIND range(1, 40) AS x CREATE (:Other {text: 'a'})-[:Doc {text: 'a'}]->()"
    find = "CALL db.index.fulltext.queryNodes('two', 'a') YIELD node RETURN node.n"

    async def scenario(world):
        await settle(world, AT_HOME_S)
        (node,) = world.nodes
        await cypher(node, others)
        await cypher(
            node, "CREATE (:Doc {n: 1}), (:Doc:Note {n: 2}), (:Note {n: 3}), (:Doc {n: 4})"
        )
        await cypher(node, "MATCH (v:Doc|Note) SET v.text = 'a'")
        await cypher(node, "MATCH (v:Doc {n: 4}) REMOVE v:Doc")
        await cypher(node, "CREATE FULLTEXT INDEX two FOR (v:Doc|Note) ON EACH [v.text]")
        assert (await stored_or_cached(node, find), len(records_read)) == ([1, 2, 3], 3)
        await cypher(node, others)
        await cypher(node, "MATCH (v:Doc) REMOVE v:Doc")
        assert (await stored_or_cached(node, find), len(records_read)) == ([2, 3], 5)

    play_searched(scenario, 0, nodes=1, config=replace(IDLE, storage=WITHOUT_CACHE))


def test_a_page_is_short_even_if_it_has_nothing_to_send(monkeypatch):
    pages, read = [], VersionSource._read

    async def recorded(self, request):
        pages.append(await read(self, request))
        return pages[-1]

    async def scenario(world):
        await settle(world, AT_HOME_S)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 100) AS x CREATE (:Doc)")
        await cypher(node, "MATCH (v:Doc) REMOVE v:Doc")
        monkeypatch.setattr(VersionSource, "_read", recorded)
        await cypher(node, INDEXES["near"])
        assert (await searched(node), len(pages) > 3) == ([], True)
        pages.clear()
        await cypher(node, "MATCH (v) SET v.n = 1")
        assert (await searched(node), len(pages) > 3) == ([], True)

    play_searched(scenario, 0, nodes=1, config=replace(IDLE, storage=WITHOUT_CACHE))


@pytest.mark.parametrize("spokes", [6, 60], ids=["advanced", "beyond the tail"])
@pytest.mark.parametrize("nodes", [1, 5])
def test_the_cache_serves_while_the_edges_of_a_hub_are_deleted(nodes, spokes):
    async def scenario(world):
        await settle(world, AT_HOME_S)
        node = world.nodes[0]
        star = f"UNWIND range(1, {spokes}) AS i CREATE (h)<-[:T {{n: 1}}]-()"
        await cypher(node, f"CREATE ()-[:T {{n: 0}}]->(), (h:Hub) WITH h {star}")
        assert await cached(node, EDGES) == [0] + [1] * spokes
        with held(EdgeDeletion, "delete_edges") as calls:
            deletion = asyncio.ensure_future(cypher(node, "MATCH (h:Hub) DETACH DELETE h"))
            await world.until(lambda: bool(calls), 5, "the commit")
            assert await cached(node, EDGES) == [0]
            assert not node.cluster.node.default.statements.columns.latest.omits_edges
        await deletion
        assert await cached(node, EDGES) == [0]
        assert node.cluster.node.column_metrics.builds == (1 if spokes == 6 else 2)

    play_cached(scenario, 0, nodes=nodes, config=HUBS)


@pytest.mark.parametrize("statement", [True, False], ids=["Cypher", "JSON"])
def test_a_scan_of_the_store_waits_only_for_a_hub_with_its_type(statement):
    async def scenario(world):
        await settle(world, AT_HOME_S)
        node = world.nodes[0]
        star = "UNWIND range(1, 6) AS i CREATE (h)<-[:T]-()"
        await cypher(node, f"CREATE (:A)-[:U]->(), (h:Hub) WITH h {star}")
        (hub,) = (await node.ask(lambda it: it.execute_query(FindNodes(labels=("Hub",))))).rows
        with held(EdgeDeletion, "delete_edges"), held(TwoPhaseCommit, "_commit") as commits:
            deletion = asyncio.ensure_future(
                cypher(node, "MATCH (h:Hub) DETACH DELETE h")
                if statement
                else execute(node, DeleteNode(hub.digest, detach=True))
            )
            await world.until(lambda: bool(commits), 5, "the prepare")
            counts = [
                asyncio.ensure_future(stored_or_cached(node, f"MATCH {pattern} RETURN count(*)"))
                for pattern in ("(:Hub)", "()-[:U]->()", "()-[:T]->()", "()-->()")
            ]
            await asyncio.sleep(0.1)
            commits[0].set()
            await asyncio.sleep(0.3)
            assert [it.done() for it in counts] == [True, True, False, False]
        await deletion
        assert await asyncio.gather(*counts) in ([[0], [1], [0], [1]], [[1], [1], [6], [7]])

    play(0, scenario, config=replace(HUBS, storage=WITHOUT_CACHE))


def failing_pages(monkeypatch, error, every):
    """Make pages slow, and every so many fail. Return the list of requests."""
    page, requests = VersionSource._page, []

    async def flaky(self, request):
        requests.append(request)
        await asyncio.sleep(version_source.RESUMED_S_MIN / 2)
        if len(requests) % every == 0:
            raise error("injected")
        return await page(self, request)

    monkeypatch.setattr(VersionSource, "_page", flaky)
    return requests


@pytest.mark.parametrize(("nodes", "error"), [(1, OutcomeUnknown), (5, NoLeader)])
def test_a_build_of_the_cache_resumes_after_errors(monkeypatch, caplog, nodes, error):
    monkeypatch.setattr(cache_builds, "REPORT_S", 2)
    caplog.set_level(logging.INFO, "kotoba.columns")

    async def scenario(world):
        await settle(world, AT_HOME_S)
        node = world.nodes[0]
        await cypher(node, "UNWIND range(1, 40) AS n CREATE ({n: n})")
        requests = failing_pages(monkeypatch, error, 4)
        await stored_or_cached(node)
        await world.until(lambda: bool(node.cluster.node.column_metrics.builds), 30, "the build")
        assert len(requests) > 8
        assert len({request.point.timestamp for request in requests}) == 1
        monkeypatch.undo()
        assert await cached(node) == list(range(1, 41))

    play_cached(scenario, 0, nodes=nodes)
    assert re.search(PROGRESS, caplog.text)


def slow_builds(monkeypatch, page_s):
    monkeypatch.setattr(version_source, "PAGE_VERSIONS", 1)
    monkeypatch.setattr(version_source, "PAGE_BYTES", 300)
    page = VersionSource._page

    async def slowly(self, request):
        if request.since is None:
            await asyncio.sleep(page_s)
        return await page(self, request)

    monkeypatch.setattr(VersionSource, "_page", slowly)


@pytest.mark.parametrize(("page_s", "is_answered"), [(1, True), (4, False)])
def test_a_scan_beyond_its_limit_waits_for_a_build_that_ends_in_time(
    monkeypatch, page_s, is_answered
):
    monkeypatch.setattr(cache_access, "REFUSED_COST_MIN", 0)

    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 100) AS n CREATE ({n: n})")
        slow_builds(monkeypatch, page_s)
        began = world.loop.time()
        with nullcontext() if is_answered else pytest.raises(Unavailable, match=PROGRESS):
            assert await stored_or_cached(node, timeout_ms=40_000) == list(range(1, 101))
        assert (world.loop.time() - began > 20) == is_answered

    limits = LimitConfig(query_scanned_max=50)
    play(0, scenario, nodes=1, config=replace(IDLE, partition_count=1, limits=limits))


def test_a_scan_beyond_its_limit_is_not_retryable_without_a_cache():
    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 100) AS n CREATE ({n: n})")
        with pytest.raises(TooLarge, match="query_scanned_max"):
            await stored_or_cached(node)

    limits = LimitConfig(query_scanned_max=50)
    play(0, scenario, nodes=1, config=replace(IDLE, storage=WITHOUT_CACHE, limits=limits))


def play_beside_a_build(monkeypatch, check):
    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 2000) AS n CREATE ({n: n})")
        slow_builds(monkeypatch, 4)
        await check(node)

    limits = LimitConfig(query_scanned_max=1_000)
    play(0, scenario, nodes=1, config=replace(IDLE, partition_count=1, limits=limits))


@pytest.mark.full
def test_a_batch_beyond_the_scan_limit_is_skipped_during_a_build(monkeypatch):
    async def check(node):
        result = await cypher(
            node,
            f"CALL () {{ {NESTED_SCAN} CREATE (:Sum) }} IN TRANSACTIONS ON ERROR CONTINUE "
            "REPORT STATUS AS status RETURN status.errorMessage",
        )
        assert "query_scanned_max" in result.rows[0][0]

    play_beside_a_build(monkeypatch, check)


@pytest.mark.full
def test_a_scan_after_a_committed_batch_is_not_retryable_during_a_build(monkeypatch):
    async def check(node):
        batched = "CALL apoc.periodic.iterate('RETURN 1 AS n', 'CREATE (:Done)', {}) YIELD total"
        with pytest.raises(TooLarge, match="1 of its transactions"):
            await cypher(node, f"{batched} {NESTED_SCAN} RETURN value")

    play_beside_a_build(monkeypatch, check)


def test_a_long_scan_that_times_out_during_a_build_is_retryable(monkeypatch):
    monkeypatch.setattr(cache_access, "REFUSED_COST_MIN", 0)

    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 100) AS n CREATE ({n: n})")
        slow_builds(monkeypatch, 4)
        with held(_StatementGather, "ask"), pytest.raises(Unavailable, match=PROGRESS):
            await stored_or_cached(node, timeout_ms=10_000)

    limits = LimitConfig(query_scanned_max=200)
    play(0, scenario, nodes=1, config=replace(IDLE, partition_count=1, limits=limits))


@pytest.mark.parametrize("is_pinned", [True, False])
def test_a_build_beside_a_writer_outlasts_the_retention_by_its_pin(monkeypatch, is_pinned):
    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 100) AS n CREATE ({n: n})")
        if is_pinned:
            monkeypatch.setattr(version_source, "LARGE_GRAPH_VERSIONS", 10)
        slow_builds(monkeypatch, 0.5)
        await stored_or_cached(node)
        for number in range(101, 121):
            await cypher(node, f"CREATE ({{n: {number}}})")
            await asyncio.sleep(1)
        assert await stored_or_cached(node) == list(range(1, 121))
        metrics = node.cluster.node.column_metrics
        assert (metrics.builds, metrics.hits) == ((1, 1) if is_pinned else (0, 0))

    replication = replace(IDLE.replication, history_retention_ms=2_000)
    play(0, scenario, nodes=1, config=replace(IDLE, partition_count=1, replication=replication))


def test_a_count_that_reads_more_than_its_estimate_waits_for_the_build_too(monkeypatch):
    monkeypatch.setattr(cache_access, "REFUSED_COST_MIN", 0)
    page = VersionSource._page

    async def slowly(self, request):
        await asyncio.sleep(2)
        return await page(self, request)

    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        linked = (
            "UNWIND range(1, 100) AS n CREATE (a) FOREACH (_ IN range(1, 9) | CREATE (a)-[:T]->(a))"
        )
        await cypher(node, linked)
        monkeypatch.setattr(VersionSource, "_page", slowly)
        assert await stored_or_cached(node, "MATCH (n) RETURN count(n)") == [100]

    limits = LimitConfig(query_scanned_max=900)
    play(0, scenario, nodes=1, config=replace(IDLE, partition_count=1, limits=limits))


def test_a_build_of_a_search_index_resumes_after_errors(monkeypatch):
    async def scenario(world):
        await settle(world, AT_HOME_S)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 40) AS x CREATE (:Doc {v: [x]})")
        requests, shares = failing_pages(monkeypatch, NoLeader, 4), set()
        await cypher(node, INDEXES["near"])
        while not search.builds(node):
            shares.update(
                await stored_or_cached(node, "SHOW VECTOR INDEXES YIELD populationPercent")
            )
            await asyncio.sleep(0.5)
        assert len(requests) > 8
        assert len({it.point.timestamp for it in requests if it.since is None}) == 1
        assert len(shares) > 5
        monkeypatch.undo()
        assert await searched(node) == list(range(1, 10))

    play_searched(scenario, 0, nodes=1, config=replace(IDLE, partition_count=1))


def test_a_graph_with_too_many_rows_is_read_from_the_store(monkeypatch, caplog):
    monkeypatch.setattr(builder, "ROWS_MAX", 5)

    async def scenario(world):
        await settle(world)
        (node,) = world.nodes
        await cypher(node, "UNWIND range(1, 6) AS n CREATE ({n: n})")
        for _ in range(2):
            assert await stored_or_cached(node) == list(range(1, 7))
            await asyncio.sleep(5)
        assert node.cluster.node.column_metrics.builds == 0

    play_cached(scenario, 0, nodes=1)
    assert caplog.text.count("cannot number more than 5 nodes and relationships") == 1
