"""Schedules for idempotency across a restore.

A cluster is backed up and loses all its disks. A second cluster is restored from the backup, and a
client of the first retries its requests there.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    OperationResult,
    UpdateNode,
)
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.backups import Archive
from tests.simulation.schedules.restoring import begin, come_to
from tests.simulation.schedules.steps import CLOSED_S, ask, at_rest, execute, settle

__all__ = [
    "REMEMBERS_A_MINUTE",
    "retry_at_a_successor",
    "retry_at_fewer_partitions",
    "retry_at_more_partitions",
]

REMEMBERED_S: Final = 60

REMEMBERS_A_MINUTE: Final = replace(
    SIM_CONFIG,
    partition_count=2,
    replication=replace(SIM_CONFIG.replication, dedupe_retention_ms=REMEMBERED_S * 1000),
)


async def _requests(node: SimNode, vertices: Sequence[Digest]) -> list[object]:
    """Send a fixed set of requests with fixed idempotency keys, and return the responses."""
    first, second, *_ = vertices
    batch = [
        BatchOperation(CreateNode(("InBatch",))),
        BatchOperation(UpdateNode(first, {"n": -1})),
        BatchOperation(CreateEdge("TO", first, second)),
    ]

    async def send(cluster: KotobaCluster) -> list[object]:
        return [
            *await cluster.execute_batch(batch, idempotency_key="batch"),
            await cluster.execute_operation(CreateNode(("Alone",)), idempotency_key="alone"),
            await cluster.execute_transaction(batch, idempotency_key="transaction"),
        ]

    return await node.ask(send)


async def _graph(node: SimNode) -> set[str]:
    found = [await ask(node, query) for query in (FindNodes(limit=1_000), FindEdges(limit=1_000))]
    return {repr(row) for result in found for row in result.rows}


async def _lose_all(
    world: World, partition_count: int
) -> tuple[list[Digest], list[object], set[str]]:
    """Back up the cluster and replace all disks. Return vertices, responses and the last graph."""
    archive, node = await Archive(world).open(), world.nodes[0]
    await archive.back_up()
    answers = await _requests(node, archive.vertices)
    assert isinstance(answers[0], OperationResult)
    await execute(node, DeleteNode(answers[0].digest))
    await archive.change()
    await asyncio.sleep(CLOSED_S)
    await archive.back_up()
    graph = await _graph(node)
    world.loop.after_turn = None  # the watched cluster no longer exists
    for one in world.nodes:
        await one.crash()
    for one in world.nodes:
        one.replace_disk()
    world.config = replace(world.config, partition_count=partition_count)
    await settle(world)
    return archive.vertices, answers, graph


async def retry_at_a_successor(world: World) -> None:
    """With the same partition count, the cluster opens at once and retries change nothing."""
    vertices, answers, graph = await _lose_all(world, world.config.partition_count)
    watch = Watch(world)
    await begin(world.nodes[1])
    await come_to(world, "done")
    assert await _graph(world.nodes[0]) == graph, "it is another graph"
    again = await _requests(world.nodes[2], vertices)
    assert await _graph(world.nodes[0]) == graph, "a retry is executed once more"
    assert again[1:] == answers[1:], "a retry gets another answer"
    await at_rest(world, watch, History())


async def retry_at_more_partitions(world: World) -> None:
    """With more partitions, retries miss their records, so the cluster waits until they expire."""
    await _wait_for_expiry(world, 2 * world.config.partition_count)


async def retry_at_fewer_partitions(world: World) -> None:
    """The same with a count that does not divide the old one."""
    await _wait_for_expiry(world, world.config.partition_count - 1)


async def _wait_for_expiry(world: World, partition_count: int) -> None:
    _, _, graph = await _lose_all(world, partition_count)
    await begin(world.nodes[1])
    await asyncio.sleep(REMEMBERED_S / 2)
    job = await come_to(world, "waiting", "done")
    assert job.state == "waiting", "it opens to retries that would be executed once more"
    await come_to(world, "done")
    assert await _graph(world.nodes[0]) == graph, "it is another graph"
