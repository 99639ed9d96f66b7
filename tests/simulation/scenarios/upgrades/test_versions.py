"""Tests of rolling upgrades: the cluster keeps serving while servers upgrade one at a time."""

import asyncio

import pytest

from cluster_core.catalog.servers import member_directory
from cluster_core.common.ports import Protocols
from cluster_core.common.release import VERSION
from cluster_core.server import diagnose
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import NEXT, World, play
from tests.simulation.schedules import upgrades
from tests.simulation.schedules.steps import at_home, at_rest, read, write

pytestmark = pytest.mark.simulation

LATER = Protocols(SPOKEN.newest + 1, SPOKEN.newest + 1)


@pytest.mark.slow
def test_servers_are_upgraded_one_at_a_time() -> None:
    """Upgrade to a release that also supports the old protocol, then to one that does not."""

    async def scenario(world: World) -> None:
        watch = Watch(world)
        vertices = list((await at_home(world)).values())
        for protocols in (NEXT, LATER):
            for node in world.nodes:
                await node.stop()
                node.protocols = protocols
                node.start()
                await world.until_ready()
                await write(node, *vertices)
        assert await read(world.nodes[0], *vertices) == [1] * len(vertices)
        await at_rest(world, watch)

    play(1, scenario)


@pytest.mark.parametrize("newest", [SPOKEN.newest, NEXT.newest])
def test_a_new_cluster_starts_at_the_version_of_its_oldest_server(newest) -> None:
    async def scenario(world: World) -> None:
        for node in world.nodes:
            node.protocols = NEXT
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
    "schedule",
    [
        upgrades.roll_back_while_down,
        upgrades.join_after_the_upgrade,
        upgrades.meet_an_unfinished_upgrade,
    ],
)
def test_the_cluster_version_waits_for_every_member(schedule, seed) -> None:
    play(seed, schedule)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_a_crash_during_the_upgrade_strands_no_server(seed) -> None:
    play(seed, upgrades.crash_while_folders_are_raised)


@pytest.mark.parametrize(("release", "is_admitted"), [("0.8.0", False), ("0.9.0", True)])
def test_a_peer_whose_hello_has_no_release_is_judged_by_its_report(release, is_admitted) -> None:
    async def scenario(world: World) -> None:
        vertices = list((await at_home(world)).values())
        first, second, last = world.nodes
        await last.stop()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(member_directory, "VERSION", "")
            patch.setattr(diagnose, "VERSION", release)
            last.start()
            await asyncio.sleep(5)
            assert bool(last.founded.peers_up) == is_admitted
            await write(first, *vertices)
            refusals = first.founded.member_directory.unsupported
            assert refusals.keys() == (set() if is_admitted else {last.name})
        await upgrades.restart_with(last, SPOKEN)
        await world.until_ready()
        assert second.founded.member_directory.hellos[last.name].release == VERSION
        assert await read(last, *vertices) == [1] * len(vertices)

    play(1, scenario)
