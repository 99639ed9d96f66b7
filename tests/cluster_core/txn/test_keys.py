"""Tests of the scope of an Idempotency-Key for single operations and transactions."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import cast

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import Digest, partition_of
from cluster_core.errors import (
    AlreadyExists,
    HasEdges,
    IdempotencyKeyReused,
    InvalidRequest,
    NotFound,
)
from cluster_core.graph.evaluation.keyed_operations import MergeNode
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.fingerprints import fingerprint, request_name
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateNode,
)
from cluster_core.scan.plan import Get
from cluster_core.storage import keys
from cluster_core.txn.items import Item
from cluster_core.txn.two_phase_commit import TwoPhaseCommit
from tests.cluster_core.single_node import execute, single_node

CONFIG = replace(ClusterConfig(), partition_count=4)


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(CONFIG) as node:
        yield node


async def three(cluster: KotobaCluster) -> tuple[Digest, Digest, Digest]:
    """Two vertices of one partition, and one of another."""
    vertices = await execute(cluster, [CreateNode()] * 20)
    first = home(vertices[0])
    vertex, neighbour, *_ = (each for each in vertices if home(each) == first)
    return vertex, neighbour, next(each for each in vertices if home(each) != first)


def home(vertex: Digest) -> int:
    return partition_of(vertex, CONFIG.partition_count)


async def n_of(cluster: KotobaCluster, vertex: Digest) -> object:
    (row,) = (await cluster.execute_query(Get(cids=(vertex,)))).rows
    return cast("Vertex", row).properties.get("n")


def remembered(cluster: KotobaCluster) -> int:
    replicas = cluster.node.host.replicas.values()
    return sum(len(replica.table(keys.DEDUPE)) for replica in replicas)


async def test_key_reuse_is_detected_in_any_partition(
    cluster: KotobaCluster,
) -> None:
    vertex, neighbour, stranger = await three(cluster)
    request = UpdateNode(vertex, {"n": 1})
    first = await cluster.execute_operation(request, idempotency_key="key")
    others: list[Operation] = [
        UpdateNode(vertex, {"n": 2}),
        UpdateNode(neighbour, {"n": 1}),
        UpdateNode(stranger, {"n": 1}),
        CreateNode(),
        CreateEdge("KNOWS", stranger, vertex),
        DeleteNode(stranger),
    ]
    for other in others:
        with pytest.raises(IdempotencyKeyReused):
            await cluster.execute_operation(other, idempotency_key="key")
    assert await cluster.execute_operation(request, idempotency_key="key") == first
    found = [await n_of(cluster, each) for each in (vertex, neighbour, stranger)]
    assert found == [1, None, None]


async def test_a_keyed_update_needs_no_transaction(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would hold the vertex until all of it is done, and who writes often to one would wait."""
    vertices = await three(cluster)
    monkeypatch.delattr(TwoPhaseCommit, "begin")
    for vertex in vertices:
        await cluster.execute_operation(UpdateNode(vertex, {"n": 1}), idempotency_key=str(vertex))


async def test_a_no_op_is_recorded_under_its_key(cluster: KotobaCluster) -> None:
    """Else a try that was held up could undo what others have written since."""
    vertex, _, stranger = await three(cluster)
    for one in (vertex, stranger):
        await cluster.execute_operation(UpdateNode(one, {"n": 1}))
        idle, key = UpdateNode(one, {"n": 1}), f"idle {home(one)}"
        first = await cluster.execute_operation(idle, idempotency_key=key)
        await cluster.execute_operation(UpdateNode(one, {"n": 2}))
        assert await cluster.execute_operation(idle, idempotency_key=key) == first
        assert await n_of(cluster, one) == 2


async def test_a_refusal_is_recorded_under_its_key(cluster: KotobaCluster) -> None:
    """Else a try that was held up could do what the client was told is not done."""
    vertex, _, stranger = await three(cluster)
    edge = await cluster.execute_operation(CreateEdge("KNOWS", vertex, stranger))
    deletion = DeleteNode(vertex)
    with pytest.raises(HasEdges) as refused:
        await cluster.execute_operation(deletion, idempotency_key="refused")
    assert "index" not in refused.value.extra
    await cluster.execute_operation(DeleteEdge(edge.digest))
    with pytest.raises(HasEdges):
        await cluster.execute_operation(deletion, idempotency_key="refused")
    await cluster.execute_operation(deletion, idempotency_key="anew")


