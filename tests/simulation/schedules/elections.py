"""Fault schedules for leader election after a leader crashes, is isolated or restarts.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cluster_core.common.types import GroupId
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    hang_syncs,
    leading,
    led_by,
    read,
    replica_of,
    set_links,
    settle,
    write,
)

__all__ = [
    "SIXTEEN_PARTITIONS",
    "elect_without_a_witness",
    "fail_over",
    "leaderless",
    "terms",
]

SIXTEEN_PARTITIONS: Final = replace(SIM_CONFIG, partition_count=16)
"""Enough partitions for each server to lead several."""


def terms(node: SimNode) -> dict[GroupId, int]:
    return {group: replica.raft.term for group, replica in node.cluster.node.host.replicas.items()}


def leaderless(nodes: list[SimNode], groups: list[GroupId]) -> bool:
    """Return whether any of ``groups`` lacks a leader among ``nodes`` that is ready to write."""
    return not all(
        any(node.cluster.node.host.replicas[group].evaluation is not None for node in nodes)
        for group in groups
    )


def fail_over(seed: int, *, sync_s: float | None = None, within_s: float = 0.5) -> Counter[int]:
    """Crash the server that leads the most groups, and count each such group's elections.

    A sync on the other servers takes ``sync_s``.
    """
    elections: Counter[int] = Counter()

    async def scenario(world: World) -> None:
        watch = Watch(world)
        await settle(world)
        history = History()
        clients = [Client(world, history, f"client{number}") for number in range(4)]
        until = world.loop.time() + 3.0
        work = [asyncio.ensure_future(client.run(until)) for client in clients]
        await asyncio.sleep(2.0)
        victim = max(world.nodes, key=lambda node: len(led_by(node)))
        orphans = led_by(victim)
        survivors = [node for node in world.nodes if node is not victim]
        before = terms(survivors[0])
        if sync_s is not None:
            for node in survivors:
                node.disk.sync_delay = lambda: sync_s
        await victim.crash()
        await world.until(lambda: not leaderless(survivors, orphans), within_s, "new leaders", 0.01)
        await asyncio.gather(*work)
        after = terms(survivors[0])
        assert all(after[group] == before[group] for group in before if group not in orphans)
        elections.update(after[group] - before[group] for group in orphans)
        await at_rest(world, watch, history)

    play(seed, scenario, config=SIXTEEN_PARTITIONS)
    return elections


async def elect_without_a_witness(world: World) -> None:
    """A leader with a slow disk and one follower have an entry.

    The leader loses power and restarts with only the server that never received the entry.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    witness, third = (node for node in world.nodes if node is not leader)
    two = (leader, third)
    set_links(world, leader, third, cut=True)
    hang_syncs(leader)
    writing = write(leader, vertex)
    await asyncio.sleep(0.3)
    assert replica_of(witness, group).log.last_index() == replica_of(leader, group).log.last_index()
    acknowledged = writing.done()
    for node in (leader, witness):
        await node.crash(and_all_unsynced=True)
    with suppress(ProcessDied):
        await writing
    world.network.heal_all()
    leader.disk.sync_delay = leader.normal_sync_delay
    leader.start()
    await world.until(lambda: leader.founded is not None, 5, "it is back")
    await world.until(lambda: any(replica_of(one, group).evaluation for one in two), 20, "a leader")
    found = await read(third, vertex)
    assert found == [1] or not acknowledged, "an acknowledged write is lost"
    await at_rest(world, watch)
