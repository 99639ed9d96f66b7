"""Fault schedules for the primary cluster of a standby.

The primary restarts while its standby is alive, dead or promoted. One schedule runs both clusters
under all random faults.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.hlc import parse_timestamp
from cluster_core.errors import InvalidRequest, KotobaError, Unreachable
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.jobs.standby.protocol import decode_asked
from cluster_core.jobs.standby.restart_fence import PATIENCE_S
from cluster_core.scan.plan import FindNodes
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.pair import Pair
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.standby import Run, caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import ask, create

__all__ = [
    "FORGETFUL",
    "fence_for_long",
    "lose_a_source_before_its_first_window",
    "restart_after_a_promotion",
    "restart_with_a_dead_follower",
    "switch_through_all_faults",
]


FORGETFUL: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=1_500)
)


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
    """The old primary restarts after its standby was promoted.

    Either all its servers were down and one returns long before the others, or one survived and had
    contact with the standby earlier. The new primary becomes reachable only after several seconds.
    """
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
    while standby_state_of(first).state != "fenced":
        assert not await _takes_a_write(first), "the old cluster writes beside the new one"
    await first.until(lambda: not _holds(first), 5, "its logs refuse by themselves")
    assert not await _takes_a_write(first)
    await run.require_promoted(parse_timestamp(applied or ""))


async def restart_with_a_dead_follower(pair: Pair) -> None:
    """The primary waits for a dead standby only after a majority restart, and only briefly.

    A live standby ends the wait early.
    """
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


async def lose_a_source_before_its_first_window(pair: Pair) -> None:
    """The primary is lost when the standby has the graph but none of its unique constraints."""

    async def lose_windows(question: bytes) -> None:
        if decode_asked(question).what == "window":
            raise Unreachable("it cannot be reached")

    pair.to_first.before = lose_windows
    await Run.begin(pair)
    await come_to(pair.second, "following")
    follower = pair.second.nodes[0]
    assert (await follower.ask(KotobaCluster.following)).state == "copying"
    (outcome,) = await asyncio.gather(follower.ask(KotobaCluster.promote), return_exceptions=True)
    assert isinstance(outcome, InvalidRequest), "a cluster opens with a part of its source"
    await follower.ask(KotobaCluster.stop_following)
    await come_to(pair.second, "open")
    assert not (await ask(follower, FindNodes())).rows


async def fence_for_long(pair: Pair) -> None:
    """A primary stays fenced beyond its retention and pin, then backs up its lost writes."""
    await Run.following(pair)
    first, second = pair.first, pair.second
    pair.cut()
    applied = (await insist(second, KotobaCluster.promote)).applied
    await create(first.nodes[0])
    pair.cut(is_cut=False)
    await come_to(first, "fenced")
    (pin,) = await insist(first, KotobaCluster.pins)
    await insist(first, lambda cluster: cluster.remove_pin(pin.name))
    await asyncio.sleep(3 * first.config.replication.history_retention_ms / 1000)
    after = parse_timestamp(applied or "")
    await insist(first, lambda cluster: cluster.back_up(first.target.url, after=after))
    await asyncio.sleep(2.0)
    (job,) = await insist(first, KotobaCluster.backup_jobs)
    assert (job.backups[0].state, job.backups[0].rows) == ("done", 1), "lost writes are collected"


async def switch_through_all_faults(pair: Pair) -> None:
    """Both clusters suffer all faults during the initial copy, replication and a switchover.

    Disks fill, links fail, and servers crash or pause. With more servers than replicas, replicas
    also move.
    """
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
