"""Tests of membership changes: what operators see, and which requests are refused.

The safety schedules are in ``schedules/members.py``, which ``mutants/of_members.py`` runs.
"""

import asyncio
import logging
import re
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from typing import Final

import pytest

from cluster_core.common.types import META_GROUP
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, Refused, Unavailable
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.jobs.rebalance.replica_mover import MOVES_MAX
from cluster_core.topology.membership.members import Member
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.runs import run
from tests.simulation.schedules.members import (
    force_out,
    join,
    let_go,
    says_removed,
    serves,
    sleep_through_its_removal,
    until_arranged,
    until_gone,
)
from tests.simulation.schedules.steps import at_home, at_rest, read, replica_of, settle, write

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

ARRIVED: Final = "every replica is where it belongs"


def test_a_cluster_grows_from_one_server_to_five_and_shrinks_to_three_under_load(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "kotoba.rebalancer")

    async def scenario(world: World) -> None:
        watch, history = Watch(world), History()
        vertices = await at_home(world)
        first, over = world.nodes[0], asyncio.Event()

        async def write(client: Client) -> None:
            while not over.is_set():
                await client.create_vertex()

        writing = asyncio.ensure_future(write(Client(world, history, "writer", home=first)))
        joined = [await join(world, first) for _ in range(4)]
        meta = replica_of(joined[-1], META_GROUP)
        await world.until(lambda: len(meta.raft.voters) == 5, 20, "five votes")
        await until_arranged(world, watch)
        for leaving in (first, joined[0]):
            await let_go(joined[-1], leaving)
            await until_gone(world, leaving)
            await world.retire(leaving)
        over.set()
        await writing
        await until_arranged(world, watch)
        assert len(meta.raft.voters) == 3
        assert await read(joined[-1], *vertices.values()) == [0] * len(vertices)
        await at_rest(world, watch, history)
        await world.until(lambda: said()[-1] == ARRIVED, 2, "it says that all have arrived")

    def said() -> list[str]:
        return [one.getMessage() for one in caplog.records if one.name == "kotoba.rebalancer"]

    play(1, scenario, nodes=1, config=replace(SIM_CONFIG, partition_count=2 * MOVES_MAX))
    lines = said()
    begun = [line for line in lines if "replicas begin to move" in line]
    assert 1 <= len(begun) <= len(lines) <= 2 * 6, "once for each who comes or goes"
    assert lines[-1] == ARRIVED


def test_a_server_that_may_not_leave_stays_and_is_told_why() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        one, other, _ = world.nodes
        with pytest.raises(InvalidRequest, match="start 1 more first"):
            await let_go(one, other)
        well = re.escape(f"{other.name} is healthy: remove it without force")
        with pytest.raises(InvalidRequest, match=well):
            await one.ask(
                lambda cluster: cluster.node.members.leave(other.name, force=True, deadline=9)
            )
        with pytest.raises(NotFound, match="there is no server node9"):
            await one.ask(lambda cluster: cluster.node.members.keep("node9", 9))
        assert one.cluster.node.members.applied.version == 0

    play(1, scenario)


def test_a_joining_server_with_a_taken_name_is_refused_and_changes_nothing() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        namesake = world.nodes[-1]
        await namesake.crash()
        namesake.replace_disk()
        namesake.start()
        await asyncio.sleep(2)
        assert not serves(namesake)
        with pytest.raises(Unavailable, match="is a member of this cluster already"):
            _ = namesake.cluster.node
        assert world.nodes[0].cluster.node.members.applied.version == 0

    play(1, scenario)


def test_a_standalone_server_at_the_address_of_a_missing_member_does_not_join() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        gone = world.nodes[-1]
        await gone.crash()
        stranger = world.add(peers=[])
        stranger.address = gone.address
        stranger.start()
        await world.until(lambda: serves(stranger), 10, "it has founded a cluster")
        assert [member.name for member in applied(stranger)] == [stranger.name]
        assert stranger.name not in [member.name for member in applied(world.nodes[0])]

    play(1, scenario)


def test_a_wiped_first_server_does_not_count_suspended_time_toward_bootstrap() -> None:
    """Its cluster could not find it during the pause, so it must not bootstrap a second one."""

    async def scenario(world: World) -> None:
        await settle(world)
        first = world.nodes[0]
        await join(world, first)
        await join(world, first)
        await first.crash()
        first.replace_disk()
        await asyncio.sleep(5)  # the others now search for it less often
        first.start()
        await asyncio.sleep(0.02)
        await first.pause(3)
        await asyncio.sleep(4)
        assert not serves(first)

    play(1, scenario, nodes=1)


