"""Fault schedules for clocks, closed timestamps, future timestamps and the GC threshold.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress
from typing import Final

import msgspec
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import COUNTER_BITS, TIMESTAMP_MAX, wall_of
from cluster_core.common.types import META_GROUP, Digest, GroupId
from cluster_core.errors import (
    ClockCeiling,
    Conflict,
    HistoryCollected,
    InvalidRequest,
    NoLeader,
    OutcomeUnknown,
    Refused,
)
from cluster_core.graph.model.entities import Vertex
from cluster_core.raft.messages import SnapshotOffer
from cluster_core.replication.messaging.rpc import REQUEST
from cluster_core.replication.snapshots import SNAPSHOT
from cluster_core.replication.snapshots.messages import Begin, Header
from cluster_core.scan.plan import Count, FindNodes
from cluster_core.scan.task_context import TaskContext
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    CLOSED_S,
    at_home,
    at_rest,
    at_three_leaders,
    create,
    hang_syncs,
    leading,
    read,
    replica_of,
    set_links,
    settle,
    update,
    write,
)

__all__ = [
    "ask_for_what_is_to_come",
    "hear_of_the_end_of_time",
    "lose_what_was_closed",
    "promise_what_a_crash_forgets",
    "read_own_writes_elsewhere",
    "read_while_it_is_given_up",
]

WRITES: Final = 20

VERTICES: Final = 100

PAUSE_S: Final = 1.5
"""The pause between two time slices of a read on a busy server."""


async def lose_what_was_closed(world: World) -> None:
    """All servers lose power while a participant's resolve of an intent is on no disk.

    The intent is resolved again, later in the log.
    """
    watch = Watch(world)
    director = Director(world)
    vertices = await at_home(world)
    leaders = at_three_leaders(world, vertices)
    (_, home), (group, other), _ = leaders.items()
    participant = replica_of(other, group)

    def resolves() -> bool:
        """Return whether the resolve is proposed but not yet applied."""
        evaluation = participant.evaluation
        assert evaluation is not None
        return bool(participant.intents) and evaluation.lowest_prepared is None

    written = [vertices[one] for one in leaders]
    writing = write(home, *written)
    await director.when(resolves, lambda: hang_syncs(*world.nodes))
    await writing
    await asyncio.sleep(0.3)  # several ticks, each of which may close a timestamp
    assert participant.intents, "no disk has the entry"
    for node in world.nodes:
        await node.crash(and_all_unsynced=True)
    await at_rest(world, watch)
    assert await read(other, *written) == [1, 1, 1]


async def promise_what_a_crash_forgets(world: World) -> None:
    """A follower with a hung disk sees timestamps above its durable ceiling.

    It restarts below them, and helps elect a server that has not seen them either.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    follower, third = two = [node for node in world.nodes if node is not leader]
    third.clock.offset_ms = -10_000  # it follows the others' clocks while connected
    await asyncio.sleep(2)
    set_links(world, third, leader, follower, cut=True)
    follower.disk.sync_delay = lambda: 60.0
    clock = follower.cluster.node.clock
    await world.until(lambda: clock.latest > clock.ceiling, 10, "above the ceiling", every=0.01)
    await asyncio.sleep(0.5)  # several ticks, each of which may close a timestamp
    for node in (leader, follower):
        await node.crash(and_all_unsynced=True)
    world.network.heal_all()
    follower.disk.sync_delay = follower.normal_sync_delay
    follower.start()
    await world.until(lambda: follower.founded is not None, 5, "it is back")
    await world.until(lambda: any(replica_of(one, group).evaluation for one in two), 20, "a leader")
    await write(third, vertex)
    third.clock.offset_ms = 0
    await at_rest(world, watch)


