"""Tests of the chunked deletion of a high-degree vertex, on a single server."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import cast

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest, group_of, id_of, partition_of
from cluster_core.errors import NotFound, PreconditionFailed, TooLarge
from cluster_core.graph.evaluation.parts import DropEdge, DropEdgeIn
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
)
from cluster_core.raft.messages import CONFIGURATION
from cluster_core.replication.command import decode_command
from cluster_core.replication.evaluation import Draft
from cluster_core.replication.locking.intents import IntentIndex
from cluster_core.replication.replica import Replica
from cluster_core.scan.plan import Count, FindNodes, Get, Traverse
from cluster_core.scan.results import CountRow
from cluster_core.storage import keys, mvcc
from cluster_core.txn import detach, executor
from cluster_core.txn.detach import EdgeDeletion, EdgesRequest
from cluster_core.txn.records import RecordState, decode_transaction
from cluster_core.txn.resolution import IntentResolver
from tests.cluster_core.single_node import count, execute, single_node
from tests.held import hold_back

PARTITIONS = 8
EDGES = 2_000
LIMITS = LimitConfig(
    detach_edges_max=EDGES + 10,
    detach_step_edges_max=500,
    detach_chunk_keys_max=200,
    transaction_detach_edges_max=1_000,
)


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(
        replace(ClusterConfig(partition_count=PARTITIONS), limits=LIMITS)
    ) as node:
        yield node


async def hub_with(cluster: KotobaCluster, edges: int) -> tuple[Digest, list[Digest]]:
    """A hub, and its neighbours: half of the edges lead to it, half from it."""
    hub, *others = await execute(cluster, [CreateNode()] * 51)
    ends = [(hub, others[n % 50]) if n % 2 else (others[n % 50], hub) for n in range(edges)]
    await execute(cluster, [CreateEdge("SPOKE", source, target) for source, target in ends])
    return hub, others


def deletion_of(cluster: KotobaCluster) -> EdgeDeletion:
    return cluster.node.default.executor._transactions._deletion


def unfinished(replica: Replica) -> bool:
    """Return True if a transaction begun here is undecided, or not yet resolved everywhere."""
    records = [decode_transaction(value) for _, value in replica.table(keys.RECORD)]
    return any(record.state is not RecordState.ABORTED for record in records)


def last_indexes(cluster: KotobaCluster) -> dict[int, int]:
    replicas = cluster.node.host.replicas
    return {group: replica.log.last_index() for group, replica in replicas.items() if group}


def keys_of_entries(cluster: KotobaCluster, since: dict[int, int]) -> list[int]:
    """How many keys each entry behind ``since`` writes."""
    logs = [(cluster.node.host.replicas[group].log, last) for group, last in since.items()]
    return [
        len(decode_command(entry.data).puts) // 2
        for log, last in logs
        for entry in log.entries(last + 1, log.last_index() + 1, 1 << 30)
        if entry.data and entry.kind != CONFIGURATION
    ]


@pytest.mark.slow
async def test_a_detach_deletes_all_edges_in_small_log_entries(cluster: KotobaCluster) -> None:
    hub, others = await hub_with(cluster, EDGES)
    assert await count(cluster, "edges") == EDGES
    before, logged = cluster.now(), last_indexes(cluster)
    result = await cluster.execute_operation(DeleteNode(hub, detach=True), timeout_ms=60_000)
    assert result.digest == hub
    assert await count(cluster, "edges") == 0
    assert await count(cluster, "nodes") == 50
    around = Traverse(start=tuple(others), direction="both", limit=10)
    assert not (await cluster.execute_query(around)).rows
    past = await cluster.execute_query(Count(of="edges"), as_of=before)
    assert cast("CountRow", past.rows[0]).count == EDGES
    assert max(keys_of_entries(cluster, logged)) <= 200 + 4
    # The record goes behind the answer, once all intents are resolved. On a slow machine creations
    # of edges were aborted, and tried again: that they were is kept for longer.
    replicas = cluster.node.host.replicas.values()
    async with asyncio.timeout(30):
        while any(map(unfinished, replicas)):  # noqa: ASYNC110
            await asyncio.sleep(0.005)
    assert not any(replica.intents or replica.table(keys.INTENT) for replica in replicas)


@pytest.mark.slow
async def test_only_edge_reads_wait_while_edges_are_deleted(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, others = await hub_with(cluster, EDGES)
    go_on = hold_back(monkeypatch, EdgeDeletion, "_delete_listed")
    await cluster.execute_operation(DeleteNode(hub, detach=True), timeout_ms=5_000)
    async with asyncio.timeout(5):
        assert await count(cluster, "nodes") == 50
        found = await cluster.execute_query(FindNodes(limit=100))
        assert {row.digest for row in found.rows if isinstance(row, Vertex)} == set(others)
        assert not (await cluster.execute_query(Get(cids=(b"n" * 32,)))).rows
    counting = asyncio.ensure_future(count(cluster, "edges"))
    looking = asyncio.ensure_future(cluster.execute_query(Get(cids=(hub,))))
    await asyncio.wait([counting, looking], timeout=0.2)
    assert not counting.done()
    assert not looking.done()
    go_on.set()
    assert await counting == 0
    assert not (await looking).rows


async def nodes_once_deleted(cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch) -> int:
    """Count the nodes after a hub's deletion was acknowledged with its tombstone still in the
    home's intent, as an older coordinator leaves it.
    """
    hub, _ = await hub_with(cluster, EDGES)
    assert await count(cluster, "edges") == EDGES  # so they are settled, and hold nothing
    go_on = hold_back(monkeypatch, IntentResolver, "_finish")
    with monkeypatch.context() as older:
        older.setattr(Draft, "resolve_writes", lambda *_: None)
        await cluster.execute_operation(DeleteNode(hub, detach=True), timeout_ms=5_000)
    counting = asyncio.ensure_future(count(cluster, "nodes"))
    await asyncio.wait([counting], timeout=0.2)
    go_on.set()
    return await counting


@pytest.mark.slow
async def test_node_reads_wait_until_the_deletion_is_applied(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert await nodes_once_deleted(cluster, monkeypatch) == 50


@pytest.mark.slow
async def test_ignoring_the_home_intent_is_detected(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    writers = IntentIndex._writers

    def without_deletions(index, **options):
        return (intent for intent in writers(index, **options) if not intent.detach)

    monkeypatch.setattr(IntentIndex, "_writers", without_deletions)
    assert await nodes_once_deleted(cluster, monkeypatch) == 51


async def test_a_failed_deletion_keeps_the_edges(cluster: KotobaCluster) -> None:
    hub, _ = await hub_with(cluster, 600)
    with pytest.raises(PreconditionFailed):
        await cluster.execute_operation(DeleteNode(hub, detach=True, if_version=b"v" * 32))
    assert await count(cluster, "edges") == 600
    with pytest.raises(NotFound):
        await cluster.execute_operation(DeleteNode(b"n" * 32, detach=True))


@pytest.mark.slow
async def test_a_retry_under_the_same_key_returns_the_stored_result(cluster: KotobaCluster) -> None:
    hub, _ = await hub_with(cluster, LIMITS.transaction_detach_edges_max + 10)
    operation = DeleteNode(hub, detach=True)
    first = await cluster.execute_operation(operation, idempotency_key="once")
    assert await cluster.execute_operation(operation, idempotency_key="once") == first


@pytest.mark.slow
async def test_too_many_edges_are_refused_and_the_limit_is_named(cluster: KotobaCluster) -> None:
    hub, _ = await hub_with(cluster, EDGES + 11)
    with pytest.raises(TooLarge, match="detach_edges_max") as caught:
        await cluster.execute_operation(DeleteNode(hub, detach=True))
    assert caught.value.extra["limit"] == EDGES + 10
    operations = [BatchOperation(DeleteNode(hub, detach=True)), BatchOperation(CreateNode())]
    with pytest.raises(TooLarge, match="transaction_detach_edges_max") as caught:
        await cluster.execute_transaction(operations)
    name = "transaction_detach_edges_max"
    assert caught.value.extra == {"limit": 1_000, "name": name, "index": 0}
    assert await count(cluster, "edges") == EDGES + 11


@pytest.mark.slow
async def test_a_detach_works_within_a_batch(cluster: KotobaCluster) -> None:
    first, _ = await hub_with(cluster, 600)
    second, _ = await hub_with(cluster, 600)
    deletions = [DeleteNode(first, detach=True), DeleteNode(second, detach=True)]
    await execute(cluster, [*deletions, CreateNode(("Last",))])
    assert await count(cluster, "edges") == 0
    found = await cluster.execute_query(Get(cids=(first, second)))
    assert not found.rows


@pytest.mark.slow
async def test_previously_deleted_edges_do_not_slow_a_detach(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Their entries are passed over in bounded looks, however many lie before a live one."""
    monkeypatch.setattr(detach, "LOOK_ENTRIES", 50)
    hub, *others = await execute(cluster, [CreateNode()] * 9)
    edges = await execute(cluster, [CreateEdge("SPOKE", hub, others[n % 8]) for n in range(500)])
    last = max(
        edges, key=lambda edge: keys.out_edge(1, hub, "SPOKE", others[edges.index(edge) % 8], edge)
    )
    await execute(cluster, [DeleteEdge(edge, hub) for edge in edges if edge != last])
    deletion, turns = deletion_of(cluster), 0

    async def count_turns() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    home = group_of(partition_of(hub, PARTITIONS))
    prefix = keys.out_prefix(home, hub)
    await deletion.check_edge_count(home, hub)  # all is applied then
    counting = asyncio.ensure_future(count_turns())
    page = await deletion._page(prefix, b"", 10)
    counting.cancel()
    assert [keys.split_adjacency(key)[2] for key in page] == [id_of(last)]
    assert turns >= 500 // 50 - 1  # it begins with the first pause
    assert not await deletion._page(prefix, page[-1], 10)


