"""Fault schedules for strong and snapshot reads: visibility and the order of responses.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import TIMESTAMP_MAX
from cluster_core.common.types import META_GROUP, Digest
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.coordinator.read.snapshot_runner import QUIET_ROUNDS
from cluster_core.errors import KotobaError
from cluster_core.graph.model.cid import cid_text
from cluster_core.raft import Role
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.moves import move
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    IDLE,
    at_home,
    at_rest,
    at_three_leaders,
    hand_over,
    held,
    leading,
    named,
    read,
    replica_of,
    set_links,
    settle,
    table_of,
    write,
)

__all__ = [
    "LONG_TERMS",
    "change_leaders_under_a_snapshot",
    "change_leaders_under_a_stream",
    "dawdle_with_a_snapshot",
    "end_the_quiet_under_a_snapshot",
    "prolong_next_round",
    "read_above_a_snapshot",
    "read_by_an_old_leader",
    "read_what_is_being_resolved",
    "read_what_was_promised",
    "read_where_a_voter_has_left",
    "resolve_during_a_read",
    "stands",
    "until_quiet",
    "write_above_a_snapshot",
]

AHEAD: Final = 1 << 20
"""Sixteen milliseconds, which is ahead of all clocks in these schedules."""

LONG_TERMS: Final = replace(IDLE, raft=replace(IDLE.raft, election_ticks=100))
"""An isolated leader stays in office for ten seconds, long enough to replace its voters."""


async def read_what_is_being_resolved(world: World) -> None:
    """A participant learns late of an acknowledged commit.

    A read there meanwhile is assigned a timestamp before the commit.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    leaders = at_three_leaders(world, vertices)
    (_, home), (group, other), _ = leaders.items()
    written = [vertices[one] for one in leaders]
    await write(home, *written)
    world.network.cut(home.address, other.address, hold=True)
    assert replica_of(other, group).intents, "it is not resolved yet"
    reading = asyncio.ensure_future(read(other, vertices[group]))
    await asyncio.sleep(0.1)
    world.network.heal(home.address, other.address)
    assert await reading == [1], "a read does not see what was acknowledged before it"
    await at_rest(world, watch)


async def resolve_during_a_read(world: World) -> None:
    """An acknowledged transaction's intent is resolved just after a read has got its timestamp."""
    watch = Watch(world)
    vertices = await at_home(world)
    (own, home), (group, other), _ = at_three_leaders(world, vertices).items()
    with held(Reads, "strong", after=True) as reads:
        with held(IntentResolver, "finish"):
            await write(home, vertices[own], vertices[group])
            reading = asyncio.ensure_future(read(other, vertices[group]))
            await world.until(lambda: bool(reads), 1, "it has a timestamp", every=0.001)
        await asyncio.sleep(0.1)
    assert await reading == [1], "a read does not see what was acknowledged before it"
    await at_rest(world, watch)


async def read_by_an_old_leader(world: World) -> None:
    """A leader that does not know it was deposed takes a snapshot.

    The new leader's responses do not reach it, and the third server leads the other group.
    """
    watch = Watch(world)
    director = Director(world)
    vertices = await at_home(world)
    (group, vertex), (other_group, other_vertex) = vertices.items()
    old, replica = leading(world, group)
    third, _ = leading(world, other_group)
    assert third is not old
    new = next(node for node in world.nodes if node not in (old, third))
    world.network.cut(new.address, old.address, hold=True)
    electing = asyncio.ensure_future(hand_over(world, group, new))
    await director.when(
        lambda: replica_of(new, group).raft.role is Role.CANDIDATE,
        lambda: world.network.mute.add(old.address),
    )
    await electing
    await write(new, vertex)
    assert replica.evaluation is not None, "the old leader does not know"
    reading = asyncio.ensure_future(read(old, vertex, other_vertex))
    await asyncio.sleep(0.2)
    world.network.heal(new.address, old.address)
    world.network.mute.clear()
    assert await reading == [1, 0], "a snapshot does not see what was acknowledged before it"
    await at_rest(world, watch)