async def read_own_writes_elsewhere(world: World) -> None:
    """Raft messages are delayed but closed timestamps are not.

    A follower learns that a timestamp is closed before it has applied the entries. A session whose
    own write has that timestamp then reads there.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    followers = [node for node in world.nodes if node is not leader]
    for value in range(1, WRITES + 1):
        world.network.faults.stray_rate = 0.5
        await _write_and_read_elsewhere(world, group, vertex, value, leader, followers)
        world.network.faults.stray_rate = 0.0
    await at_rest(world, watch)


async def _write_and_read_elsewhere(
    world: World,
    group: GroupId,
    vertex: Digest,
    value: int,
    leader: SimNode,
    followers: list[SimNode],
) -> None:
    session = (await update(leader, vertex, n=value)).timestamp

    def heard() -> bool:
        closed = [node.cluster.node.closed.newest(group).timestamp for node in followers]
        return max(closed) >= session

    await world.until(heard, 5, "a follower hears that it is closed", every=0.001)
    for node in followers:
        found = await read(node, vertex, consistency="read_your_writes", session=session)
        assert found == [value], "a session does not see its own write"


async def ask_for_what_is_to_come(world: World) -> None:
    """One client repeatedly reads 400 ms ahead without waiting, and another reads an hour ahead."""
    await settle(world)

    async def ask_ahead(cluster: KotobaCluster) -> None:
        ahead = cluster.now() + (400 << COUNTER_BITS)
        answered = False
        with suppress(NoLeader, OutcomeUnknown):
            await cluster.execute_query(Count(), as_of=ahead, timeout_ms=1)
            answered = True
        assert not answered, "a time to come is read"

    async def ask_far_ahead(cluster: KotobaCluster) -> None:
        ahead = cluster.now() + (3_600_000 << COUNTER_BITS)
        answered = False
        with suppress(InvalidRequest):
            await cluster.execute_query(Count(), as_of=ahead)
            answered = True
        assert not answered, "a time to come is read"

    with suppress(ClockCeiling):  # the ceiling is three seconds ahead
        for _ in range(20):
            await world.nodes[0].ask(ask_ahead)
    for node in world.nodes:
        ahead_ms = wall_of(node.cluster.node.clock.latest) - node.clock.wall_ms()
        assert ahead_ms < 1_000, "a client moves the clocks"
    await world.nodes[0].ask(ask_far_ahead)


async def hear_of_the_end_of_time(world: World) -> None:
    """A faulty server sends the maximum timestamp.

    It does so in a frame, as a snapshot timestamp, as a closed timestamp and in a call.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    faulty, *others = world.nodes

    async def lie(cluster: KotobaCluster) -> None:
        transport, cluster_id = cluster.node._transport, cluster.node.initial_cluster.cluster_id
        offer = SnapshotOffer(META_GROUP, 1, 2, 1, 1, 1)
        header = Header(cluster_id, faulty.name, TIMESTAMP_MAX, b"", offer)
        body = msgspec.msgpack.encode(Begin(header, b""))
        for other in others:
            for clock, method, said in (
                (TIMESTAMP_MAX, "beat", None),
                (0, "snapshot", (1, TIMESTAMP_MAX, 50, 0)),
                (0, "snapshot", (2, TIMESTAMP_MAX, 0, 0)),
                (0, "closed", [(group, TIMESTAMP_MAX, 0) for group in vertices]),
            ):
                request = (REQUEST, 0, clock, (method, msgspec.msgpack.encode(said)))
                transport.send(other.name, msgspec.msgpack.encode(request))
            with suppress(Refused, Conflict):  # refused before the replica lookup
                await transport.call(other.address, SNAPSHOT, body, timeout=1)

    await faulty.ask(lie)
    await asyncio.sleep(1)
    for node in world.nodes:
        ahead_ms = wall_of(node.cluster.node.clock.latest) - node.clock.wall_ms()
        assert ahead_ms < 5_000, "one node takes the clocks of all along"
        closed = [node.cluster.node.closed.newest(group).timestamp for group in vertices]
        assert max(closed) <= node.cluster.node.clock.latest, "one node closes all time to come"
    for vertex in vertices.values():
        await update(others[0], vertex, n=2)
    await at_rest(world, watch)


async def read_while_it_is_given_up(world: World) -> None:
    """A historical read on a busy server takes so long that its versions are collected."""
    await at_home(world)
    node = world.nodes[0]
    made = [await create(node, n=0) for _ in range(VERTICES)]
    query = FindNodes(labels=("Thing",), limit=VERTICES)
    await write(node, *(one.digest for one in made))
    await asyncio.sleep(CLOSED_S)

    async def look(cluster: KotobaCluster) -> list[object] | None:
        try:
            found = await cluster.execute_query(query, as_of=made[-1].timestamp, timeout_ms=40_000)
        except HistoryCollected:
            return None
        return [row.properties["n"] for row in found.rows if isinstance(row, Vertex)]

    assert await node.ask(look) == [0] * VERTICES
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TaskContext, "yield_if_used_up", lambda work: asyncio.sleep(PAUSE_S))
        found = await node.ask(look)
    assert found is None or found == [0] * VERTICES, "a read of the past lacks a part of it"
