"""Schedules for rolling upgrades to a simulated release that supports one more cluster version."""

import asyncio
from typing import Final

import pytest

from cluster_core.common.ports import Protocols
from cluster_core.topology.membership.bootstrap import Bootstrap
from cluster_core.topology.membership.handshake import (
    FIRST_CLUSTER_VERSION,
    SPOKEN,
    SUPPORTED_UPGRADE,
)
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import NEXT, SimNode, World
from tests.simulation.schedules.members import serves
from tests.simulation.schedules.steps import at_home, at_rest, create, read, write

PATIENCE_S: Final = 20.0
ROUNDS_S: Final = 4.0
"""Enough for several attempts to raise the version."""


async def restart_with(node: SimNode, release: Protocols) -> None:
    if node.alive:
        await node.stop()
    node.protocols = release
    node.start()


def versions(world: World) -> set[int]:
    return {node.founded.cluster_version.current for node in world.nodes if node.founded}


async def until_upgraded(world: World) -> None:
    await world.until(lambda: versions(world) == {NEXT.newest}, PATIENCE_S, "the next version")


async def upgrade_all(world: World) -> None:
    for node in world.nodes:
        await restart_with(node, NEXT)
        await world.until_ready()


async def roll_back_while_down(world: World) -> None:
    """An upgraded member is stopped and rolled back while the last one is upgraded."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    first, second, last = world.nodes
    for node in (first, second):
        await restart_with(node, NEXT)
        await world.until_ready()
    await first.stop()
    await restart_with(last, NEXT)
    await asyncio.sleep(2 * ROUNDS_S)
    assert second.founded.cluster_version.status().waiting_for == [first.name]

    await restart_with(first, SPOKEN)
    await world.until_ready()
    await write(first, *vertices)
    await asyncio.sleep(ROUNDS_S)
    assert versions(world) == {node.folder_version for node in world.nodes} == {SPOKEN.newest}

    await restart_with(first, NEXT)
    await until_upgraded(world)
    await world.until_ready()
    assert second.founded.cluster_version.status().waiting_for == []
    assert await read(last, *vertices) == [1] * len(vertices)
    await at_rest(world, watch)


async def crash_while_folders_are_raised(world: World) -> None:
    """A server crashes during the upgrade, and is rolled back if its folder allows that."""
    watch = Watch(world)
    vertices = list((await at_home(world)).values())
    for node in world.nodes:
        await world.until_ready()
        await restart_with(node, NEXT)
    async with asyncio.timeout(PATIENCE_S):
        while all(node.folder_version < NEXT.newest for node in world.nodes):  # noqa: ASYNC110
            await asyncio.sleep(0.0002)
    await asyncio.sleep(world.random.choice([0, 0, 0.001, 0.004]))
    victim = world.random.choice(world.nodes)
    await victim.crash()
    await restart_with(victim, SPOKEN)
    if victim.alive:
        await world.until_ready()
        await write(victim, *vertices)
        assert versions(world) == {SPOKEN.newest}
    await restart_with(victim, NEXT)
    await until_upgraded(world)
    await world.until_ready()
    await at_rest(world, watch)


async def join_after_the_upgrade(world: World) -> None:
    """A server of the previous release is refused; with the next release it joins."""
    watch = Watch(world)
    await at_home(world)
    await upgrade_all(world)
    await until_upgraded(world)
    newcomer = world.add(peers=world.nodes[:1])
    newcomer.start()
    await asyncio.sleep(ROUNDS_S)
    assert f"upgrade {newcomer.name}" in newcomer.cluster.lifecycle.observed.trouble
    assert world.nodes[0].founded.member_directory.members.find(newcomer.name) is None

    await restart_with(newcomer, NEXT)
    await world.until(lambda: serves(newcomer), PATIENCE_S, "the newcomer to serve")
    await at_rest(world, watch)


async def meet_an_unfinished_upgrade(world: World) -> None:
    """A server of the previous release is refused while its cluster version is below the floor.

    It would pass the new log entries on to a still older member. After its own upgrade it is
    admitted, and the stored version rises.
    """
    watch = Watch(world)
    *upgraded, last = world.nodes
    last.protocols = Protocols(FIRST_CLUSTER_VERSION, SPOKEN.newest)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Bootstrap, "_version", lambda _: FIRST_CLUSTER_VERSION)
        world.start_all()
        await asyncio.sleep(2 * ROUNDS_S)
    assert not last.founded.peers_up, "a peer below the floor is admitted"
    assert versions(world) == {FIRST_CLUSTER_VERSION}
    issues = await upgraded[0].ask(lambda cluster: cluster.issues())
    (issue,) = (issue for issue in issues if issue.code == "versions_differ")
    assert (issue.nodes, issue.action) == ([last.name], SUPPORTED_UPGRADE)
    await upgraded[0].ask(lambda cluster: cluster.create_database("shop"))

    await restart_with(last, SPOKEN)
    await world.until(lambda: versions(world) == {SPOKEN.newest}, PATIENCE_S, "the version")
    await world.until_ready()
    await create(last)
    await at_rest(world, watch)