async def read_where_a_voter_has_left(world: World) -> None:
    """An isolated leader was deposed, and one of its voters has since been replaced.

    A reader reaches only this leader and that voter's former server: two of three servers, but one
    voter.
    """
    watch = Watch(world)
    world.network.relays = False
    director = Director(world)
    vertices = await at_home(world)
    reader, _ = leading(world, META_GROUP)
    group = next(one for one in vertices if reader.name not in table_of(reader, one).nodes)
    old, new, left = (named(world, name) for name in table_of(reader, group).nodes)
    (outsider,) = (node for node in world.nodes if node not in (reader, old, new, left))
    vertex = vertices[group]
    assert await read(reader, vertex) == [0]

    electing = asyncio.ensure_future(hand_over(world, group, new))
    await director.when(
        lambda: replica_of(new, group).raft.role is Role.CANDIDATE,
        lambda: set_links(world, old, new, left, outsider, cut=True),
    )
    await electing
    await write(new, vertex)
    await move(new, left, outsider, group=group)
    await world.until(lambda: group not in left.cluster.node.host.replicas, 5, "it has left")
    set_links(world, reader, new, outsider, cut=True)
    set_links(world, old, left, cut=False)
    rpc = reader.cluster.node.rpc
    await world.until(lambda: rpc.peers == {old.name, left.name}, 5, "it knows whom it reaches")
    assert replica_of(old, group).evaluation is not None, "the old leader does not know"
    with suppress(KotobaError):
        found = await read(reader, vertex, timeout_ms=500)
        assert found == [1], "a read does not see what was acknowledged before it"
    await at_rest(world, watch)


async def change_leaders_under_a_snapshot(
    world: World, read: Callable[..., Awaitable[list[Any]]] = read
) -> None:
    """A leader is replaced after responding to a snapshot round that awaits another group.

    The new leader was not asked and has no hold, so it acknowledges a write. A client then writes
    to the other group, whose leader's clock gives it an earlier timestamp.
    """
    watch = Watch(world)
    (one, first), (other, second) = (await at_home(world)).items()
    old, reader, new = (named(world, name) for name in table_of(world.nodes[0], one).nodes)
    late, _ = leading(world, other)
    assert late not in (old, reader, new)
    late.clock.offset_ms = min(node.clock.offset_ms for node in world.nodes) - 200
    await asyncio.sleep(1)  # from now on it follows the others' clocks
    # This lengthens the holds enough for these steps.
    reader.cluster.node.default.reads.rounds.runner.too_slow()
    reader.cluster.node.default.reads.rounds.runner.too_slow()
    deaf = [(node.address, late.address) for node in world.nodes if node is not late]
    for way in ((reader.address, new.address), *deaf):
        world.network.cut(*way, hold=True)
    reading = asyncio.ensure_future(read(reader, first, second))
    holds = old.cluster.node.router.holds
    await world.until(lambda: holds.lowest < TIMESTAMP_MAX, 1, "a hold", every=0.001)
    await hand_over(world, one, new)
    await write(new, first)
    raft = replica_of(late, other).raft
    before = raft.last_index
    writing = write(late, second)
    await world.until(lambda: raft.last_index > before, 1, "begun", every=0.001)
    for way in ((reader.address, late.address), *deaf):
        world.network.heal(*way)
    found = await reading
    assert found != [0, 1], "a snapshot shows a write without the one that was acknowledged before"
    await writing
    await at_rest(world, watch)


async def change_leaders_under_a_stream(world: World) -> None:
    """Like ``change_leaders_under_a_snapshot``, for the first row of a streamed result."""
    await change_leaders_under_a_snapshot(world, _read_streamed)


async def _read_streamed(node: SimNode, one: Digest, other: Digest) -> list[Any]:
    statement = """
        CALL () { MATCH (a) WHERE elementId(a) = $a RETURN a }
        CALL () { MATCH (b) WHERE elementId(b) = $b RETURN b }
        UNWIND range(1, 100) AS i RETURN a.n, b.n, $padding
    """
    given = {"a": cid_text(one), "b": cid_text(other), "padding": "x" * (1 << 20)}

    async def first_row(cluster: KotobaCluster) -> list[Any]:
        first = await cluster.execute_cypher(statement, given, stream=True)
        assert first.rest is not None, "the result is not streamed"
        first.rest.close()
        return first.rows[0][:2]

    return await node.ask(first_row)


async def until_quiet(node: SimNode, *vertices: Digest) -> None:
    """Read until the next round of ``node`` takes no holds."""
    runner = node.cluster.node.default.reads.rounds.runner
    for _ in range(10 * QUIET_ROUNDS):
        if runner._quiet < QUIET_ROUNDS:
            assert await read(node, *vertices) == [0] * len(vertices)
    assert runner._quiet == QUIET_ROUNDS, "it is never quiet"


def prolong_next_round(node: SimNode) -> None:
    """Put the next round of ``node`` ahead of all clocks, and let it last a second."""
    runner = node.cluster.node.default.reads.rounds.runner
    runner._lead, runner._hold_s = 20 * AHEAD, 1.0


