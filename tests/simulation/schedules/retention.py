"""A schedule for MVCC garbage collection. It needs a short history retention."""

import asyncio

from tests.simulation.checks.invariants.replica_equality import ReplicaEquality
from tests.simulation.checks.invariants.view import Views
from tests.simulation.checks.models import Update
from tests.simulation.checks.past import compare_past
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import World
from tests.simulation.schedules.steps import are_there, at_home, at_rest, update

__all__ = ["write_past_the_retention"]


async def write_past_the_retention(world: World) -> None:
    """A vertex is updated until the GC threshold is among its versions, which are then read."""
    watch, history = Watch(world), History()
    views = Views(world)
    vertex, *unchanged = (await at_home(world)).values()
    for one in unchanged:  # collection visits only what has changed
        await update(world.nodes[0], one, n=1)
    assert await are_there(world.nodes[0], *unchanged)  # this caches their last versions
    until = world.loop.time() + 1.5 * world.config.replication.history_retention_ms / 1000
    while (now := world.loop.time()) < until:
        history.acknowledged.append((Update(now), await update(world.nodes[0], vertex, n=now)))
        await asyncio.sleep(0.05)
        ReplicaEquality().check(views())
    await at_rest(world, watch, history)
    assert await compare_past(world, history), "no sampled version is retained"
