"""Tests of a server whose memory budget is used up."""

import asyncio
import gc
from contextlib import asynccontextmanager, nullcontext

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import Overloaded, TooLarge
from cluster_core.scan.plan import FindNodes, Get
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.slow

CONFIG = ClusterConfig(partition_count=2, memory_bytes_max=64 << 20)
TEXTS = "UNWIND range(1, $count) AS i CREATE (:Text {n: i, text: $text + i})"
SORT = "UNWIND range(1, $count) AS i WITH $text + i AS t ORDER BY t RETURN count(t)"
SEARCH = "CALL db.index.vector.queryNodes('near', 1, range(1, 1000)) YIELD node RETURN node.v[0]"
VECTORS = "UNWIND range($low, $high) AS x CREATE (:Point {v: range(x, x + 999)})"


async def rows(node, statement, **parameters):
    parameters["text"] = "x" * 10_000
    return (await node.execute_cypher(statement, parameters, timeout_ms=60_000)).rows


@asynccontextmanager
async def pressure(node):
    """Hold all memory, as another client's transaction would."""

    async def reserve():
        return node.memory.reserve("transactions", node.memory.attainable_bytes)

    reservation = await asyncio.create_task(reserve())
    yield
    reservation.release()


async def test_caches_give_way_and_come_back(monkeypatch):
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 30)
    async with single_node(CONFIG) as node:
        used, columns = node.memory.used_bytes, node.node.default.statements.columns
        total = "MATCH (t:Text) RETURN sum(t.n)"
        await rows(node, TEXTS, count=200)
        (found,) = (await node.execute_query(FindNodes(labels=("Text",), limit=1))).rows
        await node.execute_query(Get(cids=(found.digest,)))
        assert await rows(node, total) == [[20_100]]
        await columns._deriving
        assert await rows(node, "MATCH (t:Text) RETURN sum(size(t.text))") > [[2_000_000]]
        assert used["column_cache"] > 2_000_000
        assert used["record_cache"] >= node.node.host.record_cache.size > 0
        async with pressure(node):
            assert (used["column_cache"], node.node.host.record_cache.size) == (0, 0)
            assert await rows(node, "MATCH (t:Text {n: 7}) RETURN t.n") == [[7]]
            assert (used["column_cache"], used["record_cache"]) == (0, 0)
            assert not node.node.column_metrics.is_too_large
        assert await rows(node, total) == [[20_100]]
        assert (used["column_cache"] > 0, node.node.column_metrics.builds) == (True, 1)


@pytest.mark.parametrize("statement", [TEXTS, SORT])
async def test_large_work_is_refused_for_now_or_for_good(statement):
    async with single_node(CONFIG) as node:
        async with pressure(node):
            with pytest.raises(Overloaded, match="memory_bytes_max"):
                await rows(node, statement, count=200)
            await rows(node, "CREATE (:Small)")
        with pytest.raises(TooLarge, match=r"\(memory_bytes_max\)") as _keeps_its_frames:
            await rows(node, statement, count=3_000)
        assert await rows(node, "MATCH (n) RETURN count(n)") == [[1]]
        await rows(node, statement, count=200)
        used = node.memory.used_bytes
        assert (used["statements"], used["transactions"]) == (0, 0)


async def test_a_large_json_query_draws_on_the_budget():
    async with single_node(CONFIG) as node:
        await rows(node, TEXTS, count=200)
        query = FindNodes(labels=("Text",), limit=200)
        found = (await node.execute_query(query)).rows
        async with pressure(node):
            for large in (query, Get(cids=tuple(row.digest for row in found))):
                with pytest.raises(Overloaded, match="no memory left for queries"):
                    await node.execute_query(large)
            assert len((await node.execute_query(FindNodes(labels=("Text",), limit=3))).rows) == 3
        assert (len(found), node.memory.used_bytes["queries"]) == (200, 0)


async def test_a_search_index_keeps_its_memory_and_waits_to_grow():
    async with single_node(CONFIG) as node:
        await rows(node, VECTORS, low=2, high=50)
        await rows(node, "CREATE VECTOR INDEX near FOR (n:Point) ON n.v")
        assert await rows(node, SEARCH) == [[2]]
        assert node.memory.used_bytes["search_indexes"] > 49 * 4_000
        async with pressure(node):
            await rows(node, VECTORS, low=1, high=1)
            assert await rows(node, SEARCH) == [[1]]
            await rows(node, "CREATE VECTOR INDEX other FOR (n:Other) ON n.v")
            await rows(node, "CREATE (:Other {v: [1.0, 2.0]})")
            builds = node.node.search_metrics.builds
        other = "CALL db.index.vector.queryNodes('other', 1, [1.0, 2.0]) YIELD node RETURN node.v"
        assert await rows(node, other) == [[[1.0, 2.0]]]
        assert await rows(node, SEARCH) == [[1]]
        assert node.node.search_metrics.builds <= builds + 1
        assert node.node.search_metrics.too_large == 0


@pytest.fixture
async def uncollected():
    """A server with some texts, in which only an explicit release frees a cycle's reservation."""
    async with single_node(CONFIG) as node:
        await rows(node, TEXTS, count=200)
        gc.disable()
        try:
            yield node
        finally:
            gc.enable()


@pytest.mark.parametrize("divisor", [1, 0])
async def test_a_batched_statement_returns_its_memory(uncollected, divisor):
    statement = """
        MATCH (t:Text) WITH collect(t) AS texts CALL { CREATE () } IN TRANSACTIONS
        RETURN size([t IN texts | size(t.text)]) / $divisor
    """
    with nullcontext() if divisor else pytest.raises(CypherError):
        await rows(uncollected, statement, divisor=divisor)
    assert uncollected.memory.used_bytes["transactions"] == 0


async def test_a_transaction_that_only_read_returns_its_memory(uncollected, monkeypatch):
    monkeypatch.setattr(cache_access, "TRACKED_COST_MIN", 1e18)  # it keeps nothing from the cache
    used = uncollected.memory.used_bytes
    transaction = uncollected.begin_cypher(eager_constraints=True)
    await transaction.run("MATCH (t:Text) RETURN t")
    assert used["transactions"] > 0
    await transaction.commit()
    assert used["transactions"] == 0


async def test_a_statement_that_outlasts_its_transaction_returns_its_memory(uncollected):
    used = uncollected.memory.used_bytes
    transaction = uncollected.begin_cypher(eager_constraints=True)
    running = asyncio.create_task(transaction.run("UNWIND range(1, 2000) AS i CREATE ()"))
    await asyncio.sleep(0)
    transaction.rollback()
    await running
    assert used["transactions"] == 0
