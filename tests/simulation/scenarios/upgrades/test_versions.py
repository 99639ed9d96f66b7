"""Tests of rolling upgrades: the cluster keeps serving while servers upgrade one at a time."""

import pytest

from cluster_core.common.ports import Protocols
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import World, play
from tests.simulation.schedules import upgrades
from tests.simulation.schedules.steps import at_home, at_rest, read, write

pytestmark = pytest.mark.simulation

BOTH = Protocols(SPOKEN.oldest, SPOKEN.newest + 1)
LATER = Protocols(SPOKEN.newest + 1, SPOKEN.newest + 1)


@pytest.mark.slow
def test_servers_are_upgraded_one_at_a_time() -> None:
    """Upgrade to a release that also supports the old protocol, then to one that does not."""

    async def scenario(world: World) -> None:
        watch = Watch(world)
        vertices = list((await at_home(world)).values())
        for protocols in (BOTH, LATER):
            for node in world.nodes:
                await node.stop()
                node.protocols = protocols
                node.start()
                await world.until_ready()
                await write(node, *vertices)
        assert await read(world.nodes[0], *vertices) == [1] * len(vertices)
        await at_rest(world, watch)

    play(1, scenario)


@pytest.mark.parametrize("newest", [SPOKEN.oldest, SPOKEN.newest])
def test_a_new_cluster_starts_at_the_version_of_its_oldest_server(newest) -> None:
    async def scenario(world: World) -> None:
        world.nodes[1].protocols = Protocols(SPOKEN.oldest, newest)
        await at_home(world)
        for node in world.nodes:
            assert node.founded.member_directory.members.version == 0
            assert node.founded.router.cluster_version() == node.folder_version == newest

    play(1, scenario)


def test_skipping_a_version_is_refused() -> None:
    async def scenario(world: World) -> None:
        await at_home(world)
        node = world.nodes[0]
        await node.stop()
        node.protocols = LATER
        node.start()
        refusal = "the program of node2 is too old for that of node1"
        await world.until(lambda: any(refusal in line for line in world.trace), 9, "a refusal")
        assert not node.cluster.node.peers_up

    play(1, scenario)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    "schedule", [upgrades.roll_back_while_down, upgrades.join_after_the_upgrade]
)
def test_the_cluster_version_waits_for_every_member(schedule, seed) -> None:
    play(seed, schedule)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_a_crash_during_the_upgrade_strands_no_server(seed) -> None:
    play(seed, upgrades.crash_while_folders_are_raised)
