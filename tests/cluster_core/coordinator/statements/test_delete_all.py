"""Tests of bulk delete under concurrent writes."""

from collections.abc import AsyncIterator
from contextlib import nullcontext
from itertools import pairwise

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.types import Digest
from cluster_core.coordinator.statements.execution import delete_all
from cluster_core.coordinator.statements.execution.delete_all import Cleared
from cluster_core.coordinator.write.writes import Writes
from cluster_core.errors import InvalidRequest, OutcomeUnknown, Overloaded
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, Operation, UpdateNode
from cluster_core.scan.plan import Count, Get
from cluster_core.scan.results import CountRow
from tests.cluster_core.single_node import count as count_of
from tests.cluster_core.single_node import execute, single_node


@pytest.fixture
async def node() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=8)) as cluster:
        yield cluster


async def people(node: KotobaCluster, size: int) -> list[Digest]:
    return await execute(node, [CreateNode(("Person",), {"n": n}) for n in range(size)])


async def count(node: KotobaCluster, label: str) -> int:
    (row,) = (await node.execute_query(Count(labels=(label,)))).rows
    assert isinstance(row, CountRow)
    return row.count


async def clear(node: KotobaCluster, label: str | None, limit: int = 7) -> list[Cleared]:
    """All steps."""
    steps = [await node.delete_nodes(label, limit=limit)]
    while steps[-1].cursor is not None:
        steps.append(await node.delete_nodes(label, cursor=steps[-1].cursor, limit=limit))
    return steps


async def test_deleting_by_label_removes_only_those_nodes_and_their_edges(
    node: KotobaCluster,
) -> None:
    persons = await people(node, 30)
    cities = await execute(node, [CreateNode(("City",)) for _ in range(5)])
    links: list[Operation] = [CreateEdge("LIVES_IN", one, cities[0]) for one in persons]
    await execute(node, [*links, CreateEdge("NEAR", cities[0], cities[1])])
    steps = await clear(node, "Person")
    assert [step.left for step in steps] == [23, 16, 9, 2, 0]
    assert sum(step.nodes for step in steps) == sum(step.edges for step in steps) == 30
    assert await count_of(node, "nodes") == 5
    assert await count_of(node, "edges") == 1


async def test_deleting_all_nodes_ignores_labels(node: KotobaCluster) -> None:
    hub, *rest = [*await people(node, 12), *await execute(node, [CreateNode(), CreateNode(("X",))])]
    await execute(node, [CreateEdge("KNOWS", hub, one) for one in (hub, *rest)])
    steps = await clear(node, None)
    assert (sum(step.nodes for step in steps), sum(step.edges for step in steps)) == (14, 14)
    assert await count_of(node, "nodes") == await count_of(node, "edges") == 0
    assert await clear(node, None) == [Cleared(nodes=0, edges=0, left=0, cursor=None)]


async def test_deleting_edges_by_label_keeps_the_nodes(node: KotobaCluster) -> None:
    hub, *rest = await people(node, 12)
    await execute(node, [CreateEdge("KNOWS", hub, one) for one in rest])
    await execute(node, [CreateEdge("LIKES", hub, one) for one in rest])
    first = await node.delete_edges("KNOWS", limit=6)
    assert (first.nodes, first.edges, first.left) == (0, 6, 5)
    second = await node.delete_edges("KNOWS", cursor=first.cursor, limit=6)
    assert (second.edges, second.left, second.cursor) == (5, 0, None)
    assert await count_of(node, "nodes") == 12
    assert await count_of(node, "edges") == 11
    assert (await node.delete_edges()).edges == 11


async def test_a_hub_is_deleted_in_small_chunks(
    node: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delete_all, "DELETIONS_IN_FLIGHT", 10)
    monkeypatch.setattr(delete_all, "DELETIONS_PER_TRANSACTION", 4)
    hub, *rest = await people(node, 50)
    await execute(node, [CreateEdge("KNOWS", one, hub) for one in rest])
    steps = await clear(node, "Person", limit=100)
    assert sum(step.edges for step in steps) == 49
    assert await count_of(node, "nodes") == 0


@pytest.mark.parametrize(
    ("error", "size_max", "expected_sizes", "left"),
    [
        (Overloaded, 0, [20], 20),
        (OutcomeUnknown, 0, [20, 5], 20),
        (OutcomeUnknown, 5, [20, 5, 5, 5, 5], 0),
    ],
)
async def test_overload_causes_no_single_deletions(
    node, monkeypatch, error, size_max, expected_sizes, left
):
    await people(node, 20)
    sizes, transaction = [], Writes.transaction

    async def limited(self, operations, **options):
        sizes.append(len(operations))
        if len(operations) > size_max:
            raise error("too much")
        return await transaction(self, operations, **options)

    monkeypatch.setattr(Writes, "transaction", limited)
    with pytest.raises(error) if left else nullcontext():
        await node.delete_nodes("Person")
    assert (sizes, await count(node, "Person")) == (expected_sizes, left)


