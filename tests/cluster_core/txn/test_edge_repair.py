"""Tests of the repair of half edges after quorum-loss recovery."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import msgspec
import pytest

from cluster_core.catalog.servers.identity import Identity, membership_records
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.ports import DATA, RAFT, Engine
from cluster_core.common.types import Digest, EntityId, id_of, partition_of
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, DeleteNode
from cluster_core.replication.locking.segments import SegmentIndex, is_complete
from cluster_core.replication.replica import Replica
from cluster_core.storage import MemoryDisk, MemoryEngine, keys, mvcc
from cluster_core.txn import edge_repair
from cluster_core.txn.resolution import Decided, IntentResolver
from tests.cluster_core.single_node import execute

CONFIG: Final = ClusterConfig(partition_count=2, limits=LimitConfig(segment_parts_max=1))
SOURCE: Final = 1
TARGET: Final = 2
"""The groups of the ends."""

TRIES: Final = 2_000
"""Far more than it takes."""


@asynccontextmanager
async def running(disk: MemoryDisk) -> AsyncIterator[KotobaCluster]:
    node = KotobaCluster("node1", CONFIG, open_engine=partial(MemoryEngine, disk))
    await node.start("node1:1")
    try:
        await node.ready()
        yield node
    finally:
        await node.stop()


async def an_edge(node: KotobaCluster) -> tuple[Digest, Digest, Digest]:
    """Between two partitions: its source, its target, and itself."""
    made = await execute(node, [CreateNode() for _ in range(40)])
    source = next(one for one in made if partition_of(one, 2) == SOURCE - 1)
    target = next(one for one in made if partition_of(one, 2) == TARGET - 1)
    (edge,) = await execute(node, [CreateEdge("LINK", source, target)])
    return source, target, edge


def lose(disk: MemoryDisk, *lost: bytes) -> None:
    """Delete the keys with these prefixes, and mark the cluster as recovered."""
    engine = MemoryEngine(disk)
    _, identity = Identity.find(engine) or pytest.fail("this is nobody's store")
    assert identity.initial_cluster is not None
    assert identity.known is not None
    initial_cluster = msgspec.structs.replace(identity.initial_cluster, lost=((1, 2),))
    batch = engine.batch()
    for key, value in membership_records(initial_cluster, identity.known):
        batch.put(RAFT, key, value)
    for prefix in lost:
        batch.delete_range(DATA, prefix, keys.after(prefix))
    engine.write(batch)
    engine.close()


def halves(engine: Engine) -> tuple[set[EntityId], set[EntityId]]:
    """The edges that have a half at their source, and those that have one at their target."""
    source, target = (
        {
            keys.split_adjacency(user_key)[2]
            for user_key, _, _ in mvcc.scan_newest(engine, prefix, keys.after(prefix))
        }
        for prefix in (keys.table_prefix(SOURCE, keys.OUT), keys.table_prefix(TARGET, keys.IN))
    )
    return source, target


async def until(node: KotobaCluster, holds: Callable[[Replica], bool]) -> None:
    """Of both partitions."""
    for _ in range(TRIES):
        if all(holds(node.node.host.replicas[group]) for group in (SOURCE, TARGET)):
            return
        await asyncio.sleep(0.01)
    pytest.fail("it never came to that")


@pytest.mark.slow
async def test_a_half_that_is_still_an_intent_is_repaired_too() -> None:
    resolve, disk = IntentResolver.resolve, MemoryDisk()

    async def at_the_source_alone(self: IntentResolver, decided: Sequence[Decided]) -> None:
        await resolve(self, [one for one in decided if one[0] == SOURCE])
        await asyncio.Future()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(IntentResolver, "resolve", at_the_source_alone)
        async with running(disk) as node:
            source, target, edge = await an_edge(node)
            await until(node, lambda replica: bool(replica.intents) == (replica.group == TARGET))
    lose(disk, keys.entity(SOURCE, edge), keys.out_edge(SOURCE, source, "LINK", target, edge))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(edge_repair, "LOOK_EVERY_S", 0.01)  # ahead of the sweep
        async with running(disk) as node:
            await until(
                node, lambda one: node.node.default.edge_repair.is_done(one) and not one.intents
            )
            assert node.engine is not None
            assert halves(node.engine) == (set(), set())


@pytest.mark.slow
@pytest.mark.parametrize("half", ["entry", "edge", "target"])
async def test_the_source_half_is_authoritative_while_the_target_exists(half: str) -> None:
    disk = MemoryDisk()
    async with running(disk) as node:
        source, target, edge = await an_edge(node)
        await until(node, lambda replica: not replica.intents)
    entry = keys.in_edge(TARGET, target, "LINK", source, edge)
    lose(
        disk,
        *{
            "entry": [entry],
            "edge": [
                keys.entity(SOURCE, edge),
                keys.out_edge(SOURCE, source, "LINK", target, edge),
            ],
            "target": [keys.entity(TARGET, target), entry],
        }[half],
    )
    async with running(disk) as node:
        assert node.engine is not None
        await until(node, node.node.default.edge_repair.is_done)
        left = {id_of(edge)} if half == "entry" else set()
        assert halves(node.engine) == (left, left)
        await execute(node, [DeleteNode(source, detach=half == "entry")])


def live(engine: Engine, table: bytes) -> list[bytes]:
    prefixes = [keys.table_prefix(group, table) for group in (SOURCE, TARGET)]
    return [key for it in prefixes for key, _, _ in mvcc.scan_newest(engine, it, keys.after(it))]


def links(engine: Engine, table: bytes) -> set[tuple[EntityId, EntityId, EntityId]]:
    """The near end, the far end and the edge of each adjacency entry."""
    return {(keys.entity_id(key), *keys.split_adjacency(key)[1:]) for key in live(engine, table)}


@pytest.mark.slow
async def test_a_transaction_that_lost_some_of_its_segments_leaves_whole_edges() -> None:
    """A salvaged store can have gaps before a partition's last segment."""
    segments_of, disk = SegmentIndex.of, MemoryDisk()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            SegmentIndex,
            "of",
            lambda *given: [
                one for one in segments_of(*given) if is_complete([one]) or one.transaction[-2] % 5
            ],
        )
        async with running(disk) as node:
            await node.execute_cypher(
                "UNWIND range(1, 8) AS i CREATE (n) WITH collect(n) AS nodes "
                "UNWIND nodes AS a UNWIND nodes AS b CREATE (a)-[:LINK]->(b)",
                timeout_ms=60_000,
            )
    lose(disk, *(keys.table_prefix(group, keys.RECORD) for group in (SOURCE, TARGET)))
    async with running(disk) as node:
        await until(
            node, lambda one: node.node.default.edge_repair.is_done(one) and not one.intents
        )
        assert node.engine is not None
        outgoing, incoming = links(node.engine, keys.OUT), links(node.engine, keys.IN)
        assert 0 < len(outgoing) < 64
        assert outgoing == {(source, target, edge) for target, source, edge in incoming}
        entities = set(map(keys.entity_id, live(node.engine, keys.ENTITY)))
        assert {one for link in outgoing for one in link} <= entities
