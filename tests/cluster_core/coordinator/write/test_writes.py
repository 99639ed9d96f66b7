"""Tests of the write path's entry point, on a single server."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.write.delivery import Delivery
from cluster_core.coordinator.write.merges import TransactionLookups
from cluster_core.errors import AlreadyExists, CutOff, NoLeader, OutcomeUnknown
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    OperationResult,
    UpdateEdge,
)
from cluster_core.scan.plan import Count
from cluster_core.scan.results import CountRow
from cluster_core.txn.executor import JOBS_PER_TURN, Executor
from tests.cluster_core.single_node import single_node


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=4)) as node:
        yield node


async def test_a_failed_edge_lookup_does_not_hide_the_executed_operations_of_a_batch(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def in_vain(*_: Any) -> None:
        raise NoLeader("a partition has no leader")

    monkeypatch.setattr(cluster.node.default.writes._items, "_locate", in_vain)
    *created, updated = await cluster.execute_batch(
        [
            BatchOperation(CreateNode(), "a"),
            BatchOperation(CreateNode(), "b"),
            BatchOperation(
                CreateEdge("KNOWS", b"", b""), "e", {"source_cid": "a", "target_cid": "b"}
            ),
            BatchOperation(UpdateEdge(b"", {"since": 2020}), refs={"cid": "e"}),
        ]
    )
    assert all(isinstance(outcome, OperationResult) for outcome in created)
    assert isinstance(updated, NoLeader)
    found = await cluster.execute_query(Count(of="edges"))
    assert found.rows == [CountRow(count=1)]


async def test_a_large_batch_yields_the_event_loop(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    turn = 0
    evaluated: Counter[int] = Counter()
    begin_group = Executor._begin_group

    async def count_turns() -> None:
        nonlocal turn
        while True:
            await asyncio.sleep(0)
            turn += 1

    def counted(self: Executor, group: int, jobs: list[Any], *more: Any) -> Any:
        evaluated[turn] += len(jobs)
        return begin_group(self, group, jobs, *more)

    monkeypatch.setattr(Executor, "_begin_group", counted)
    counting = asyncio.ensure_future(count_turns())
    outcomes = await cluster.execute_batch([BatchOperation(CreateNode())] * 3_000)
    counting.cancel()
    assert all(isinstance(outcome, OperationResult) for outcome in outcomes)
    assert evaluated.total() == 3_000
    assert max(evaluated.values()) <= JOBS_PER_TURN


@pytest.mark.slow
async def test_each_edge_of_a_large_batch_is_created_once(cluster: KotobaCluster) -> None:
    """They are transactions, begun in portions."""
    made = await cluster.execute_batch([BatchOperation(CreateNode())] * 50)
    people = [outcome.digest for outcome in made if isinstance(outcome, OperationResult)]
    edges = [
        BatchOperation(CreateEdge("KNOWS", source, target))
        for source in people
        for target in people[:45]
    ]
    assert len(edges) > 2 * JOBS_PER_TURN
    outcomes = await cluster.execute_batch(edges, timeout_ms=60_000)
    assert not [outcome for outcome in outcomes if not isinstance(outcome, OperationResult)]
    found = await cluster.execute_query(Count(of="edges"))
    assert found.rows == [CountRow(count=len(edges))]


@pytest.mark.parametrize("step", ["lookup", "delivery"])
async def test_a_refusal_after_an_attempt_in_doubt_is_an_unknown_outcome(
    cluster, monkeypatch, step
):
    async def cut_off(*_):
        raise CutOff("no majority")

    async def stale(*_):
        where = {"lookup": (TransactionLookups, "resolve"), "delivery": (Delivery, "transaction")}
        monkeypatch.setattr(*where[step], cut_off)
        raise AlreadyExists("the key is taken", index=0, unsure=True)

    monkeypatch.setattr(Delivery, "transaction", stale)
    monkeypatch.setattr(TransactionLookups, "is_lookup_stale", lambda self, error: True)
    with pytest.raises(OutcomeUnknown, match="earlier attempt"):
        await cluster.execute_transaction([BatchOperation(CreateNode())], idempotency_key="key")