@pytest.mark.slow
@pytest.mark.parametrize("with_detach", [False, True])
async def test_a_deletion_is_evaluated_past_previously_deleted_edges(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch, with_detach: bool
) -> None:
    monkeypatch.setattr(executor, "PASS_ENTRIES", 50)
    hub, *others = await execute(cluster, [CreateNode()] * 9)
    edges = await execute(cluster, [CreateEdge("SPOKE", hub, others[n % 8]) for n in range(500)])
    await execute(cluster, [DeleteEdge(edge, hub) for edge in edges])
    home = group_of(partition_of(hub, PARTITIONS))
    await deletion_of(cluster).check_edge_count(home, hub)  # all is applied then
    yield_now, portions = TimeSlice.yield_now, 0

    async def counting(time_slice: TimeSlice) -> None:
        nonlocal portions
        portions += 1
        await yield_now(time_slice)

    monkeypatch.setattr(TimeSlice, "yield_now", counting)
    await cluster.execute_operation(DeleteNode(hub, detach=with_detach))
    assert portions >= 500 // 50
    out = keys.out_prefix(home, hub)
    spans = cluster.node.host.record_cache.dead_spans
    assert spans.is_empty(out, keys.after(out), keys.TIMESTAMP_MAX)
    assert await count(cluster, "nodes") == 8


