"""Tests of creating, backfilling and dropping indexes on one server."""

import asyncio
from collections.abc import AsyncIterator
from itertools import pairwise
from typing import cast

import pytest

from cluster_core.catalog.schema import partition_indexes, unique_backfill
from cluster_core.catalog.schema.key_assignment import KeyAssigner
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.ports import DATA
from cluster_core.common.reports.status import IndexStatus
from cluster_core.coordinator.statements.execution.services import schema
from cluster_core.errors import InvalidRequest, NotFound, OutcomeUnknown, TooLarge
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    UpdateNode,
)
from cluster_core.replication.evaluation import Draft
from cluster_core.scan.plan import Comparison, Count, FindNodes, OrderBy
from cluster_core.scan.results import CountRow
from cluster_core.storage import keys
from tests.cluster_core.single_node import execute, single_node
from tests.simulation.schedules.steps import HeldUp

BUILD_S = 20.0


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=4)) as node:
        yield node


async def until_ready(cluster: KotobaCluster) -> list[IndexStatus]:
    async with asyncio.timeout(BUILD_S):
        while True:
            indexes = await cluster.indexes()
            if all(index.state == "ready" for index in indexes):
                return indexes
            await asyncio.sleep(0.02)


async def until_gone(cluster: KotobaCluster) -> None:
    async with asyncio.timeout(BUILD_S):
        while True:
            if not await cluster.indexes():
                return
            await asyncio.sleep(0.02)


async def count(cluster: KotobaCluster, age: int) -> tuple[int, str | None]:
    query = Count(labels=("Person",), where=Comparison("age", "eq", age))
    result = await cluster.execute_query(query)
    return cast("CountRow", result.rows[0]).count, result.statistics.index


async def test_existing_and_new_entities_are_indexed(cluster: KotobaCluster) -> None:
    people: list[Operation] = [CreateNode(("Person",), {"age": n % 10}) for n in range(400)]
    await execute(cluster, people)
    status, is_new = await cluster.declare_index("Person", "age")
    assert (status.state, is_new) == ("building", True)
    await execute(cluster, people)
    (index,) = await until_ready(cluster)
    assert index.partitions_done == index.partition_count == 4
    assert await count(cluster, 3) == (80, "Person.age")


@pytest.mark.slow
async def test_writes_continue_during_a_backfill(cluster: KotobaCluster) -> None:
    digests = await execute(cluster, [CreateNode(("Person",), {"age": 1}) for _ in range(600)])
    changed = asyncio.create_task(
        execute(cluster, [UpdateNode(digest, {"age": 2}) for digest in digests[::2]])
    )
    edges: list[Operation] = [
        CreateEdge("KNOWS", source, target) for source, target in pairwise(digests)
    ]
    linked = asyncio.create_task(execute(cluster, edges))
    await cluster.declare_index("Person", "age")
    await cluster.declare_index("KNOWS", "since")
    await asyncio.gather(changed, linked)
    await until_ready(cluster)
    assert await count(cluster, 1) == (300, "Person.age")
    assert await count(cluster, 2) == (300, "Person.age")
    missing = Count(of="edges", label="KNOWS", where=Comparison("since", "exists", False))
    result = await cluster.execute_query(missing)
    assert cast("CountRow", result.rows[0]).count == 599
    assert result.statistics.index == "KNOWS.since"


