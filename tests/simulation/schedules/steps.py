"""Shared steps of schedules and scenarios: startup, leader lookup, faults and client requests.

Scenarios identify vertices by CID and change their property ``n``.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.catalog.schema.partition_indexes import PartitionIndexes
from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest, GroupId, group_of
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.events import ClusterEvent
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateNode,
    Operation,
    OperationResult,
    TransactionResult,
    UpdateNode,
)
from cluster_core.query.by_key import KeyedQuery
from cluster_core.replication.replica import Replica
from cluster_core.scan.plan import Get, Query
from cluster_core.scan.results import QueryResult
from cluster_core.topology.placement.table import GroupTable
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World

__all__ = [
    "AT_HOME_S",
    "CLOSED_S",
    "FIVE_PARTITIONS",
    "IDLE",
    "TWO_PARTITIONS",
    "Events",
    "HeldUp",
    "are_there",
    "ask",
    "at_home",
    "at_rest",
    "at_three_leaders",
    "create",
    "execute",
    "hand_over",
    "hang_syncs",
    "held",
    "leading",
    "led_by",
    "named",
    "one_in_each_partition",
    "read",
    "replica_of",
    "set_links",
    "settle",
    "silence",
    "skipped_in",
    "table_of",
    "transact",
    "until_rest",
    "update",
    "write",
]

TWO_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=2)

FIVE_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=5)
"""With four partitions, one of three servers would lead none."""

IDLE: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, consistency_check_interval_ms=60_000)
)
"""No background writes: only the schedule writes."""

CLOSED_S: Final = 0.5
"""Time after which all earlier writes are closed on every server."""

AT_HOME_S: Final = 3.0
"""Time after which every leader is on its preferred server."""

_SYNC_S: Final = 0.9
"""A sync delay that outlasts a schedule's steps without costing the server its leaderships."""


# Starting and ending a scenario.


async def settle(world: World, seconds: float = 0.0) -> None:
    """Start all servers, wait until they are ready, then wait ``seconds`` more."""
    world.start_all()
    await world.until_ready()
    await asyncio.sleep(seconds)


async def at_home(world: World) -> dict[GroupId, Digest]:
    """Wait for stable leaders, and create a vertex with ``n`` = 0 in each partition."""
    await settle(world, AT_HOME_S)
    return await one_in_each_partition(world)


async def one_in_each_partition(world: World) -> dict[GroupId, Digest]:
    """Create a vertex in each partition. A server creates vertices in partitions that it leads."""
    made: dict[GroupId, Digest] = {}
    number = 0
    while len(made) < world.config.partition_count:
        result = await execute(world.nodes[number % len(world.nodes)], CreateNode((), {"n": 0}))
        made.setdefault(group_of(result.partition), result.digest)
        number += 1
    return made


async def at_rest(world: World, watch: Watch, history: History | None = None) -> None:
    """Heal all faults, restart all servers, and wait until all replicas have caught up.

    With a ``history``, also check the stores and that every acknowledged write is present.
    """
    world.network.heal_all()
    world.network.mute.clear()
    for node in world.nodes:
        node.disk.sync_delay = node.normal_sync_delay
    await settle(world)
    await world.until(watch.is_finished, 30, "all level, no intent left, nor a record")
    if history is not None:
        watch.at_rest(history)


# Finding servers, replicas and leaders.


async def until_rest(at: SimNode) -> None:
    """Wait until no replica move is running or pending."""
    async with asyncio.timeout(60):
        while True:
            status = await at.ask(lambda cluster: cluster.rebalancing())
            if not status.moving and not status.replicas_left:
                assert status.seconds_left == 0
                return
            await asyncio.sleep(0.1)


def named(world: World, name: str) -> SimNode:
    return next(node for node in world.nodes if node.name == name)


def replica_of(node: SimNode, group: GroupId) -> Replica:
    replica = node.cluster.node.host.replicas.get(group)
    assert replica is not None, f"{node.name} has no replica of group {group}"
    return replica


def table_of(node: SimNode, group: GroupId) -> GroupTable:
    """Return the placement table of ``group`` as ``node`` knows it."""
    return node.cluster.node.tables[group]


def leading(world: World, group: GroupId) -> tuple[SimNode, Replica]:
    """Return the first server that acts as the ready leader of ``group``. It may be deposed."""
    for node in world.nodes:
        replica = node.founded and node.founded.host.replicas.get(group)
        if replica and replica.evaluation is not None:
            return node, replica
    raise AssertionError("no leader")


def led_by(node: SimNode) -> list[GroupId]:
    replicas = node.cluster.node.host.replicas
    return [group for group, replica in replicas.items() if replica.is_leader]


def at_three_leaders(world: World, vertices: dict[GroupId, Digest]) -> dict[GroupId, SimNode]:
    """Return one group per server, each mapped to its leader."""
    leaders: dict[GroupId, SimNode] = {}
    for group in vertices:
        node, _ = leading(world, group)
        if node not in leaders.values():
            leaders[group] = node
    assert len(leaders) == len(world.nodes)
    return leaders


async def hand_over(world: World, group: GroupId, node: SimNode) -> None:
    leader, replica = leading(world, group)

    async def transfer(cluster: KotobaCluster) -> None:
        assert cluster.node.host.transfer(replica, node.name)

    await leader.ask(transfer)
    taking = replica_of(node, group)
    await world.until(lambda: taking.evaluation is not None, 5, "a leader", every=0.001)