@pytest.mark.slow
async def test_a_retry_resumes_where_the_last_attempt_failed(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, _ = await hub_with(cluster, EDGES)
    deletion = deletion_of(cluster)
    begins: list[bytes] = []
    pages_at_home = failed_at = 0
    look, delete = deletion._page, deletion._delete_here

    async def looking(prefix: bytes, after: bytes, size: int) -> list[bytes]:
        begins.append(after)
        return await look(prefix, after, size)

    async def failing(request: EdgesRequest) -> None:
        nonlocal pages_at_home, failed_at
        if request.group == group_of(partition_of(hub, PARTITIONS)):
            pages_at_home += 1
            if pages_at_home == 2:
                failed_at = len(begins)
                raise TooLarge("on purpose")
        await delete(request)

    monkeypatch.setattr(deletion, "_page", looking)
    monkeypatch.setattr(deletion, "_delete_here", failing)
    await cluster.execute_operation(DeleteNode(hub, detach=True), timeout_ms=60_000)
    assert await count(cluster, "edges") == 0
    assert begins[failed_at] == begins[failed_at - 1] != b""
    (transaction, prefix), _ = deletion._reached
    monkeypatch.setattr(deletion, "_page", None)  # a repeated request reads no tombstones
    assert await deletion.delete_edges(int.from_bytes(prefix[:2]), transaction, prefix[3:], 1)


@pytest.mark.slow
async def test_an_interrupted_detach_is_finished_by_the_sweep(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, _ = await hub_with(cluster, 600)
    listed = EdgeDeletion._delete_listed
    failures: list[object] = []

    async def failing(self: EdgeDeletion, *args: object) -> None:
        if not failures:
            failures.append(args)
            raise TooLarge("on purpose")
        await listed(self, *args)  # type: ignore[arg-type]

    monkeypatch.setattr(EdgeDeletion, "_delete_listed", failing)
    await cluster.execute_operation(DeleteNode(hub, detach=True), timeout_ms=60_000)
    assert await count(cluster, "edges") == 0
    assert failures


async def test_a_chunk_looks_up_one_key_for_each_half(monkeypatch):
    async with single_node(ClusterConfig(partition_count=1)) as cluster:
        hub, other = await execute(cluster, [CreateNode()] * 2)
        edges = await execute(cluster, [CreateEdge("SPOKE", other, hub)] * 10)
        halves = [half(it, "SPOKE", other, hub) for it in edges for half in (DropEdge, DropEdgeIn)]
        looked_up, newest_each = [], mvcc.newest_each

        def counting(engine, user_keys):
            looked_up.extend(user_keys)
            return newest_each(engine, user_keys)

        monkeypatch.setattr(mvcc, "newest_each", counting)
        evaluated = evaluate(cluster, halves)
        assert len(looked_up) == len(halves)
        assert [change.entity for _, change in evaluated[::2]] == edges
        assert all(writes and change is None for writes, change in evaluated[1::2])


async def test_a_repeated_chunk_spares_an_entity_that_has_taken_the_id_of_its_edge():
    async with single_node(ClusterConfig(partition_count=1)) as cluster:
        hub, other, third = await execute(cluster, [CreateNode()] * 3)
        ends = [("SPOKE", other, hub), ("SPOKE", other, third), ("RIM", other, hub)]
        deleted, *takers = await execute(cluster, [CreateEdge(*it) for it in ends])
        await execute(cluster, [DeleteEdge(deleted)])
        halves = [DropEdge(id_of(it), *ends[0]) for it in (deleted, third, *takers)]
        assert evaluate(cluster, halves) == [([], None)] * 4


def evaluate(cluster, halves):
    view = cluster.node.host.replicas[group_of(0)].evaluation
    return list(detach._evaluate_halves(halves, view))