async def test_a_refusal_caused_by_vertex_state_is_recorded_under_its_key(
    cluster: KotobaCluster,
) -> None:
    """It says 422 as well, and an earlier try could succeed when there is room."""
    most = CONFIG.limits.property_count_max
    full = CreateNode((), {f"p{number}": number for number in range(most)})
    vertex = (await cluster.execute_operation(full)).digest
    change = UpdateNode(vertex, {"n": 1})
    for _ in range(2):
        with pytest.raises(InvalidRequest, match="would be"):
            await cluster.execute_operation(change, idempotency_key="alone")
        with pytest.raises(InvalidRequest, match="would be"):
            await cluster.execute_transaction([BatchOperation(change)], idempotency_key="several")
        await cluster.execute_operation(UpdateNode(vertex, {"p0": None}))


async def test_a_retry_returns_the_stored_result_after_its_index_is_dropped(
    cluster: KotobaCluster,
) -> None:
    await declare(cluster)
    merge = MergeNode(label="Person", key={"email": "ann@example.org"})
    first = await cluster.execute_operation(merge, idempotency_key="first")
    await cluster.drop_index("Person", "email", unique=True)
    assert await cluster.execute_operation(merge, idempotency_key="first") == first
    with pytest.raises(InvalidRequest, match="no unique index"):
        await cluster.execute_operation(merge, idempotency_key="second")
    await declare(cluster)
    await cluster.execute_operation(merge, idempotency_key="second")


async def declare(cluster: KotobaCluster) -> None:
    """From now on an address stands for one person."""
    await cluster.declare_index("Person", "email", unique=True)
    while (await cluster.indexes())[0].state != "ready":  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def test_a_refused_creation_is_recorded_under_its_key(cluster: KotobaCluster) -> None:
    await declare(cluster)
    ann = CreateNode(("Person",), {"email": "ann@example.org"})
    first = await cluster.execute_operation(ann, idempotency_key="first")
    with pytest.raises(AlreadyExists):
        await cluster.execute_operation(ann, idempotency_key="second")
    await cluster.execute_operation(DeleteNode(first.digest))
    with pytest.raises(AlreadyExists):
        await cluster.execute_operation(ann, idempotency_key="second")
    await cluster.execute_operation(ann, idempotency_key="third")


async def test_an_invalid_request_creates_no_idempotency_record(cluster: KotobaCluster) -> None:
    before = remembered(cluster)
    missing = [MergeNode(label="Person", key={"email": "ann@example.org"})]
    with pytest.raises(InvalidRequest, match="no unique index"):
        await cluster.execute_operation(missing[0], idempotency_key="key")
    assert remembered(cluster) == before


async def test_a_retried_deletion_returns_its_result_though_the_edge_is_gone(
    cluster: KotobaCluster,
) -> None:
    vertex, neighbour, stranger = await three(cluster)
    for number, target in enumerate((neighbour, stranger)):
        edge = await cluster.execute_operation(CreateEdge("K", vertex, target))
        deletion, key = DeleteEdge(edge.digest), f"deletion {number}"
        first = await cluster.execute_operation(deletion, idempotency_key=key)
        assert await cluster.execute_operation(deletion, idempotency_key=key) == first


async def test_a_retry_finds_the_result_written_by_a_server_without_key_claims(
    cluster: KotobaCluster,
) -> None:
    """As those of earlier versions do, beside which newer ones work while a cluster is upgraded."""
    vertex, _, stranger = await three(cluster)
    for one in (vertex, stranger):
        change, key = UpdateNode(one, {"n": 1}), str(home(one))
        item = Item(home(one), change, b"", request_name("", key), fingerprint(change))
        first = await cluster.node.default.executor.execute_one(item, within(10))
        await cluster.execute_operation(UpdateNode(one, {"n": 2}))
        assert await cluster.execute_operation(change, idempotency_key=key) == first
        assert await n_of(cluster, one) == 2


async def test_deleting_a_missing_edge_still_consumes_the_key(cluster: KotobaCluster) -> None:
    (vertex, *_), nowhere = await three(cluster), DeleteEdge(bytes(32))
    for _ in range(2):
        with pytest.raises(NotFound):
            await cluster.execute_operation(nowhere, idempotency_key="key")
    with pytest.raises(IdempotencyKeyReused):
        await cluster.execute_operation(DeleteNode(vertex), idempotency_key="key")


async def test_key_reuse_by_another_transaction_is_refused_in_any_partition(
    cluster: KotobaCluster,
) -> None:
    vertex, neighbour, stranger = await three(cluster)

    async def send(operations: Sequence[Operation]) -> object:
        several = [BatchOperation(one) for one in operations]
        return await cluster.execute_transaction(several, idempotency_key="key")

    both = [UpdateNode(vertex, {"n": 1}), UpdateNode(stranger, {"n": 1})]
    first = await send(both)
    for other in (neighbour, stranger):
        with pytest.raises(IdempotencyKeyReused):
            await send([UpdateNode(other, {"n": 2})])
    assert await send(both) == first
    found = [await n_of(cluster, each) for each in (vertex, neighbour, stranger)]
    assert found == [1, None, 1]
