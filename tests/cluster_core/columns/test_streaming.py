"""Tests of statements that lose the column cache's file after they have sent rows."""

from collections import Counter
from contextlib import asynccontextmanager

import pytest
import pytest_asyncio

from cluster_core.columns.files import pages
from cluster_core.columns.files.data_file import NoRoom
from cluster_core.columns.files.folder import MemoryFile
from cluster_core.columns.lifecycle.budget import CacheBudget
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables import external_sort
from cluster_core.common.config import ClusterConfig, StorageConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime import result
from cluster_core.errors import Overloaded
from tests.cluster_core.columns.test_files import GRAPH, TINY
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

SCAN = "MATCH (a:A) RETURN a.n, a.text, a.mixed, a.tags, a.place"
LATE = [
    "MATCH (a:A) RETURN [a.n, a.text, a.mixed, a.day, a.place, a.ns, 'é3' IN a.tags]",
    "MATCH (a:A) WHERE a.text CONTAINS '𝄞 3' RETURN min(a.text)",
    "MATCH (a:A) RETURN [keys(a), elementId(a), a['n'], a {.text, .day}, properties(a)]",
    "MATCH (a:A) RETURN a",
    "MATCH (a:A) RETURN max(vector.similarity.euclidean(a.v, [77.5, 1]))",
    "MATCH (a:A) WHERE a.text IN ['größe 𝄞 1', 'größe 𝄞 379', 'no'] RETURN a.n",
    "MATCH (a:A) WHERE a.n > 390 RETURN a.n",
    "MATCH (a:A) WHERE a.n > 0 WITH a ORDER BY a.n DESC LIMIT 3 RETURN a.text",
    "MATCH (a:A), (b:A) WHERE a.text = b.text AND a.n < b.n RETURN count(*)",
    "UNWIND range(1, 99) AS n MATCH (b:B {n: n}) RETURN b.n",
    "MATCH ()-[t:T]->() WHERE t.w = 3 RETURN [t, keys(t)]",
    "MATCH (a:A)-[t:T]->(b:B)-[:U]->(a) RETURN [t.w, b.n]",
    "MATCH p = (a:A)-[*2]->(a) WHERE a.n < 9 RETURN [r IN relationships(p) | r.w]",
    "CALL algo.pageRank({relationshipWeightProperty: 'w', relationshipTypes: ['T']}) "
    "YIELD node, score RETURN [node.n, labels(node), round(score, 6)]",
]
"""Each runs as the second part of a union, and so finds nothing in memory."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    config = ClusterConfig(partition_count=2, storage=StorageConfig(column_cache_bytes_max=TINY))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", 0)
        patch.setattr(cache_access, "PATIENCE_S_MIN", 60)
        patch.setattr(cache_access, "OFFERED_BYTES_MIN", 1 << 30)
        patch.setattr(pages, "CHUNK_BITS", 6)
        patch.setattr(external_sort, "BLOCK_BYTES", 4_000)
        patch.setattr("cluster_core.columns.tables.table._RUN_BYTES", 4_000)
        patch.setattr(result, "PART_BYTES", 500)
        limit = GraphView.limit_batches
        patch.setattr(GraphView, "limit_batches", lambda view, rows: limit(view, min(rows, 50)))
        async with single_node(config) as node:
            await rows_of(node, GRAPH)
            await rows_of(node, "CREATE CONSTRAINT FOR (a:A) REQUIRE a.n IS UNIQUE")
            await rows_of(node, "CALL db.awaitIndexes()")
            yield node


def generation_of(node):
    return node.node.default.statements.columns.latest


def lose_the_file(generation):
    generation.shrink(0)
    generation.file.evict(1 << 30)
    generation.file._file = MemoryFile()


async def stored(node, statement):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_access, "CACHED_COST_MIN", float("inf"))
        return Counter(map(repr, await rows_of(node, statement)))


@asynccontextmanager
async def first_part(node, statement):
    """The statement has run once before, so that all it derives is in the file."""
    await rows_of(node, statement)
    part = await node.execute_cypher(statement, stream=True)
    try:
        yield part
    finally:
        part.rest.close()


async def all_rows(part):
    rows = list(part.rows)
    while part.rest is not None:
        rows += (part := await part.rest.next()).rows
    return Counter(map(repr, rows))


def after_other_rows(statement):
    return f"MATCH (b:B) RETURN 0 AS row UNION ALL {statement} AS row"


async def test_a_scan_goes_on_at_its_snapshot_without_the_file(node):
    await rows_of(node, SCAN)
    await rows_of(node, "MATCH (a:A) WHERE a.n % 40 = 0 SET a.mixed = 'in the tail'")
    expected = await stored(node, SCAN)
    async with first_part(node, SCAN) as part:
        await rows_of(node, "MATCH (a:A) WHERE a.n % 40 = 1 SET a.mixed = 'too late'")
        lose_the_file(generation := generation_of(node))
        assert await all_rows(part) == expected
    assert generation.file.is_damaged


@pytest.mark.parametrize("late", LATE)
async def test_an_operator_that_starts_after_the_loss_gives_the_rows_of_the_store(node, late):
    expected = await stored(node, statement := after_other_rows(late))
    async with first_part(node, statement) as part:
        lose_the_file(generation := generation_of(node))
        assert await all_rows(part) == expected
    assert generation.file.is_damaged


async def test_a_random_choice_of_rows_has_each_row_once(node):
    statement = "MATCH (a:A) WITH a ORDER BY rand() LIMIT 300 MATCH (a)-->(b) RETURN b.n, a.text"
    async with first_part(node, statement) as part:
        lose_the_file(generation := generation_of(node))
        rows = await all_rows(part)
    assert (len(rows), rows.total(), generation.file.is_damaged) == (300, 300, True)


async def test_periodic_iterate_handles_each_row_once(node, monkeypatch):
    await rows_of(node, SCAN)
    generation, stream = generation_of(node), GraphView.begin_streaming

    async def then_lose(view):
        await stream(view)
        lose_the_file(generation)

    monkeypatch.setattr(GraphView, "begin_streaming", then_lose)
    iterate = """CALL apoc.periodic.iterate('MATCH (a:A) RETURN a.n AS n, a.text AS text',
        'CREATE (:Copy {n: n})', {batchSize: 100}) YIELD total RETURN total"""
    assert await rows_of(node, iterate) == [[400]]
    assert generation.file.is_damaged
    assert await rows_of(
        node, "MATCH (c:Copy) WITH c, c.n AS n DELETE c RETURN count(DISTINCT n)"
    ) == [[400]]


async def test_damage_that_shows_before_the_first_part_is_sent_restarts_the_statement(
    node, monkeypatch
):
    expected, stream = await stored(node, SCAN), GraphView.begin_streaming
    await rows_of(node, SCAN)
    generation, misses = generation_of(node), node.node.column_metrics.misses
    monkeypatch.setattr(
        GraphView, "begin_streaming", lambda view: lose_the_file(generation) or stream(view)
    )
    assert await all_rows(await node.execute_cypher(SCAN, stream=True)) == expected
    assert (node.node.column_metrics.misses, len(generation.readers)) == (misses + 1, 0)


async def test_without_memory_a_scan_goes_on_and_an_expansion_is_overloaded(node, monkeypatch):
    def refuse(*_):
        raise NoRoom("no memory")

    expected = await stored(node, SCAN)
    hop = after_other_rows("MATCH (:A)-[*2]->(a) RETURN a.n")
    async with first_part(node, hop) as hops, first_part(node, SCAN) as scan:
        generation_of(node).shrink(0)
        monkeypatch.setattr(CacheBudget, "make_room", refuse)
        assert await all_rows(scan) == expected
        with pytest.raises(Overloaded, match="memory_bytes_max"):
            await all_rows(hops)
