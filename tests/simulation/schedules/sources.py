"""Schedules of a source that restarts, while its follower lives, is dead, or was promoted; and of
two clusters under all the faults of whole runs."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import KotobaError
from cluster_core.graph.operations import CreateNode
from cluster_core.hlc import parse_timestamp
from cluster_core.node.following.hearing import PATIENCE_S
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.following import Run, caught_up, come_to, insist, tie_of

__all__ = ["restart_after_a_promotion", "restart_with_a_dead_follower", "switch_through_all_faults"]


async def _restart(world: World, nodes: list[SimNode]) -> None:
    for node in nodes:
        await node.crash()
    world.start_all()


async def _takes_a_write(world: World) -> bool:
    with suppress(KotobaError, ProcessDied):
        await world.random.choice(world.nodes).ask(
            lambda cluster: cluster.execute_operation(CreateNode(("Other",)), timeout_ms=100)
        )
        return True
    await asyncio.sleep(0.02)
    return False


def _holds(world: World) -> bool:
    return any(node.founded is None or node.founded.host.holds_writes for node in world.nodes)


async def restart_after_a_promotion(pair: Pair) -> None:
    """All of the old cluster was down, and one node is back long before the others; or one node has
    survived, and heard the follower before. The new cluster is heard only after some seconds."""
    run, first, second = await Run.following(pair), pair.first, pair.second
    down = first.nodes[first.seed % 2 :]
    for node in down:
        await node.crash()
    await asyncio.sleep(4.0)
    applied = (await insist(second, KotobaCluster.promote)).applied
    await come_to(second, "promoted")
    pair.cut()
    if down == first.nodes:
        down[0].start()
        await asyncio.sleep(PATIENCE_S + 1)
    first.start_all()
    first.loop.call_later(4.0, lambda: pair.cut(is_cut=False))
    while tie_of(first).state != "fenced":
        assert not await _takes_a_write(first), "the old cluster writes beside the new one"
    await first.until(lambda: not _holds(first), 5, "its logs refuse by themselves")
    assert not await _takes_a_write(first)
    await run.require_promoted(parse_timestamp(applied or ""))


async def restart_with_a_dead_follower(pair: Pair) -> None:
    """It is waited for only when most nodes restart, and not for long; one that lives is heard."""
    await Run.following(pair)
    first = pair.first
    for is_dead, nodes, within_s in (
        (False, first.nodes, PATIENCE_S / 2),
        (True, first.nodes[:1], PATIENCE_S / 2),
        (True, first.nodes, 2 * PATIENCE_S),
    ):
        pair.cut(is_cut=is_dead)
        await _restart(first, nodes)
        await asyncio.sleep(0.1)
        await first.until(lambda: not _holds(first), within_s, "the source goes on")
        await insist(first, lambda cluster: cluster.execute_operation(CreateNode(("Other",))))


async def switch_through_all_faults(pair: Pair) -> None:
    """In each cluster disks fill, links are cut, nodes crash or stand still, and with more nodes
    than copies replicas move: during the first copy, windows, and a switch."""
    run, first, second = await Run.begin(pair), pair.first, pair.second
    pair.to_first.loss = pair.to_second.loss = 0.03

    async def suffer(seconds: float) -> None:
        faults, until = (
            [Chaos(one, pace=1.5) for one in (first, second)],
            first.loop.time() + seconds,
        )
        await asyncio.gather(*(one.run(until) for one in faults))
        await asyncio.gather(*(one.end() for one in faults))

    async with run.clients.at_work():
        await suffer(6.0)
        await caught_up(first, second)
        await insist(second, KotobaCluster.switch)
        await suffer(5.0)
        await come_to(second, "open")
    at = await caught_up(second, first)
    await run.require_alike(at)
    await run.clients.require_remembered(second, at)
