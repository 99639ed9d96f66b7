"""Tests that batches under an Idempotency-Key execute exactly once and store few records."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from hashlib import sha256
from typing import cast

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import partition_of
from cluster_core.coordinator.write import batches
from cluster_core.errors import IdempotencyKeyReused, KotobaError, NotFound, Overloaded
from cluster_core.graph.evaluation.keyed_operations import FindingOperation, NodeKey
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.requests.fingerprints import request_name
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateNode,
)
from cluster_core.scan.plan import Get
from cluster_core.storage import keys
from cluster_core.txn.idempotency import exceeds_record_quota, owner_of
from tests.cluster_core.single_node import count, digests, single_node

PARTITIONS = 4
PEOPLE = [CreateNode(("Person",), {"number": number}) for number in range(200)]


@pytest.fixture
async def cluster() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=PARTITIONS)) as node:
        yield node


async def send(
    cluster: KotobaCluster, operations: Sequence[Operation], key: str
) -> list[OperationResult | KotobaError]:
    batch = [BatchOperation(one) for one in operations]
    return await cluster.execute_batch(batch, idempotency_key=key)


def remembered(cluster: KotobaCluster) -> int:
    replicas = cluster.node.host.replicas.values()
    return sum(len(replica.table(keys.DEDUPE)) for replica in replicas)


def of_batches(count: int) -> int:
    """Entries of so many that write to all partitions: each has one where its key leads, too."""
    return count * (PARTITIONS + 1)


async def chain(cluster: KotobaCluster) -> list[CreateEdge]:
    people = digests(await send(cluster, PEOPLE, "people"))
    ends = zip(people, people[1:] + people[:1], strict=True)
    return [CreateEdge("KNOWS", source, target) for source, target in ends]


async def test_creations_of_a_batch_share_one_entry_in_each_partition(
    cluster: KotobaCluster,
) -> None:
    edges = await chain(cluster)
    assert remembered(cluster) == of_batches(1)
    digests(await send(cluster, edges, "edges"))
    assert await count(cluster, "edges") == len(edges)
    assert remembered(cluster) == of_batches(1) + 1, "a bundle needs only the entry of its key"


@pytest.mark.slow
async def test_a_resent_batch_creates_no_duplicates_and_returns_the_stored_results(
    cluster: KotobaCluster,
) -> None:
    edges = await chain(cluster)
    first = await send(cluster, edges, "edges")
    assert await send(cluster, edges, "edges") == first
    assert await count(cluster, "nodes") == len(PEOPLE)
    assert await count(cluster, "edges") == len(edges)


async def test_a_retry_does_not_recreate_deleted_entities(cluster: KotobaCluster) -> None:
    people = digests(await send(cluster, PEOPLE, "people"))
    await cluster.execute_operation(DeleteNode(people[0]))
    assert digests(await send(cluster, PEOPLE, "people")) == people
    assert await count(cluster, "nodes") == len(PEOPLE) - 1


async def test_another_batch_under_the_same_key_is_refused(cluster: KotobaCluster) -> None:
    await send(cluster, PEOPLE, "people")
    changed = [CreateNode(("Person",), {"number": -1}), *PEOPLE[1:]]
    with pytest.raises(IdempotencyKeyReused):
        await send(cluster, changed, "people")
    assert await count(cluster, "nodes") == len(PEOPLE)


async def test_batch_updates_share_one_entry_and_keep_their_first_results(
    cluster: KotobaCluster,
) -> None:
    people = digests(await send(cluster, PEOPLE, "people"))
    updates = [UpdateNode(digest, {"seen": True}) for digest in people]
    first = await send(cluster, updates, "updates")
    assert remembered(cluster) == of_batches(2)
    digests(await send(cluster, [UpdateNode(people[0], {"seen": False})], "again"))
    assert await send(cluster, updates, "updates") == first


async def test_key_reuse_is_detected_for_batches_in_disjoint_partitions(
    cluster: KotobaCluster,
) -> None:
    people = digests(await send(cluster, PEOPLE, "people"))
    homes = [partition_of(person, PARTITIONS) for person in people]
    first, other = (
        [
            UpdateNode(person, {"seen": 1})
            for person, home in zip(people, homes, strict=True)
            if home == one
        ]
        for one in (0, 1)
    )
    await send(cluster, first, "updates")
    with pytest.raises(IdempotencyKeyReused):
        await send(cluster, other, "updates")
    with pytest.raises(IdempotencyKeyReused):
        await cluster.execute_transaction(
            [BatchOperation(one) for one in first], idempotency_key="updates"
        )


async def test_a_no_op_batch_update_is_recorded(
    cluster: KotobaCluster,
) -> None:
    """Else a try that was held up could undo what others have written since."""
    (person, *_) = digests(await send(cluster, PEOPLE, "people"))
    idle = [UpdateNode(person, {"number": 0})]
    first = await send(cluster, idle, "idle")
    await cluster.execute_operation(UpdateNode(person, {"number": 7}))
    assert await send(cluster, idle, "idle") == first
    (found,) = (await cluster.execute_query(Get(cids=(person,)))).rows
    assert cast("Vertex", found).properties["number"] == 7


async def test_failed_operations_of_a_batch_may_succeed_on_retry(
    cluster: KotobaCluster,
) -> None:
    await cluster.declare_index("Person", "number", unique=True)
    while (await cluster.indexes())[0].state != "ready":  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    ann = {"cid": NodeKey("Person", {"number": 7})}
    batch = [FindingOperation(UpdateNode(b"", {"seen": True}), ann)]
    (failed,) = await cluster.execute_batch(batch, idempotency_key="late")
    assert isinstance(failed, NotFound)
    await cluster.execute_operation(PEOPLE[7])
    first = await cluster.execute_batch(batch, idempotency_key="late")
    digests(first)
    assert await cluster.execute_batch(batch, idempotency_key="late") == first


async def test_one_of_two_concurrent_batches_under_one_key_is_refused(
    cluster: KotobaCluster,
) -> None:
    batches = [[CreateNode(("Person",), {"number": number})] * 3 for number in range(2)]
    outcomes = await asyncio.gather(
        *(send(cluster, batch, "people") for batch in batches), return_exceptions=True
    )
    assert [type(one) for one in outcomes] == [list, IdempotencyKeyReused]
    assert await count(cluster, "nodes") == 3


async def test_a_full_idempotency_table_blocks_new_batches_but_not_retries(
    cluster: KotobaCluster,
) -> None:
    first = await send(cluster, PEOPLE, "people")
    for replica in cluster.node.host.replicas.values():
        replica.dedupe_refused = frozenset([owner_of(request_name("", ""))])
    assert await send(cluster, PEOPLE, "people") == first
    with pytest.raises(Overloaded, match="dedupe_entries_max") as refused:
        await send(cluster, PEOPLE, "more people")
    assert exceeds_record_quota(Overloaded("in other words", **refused.value.extra))
    assert not exceeds_record_quota(Overloaded("too many requests"))
    mine = [BatchOperation(one) for one in PEOPLE]
    digests(await cluster.execute_batch(mine, idempotency_key="people", principal="somebody else"))


async def test_a_large_batch_packs_its_vertices_and_creates_them_once(
    cluster: KotobaCluster,
) -> None:
    first = await send(cluster, 2 * PEOPLE, "many")
    made = digests(first)
    assert len({partition_of(one, PARTITIONS) for one in made}) == PARTITIONS // 4
    assert sha256(b"".join(made)).hexdigest()[:16] == "dee95b14ceb7176e", "imports rely on it"
    assert await send(cluster, 2 * PEOPLE, "many") == first
    with pytest.raises(IdempotencyKeyReused):
        await send(cluster, 3 * PEOPLE, "many")
    assert await count(cluster, "nodes") == 2 * len(PEOPLE)


async def test_a_batch_that_started_unpacked_stays_unpacked(
    cluster: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(batches, "PACKED_MIN", 1 << 30)
        first = await send(cluster, 2 * PEOPLE, "many")
    assert await send(cluster, 2 * PEOPLE, "many") == first