def test_a_server_removed_while_it_was_off_is_told_so() -> None:
    play(1, sleep_through_its_removal, nodes=1)


def test_the_meta_group_never_has_two_voters_when_the_third_dies_early() -> None:
    async def scenario(world: World) -> None:
        await settle(world)
        first = world.nodes[0]
        # Otherwise partitions would also depend on the third server.
        await first.ask(lambda cluster: cluster.change_rebalancing(paused=True))
        await join(world, first)
        third = world.add(peers=[first])
        third.start()
        members, meta = first.cluster.node.members, replica_of(first, META_GROUP)
        dying: list[asyncio.Future[None]] = []
        await Director(world).when(
            lambda: len(members.applied.voters) == 3,
            lambda: dying.append(asyncio.ensure_future(third.crash())),
        )
        await dying[0]
        await force_out(first, third)
        await asyncio.sleep(12)
        assert len(meta.raft.voters) != 2
        await join(world, first)
        await world.until(lambda: len(meta.raft.voters) == 3, 20, "three votes")
        await until_gone(world, third)

    play(1, scenario, nodes=1)


def test_only_one_of_a_disk_and_its_clone_may_run() -> None:
    """A server is migrated to a new machine, and the old machine is switched on again."""

    async def scenario(world: World) -> None:
        watch = Watch(world)
        vertices = await at_home(world)
        *others, moved = world.nodes
        await moved.crash()
        old = SimNode(world, moved.name, "old:1")
        old.disk.families = deepcopy(moved.disk.families)
        world.ghosts.append(old)
        moved.start()
        await settle(world)
        await moved.crash()
        old.start()
        await asyncio.sleep(3)
        with pytest.raises(Refused, match="only one of the two may run"):
            greet(old, others[0])
        await old.crash()
        moved.start()
        await settle(world)
        for _ in range(3):  # the copy restarts more often than the accepted server
            old.start()
            await asyncio.sleep(3)
            for other in others:
                assert other.cluster.node.member_directory.address_of(moved.name) == moved.address
                assert moved.name in other.cluster.node.peers_up
            with pytest.raises(Refused, match="a copy of it: only one of the two may run"):
                greet(old, others[0])
            await old.crash()
        await write(others[0], *vertices.values())
        await at_rest(world, watch)

    play(1, scenario)


def greet(node: SimNode, other: SimNode) -> None:
    """Send the handshake of ``node`` to ``other``."""
    other.cluster.lifecycle.on_hello(node.cluster.node.member_directory.hello())


def applied(node: SimNode) -> list[Member]:
    return [*node.cluster.node.members.applied]


def test_a_write_at_a_server_that_is_removed_does_not_hang() -> None:
    """Its clients can fail over to another server only after they get a response."""

    async def scenario(world: World) -> None:
        await settle(world)
        via, *_, gone = world.nodes
        loop = asyncio.get_running_loop()
        ended: list[float] = []

        async def write_until_refused() -> None:
            while not says_removed(gone):
                with suppress(KotobaError):
                    await gone.ask(lambda cluster: cluster.execute_operation(CreateNode()))
            ended.append(loop.time())

        writing = [asyncio.ensure_future(write_until_refused()) for _ in range(50)]
        await let_go(via, gone)
        await world.until(lambda: says_removed(gone), 20, "it hears that it was removed")
        removed = loop.time()
        await asyncio.gather(*writing)
        assert max(ended) - removed < 0.5

    play(1, scenario, nodes=4)


def test_a_server_stopped_while_it_learns_of_its_removal_stops_cleanly() -> None:
    """Simulates a script that removes a server, waits for the removal, and stops the process."""

    async def scenario(world: World) -> None:
        await settle(world)
        via, *_, gone = world.nodes
        node = gone.cluster.node
        await let_go(via, gone)
        await Director(world).when(lambda: gone.founded is not node, lambda: None)
        await gone.stop()
        assert node.host.is_closed, "its store is closed, and it goes on"

    play(1, scenario, nodes=4)


@pytest.mark.parametrize("seed", range(2))
def test_membership_changes_succeed_under_all_other_faults(seed: int) -> None:
    run(seed, seconds=8, clients=3, bank_clients=1, turnover=True)
