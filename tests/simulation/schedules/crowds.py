"""Schedules for crowds of readers, which one snapshot round wakes together."""

import asyncio
from itertools import count
from statistics import fmean

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import scheduler
from tests.simulation.harness.cpu import dedicated_cores
from tests.simulation.harness.world import World
from tests.simulation.schedules.steps import at_home, leading, read, update

__all__ = [
    "Turns",
    "arrive_behind_a_crowd",
    "cancel_a_queued_reader",
    "read_alone",
    "read_in_a_crowd",
    "saturate_the_cores",
]


class Turns:
    """Counts the turns of the simulator's loop."""

    def __init__(self, world: World) -> None:
        self.number, numbers = 0, count(1)
        world.loop.after_turn = lambda: setattr(self, "number", next(numbers))


def _snapshot(cluster):
    return cluster.node.default.reads.snapshot(within(5))


async def _until_readers_queue(cluster, readers):
    """Start readers, and return their tasks as soon as the first has its snapshot."""
    tasks = [asyncio.ensure_future(_snapshot(cluster)) for _ in range(readers)]
    await tasks[0]
    assert scheduler().turnstile.has_waiters
    return tasks


async def saturate_the_cores(world: World) -> None:
    """Each server has a core, and 24 clients whose statements take ten callbacks of one turn."""
    await at_home(world)
    world.network.faults.latency_max = world.network.faults.latency_min
    loop, seconds = world.loop, 0.25
    end = loop.time() + seconds

    async def client(cluster):
        while loop.time() < end:
            await _snapshot(cluster)
            for _ in range(9):
                loop.call_soon(lambda: None)
            await asyncio.sleep(0)

    with dedicated_cores(world, callback_s=0.000_1) as cores:
        clients = asyncio.gather(*(node.ask(client) for node in world.nodes * 24))
        await asyncio.sleep(seconds)
        busy = fmean(core.busy_s for core in cores) / seconds
        await clients
    assert busy > 0.75, f"the cores are idle for {1 - busy:.0%} of the time"


async def _waits(world: World, readers: int) -> list[int]:
    """Return for how many turns each of some concurrent readers has queued after its round."""
    turns = Turns(world)

    async def turn_after(work):
        await work
        return turns.number

    async def crowd(cluster):
        round_only = cluster.node.default.reads.rounds.now(within(5))
        work = round_only, *(_snapshot(cluster) for _ in range(readers))
        woken, *passed = await asyncio.gather(*map(turn_after, work))
        return [turn - woken for turn in passed]

    return await world.nodes[0].ask(crowd)


async def read_in_a_crowd(world: World) -> None:
    await at_home(world)
    waits = await _waits(world, 200)
    assert max(waits) <= 17, f"a reader waits for {max(waits)} turns"
    assert waits == sorted(waits), "a reader overtakes an earlier one"
    assert len(set(await _waits(world, 10))) == 10, "the turnstile stays wide after a crowd"


async def read_alone(world: World) -> None:
    await at_home(world)
    for _ in range(2):
        assert await _waits(world, 1) == [0], "a lone reader yields"
        await _waits(world, 5)


async def cancel_a_queued_reader(world: World) -> None:
    await at_home(world)

    async def crowd(cluster):
        tasks = await _until_readers_queue(cluster, 10)
        assert tasks[5].cancel()
        return (await asyncio.wait(tasks, timeout=1))[1]

    assert not await world.nodes[0].ask(crowd), "readers are stuck behind a cancelled one"


async def arrive_behind_a_crowd(world: World) -> None:
    """Another server acknowledges a write while readers queue with a snapshot that lacks it."""
    vertices = await at_home(world)
    leaders = [leading(world, group)[0] for group in vertices]
    (slow,) = (node for node in world.nodes if node not in leaders)
    process, digests = slow._running()[0], list(vertices.values())
    await slow.ask(lambda cluster: _until_readers_queue(cluster, 16))
    process.freeze()
    await update(leaders[0], digests[0], n=1)
    assert process.call(scheduler).turnstile.has_waiters
    world.loop.thaw(process)
    assert await read(slow, *digests) == [1, 0], "a read lacks an acknowledged write"