async def test_a_repeated_step_is_idempotent(node: KotobaCluster) -> None:
    await people(node, 20)
    first = await node.delete_nodes("Person", limit=8)
    second = await node.delete_nodes("Person", cursor=first.cursor, limit=8)
    again = await node.delete_nodes("Person", cursor=first.cursor, limit=8)
    assert (second.nodes, again.nodes) == (8, 0)
    assert (again.left, again.cursor) == (second.left, second.cursor)


async def test_concurrently_written_entities_are_kept(node: KotobaCluster) -> None:
    persons = await people(node, 20)
    first = await node.delete_nodes("Person", limit=1)
    left = (await node.execute_query(Get(cids=tuple(persons)))).rows
    there = [one.digest for one in left if isinstance(one, Vertex)]
    await execute(node, [UpdateNode(one, {"n": -1}) for one in there])
    await execute(node, [UpdateNode(there[-1], labels=("Robot",))])
    await people(node, 3)
    step = await node.delete_nodes("Person", cursor=first.cursor, limit=100)
    assert step.cursor is None
    assert step.left == 0
    assert await count(node, "Person") == 3
    assert await count(node, "Robot") == 1


@pytest.mark.parametrize("cursor", ["", "x", "-1.abc", "1.abc", "²."])
async def test_an_invalid_cursor_is_refused(node: KotobaCluster, cursor: str) -> None:
    with pytest.raises(InvalidRequest, match="cursor"):
        await node.delete_nodes("Person", cursor=cursor)


async def test_a_node_that_loses_the_label_mid_deletion_keeps_its_edges(
    node: KotobaCluster,
) -> None:
    persons = await people(node, 5)
    (city,) = await execute(node, [CreateNode(("City",))])
    await execute(node, [CreateEdge("LIVES_IN", one, city) for one in persons])
    first = await node.delete_nodes("Person", limit=1)
    spared = (await node.execute_query(Get(cids=tuple(persons)))).rows[0]
    assert isinstance(spared, Vertex)
    await execute(node, [UpdateNode(spared.digest, labels=("Robot",))])
    step = await node.delete_nodes("Person", cursor=first.cursor)
    assert (step.nodes, step.edges, step.cursor) == (3, 3, None)
    assert await count_of(node, "edges") == 1


async def test_nodes_that_have_outgrown_their_page_are_also_deleted() -> None:
    limits = LimitConfig(query_bytes_max=10_000)
    async with single_node(ClusterConfig(partition_count=8, limits=limits)) as node:
        persons = await people(node, 10)
        first = await node.delete_nodes("Person", limit=1)
        left = (await node.execute_query(Get(cids=tuple(persons)))).rows
        there = [one.digest for one in left if isinstance(one, Vertex)]
        await execute(node, [UpdateNode(one, {"text": "x" * 4_000}) for one in there])
        step = await node.delete_nodes("Person", cursor=first.cursor)
        assert (step.nodes, step.cursor) == (9, None)


@pytest.mark.parametrize("in_flight", [5, 2_000])
async def test_a_node_that_loses_the_label_within_a_step_keeps_its_edges(
    node: KotobaCluster, monkeypatch: pytest.MonkeyPatch, in_flight: int
) -> None:
    spared, *others = persons = await people(node, 6)
    (city,) = await execute(node, [CreateNode(("City",))])
    await execute(node, [CreateEdge("LIVES_IN", one, city) for one in persons])
    await execute(node, [CreateEdge("KNOWS", *pair) for pair in pairwise(others)])
    edges_of = delete_all.BulkDelete._edges_of

    async def relabel_after_reading(self, vertices, deadline):
        edges = await edges_of(self, vertices, deadline)
        await node.execute_operation(UpdateNode(spared, labels=("Robot",)))
        return edges

    monkeypatch.setattr(delete_all, "DELETIONS_IN_FLIGHT", in_flight)
    monkeypatch.setattr(delete_all.BulkDelete, "_edges_of", relabel_after_reading)
    step = await node.delete_nodes("Person")
    assert (step.nodes, step.edges, step.cursor) == (5, 9, None)
    assert await count_of(node, "edges") == 1
