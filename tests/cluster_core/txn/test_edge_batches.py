"""Tests that the new edges of a batch share a transaction but keep individual outcomes."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from itertools import pairwise

import pytest
from msgspec.structs import replace

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.errors import DependencyFailed, KotobaError, NotFound, TooLarge
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, MergeEdge, NodeKey
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateEdge,
)
from cluster_core.txn import edge_batches
from cluster_core.txn.participant import Participant
from tests.cluster_core.single_node import count, digests, single_node

EDGES = 40
CONFIG = ClusterConfig(partition_count=4, limits=LimitConfig(entity_bytes_max=1_000))

Outcomes = list[OperationResult | KotobaError]


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(CONFIG) as node:
        yield node


@pytest.fixture
async def edges(cluster: KotobaCluster) -> list[CreateEdge]:
    people = [CreateNode(("Person",), {"n": n}) for n in range(EDGES + 1)]
    made = digests(await send(cluster, people, "people"))
    return [CreateEdge("KNOWS", source, target) for source, target in pairwise(made)]


async def send(
    cluster: KotobaCluster, operations: Sequence[Operation], key: str | None = None
) -> Outcomes:
    return await cluster.execute_batch([*map(BatchOperation, operations)], idempotency_key=key)


def transactions_of(outcomes: Outcomes) -> int:
    return len({one.timestamp for one in outcomes if isinstance(one, OperationResult)})


@pytest.mark.parametrize(("bound", "value"), [("EDGES_MAX", 10), ("BYTES_MAX", 1_500)])
async def test_a_bundle_is_bounded(
    cluster: KotobaCluster,
    edges: list[CreateEdge],
    monkeypatch: pytest.MonkeyPatch,
    bound: str,
    value: int,
) -> None:
    assert transactions_of(await send(cluster, edges)) == 1
    monkeypatch.setattr(edge_batches, bound, value)
    assert transactions_of(await send(cluster, edges)) == 4


async def test_an_edge_that_is_too_large_fails_alone(
    cluster: KotobaCluster, edges: list[CreateEdge]
) -> None:
    large = replace(edges[0], properties={"text": "x" * 950})
    failed, *others = await send(cluster, [large, *edges])
    assert isinstance(failed, TooLarge)
    assert transactions_of(others) == 1
    assert await count(cluster, "edges") == EDGES


async def test_refs_name_the_edges_of_a_bundle(
    cluster: KotobaCluster, edges: list[CreateEdge]
) -> None:
    edges[0] = replace(edges[0], target=bytes(32))
    batch = [BatchOperation(edge, f"e{n}") for n, edge in enumerate(edges)]
    batch += [BatchOperation(UpdateEdge(b"", {"n": 1}), None, {"cid": e}) for e in ("e0", "e1")]
    failed, *made, dependent, updated = await cluster.execute_batch(batch)
    assert (type(failed), type(dependent)) == (NotFound, DependencyFailed)
    assert digests([updated]) == digests(made)[:1]
    assert transactions_of(made) == 1


async def test_no_bundle_overtakes_a_deletion(
    cluster: KotobaCluster, edges: list[CreateEdge]
) -> None:
    deleted, first, *others = await send(cluster, [DeleteNode(edges[0].source), *edges])
    assert isinstance(first, NotFound)
    digests([deleted, *others])


async def test_a_retry_does_not_recreate_deleted_edges(
    cluster: KotobaCluster, edges: list[CreateEdge]
) -> None:
    made = digests(await send(cluster, edges, "edges"))
    await cluster.execute_operation(DeleteEdge(made[0]))
    await cluster.execute_operation(DeleteNode(edges[-1].target, detach=True))
    assert digests(await send(cluster, edges, "edges")) == made
    assert await count(cluster, "edges") == EDGES - 2


async def test_new_merges_between_unique_keys_are_a_bundle(
    cluster: KotobaCluster, edges: list[CreateEdge]
) -> None:
    await cluster.declare_index("Person", "n", unique=True)
    while (await cluster.indexes())[0].state != "ready":  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    known = digests(await send(cluster, edges[:10]))
    merges = [
        FindingOperation(MergeEdge(label="KNOWS"), {"source_cid": source, "target_cid": target})
        for source, target in pairwise(NodeKey("Person", {"n": n}) for n in range(EDGES + 1))
    ]
    merged = await cluster.execute_batch(merges)
    assert digests(merged)[:10] == known
    assert transactions_of(merged[10:]) == 1
    assert await count(cluster, "edges") == EDGES


async def test_participants_need_not_know_of_bundles(
    cluster: KotobaCluster, edges: list[CreateEdge], monkeypatch: pytest.MonkeyPatch
) -> None:
    """An earlier version passes over the field."""
    prepare = Participant.prepare
    monkeypatch.setattr(
        Participant,
        "prepare",
        lambda self, items, until: prepare(self, [replace(i, bundle=False) for i in items], until),
    )
    assert transactions_of(await send(cluster, edges)) == 1
    dangling = [replace(edges[0], target=bytes([partition]) * 32) for partition in range(4)]
    outcomes = await send(cluster, edges + dangling)
    assert [type(one) for one in outcomes] == EDGES * [OperationResult] + 4 * [NotFound]
    assert await count(cluster, "edges") == 2 * EDGES
