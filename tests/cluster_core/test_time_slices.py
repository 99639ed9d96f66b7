"""Records with costly values are decoded and encoded a few at a time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, cast

import pytest

from cluster_core.catalog.schema import key_assignment, partition_indexes
from cluster_core.cluster import KotobaCluster
from cluster_core.columns.reads import decoding, view
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.writes.write_buffer import differences
from cluster_core.graph.model import blocks, records
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.temporal import Date
from cluster_core.graph.model.values import Value, encode_message, encode_within
from cluster_core.graph.model.work import SLICE_WORK, record_slices
from cluster_core.graph.requests.operations import UpdateNode
from cluster_core.scan.plan import Count, FindNodes, OrderBy, Query
from tests.cluster_core.single_node import execute, single_node

NODES = 20
DAYS: Value = [Date(day) for day in range(250)]
TURN_MAX = 5 * SLICE_WORK
"""Half of the dates of all nodes. The slices of several loops may meet in one turn."""


@pytest.fixture
def turns(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The dates that were parsed or formatted in each turn of the event loop."""
    counts = [0]

    def counted(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            if not counts[-1]:
                asyncio.get_running_loop().call_soon(counts.append, 0)
            counts[-1] += 1
            return function(*arguments)

        return call

    monkeypatch.setattr(blocks, "_typed", counted(blocks._typed))
    monkeypatch.setattr(Date, "__str__", counted(Date.__str__))
    monkeypatch.setattr(view, "RUN_WORK", SLICE_WORK)
    monkeypatch.setattr(decoding, "RUN_WORK", SLICE_WORK)
    monkeypatch.setattr(key_assignment, "BACKFILL_WORK", SLICE_WORK)
    monkeypatch.setattr(partition_indexes, "BACKFILL_WORK", SLICE_WORK)
    return counts


@asynccontextmanager
async def calendars() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=1)) as cluster:
        create = "UNWIND range(1, $nodes) AS id CREATE (:N {id: id, days: $days})"
        await cluster.execute_cypher(create, {"nodes": NODES, "days": DAYS})
        yield cluster


@pytest.mark.parametrize(
    "script",
    [
        "MATCH (n:N) RETURN n.days",
        "MATCH (n:N) SET n.days = reverse(n.days) RETURN n",
        "MERGE (n:N {id: 0})",
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS NOT NULL; MATCH (n:N) SET n.seen = true",
        "CREATE INDEX FOR (n:N) ON (n.days); CALL db.awaitIndexes()",
        "MATCH (n) CREATE (n)-[:R {days: n.days}]->(n); MATCH ()-[r]->() SET r.seen = true;"
        "MATCH (n) DETACH DELETE n",
    ],
)
async def test_a_statement_converts_few_values_in_a_turn(script: str, turns: list[int]) -> None:
    async with calendars() as cluster:
        for statement in script.split(";"):
            await cluster.execute_cypher(statement)
    assert 0 < max(turns) <= TURN_MAX


@pytest.mark.parametrize(
    "query", [FindNodes(order_by=(OrderBy(property="days"),)), Count(of="nodes", group_by="id")]
)
async def test_a_query_converts_few_values_in_a_turn(query: Query, turns: list[int]) -> None:
    async with calendars() as cluster:
        assert len((await cluster.execute_query(query)).rows) == NODES
    assert 0 < max(turns) <= TURN_MAX


async def test_a_batch_of_updates_converts_few_values_in_a_turn(turns: list[int]) -> None:
    async with calendars() as cluster:
        nodes = cast("list[Vertex]", (await cluster.execute_query(FindNodes())).rows)
        updates = [UpdateNode(node.digest, {"seen": True}) for node in nodes]
        assert len(await execute(cluster, updates)) == NODES
    assert max(turns) <= TURN_MAX


@pytest.mark.parametrize(
    "index", ["INDEX FOR (n:N) ON (n.id)", "CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE"]
)
async def test_a_backfill_in_short_steps_misses_nothing(index: str, turns: list[int]) -> None:
    async with calendars() as cluster:
        await cluster.execute_cypher(f"CREATE {index}")
        await cluster.execute_cypher("CALL db.awaitIndexes()")
        for number in range(1, NODES + 1):
            merged = await cluster.execute_cypher("MERGE (:N {id: $id})", {"id": number})
            assert merged.effects.nodes_created == 0
    assert max(turns) <= TURN_MAX


@pytest.mark.parametrize(("value", "runs"), [(1, 1), ([0.5] * 1536, 10), (DAYS, 50)])
def test_records_are_cut_by_their_cost(value: Value, runs: int) -> None:
    stored = [blocks.encode_properties({"value": value})] * 100
    cuts = [range(100)[run] for run, _ in record_slices(stored)]
    assert len(cuts) == runs
    assert [place for cut in cuts for place in cut] == list(range(100))


@pytest.mark.parametrize("label", ["R", "é" * 20, "x" * 300])
async def test_an_updated_edge_is_split_without_parsing(label: str, turns: list[int]) -> None:
    source, target, entity, previous = (bytes([byte]) * 32 for byte in b"\n`ab")
    properties: dict[str, Value] = {"days": DAYS, "id": 1}
    block = blocks.next_edge_block(label, source, target, properties, entity, previous)
    record = records.next_record(records.EDGE, entity, blocks.digest_of(block), 1, block)
    encoded, before = blocks.encode_properties(properties), sum(turns)
    assert records.split_edge(record) == (label, source[:8] + target[:8], encoded)
    assert records.edge_ends(record) == (source, target)
    assert records.record_labels(record) == (label,)
    assert records.record_properties(record, ["id", "absent"]) == {"id": 1}
    assert sum(turns) == before


async def test_an_encoding_stops_at_its_limit(turns: list[int]) -> None:
    assert encode_within(DAYS, 100) is None
    assert sum(turns) < 10
    whole = encode_message(DAYS)
    assert encode_within(DAYS, len(whole)) == whole
    assert encode_within(DAYS, len(whole) - 1) is None


def test_lists_are_compared_as_they_are_stored() -> None:
    items: list[Any] = [1, 1.0, True, 0.0, -0.0, None, "1", b"1", Date(1), Date(1), Date(2)]
    for old in items:
        for new in items:
            is_changed = blocks.encode_content(old) != blocks.encode_content(new)
            assert bool(differences({"list": [old]}, {"list": [new]})) == is_changed
