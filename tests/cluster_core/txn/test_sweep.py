"""Tests of the expiry of idempotency and transaction records, on a single server."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, ReplicationConfig
from cluster_core.common.types import Timestamp
from cluster_core.errors import Overloaded
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.command import decode_command
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.txn.idempotency import (
    IdempotencyRecord,
    encode_idempotency_record,
    owner_of,
    owners_refused,
    remember,
    remember_batch,
)
from cluster_core.txn.participant import begin_floor
from cluster_core.txn.records import RecordState, TransactionRecord, encode_transaction
from cluster_core.txn.recovery import PAUSE_AFTER
from cluster_core.txn.sweep import FORGET_MAX
from tests.cluster_core.single_node import single_node

ENTRIES = 900
DEADLINE_S = 10.0
OLD: Timestamp = 1 << 16


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    config = ClusterConfig(
        partition_count=1,
        replication=ReplicationConfig(sweep_interval_ms=3_600_000, dedupe_entries_max=ENTRIES),
    )
    async with single_node(config) as node:
        yield node


def partition(cluster: KotobaCluster) -> Replica:
    return cluster.node.host.replicas[1]


async def put(cluster: KotobaCluster, pairs: dict[bytes, bytes]) -> None:
    replica = partition(cluster)
    draft = replica.draft()
    draft.advance(cluster.now())
    for key, value in pairs.items():
        draft.put(key, value)
    await replica.propose(draft, asyncio.get_running_loop().time() + DEADLINE_S)


def entry(timestamp: Timestamp) -> bytes:
    return encode_idempotency_record(IdempotencyRecord(b"fingerprint", [], timestamp))


def dedupe_key(number: int) -> bytes:
    return keys.dedupe(1, number.to_bytes(16, "big"))


async def forget(cluster: KotobaCluster) -> None:
    await cluster.node._sweep._forget(partition(cluster))


async def test_only_expired_records_are_swept(cluster: KotobaCluster) -> None:
    now = cluster.now()
    await put(cluster, {dedupe_key(number): entry(OLD) for number in range(10)})
    await put(cluster, {dedupe_key(number): entry(now) for number in range(10, 15)})
    await forget(cluster)
    replica = partition(cluster)
    kept = [key for key, _ in replica.table(keys.DEDUPE)]
    assert kept == [number.to_bytes(16, "big") for number in range(10, 15)]
    assert not replica.dedupe_refused


async def test_abort_records_are_swept_below_a_timestamp_floor(cluster: KotobaCluster) -> None:
    now = cluster.now()
    aborted, staged = RecordState.ABORTED, RecordState.STAGING
    records = {
        b"old": TransactionRecord(aborted, OLD, 0, []),
        b"new": TransactionRecord(aborted, now, 0, []),
        b"undecided": TransactionRecord(staged, OLD, OLD, []),
    }
    await put(
        cluster, {keys.record(1, key): encode_transaction(one) for key, one in records.items()}
    )
    await put(cluster, {keys.refusal(1, b"refused"): OLD.to_bytes(8, "big")})
    await forget(cluster)
    replica = partition(cluster)
    assert [key for key, _ in replica.table(keys.RECORD)] == [b"new", b"undecided"]
    assert not replica.table(keys.REFUSAL)
    assert replica.evaluation is not None
    assert OLD <= begin_floor(replica.evaluation) < now


async def test_one_sweep_removes_more_than_fits_in_one_command(cluster: KotobaCluster) -> None:
    count = 2 * FORGET_MAX + 1
    refusals = {
        keys.refusal(1, number.to_bytes(16, "big")): OLD.to_bytes(8, "big")
        for number in range(count)
    }
    await put(cluster, refusals | {dedupe_key(number): entry(OLD) for number in range(count)})
    replica = partition(cluster)
    first = replica.log.last_index() + 1
    await forget(cluster)
    assert not replica.table(keys.REFUSAL)
    assert not replica.table(keys.DEDUPE)
    commands = replica.log.entries(first, replica.log.last_index() + 1, 1 << 30)
    deleted = [len(decode_command(one.data).deletes) for one in commands if one.data]
    assert [number for number in deleted if number] == [FORGET_MAX, FORGET_MAX, 1] * 2


async def test_sweeping_many_requests_yields_the_event_loop(cluster: KotobaCluster) -> None:
    await put(cluster, {dedupe_key(number): entry(cluster.now()) for number in range(ENTRIES)})
    turns = 0

    async def count_turns() -> None:
        nonlocal turns
        while True:
            await asyncio.sleep(0)
            turns += 1

    counting = asyncio.ensure_future(count_turns())
    await forget(cluster)
    counting.cancel()
    assert turns >= ENTRIES // PAUSE_AFTER - 1  # it begins with the first pause
    assert partition(cluster).dedupe_refused == {owner_of(bytes(16))}


async def test_a_record_rewritten_during_a_sweep_stays(cluster: KotobaCluster) -> None:
    await put(cluster, {dedupe_key(number): entry(OLD) for number in range(ENTRIES)})
    forgetting = asyncio.ensure_future(forget(cluster))
    await asyncio.sleep(0)
    anew = entry(cluster.now())
    remembering = asyncio.ensure_future(put(cluster, {dedupe_key(0): anew}))
    await asyncio.gather(forgetting, remembering)
    assert partition(cluster).table(keys.DEDUPE) == [(bytes(16), anew)]


async def test_a_result_recorded_while_its_batch_is_swept_keeps_the_entry(
    cluster: KotobaCluster,
) -> None:
    batch, old, new = bytes(16), bytes(20), bytes(19) + b"\1"
    await put(cluster, {keys.dedupe(1, batch): entry(OLD), keys.answer(1, old): entry(OLD)})
    forgetting = asyncio.ensure_future(forget(cluster))
    await asyncio.sleep(0)
    replica, now = partition(cluster), cluster.now()
    draft = replica.draft()
    draft.advance(now)
    remember(replica, draft, new, IdempotencyRecord(b"fingerprint", [], now))
    remember_batch(replica, draft, batch, b"fingerprint", now)
    written = replica.propose(draft, asyncio.get_running_loop().time() + DEADLINE_S)
    await asyncio.gather(forgetting, written)
    assert replica.table(keys.DEDUPE) == [(batch, entry(now))]
    assert replica.table(keys.ANSWER) == [(new, entry(now))]


def test_a_full_partition_refuses_a_client_that_has_its_equal_share() -> None:
    assert owners_refused({}, 100) == frozenset()
    assert owners_refused({b"a": 99}, 100) == frozenset()
    assert owners_refused({b"a": 100}, 100) == {b"a"}
    assert owners_refused({b"a": 100, b"b": 49}, 100) == {b"a"}
    assert owners_refused({b"a": 100, b"b": 50}, 100) == {b"a", b"b"}
    assert owners_refused({b"a": 80, b"b": 10, b"c": 10}, 100) == {b"a"}


async def test_a_database_with_few_partitions_gets_as_many_records_as_the_default_one() -> None:
    replication = ReplicationConfig(sweep_interval_ms=3_600_000, dedupe_entries_max=3)
    async with single_node(ClusterConfig(partition_count=4, replication=replication)) as cluster:
        (group,) = (await cluster.create_database("shop")).partitions.groups
        shop, sweep = cluster.database("shop"), cluster.node._sweep
        (replica,) = (led for led in sweep._led() if led.group == group)
        for number in range(12):
            await shop.execute_operation(CreateNode(), idempotency_key=str(number))
            await sweep._forget(replica)
        with pytest.raises(Overloaded, match="dedupe_entries_max"):
            await shop.execute_operation(CreateNode(), idempotency_key="one too many")