async def end_the_quiet_under_a_snapshot(world: World) -> None:
    """Two ordered writes arrive during a snapshot that takes no holds on an idle cluster.

    One leader has responded to the round and acknowledges a write. A client then writes to the
    other leader, which the round has not reached yet.
    """
    watch = Watch(world)
    (one, first), (other, second) = (await at_home(world)).items()
    (reader, _), (late, replica) = leading(world, one), leading(world, other)
    assert late is not reader
    await until_quiet(reader, first, second)
    prolong_next_round(reader)
    deaf = [(node.address, late.address) for node in world.nodes if node is not late]
    for way in deaf:
        world.network.cut(*way, hold=True)
    reading = asyncio.ensure_future(read(reader, first, second))
    await asyncio.sleep(0.01)
    await write(reader, first)
    before = replica.raft.last_index
    writing = write(late, second)
    await world.until(lambda: replica.raft.last_index > before, 1, "begun", every=0.001)
    assert not reading.done()
    for way in deaf:
        world.network.heal(*way)
    found = await reading
    assert found != [0, 1], "a snapshot shows a write without the one that was acknowledged before"
    await writing
    await at_rest(world, watch)


def stands(
    meanwhile: Callable[[], Awaitable[None]],
) -> Callable[[KotobaCluster], Coroutine[Any, Any, bool]]:
    """Build a request that runs ``meanwhile`` between the two phases of a snapshot round.

    The request returns whether the snapshot is valid.
    """

    async def read(cluster: KotobaCluster) -> bool:
        runner = cluster.node.default.reads.rounds.runner
        round_, _ = await runner._ask(cluster.node.clock.beyond(AHEAD, AHEAD), 1.0)
        await meanwhile()
        return await runner._release(round_)

    return read


async def write_above_a_snapshot(world: World) -> None:
    """Writes above a snapshot, between the two phases of its round, wait for the round to end."""
    vertices = await at_home(world)
    writes: list[asyncio.Task[Any]] = []

    async def write_all() -> None:
        writes.extend(write(leading(world, one)[0], vertices[one]) for one in vertices)
        leaders = [leading(world, group)[1] for group in vertices]
        await asyncio.sleep(0.1)
        proposed = [replica.raft.last_index for replica in leaders]
        await asyncio.sleep(0.1)
        applied = [replica.applied for replica in leaders]
        assert all(one >= other for one, other in zip(applied, proposed, strict=True))
        assert not any(task.done() for task in writes), "a write is answered before the snapshot"

    assert await world.nodes[0].ask(stands(write_all))
    await asyncio.gather(*writes)
    assert await read(world.nodes[1], *vertices.values()) == [1] * len(vertices)


async def read_above_a_snapshot(world: World) -> None:
    """A read of a held write waits too, since the reader could act on what it sees."""
    group, vertex = next(iter((await at_home(world)).items()))
    node, replica = leading(world, group)
    asked: list[asyncio.Future[Any]] = []

    async def read_it() -> None:
        before = replica.applied
        asked.append(write(node, vertex))
        await world.until(lambda: replica.applied > before, 1, "applied", every=0.01)
        asked.extend(asyncio.ensure_future(read(one, vertex)) for one in world.nodes)
        await asyncio.sleep(0.2)
        assert not any(task.done() for task in asked), "a reader is answered before the snapshot"

    assert await world.nodes[0].ask(stands(read_it))
    _, *seen = await asyncio.gather(*asked)
    assert seen == [[1]] * len(world.nodes)


async def dawdle_with_a_snapshot(world: World) -> None:
    """A snapshot's holds expire before its round ends."""
    await settle(world, AT_HOME_S)
    told = await world.nodes[0].ask(stands(lambda: asyncio.sleep(1.1)))
    assert not told, "a snapshot is told whose holds have ended"


async def read_what_was_promised(world: World) -> None:
    """All servers read a vertex whose leader has promised a snapshot an entry it lacks so far."""
    group, vertex = next(iter((await at_home(world)).items()))
    leader, replica = leading(world, group)
    assert replica.evaluation is not None
    replica.evaluation.read_floor = replica.raft.last_index + 1
    reading = [asyncio.ensure_future(read(node, vertex)) for node in world.nodes]
    await asyncio.sleep(0.2)
    assert not any(one.done() for one in reading), "a read lacks what a snapshot has"
    await write(leader, vertex)
    assert await asyncio.gather(*reading) == [[1]] * len(reading)
