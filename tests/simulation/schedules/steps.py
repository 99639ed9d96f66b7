"""Shared steps of schedules and scenarios: startup, leader lookup, faults and client requests.

Scenarios identify vertices by CID and change their property ``n``.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import Digest, GroupId, group_of
from cluster_core.graph.entities import Vertex
from cluster_core.graph.events import ClusterEvent
from cluster_core.graph.operations import (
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
    "leading",
    "led_by",
    "named",
    "one_in_each_partition",
    "read",
    "replica_of",
    "set_links",
    "settle",
    "table_of",
    "transact",
    "update",
    "write",
]

TWO_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=2)

FIVE_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=5)
"""Of four, one of three nodes leads none."""

IDLE: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, consistency_check_interval_ms=60_000)
)
"""Nobody writes anything but the schedule."""

CLOSED_S: Final = 0.5
"""By then all that was written before is closed at every node."""

AT_HOME_S: Final = 3.0
"""By then each leadership is where it stays."""

_SYNC_S: Final = 0.9
"""A sync that takes so long is not over in any schedule, and the node still leads."""


# How a scenario begins and ends.


async def settle(world: World, seconds: float = 0.0) -> None:
    """All nodes run and are ready, for so long already."""
    world.start_all()
    await world.until_ready()
    await asyncio.sleep(seconds)


async def at_home(world: World) -> dict[GroupId, Digest]:
    """Leaders are where they stay, and each partition has a vertex, whose ``n`` is 0."""
    await settle(world, AT_HOME_S)
    return await one_in_each_partition(world)


async def one_in_each_partition(world: World) -> dict[GroupId, Digest]:
    """A node makes vertices in partitions that it leads."""
    made: dict[GroupId, Digest] = {}
    number = 0
    while len(made) < world.config.partition_count:
        result = await execute(world.nodes[number % len(world.nodes)], CreateNode((), {"n": 0}))
        made.setdefault(group_of(result.partition), result.digest)
        number += 1
    return made


async def at_rest(world: World, watch: Watch, history: History | None = None) -> None:
    """Without faults all nodes come back, and all replicas level. With a ``history``, stores are
    looked at too, and all that it has as acknowledged is there."""
    world.network.heal_all()
    world.network.mute.clear()
    for node in world.nodes:
        node.disk.sync_delay = node.normal_sync_delay
    await settle(world)
    await world.until(watch.is_level, 30, "all level, no intent left")
    if history is not None:
        watch.at_rest(history)


# Who is who.


def named(world: World, name: str) -> SimNode:
    return next(node for node in world.nodes if node.name == name)


def replica_of(node: SimNode, group: GroupId) -> Replica:
    replica = node.cluster.node.host.replicas.get(group)
    assert replica is not None, f"{node.name} has no replica of group {group}"
    return replica


def table_of(node: SimNode, group: GroupId) -> GroupTable:
    """As ``node`` knows it."""
    return node.cluster.node.tables[group]


def leading(world: World, group: GroupId) -> tuple[SimNode, Replica]:
    """Who leads ``group`` and is ready to; the first of them, where an old leader does not know."""
    for node in world.nodes:
        replica = node.founded and node.founded.host.replicas.get(group)
        if replica and replica.evaluation is not None:
            return node, replica
    raise AssertionError("no leader")


def led_by(node: SimNode) -> list[GroupId]:
    replicas = node.cluster.node.host.replicas
    return [group for group, replica in replicas.items() if replica.is_leader]


def at_three_leaders(world: World, vertices: dict[GroupId, Digest]) -> dict[GroupId, SimNode]:
    """Groups with different leaders."""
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


# What goes wrong.


def set_links(world: World, node: SimNode, *others: SimNode, cut: bool) -> None:
    """Both ways, between ``node`` and each of ``others``."""
    change = world.network.cut if cut else world.network.heal
    for other in others:
        change(node.address, other.address)
        change(other.address, node.address)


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


# What clients ask, and hear.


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
    """Set ``n`` to 1, by a transaction whose home is the first one's partition."""
    updates = [UpdateNode(digest, {"n": 1}) for digest in digests]
    alone = len(updates) == 1
    return asyncio.ensure_future(execute(node, updates[0]) if alone else transact(node, *updates))


async def read(node: SimNode, *digests: Digest, **how: Any) -> list[Any]:
    """What ``n`` is now, of all in one snapshot."""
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
