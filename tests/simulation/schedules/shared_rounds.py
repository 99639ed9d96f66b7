"""Schedules for snapshot rounds that serve the readers of several servers.

Each schedule runs one seed with two partitions, and must fail with its mutants and pass without.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import TIMESTAMP_MAX
from cluster_core.common.scheduling.deadlines import within
from cluster_core.scan.host import ReadPoint
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    IDLE,
    at_home,
    leading,
    read,
    replica_of,
    settle,
    table_of,
    write,
)
from tests.simulation.schedules.strict_reads import prolong_next_round, until_quiet

__all__ = [
    "TWO_IDLE_PARTITIONS",
    "arrive_after_a_higher_snapshot",
    "arrive_during_a_quiet_round",
    "delay_a_grant",
    "delegate",
    "lose_a_hold_of_a_delegated_round",
    "miss_a_higher_snapshot",
    "read_everywhere",
    "snapshot",
]

TWO_IDLE_PARTITIONS: Final = replace(IDLE, partition_count=2)

_STEP_S: Final = 0.01
"""More than a round trip."""

_STALE: Final = "a snapshot lacks a write that a client knew of before it"


def delegate(node: SimNode, runner: SimNode) -> None:
    """Make ``node`` ask ``runner`` for all its snapshots."""
    node.cluster.node.default.reads.rounds._delegator.choose = lambda: runner.name


async def snapshot(node: SimNode) -> ReadPoint:
    """Take a verified snapshot."""

    async def take(cluster: KotobaCluster) -> ReadPoint:
        reads, deadline = cluster.node.default.reads, within(10)
        while True:
            taken = await reads.snapshot(deadline)
            if await reads.stands(taken, deadline):
                return taken.point

    return await node.ask(take)


async def read_everywhere(
    world: World, *, reads: int, nodes: Sequence[SimNode] = ()
) -> list[float]:
    """Let two clients of each server take ``reads`` snapshots each. Returns the latencies."""
    latencies = []

    async def client(node: SimNode) -> None:
        for _ in range(reads):
            await asyncio.sleep(world.random.uniform(0, 0.001))
            began = world.loop.time()
            await snapshot(node)
            latencies.append(world.loop.time() - began)

    await asyncio.gather(*(client(node) for node in [*(nodes or world.nodes)] * 2))
    return latencies


async def _start(work: Any) -> asyncio.Future[Any]:
    """Start ``work``, and let its first messages be answered."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(_STEP_S)
    return task


def _delay(world: World, sources: Sequence[SimNode], target: SimNode) -> Callable[[], None]:
    """Delay the frames from ``sources`` to ``target`` until the returned function is called."""
    links = [(source.address, target.address) for source in sources if source is not target]
    for link in links:
        world.network.cut(*link, hold=True)

    def deliver() -> None:
        for link in links:
            world.network.heal(*link)

    return deliver


async def arrive_during_a_quiet_round(world: World) -> None:
    """A write is acknowledged during a round without holds, and then a reader arrives.

    Its server leads the other partition, and announces it both before and in its response.
    """
    (one, first), (other, second) = (await at_home(world)).items()
    (runner, _), (late, _) = leading(world, one), leading(world, other)
    await until_quiet(runner, first, second)
    prolong_next_round(runner)
    delegate(late, runner)
    deliver = _delay(world, [runner], late)
    running = await _start(snapshot(runner))
    await write(runner, first)
    reading = await _start(read(late, first, second))
    assert not running.done(), "the round has ended too early"
    deliver()
    assert await reading == [1, 0], _STALE
    await running


async def arrive_after_a_higher_snapshot(world: World) -> None:
    """Readers arrive while all holds last, but after a higher snapshot returned a held write.

    One is at the runner, and one at a follower that has yet to respond. It needs five servers.
    """
    (group, first), (other_group, second) = (await at_home(world)).items()
    (leader, _), (runner, _) = leading(world, group), leading(world, other_group)
    others = [node for node in world.nodes if node not in (leader, runner)]
    voters = table_of(runner, group).nodes
    follower = next(node for node in others if node.name not in voters)
    witness = next(node for node in others if node.name in voters)
    assert follower.name in table_of(runner, other_group).nodes, "the round does not ask it"
    prolong_next_round(runner)
    delegate(follower, runner)
    deliver_request = _delay(world, world.nodes, follower)
    deliver_response = _delay(world, [leader], runner)
    running = await _start(snapshot(runner))
    writing = await _start(write(leader, first))
    assert await read(witness, first, second) == [1, 0]
    readings = [await _start(read(node, first, second)) for node in (runner, follower)]
    world.network.heal(runner.address, follower.address)
    await asyncio.sleep(_STEP_S)
    assert not running.done(), "the round has ended too early"
    assert not writing.done(), "the write is not held"
    deliver_request()
    deliver_response()
    assert await asyncio.gather(*readings) == [[1, 0], [1, 0]], _STALE
    await asyncio.gather(running, writing)


async def lose_a_hold_of_a_delegated_round(world: World) -> None:
    """A hold ends early, so two ordered writes land on the wrong sides of the timestamp."""
    (one, first), (other, second) = (await at_home(world)).items()
    (runner, _), (late, replica) = leading(world, one), leading(world, other)
    (reader,) = (node for node in world.nodes if node not in (runner, late))
    prolong_next_round(runner)
    delegate(reader, runner)
    deliver = _delay(world, world.nodes, late)
    reading = await _start(read(reader, first, second))

    async def end_holds(cluster: KotobaCluster) -> None:
        assert cluster.node.router.holds.lowest < TIMESTAMP_MAX, "the round has not begun"
        cluster.node.router.holds.end_all_of(runner.name)

    await runner.ask(end_holds)
    await write(runner, first)
    before = replica.raft.last_index
    writing = await _start(write(late, second))
    assert replica_of(late, other).raft.last_index > before, "the second write has not begun"
    deliver()
    assert await reading != [0, 1], "a snapshot shows a write without an earlier one"
    await writing


async def delay_a_grant(world: World, *, restart: bool = False) -> None:
    """A grant arrives after a write, and after another reader. Its server may have restarted."""
    first, second = (await at_home(world)).values()
    runner, reader = world.nodes[:2]
    remote, grants = runner.cluster.node.default.reads.rounds._remote, []
    send = remote._grant
    remote._grant = lambda *grant: grants.append(partial(send, *grant))
    delegate(reader, runner)
    earlier = await _start(snapshot(reader))
    await world.until(lambda: bool(grants), 1, "a grant", every=0.001)
    if restart:
        await reader.crash()
        await settle(world)
        delegate(reader, runner)
    await write(runner, first)
    reading = await _start(read(reader, first, second))

    async def send_grants(_: KotobaCluster) -> None:
        remote._grant = send
        for grant in grants:
            grant()

    await runner.ask(send_grants)
    assert await reading == [1, 0], _STALE
    await asyncio.gather(earlier, return_exceptions=True)


async def miss_a_higher_snapshot(world: World) -> None:
    """A server that leads nothing starts a round without holds, unaware of a higher snapshot."""
    vertices = await at_home(world)
    leaders = [leading(world, group)[0] for group in vertices]
    (follower,) = (node for node in world.nodes if node not in leaders)
    await until_quiet(follower, *vertices.values())
    deliver = _delay(world, leaders, follower)
    prolong_next_round(leaders[0])
    earlier = await snapshot(leaders[0])
    reading = await _start(snapshot(follower))
    deliver()
    assert (await reading).timestamp >= earlier.timestamp, "snapshots go back in time"
