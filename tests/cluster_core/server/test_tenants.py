"""Tests that neither one tenant nor large results stop a server."""

import asyncio
from contextlib import suppress

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.errors import Overloaded, Terminated, TooLarge
from tests.cluster_core.single_node import single_node

SMALL = ClusterConfig(partition_count=1, memory_bytes_max=64 << 20)
TEXT = {"text": "x" * 10_000}
ROWS = "UNWIND range(1, 5000) AS i RETURN $text"
SORT = "UNWIND range(1, 150) AS i WITH $text + i AS t ORDER BY t RETURN count(t)"
CREATE = "UNWIND range(1, 100) AS i CREATE (:Text {text: $text + i})"


def client(name):
    return ClientInfo(name, protocol="bolt")


async def test_unread_results_stop_neither_another_user_nor_administration():
    limits = LimitConfig(inflight_reads_max=2, open_transactions_max=1)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        transaction = node.begin_cypher(stream=True, client=client("nora"))
        for _ in range(2):
            await transaction.run(ROWS, TEXT)
        with pytest.raises(Overloaded, match="inflight_reads_max"):
            await node.execute_cypher("RETURN 1", client=client("nora"))
        other = node.begin_cypher(client=client("sam"))
        assert (await other.run("RETURN 1")).rows == [[1]]
        await other.commit()
        summaries = [
            issue.summary for issue in await node.issues() if issue.code == "limit_reached"
        ]
        assert ["user nora in database neo4j held 100 %" in text for text in summaries] == [
            True
        ] * 2
        administration = node.database("system").begin_cypher(client=client("nora"))
        await administration.run("SHOW TRANSACTIONS")
        await administration.run(f"TERMINATE TRANSACTION '{transaction.id}'")
        assert (await node.execute_cypher("RETURN 1", client=client("nora"))).rows == [[1]]


async def test_a_preempted_transaction_gets_a_transient_error_and_commits_nothing():
    async with single_node(SMALL) as node:
        held = []
        with suppress(Overloaded):
            while True:
                transaction = node.begin_cypher(client=client("nora"))
                await asyncio.create_task(transaction.run(CREATE, TEXT))
                held.append(transaction)
        assert all(transaction.is_open for transaction in held)
        assert (await node.execute_cypher(SORT, TEXT, client=client("sam"))).rows == [[150]]
        aborted = [transaction for transaction in held if not transaction.is_open]
        assert 0 < len(aborted) < len(held)
        with pytest.raises(Overloaded, match="Another user or database"):
            await aborted[0].commit()
        assert (await node.execute_cypher("MATCH (n) RETURN count(n)")).rows == [[0]]


@pytest.mark.parametrize(
    "statement",
    [
        "CALL apoc.periodic.iterate('RETURN 1 AS i', 'CREATE ()', {})",
        "RETURN gds.graph.project('g', 1, 2)",
        "CREATE INDEX FOR (n:N) ON n.x",
    ],
)
async def test_a_preempted_transaction_with_lasting_effects_is_not_retried(statement):
    async with single_node(SMALL) as node:
        transaction = node.begin_cypher()
        await transaction.run(statement)
        assert transaction._activity.preempt()
        with pytest.raises(Terminated, match="needed its memory"):
            await transaction.commit()


@pytest.mark.slow
async def test_named_graphs_at_their_limit_leave_room_for_another_user():
    project = "UNWIND range(1, 3000) AS i RETURN gds.graph.project($name, i, i + 1).nodeCount"
    limits = LimitConfig(cypher_memory_bytes_max=1 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        (held := node.memory.reserve("named_graphs")).record(4 << 20)
        with pytest.raises(TooLarge, match="named graphs"):
            await node.execute_cypher(project, {"name": "a"})
        result = await node.execute_cypher(project, {"name": "b"}, client=client("sam"))
        assert (result.rows, held.size_bytes) == ([[3001]], 4 << 20)


async def test_a_result_draws_on_the_budget_until_it_is_dropped():
    statement = "UNWIND range(1, 400) AS i RETURN $text"
    async with single_node(SMALL) as node:

        def run():
            return asyncio.create_task(node.execute_cypher(statement, TEXT, client=client("nora")))

        results = [await run(), await run()]
        with pytest.raises(Overloaded, match="no memory left for results"):
            await run()
        results[:] = [await node.execute_cypher("RETURN 1")]
        results.append(await node.execute_cypher(statement, TEXT))  # the program's own memory
        assert node.memory.used_bytes["results"] == 0


@pytest.mark.parametrize("cached_cost_min", [0, 1e18])
async def test_large_nodes_are_loaded_a_part_at_a_time(monkeypatch, cached_cost_min):
    monkeypatch.setattr(cache_access, "CACHED_COST_MIN", cached_cost_min)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 60)
    async with single_node(ClusterConfig(partition_count=1)) as node:
        create = "UNWIND range(1, 500) AS i CREATE (:Doc {i: i, text: $text + $text})"
        await node.execute_cypher(create, TEXT)
        parts = [await node.execute_cypher("MATCH (d:Doc) RETURN d", stream=True)]
        assert 0 < node.memory.used_bytes["queries"] < 10 << 20
        while parts[-1].rest is not None:
            parts.append(await parts[-1].rest.next())
        assert max(len(part.rows) for part in parts) <= 110
        found = sorted(row[0].properties["i"] for part in parts for row in part.rows)
        assert found == list(range(1, 501))
