"""Tests that every size limit has an error that names it and is documented."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import fields, replace
from pathlib import Path

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.coordinator.write.assembly import fingerprint_in_pauses
from cluster_core.errors import Conflict, InvalidRequest, KotobaError, Overloaded, TooLarge
from cluster_core.graph.requests.fingerprints import fingerprint_with_refs, transaction_fingerprint
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    UpdateNode,
)
from cluster_core.scan.plan import FindNodes, Get
from cluster_core.scan.results import QueryResult
from tests.app.asgi import while_others_run
from tests.cluster_core.single_node import single_node

DOCUMENT = Path(__file__).parents[2] / "docs/reference/limits.md"

LIMITS = LimitConfig(
    entity_bytes_max=2_000,
    property_count_max=3,
    entity_items_max=5,
    property_name_bytes_max=8,
    label_count_max=2,
    label_bytes_max=8,
    batch_operations_max=4,
    transaction_operations_max=3,
    transaction_values_max=12,
    transaction_bytes_max=3_000,
    detach_edges_max=6,
    detach_step_edges_max=2,
    transaction_detach_edges_max=4,
    inflight_requests_max=8,
    inflight_reads_max=2,
    cypher_characters_max=200,
    cypher_tokens_max=40,
    validated_changes_max=2,
)


def check_bound(error: KotobaError, name: str) -> None:
    """The error says how much is allowed, and what that is called."""
    bound = getattr(LIMITS, name)
    assert (error.extra["limit"], error.extra["name"]) == (bound, name)
    assert str(bound) in error.detail
    assert error.detail.endswith(f"({name})")


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(replace(ClusterConfig(partition_count=4), limits=LIMITS)) as node:
        yield node


@pytest.mark.parametrize("limit", fields(LimitConfig), ids=lambda limit: limit.name)
def test_every_limit_is_documented(limit: object) -> None:
    assert f"`{limit.name}`" in DOCUMENT.read_text()  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("operation", "where", "allowed"),
    [
        (CreateNode((), dict.fromkeys("abcd", 1)), "properties", "3"),
        (CreateNode((), {"a" * 9: 1}), "properties", "8"),
        (CreateNode((), {"ä" * 5: 1}), "properties", "8"),
        (CreateNode(("A", "B", "C")), "labels", "2"),
        (CreateNode(("A" * 9,)), "labels.0", "8"),
        (CreateEdge("L" * 9, b"s" * 32, b"t" * 32), "label", "8"),
    ],
)
async def test_a_limit_error_names_the_location_and_the_limit(
    cluster: KotobaCluster, operation: Operation, where: str, allowed: str
) -> None:
    with pytest.raises(InvalidRequest) as caught:
        await cluster.execute_operation(operation)
    (problem,) = caught.value.extra["errors"]
    assert problem["where"] == where
    assert allowed in problem["why"]


async def test_total_list_length_is_limited_also_on_update(cluster: KotobaCluster) -> None:
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_operation(CreateNode((), {"a": [1] * 3, "b": [1] * 3}))
    check_bound(caught.value, "entity_items_max")
    made = await cluster.execute_operation(CreateNode((), {"a": [1] * 3}))
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_operation(UpdateNode(made.digest, {"b": [1] * 3}))
    check_bound(caught.value, "entity_items_max")
    await cluster.execute_operation(UpdateNode(made.digest, {"a": None, "b": [1] * 5}))


async def test_a_query_names_no_more_labels_than_a_node_may_have(cluster: KotobaCluster) -> None:
    with pytest.raises(InvalidRequest, match="at most 2 labels"):
        await cluster.execute_query(FindNodes(labels=("A", "B", "C")))


async def test_an_update_cannot_exceed_the_limits_of_a_creation(cluster: KotobaCluster) -> None:
    made = await cluster.execute_operation(CreateNode((), {"a": "x" * 1_000, "b": 1}))
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_operation(UpdateNode(made.digest, {"b": "x" * 1_000}))
    check_bound(caught.value, "entity_bytes_max")
    with pytest.raises(InvalidRequest, match="at most 3"):
        await cluster.execute_operation(UpdateNode(made.digest, {"c": 1, "d": 1}))


@pytest.mark.parametrize("operation", [CreateNode((), {"a": "x" * 2_000})])
async def test_entity_size_is_limited(cluster: KotobaCluster, operation: Operation) -> None:
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_operation(operation)
    check_bound(caught.value, "entity_bytes_max")


async def test_operations_per_batch_or_transaction_are_limited(cluster: KotobaCluster) -> None:
    batch = [BatchOperation(CreateNode())] * 5
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_batch(batch)
    check_bound(caught.value, "batch_operations_max")
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_transaction(batch[:4])
    check_bound(caught.value, "transaction_operations_max")


async def test_values_per_transaction_are_limited(cluster: KotobaCluster) -> None:
    several = BatchOperation(CreateNode((), {"a": [1] * 4, "b": 1}))
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_transaction([several] * 3)
    check_bound(caught.value, "transaction_values_max")


async def test_transaction_writes_per_partition_are_limited(cluster: KotobaCluster) -> None:
    large = BatchOperation(CreateNode((), {"a": "x" * 1_500}))
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_transaction([large, large])
    check_bound(caught.value, "transaction_bytes_max")


async def test_edges_per_detach_delete_are_limited(cluster: KotobaCluster) -> None:
    hub = await cluster.execute_operation(CreateNode())
    for _ in range(LIMITS.detach_edges_max + 1):
        leaf = await cluster.execute_operation(CreateNode())
        await cluster.execute_operation(CreateEdge("L", hub.digest, leaf.digest))
    deletion = DeleteNode(hub.digest, detach=True)
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_operation(deletion)
    check_bound(caught.value, "detach_edges_max")
    with pytest.raises(TooLarge) as caught:
        await cluster.execute_transaction([BatchOperation(deletion), BatchOperation(CreateNode())])
    check_bound(caught.value, "transaction_detach_edges_max")


async def test_queued_writes_are_limited(cluster: KotobaCluster) -> None:
    creations = [cluster.execute_operation(CreateNode()) for _ in range(20)]
    outcomes = await asyncio.gather(*creations, return_exceptions=True)
    refused = [one for one in outcomes if isinstance(one, Overloaded)]
    assert refused
    check_bound(refused[0], "inflight_requests_max")


async def test_queries_in_flight_are_limited(cluster: KotobaCluster) -> None:
    """One vertex is always read; and who waited is served when the others are done."""
    alone = await cluster.execute_operation(CreateNode())
    queries = [cluster.execute_query(FindNodes()) for _ in range(3)]
    get = cluster.execute_query(Get(cids=(alone.digest,)))
    *outcomes, found = await asyncio.gather(*queries, get, return_exceptions=True)
    [refused] = [one for one in outcomes if isinstance(one, Overloaded)]
    check_bound(refused, "inflight_reads_max")
    assert isinstance(found, QueryResult)
    assert (await cluster.execute_query(FindNodes())).rows


async def test_fingerprinting_a_large_keyed_batch_yields_the_event_loop() -> None:
    large = BatchOperation(CreateNode((), {"a": [1] * 9_000}))
    print_ = await while_others_run(fingerprint_in_pauses([large] * 20), turns_min=20)
    assert print_ == transaction_fingerprint([fingerprint_with_refs(large)] * 20)


@pytest.mark.parametrize(
    ("items", "name"), [("1," * 20, "cypher_tokens_max"), (" " * 200, "cypher_characters_max")]
)
async def test_the_text_of_a_statement_is_limited(cluster: KotobaCluster, items, name) -> None:
    with pytest.raises(TooLarge, match="as parameters") as caught:
        await cluster.execute_cypher(f"RETURN [{items} 1]")
    check_bound(caught.value, name)


async def test_a_parameter_may_be_larger_than_a_value(cluster: KotobaCluster) -> None:
    parameters = {"data": {"rows": [[0.5] * 1_536] * 700}}
    statement = "WITH $data.rows AS rows CREATE () WITH rows UNWIND rows AS row RETURN count(*)"
    assert (await cluster.execute_cypher(statement, parameters)).rows == [[700]]


@pytest.mark.parametrize(
    "statement",
    [
        "RETURN range(1, $n)",
        "UNWIND [$n] AS n CALL (n) { RETURN range(1, n) AS r } IN TRANSACTIONS RETURN r",
        "UNWIND range(1, 2500) AS i RETURN range(1, i / 2500 * $n)",
    ],
)
async def test_the_size_of_a_value_is_a_setting(statement, monkeypatch) -> None:
    monkeypatch.setattr("cluster_core.cypher.runtime.result.PART_BYTES", 1 << 10)

    async def read_all(n):
        part = await node.execute_cypher(statement, {"n": n}, stream=True)
        assert part.rest is not None or "2500" not in statement
        while part.rest is not None:
            part = await part.rest.next()
        return part.rows[-1]

    limits = LimitConfig(cypher_value_bytes_max=3_200)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        assert await read_all(3) == [[1, 2, 3]]
        with pytest.raises(TooLarge, match=r"3200 bytes.*\(cypher_value_bytes_max\)"):
            await read_all(101)


@pytest.mark.slow
async def test_the_size_of_a_value_can_be_raised() -> None:
    limits = LimitConfig(cypher_value_bytes_max=256 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        statement = "UNWIND range(1, 5000) AS i WITH collect($vector) AS all RETURN size(all)"
        assert (await node.execute_cypher(statement, {"vector": [0.5] * 1_536})).rows == [[5000]]


async def test_changes_beyond_the_limit_of_one_step_are_still_validated(
    cluster, monkeypatch
) -> None:
    monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)  # no history fits
    others = "UNWIND range(1, 20) AS i CREATE (:Other)"
    transaction = cluster.begin_cypher()
    await transaction.run("MERGE (:Searched {n: 1})")
    await cluster.execute_cypher(others)
    await transaction.commit()

    transaction = cluster.begin_cypher()
    await transaction.run("MATCH (n:Counted) RETURN count(n)")
    for statement in (others, "CREATE (:Counted)", others):
        await cluster.execute_cypher(statement)
    with pytest.raises(Conflict, match="created a :Counted node"):  # noqa: PT012
        await transaction.run("CREATE (:Total)")
        await transaction.commit()
