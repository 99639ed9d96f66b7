"""Tests of the accounting for a large value that many rows share, on reads of the store."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import patch

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.writes import change_index, write_buffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.runtime import context
from cluster_core.cypher.semantics import comparison
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.town import NO_CACHE, rows_of, value_of
from tests.cluster_core.single_node import single_node

JOIN = "UNWIND range(1, 20) AS i MATCH (n:A {k: $k, i: i}) RETURN count(*)"


@pytest.fixture
async def node() -> AsyncIterator[KotobaCluster]:
    limits = LimitConfig(query_held_max=2_000)
    async with single_node(
        ClusterConfig(partition_count=2, limits=limits, storage=NO_CACHE)
    ) as node:
        yield node


def spy(owner: object, name: str) -> Any:
    return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


async def test_large_values_are_looked_up_in_small_batches(node: KotobaCluster) -> None:
    text = "x" * 200_000
    await rows_of(node, "UNWIND [1, 7, 20] AS i CREATE (:A {k: $k, i: i})", k=text)
    with spy(WriteOverlay, "seek") as seek:
        assert await value_of(node, JOIN, k=text) == 3
    assert max(weight(list(map(list, call.args[3]))) for call in seek.mock_calls) < 1 << 20


async def test_a_value_too_large_for_any_node_is_not_sent_to_the_store(node: KotobaCluster) -> None:
    text = "x" * (3 << 20)
    with spy(WriteOverlay, "seek") as seek, spy(WriteOverlay, "scan") as scan:
        assert await value_of(node, JOIN, k=text) == 0
        assert await rows_of(node, "MATCH (n:A {k: $k}) RETURN n", k=text) == []
    assert (seek.call_count, scan.call_args.args[1].where) == (0, None)


async def test_a_lookup_shared_by_many_rows_is_computed_once(node: KotobaCluster) -> None:
    statement = """UNWIND range(1, 20) AS i CREATE (:A {k: 1})
        WITH i / i AS k MATCH (n:A {k: k}) RETURN count(*)"""
    with spy(WriteOverlay, "_with_own_writes") as asked:
        assert await value_of(node, statement) == 400
    assert asked.call_count == 1


@pytest.mark.parametrize(
    ("test", "shared"),
    [
        ("apoc.map.get($shared, toString(i), 0) = i", {str(i): i for i in range(300)}),
        ("substring($shared, i, 1) = 'é'", "é" * 2_000),
        ("apoc.coll.contains($shared, i)", list(range(300))),
        ("[i, 'a'] IN $shared", [[i, "a"] for i in range(300)]),
        ("i / 2.0 IN $shared", [i / 2 for i in range(300)]),
    ],
    ids=range(5),
)
async def test_a_large_argument_is_not_traversed_for_each_row(node, test, shared) -> None:
    statement = f"UNWIND $rows AS i WITH i WHERE {test} RETURN count(*)"
    with spy(context, "weight") as weigh, spy(comparison, "is_in") as search:
        assert await value_of(node, statement, rows=list(range(50)), shared=shared) == 50
    assert sum(call.args[0] == shared for call in weigh.mock_calls) <= 2
    assert search.call_count <= 1


async def test_a_scalar_is_not_compared_with_the_lists_that_hold_null(node) -> None:
    statement = "RETURN [i IN range(1, 50) WHERE i IN $shared]"
    with spy(comparison, "is_in") as search:
        assert await value_of(node, statement, shared=[7, *([i, None] for i in range(300))]) == [7]
    assert search.call_count <= 1


async def test_a_search_among_lists_that_hold_null_is_charged(node) -> None:
    statement = "RETURN [i IN range(1, 50) WHERE [-i, 1] IN $shared]"
    with spy(context.ExecutionContext, "charge") as charge:
        assert await value_of(node, statement, shared=[[i, None] for i in range(300)]) == []
    assert sum(call.args[1] for call in charge.mock_calls) >= 50 * 300


async def test_join_matches_are_bounded(node: KotobaCluster) -> None:
    for _ in range(3):
        await rows_of(node, "CREATE (:A {k: 1, i: 1, list: range(1, 1000)})")
    with pytest.raises(TooLarge, match="query_held_max"):
        await rows_of(node, JOIN, k=1)


async def test_a_repeatedly_updated_node_is_examined_once(node: KotobaCluster) -> None:
    statement = """CREATE (:B) MERGE (n:A {k: 0}) FOREACH (i IN range(1, 50) | SET n.k = i)
        WITH n UNWIND [0, 49, 50] AS k MATCH (m:A {k: k}) RETURN collect(k)"""
    with spy(change_index, "values_key") as keyed:
        assert await value_of(node, statement) == [50]
    assert keyed.call_count == 1


@pytest.mark.parametrize(
    ("statement", "owner", "name"),
    [
        (
            "CREATE (n {list: range(1, 2000)}) WITH n UNWIND range(1, 100) AS i SET n.i = [i]",
            write_buffer.WriteBuffer,
            "set_properties",
        ),
        (
            "UNWIND range(1, 20) AS i CREATE (:A {k: $k}) WITH max(i) AS i MERGE (:A {k: i})",
            change_index,
            "values_key",
        ),
    ],
)
async def test_work_on_large_nodes_yields_the_event_loop(
    node: KotobaCluster, statement: str, owner: object, name: str
) -> None:
    with spy(owner, name) as work:
        running, seen = asyncio.create_task(rows_of(node, statement, k="x" * 40_000)), set()
        while not running.done():
            seen.add(work.call_count)
            await asyncio.sleep(0)
        await running
    assert len(seen) > 10


@pytest.mark.parametrize(
    ("write", "name"),
    [
        ("CREATE (:$($labels))", "create_node"),
        ("CREATE (n) REMOVE n:$($labels)", "set_labels"),
        ("CALL apoc.create.node($labels, {}) YIELD node FINISH", "create_node"),
        ("CALL apoc.merge.node($labels, {i: i}) YIELD node FINISH", "create_node"),
    ],
)
async def test_work_on_a_long_list_of_labels_yields_the_event_loop(
    node: KotobaCluster, write: str, name: str
) -> None:
    statement = f"UNWIND range(1, 20) AS i {write}"
    with spy(write_buffer.WriteBuffer, name) as work:
        running = asyncio.create_task(rows_of(node, statement, labels=["A"] * 10_000))
        seen = set()
        while not running.done():
            seen.add(work.call_count)
            await asyncio.sleep(0)
        await running
    assert len(seen) > 10
