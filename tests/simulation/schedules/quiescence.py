"""Fault schedules for Raft quiescence: events that must wake a group that sends no heartbeats.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from contextlib import suppress

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import KotobaError, OutcomeUnknown
from cluster_core.graph.requests.operations import UpdateNode
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    execute,
    hang_syncs,
    leading,
    named,
    replica_of,
    set_links,
    table_of,
    update,
    write,
)

__all__ = [
    "all_sleep",
    "give_up_a_leadership_at_rest",
    "hear_the_level_before_the_log",
    "lose_a_round_at_rest",
    "rest_on_what_one_disk_has",
    "until_asleep",
    "write_what_nobody_hears",
]


def all_sleep(world: World) -> bool:
    hosts = [node.cluster.node.host for node in world.nodes]
    return all(replica.sleeps for host in hosts for replica in host.replicas.values())


async def until_asleep(world: World) -> None:
    await world.until(lambda: all_sleep(world), 5, "all groups sleep")


async def give_up_a_leadership_at_rest(world: World) -> None:
    """An idle leader's disk hangs, so it steps down and says so in its coalesced heartbeats.

    No stream breaks, and no write wakes the followers.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    await until_asleep(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    others = [named(world, name) for name in table_of(leader, group).nodes if name != leader.name]
    leader.disk.sync_delay = lambda: 20.0
    await world.until(
        lambda: any(replica_of(node, group).evaluation for node in others), 8, "another leader"
    )
    await update(others[0], vertex, n=1)
    await at_rest(world, watch)


async def rest_on_what_one_disk_has(world: World) -> None:
    """One of three servers is down and the leader's disk hangs, so an entry has no quorum.

    The writer has timed out, so no request is waiting for the entry.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    await until_asleep(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    _, dead = (node for node in world.nodes if node is not leader)
    await dead.crash()
    await asyncio.sleep(1)
    hang_syncs(leader)
    with suppress(OutcomeUnknown):
        await execute(leader, UpdateNode(vertex, {"n": 1}), timeout_ms=50)
    await asyncio.sleep(0.7)  # several ticks, each of which may close a timestamp
    dead.start()
    await at_rest(world, watch)


async def hear_the_level_before_the_log(world: World) -> None:
    """A deposed leader has an entry that never committed, and its successor's beats arrive first.

    The level in those beats covers the index of that entry.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    group, vertex = next(iter(vertices.items()))
    deposed, stale = leading(world, group)
    others = [node for node in world.nodes if node is not deposed]
    set_links(world, deposed, *others, cut=True)
    with suppress(OutcomeUnknown):
        await execute(deposed, UpdateNode(vertex, {"n": 1}), timeout_ms=50)
    await world.until(
        lambda: any(replica_of(node, group).evaluation for node in others), 5, "another leader"
    )
    successor = next(node for node in others if replica_of(node, group).evaluation)
    await world.until(lambda: replica_of(successor, group).sleeps, 5, "it sleeps")
    world.network.mute.add(successor.address)
    world.network.heal_all()
    peers = deposed.cluster.node.peers_up
    await world.until(lambda: len(peers) == len(others), 5, "it is connected", 0.01)

    async def learn_the_term(cluster: KotobaCluster) -> None:
        stale.raft.campaign()
        cluster.node.host.mark(stale)

    def has_heard() -> bool:
        return stale.raft.level >= stale.raft.last_index

    for _ in range(10):  # the response is lost while the peer's own stream is not yet open
        if stale.raft.term < replica_of(successor, group).raft.term:
            await deposed.ask(learn_the_term)
            await asyncio.sleep(0.02)
    await world.until(has_heard, 1, "it hears the level")
    world.network.mute.clear()
    await at_rest(world, watch)


async def lose_a_round_at_rest(world: World) -> None:
    """The heartbeat round that a response waits for is lost, and no stream breaks."""
    vertices = await at_home(world)
    await until_asleep(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    world.network.mute.add(leader.address)
    changing_nothing = asyncio.ensure_future(execute(leader, UpdateNode(vertex, {"n": 0})))
    await asyncio.sleep(0.05)
    world.network.mute.clear()
    await world.until(changing_nothing.done, 2, "an answer")


async def write_what_nobody_hears(world: World) -> None:
    """A leader's coalesced heartbeats arrive but its Raft messages do not.

    This is harmless while the group is idle. The first write must cost it the leadership.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    await until_asleep(world)
    group, vertex = next(iter(vertices.items()))
    leader, _ = leading(world, group)
    others = [node for node in world.nodes if node is not leader]
    world.network.mute.add(leader.address)
    writing = write(leader, vertex)
    await world.until(
        lambda: any(replica_of(node, group).evaluation for node in others), 5, "another leader"
    )
    with suppress(KotobaError):
        await writing
    await update(others[0], vertex, n=2)
    await at_rest(world, watch)