# Fault injection.


def set_links(world: World, node: SimNode, *others: SimNode, cut: bool) -> None:
    """Cut or heal the links between ``node`` and each of ``others``, in both directions."""
    change = world.network.cut if cut else world.network.heal
    for other in others:
        change(node.address, other.address)
        change(other.address, node.address)


def silence(world: World, *, towards: SimNode | None = None) -> set[GroupId]:
    """Return a set. The Raft messages of any group added to it are dropped, or only those that are
    sent ``towards`` one server.
    """
    silent: set[GroupId] = set()

    def is_heard(peer: str, group: GroupId) -> bool:
        return group not in silent or (towards is not None and peer != towards.name)

    for node in world.nodes:
        host: Any = node.cluster.node.host
        host._notices._send = lambda peer, messages, send=host._notices._send: send(
            peer, [one for one in messages if is_heard(peer, one.group)]
        )
    return silent


def hang_syncs(*nodes: SimNode) -> None:
    for node in nodes:
        node.disk.sync_delay = lambda: _SYNC_S


class HeldUp:
    """Blocks the first call of ``owner.method`` until ``release``. Later calls overtake it."""

    def __init__(self, owner: object, method: str) -> None:
        self._begun, self._released = asyncio.Event(), asyncio.Event()
        self.begun = self._begun.wait
        self.release = self._released.set
        called = getattr(owner, method)

        async def late(*arguments: Any, **named: Any) -> Any:
            if not self._begun.is_set():
                self._begun.set()
                await self._released.wait()
            return await called(*arguments, **named)

        setattr(owner, method, late)


@contextmanager
def held(owner: type, method: str, *, after: bool = False) -> Iterator[list[asyncio.Event]]:
    """Block all calls of a method until the block ends. Yields an event that releases each.

    With ``after``, the method runs, and only its result is held back.
    """
    called, calls = getattr(owner, method), []

    async def late(*arguments: Any, **named: Any) -> Any:
        result = await called(*arguments, **named) if after else None
        calls.append(asyncio.Event())
        await calls[-1].wait()
        return result if after else await called(*arguments, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, method, late)
        yield calls
    for call in calls:
        call.set()


@contextmanager
def skipped_in(group: GroupId, *steps: str) -> Iterator[None]:
    """Make one partition skip these steps of ``PartitionIndexes``, as if its catalog were stale."""

    def skipping(step: Callable[..., Awaitable[None]]) -> Any:
        async def elsewhere(self: PartitionIndexes, *arguments: Any, **named: Any) -> None:
            if self.replica.group != group:
                await step(self, *arguments, **named)

        return elsewhere

    with pytest.MonkeyPatch.context() as patch:
        for name in steps:
            patch.setattr(PartitionIndexes, name, skipping(getattr(PartitionIndexes, name)))
        yield


# Client requests.


async def execute(node: SimNode, operation: Operation, **how: Any) -> OperationResult:
    return await node.ask(lambda cluster: cluster.execute_operation(operation, **how))


async def create(node: SimNode, **properties: Any) -> OperationResult:
    return await execute(node, CreateNode(("Thing",), properties))


async def update(node: SimNode, digest: Digest, **properties: Any) -> OperationResult:
    return await execute(node, UpdateNode(digest, properties))


async def ask(node: SimNode, query: Query | KeyedQuery, **how: Any) -> QueryResult:
    return await node.ask(lambda cluster: cluster.execute_query(query, **how))


async def are_there(node: SimNode, *digests: Digest, **how: Any) -> bool:
    return len((await ask(node, Get(cids=digests), **how)).rows) == len(digests)


async def transact(node: SimNode, *operations: Operation) -> TransactionResult:
    steps = [BatchOperation(operation) for operation in operations]
    return await node.ask(lambda cluster: cluster.execute_transaction(steps))


def write(node: SimNode, *digests: Digest) -> asyncio.Task[Any]:
    """Set ``n`` to 1 atomically. The first vertex's partition is the transaction's home."""
    updates = [UpdateNode(digest, {"n": 1}) for digest in digests]
    alone = len(updates) == 1
    return asyncio.ensure_future(execute(node, updates[0]) if alone else transact(node, *updates))


async def read(node: SimNode, *digests: Digest, **how: Any) -> list[Any]:
    """Read ``n`` of all the vertices in one snapshot."""
    found = await ask(node, Get(cids=digests), **how)
    rows = {row.digest: row.properties for row in found.rows if isinstance(row, Vertex)}
    assert rows.keys() >= set(digests), "an acknowledged write is lost: the vertex is not there"
    return [rows[digest]["n"] for digest in digests]


class Events:
    """Collects the cluster events of the given types as (type, server, partition)."""

    def __init__(self, cluster: KotobaCluster, *types: str) -> None:
        self._subscription = cluster.subscribe_events(types)
        self.seen: list[tuple[str, str, int | None]] = []
        self._task = asyncio.ensure_future(self._gather())

    async def _gather(self) -> None:
        async for event in self._subscription:
            assert isinstance(event, ClusterEvent)
            self.seen.append((event.type, event.node_id, event.partition))