async def test_a_backfill_logs_whole_pages_in_order_and_resumes_after_an_error(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    propose, pages = partition_indexes.PartitionIndexes._propose, []

    async def failing(self, draft):
        await propose(self, draft)
        if draft.versions:
            pages.append([key for key, _ in draft.versions])
            if len(pages) % 2:
                raise OutcomeUnknown("not decided in time")

    people = await execute(cluster, [CreateNode(("Person",), {"age": n % 10}) for n in range(400)])
    await execute(cluster, [DeleteNode(person) for person in people[:100]])
    monkeypatch.setattr(partition_indexes, "ENTRIES_MAX", 30)
    monkeypatch.setattr(partition_indexes.PartitionIndexes, "_propose", failing)
    await cluster.declare_index("Person", "age")
    await until_ready(cluster)
    assert await count(cluster, 3) == (30, "Person.age")
    assert len(entries(cluster)) == 300
    assert all(page == sorted(page) for page in pages)
    assert sum(len(page) < 30 for page in pages) <= 4


async def test_a_read_from_before_the_index_was_ready_does_not_use_it(
    cluster: KotobaCluster,
) -> None:
    await execute(cluster, [CreateNode(("Person",), {"age": 1}) for _ in range(20)])
    before = cluster.now()
    await cluster.declare_index("Person", "age")
    (index,) = await until_ready(cluster)
    query = FindNodes(labels=("Person",), order_by=(OrderBy("age"),), limit=5)
    past = await cluster.execute_query(query, as_of=before)
    present = await cluster.execute_query(query, as_of=index.since)
    assert (past.statistics.index, present.statistics.index) == ("Person", "Person.age")
    assert past.rows == present.rows
    assert (await cluster.explain_query(query, as_of=before)).order == "sort"
    assert (await cluster.explain_query(query)).order == "index"


async def test_declaring_again_changes_nothing(cluster: KotobaCluster) -> None:
    await cluster.declare_index("Person", "age")
    _, is_new = await cluster.declare_index("Person", "age")
    assert not is_new
    assert len(await cluster.indexes()) == 1


@pytest.mark.slow
async def test_a_dropped_index_leaves_nothing_and_may_be_declared_again(
    cluster: KotobaCluster,
) -> None:
    await execute(cluster, [CreateNode(("Person",), {"age": n % 10}) for n in range(100)])
    await cluster.declare_index("Person", "age")
    await until_ready(cluster)
    status = await cluster.drop_index("Person", "age")
    assert status.state == "dropping"
    assert await count(cluster, 3) == (10, "Person")
    await until_gone(cluster)
    assert not entries(cluster)
    await cluster.declare_index("Person", "age")
    await until_ready(cluster)
    assert await count(cluster, 3) == (10, "Person.age")
    assert len(entries(cluster)) == 100


async def test_a_drop_deletes_one_range_in_each_partition(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await execute(cluster, [CreateNode(("Person",), {"age": n}) for n in range(40)])
    await cluster.declare_index("Person", "age")
    await until_ready(cluster)
    clear, cleared = Draft.clear, []
    monkeypatch.setattr(Draft, "clear", lambda *given: (cleared.append(given[1]), clear(*given)))
    await cluster.drop_index("Person", "age")
    await until_gone(cluster)
    assert sum(begin[2:3] == keys.PROPERTY for begin in cleared) == 4
    assert not entries(cluster)


def entries(cluster: KotobaCluster) -> list[bytes]:
    assert cluster.engine is not None
    prefixes = [keys.table_prefix(group, keys.PROPERTY) for group in range(1, 5)]
    return [
        key
        for prefix in prefixes
        for key, _ in cluster.engine.scan(DATA, prefix, keys.after(prefix))
    ]


async def test_dropping_a_missing_index_is_not_found(cluster: KotobaCluster) -> None:
    with pytest.raises(NotFound):
        await cluster.drop_index("Person", "age")


@pytest.mark.parametrize(
    ("label", "name", "where"),
    [("", "age", "label"), ("Person", "a\0b", "property"), ("x" * 300, "age", "label")],
)
async def test_invalid_label_and_property_names_are_refused(
    cluster: KotobaCluster, label: str, name: str, where: str
) -> None:
    with pytest.raises(InvalidRequest) as refused:
        await cluster.declare_index(label, name)
    assert [problem["where"] for problem in refused.value.extra["errors"]] == [where]


async def test_the_number_of_indexes_is_bounded() -> None:
    config = ClusterConfig(partition_count=4, limits=LimitConfig(indexes_max=2))
    async with single_node(config) as cluster:
        await cluster.declare_index("A", "p")
        await cluster.declare_index("B", "p")
        with pytest.raises(TooLarge, match="indexes_max"):
            await cluster.declare_index("C", "p")
        await cluster.declare_index("B", "p")


async def test_a_long_build_reports_progress_and_delays_no_index_on_an_unused_label(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, shown = KeyAssigner.send, []
    show = "SHOW INDEXES YIELD name, populationPercent WHERE name = 'a' RETURN populationPercent"

    async def observed(self, batch):
        await cluster.execute_cypher(
            "CREATE CONSTRAINT IF NOT EXISTS FOR (b:B) REQUIRE b.p IS UNIQUE"
        )
        shown.append((await cluster.execute_cypher(show)).rows[0][0])
        return await send(self, batch)

    monkeypatch.setattr(KeyAssigner, "send", observed)
    monkeypatch.setattr(unique_backfill, "BATCH_MAX", 30)
    await execute(cluster, [CreateNode(("A",), {"p": at}) for at in range(400)])
    await cluster.execute_cypher("CREATE CONSTRAINT a FOR (a:A) REQUIRE a.p IS UNIQUE")
    assert shown == sorted(shown)
    assert len(set(shown)) > 8, "it moves within a partition too"
    assert shown[-1] < 100
    assert (await cluster.execute_cypher(show)).rows == [[100.0]]


@pytest.mark.parametrize(
    "statement",
    ["CREATE CONSTRAINT IF NOT EXISTS FOR (a:A) REQUIRE a.p IS UNIQUE", "CALL db.awaitIndexes()"],
)
async def test_a_statement_that_waits_for_a_build_shows_its_progress(
    cluster: KotobaCluster, statement: str
) -> None:
    await execute(cluster, [CreateNode(("A",), {"p": 1})])
    claims = HeldUp(cluster.node.default._index_builder._unique._claims, "send")
    await cluster.declare_index("A", "p", unique=True)
    waiting = asyncio.ensure_future(cluster.execute_cypher(statement))
    async with asyncio.timeout(BUILD_S):
        while True:
            shown = await cluster.execute_cypher("SHOW TRANSACTIONS YIELD statusDetails")
            if "Building index unique_A_p: 75.0%" in [
                str(row[0]).split(",")[0] for row in shown.rows
            ]:
                break
            await asyncio.sleep(0.02)
    claims.release()
    await waiting


async def test_a_constraint_outlasts_the_timeout_of_its_statement(cluster: KotobaCluster) -> None:
    await execute(cluster, [CreateNode(("A",), {"p": 1})])
    claims = HeldUp(cluster.node.default._index_builder._unique._claims, "send")
    statement = "CREATE CONSTRAINT a IF NOT EXISTS FOR (a:A) REQUIRE a.p IS UNIQUE"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schema, "LAST_POLL_MS", 1 << 30)
        with pytest.raises(OutcomeUnknown, match=r"Building index a: .*%.* IF NOT EXISTS"):
            await cluster.execute_cypher(statement)
    claims.release()
    await cluster.execute_cypher(statement)
    assert [index.state for index in await cluster.indexes()] == ["ready"]


async def test_a_constraint_that_was_stored_without_bulk_claims_is_still_built(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_core.catalog.schema.indexes.has_node_keys", lambda _: False)
    monkeypatch.delattr(KeyAssigner, "_send")
    await execute(cluster, [CreateNode(("A",), {"p0": at}) for at in range(20)])
    await cluster.declare_index("A", "p0", unique=True)
    await until_ready(cluster)
    found = await cluster.execute_cypher("MATCH (a:A {p0: 7}) SET a.seen = true RETURN a.p0")
    assert found.rows == [[7]]
