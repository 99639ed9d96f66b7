"""Tests of clock skew and of reads at future timestamps."""

import asyncio

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import AHEAD_MS_MAX, COUNTER_BITS, wall_of
from cluster_core.graph.model.events import Change
from cluster_core.scan.plan import Count
from cluster_core.server.health import health_of, readiness_of
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.clock import EPOCH_MS
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.steps import (
    CLOSED_S,
    ask,
    at_home,
    at_rest,
    create,
    led_by,
    set_links,
    settle,
    update,
)
from tests.simulation.schedules.timestamps import ask_for_what_is_to_come, hear_of_the_end_of_time

pytestmark = pytest.mark.simulation

HOUR_MS = 3_600_000


def blames_the_clock(node: SimNode) -> bool:
    reasons = health_of(node.cluster.observed).reasons
    return any("the clock of node1 is" in reason for reason in reasons)


async def write_for(world: World, history: History, seconds: float) -> None:
    until = world.loop.time() + seconds
    names = [f"client{number}-{until}" for number in range(3)]
    clients = [Client(world, history, name) for name in names]
    await asyncio.gather(*(client.run(until) for client in clients))


@pytest.mark.slow
def test_a_clock_that_is_set_an_hour_ahead_is_not_followed() -> None:
    async def scenario(world: World) -> None:
        Watch(world)
        history = History()
        await settle(world)
        wrong = world.nodes[0]
        await world.until(lambda: bool(led_by(wrong)), 10, "leaderships at home")
        wrong.clock.jump(HOUR_MS)
        await write_for(world, history, 0.5)
        await world.until(lambda: not led_by(wrong), 5, "leaderships given away")
        assert not readiness_of(wrong.cluster.observed).is_ready
        await world.until(lambda: all(map(blames_the_clock, world.nodes)), 3, "everybody says so")
        before = len(history.acknowledged)
        await write_for(world, history, 3)
        assert len(history.acknowledged) > before
        assert not led_by(wrong)
        for node in world.nodes:
            true_ms = EPOCH_MS + world.loop.time() * 1000
            assert wall_of(node.cluster.now()) < true_ms + 10_000
        wrong.clock.jump(-HOUR_MS)
        await world.until_ready(10)
        await world.until(lambda: bool(led_by(wrong)), 10, "leaderships at home again")

    play(1, scenario)


@pytest.mark.slow
def test_a_cluster_forms_with_a_server_whose_clock_is_far_ahead() -> None:
    async def scenario(world: World) -> None:
        Watch(world)
        wrong, *others = world.nodes
        wrong.clock.jump(HOUR_MS)
        world.start_all()
        await world.until(
            lambda: all(readiness_of(node.cluster.observed).is_ready for node in others),
            20,
            "the others ready",
        )
        await world.until(lambda: not led_by(wrong), 5, "leaderships given away")
        assert not readiness_of(wrong.cluster.observed).is_ready
        history = History()
        await write_for(world, history, 2)
        assert history.acknowledged

    play(2, scenario)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_server_whose_clock_is_an_hour_behind_works_normally(seed: int) -> None:
    async def scenario(world: World) -> None:
        watch = Watch(world)
        behind, other, third = world.nodes
        behind.clock.jump(-HOUR_MS)
        vertices = await at_home(world)
        await third.crash()
        await behind.crash()
        await asyncio.sleep(AHEAD_MS_MAX / 1000 + 10)  # until even its ceiling is far in the past
        behind.start()
        await world.until(lambda: behind.name in other.cluster.node.peers_up, 5, "connected")
        for vertex in vertices.values():  # a quorum needs both servers
            await update(other, vertex, n=1)
        third.start()
        await at_rest(world, watch)

    play(seed, scenario)


def test_reads_at_future_timestamps_do_not_push_the_clocks_ahead() -> None:
    play(1, ask_for_what_is_to_come)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_one_faulty_clock_does_not_exhaust_the_timestamp_range(seed: int) -> None:
    play(seed, hear_of_the_end_of_time)


def test_a_read_at_a_future_timestamp_waits_for_wall_time() -> None:
    async def scenario(world: World) -> None:
        await settle(world)

        async def ask_ahead(cluster: KotobaCluster) -> None:
            clock = cluster.node.clock
            clock.merge(cluster.now() + (300 << COUNTER_BITS))  # as a snapshot round may do
            ahead = cluster.now() + (300 << COUNTER_BITS)
            await cluster.execute_query(Count(), as_of=ahead)
            assert max(one.clock.wall_ms() for one in world.nodes) >= wall_of(ahead)

        node = world.nodes[0]
        await node.ask(ask_ahead)

    play(1, scenario)


@pytest.mark.slow
def test_timestamps_issued_while_a_server_was_down_are_not_refused_as_future() -> None:
    async def scenario(world: World) -> None:
        await settle(world, CLOSED_S)
        late = world.nodes[2]
        await late.crash()
        await asyncio.sleep(10)
        before = await create(world.nodes[0], n=1)
        made = await create(world.nodes[0], n=2)
        set_links(world, late, *world.nodes[:2], cut=True)
        late.start()
        await world.until(lambda: late.founded is not None, 5, "a node without peers")

        async def follow(cluster: KotobaCluster) -> Change:
            changes = cluster.subscribe_events({"Change"}, since=before.timestamp)
            return await anext(event async for event in changes if isinstance(event, Change))

        asked = asyncio.ensure_future(ask(late, Count(), as_of=made.timestamp))
        followed = asyncio.ensure_future(late.ask(follow))
        await asyncio.sleep(1)
        set_links(world, late, *world.nodes[:2], cut=False)
        assert (await asked).timestamp == made.timestamp
        assert (await followed).timestamp == made.timestamp

    play(1, scenario)


async def cypher_time_ms(node: SimNode) -> int:
    result = await node.ask(lambda cluster: cluster.execute_cypher("CREATE () RETURN timestamp()"))
    ((now_ms,),) = result.rows
    assert isinstance(now_ms, int)
    return now_ms


def test_the_time_in_cypher_follows_a_correction_of_all_clocks() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        for step_ms in (30_000, -30_000, 0):
            for node in world.nodes:
                node.clock.jump(step_ms)
            await asyncio.sleep(2)
            for node in world.nodes:
                assert abs(await cypher_time_ms(node) - node.clock.wall_ms()) < 1_000

    play(1, scenario)


def test_the_time_in_cypher_keeps_its_order_at_a_server_whose_clock_is_behind() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        world.nodes[1].clock.jump(-HOUR_MS)
        await asyncio.sleep(2)
        times = [await cypher_time_ms(node) for node in 2 * world.nodes]
        assert times == sorted(times)

    play(1, scenario)
