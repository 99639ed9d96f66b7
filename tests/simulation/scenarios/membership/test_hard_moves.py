"""Tests of replica moves and server address changes under network faults and crashes."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.common.scheduling.deadlines import within
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.members import join, until_arranged
from tests.simulation.schedules.steps import at_home, at_rest, set_links, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


async def pause_moves(node: SimNode, *, paused: bool) -> None:
    await node.ask(
        lambda cluster: cluster.node.rebalancer.change(
            paused=paused, leader_zones=None, deadline=within(5.0)
        )
    )


@pytest.mark.parametrize("cut_off", [1, 2])
def test_a_move_continues_though_its_leader_cannot_reach_the_target(cut_off: int) -> None:
    async def scenario(world: World) -> None:
        watch = Watch(world)
        await at_home(world)
        first, other = world.nodes[0], world.nodes[cut_off]
        await pause_moves(first, paused=True)
        target = await join(world)
        set_links(world, target, other, cut=True)
        await pause_moves(first, paused=False)
        tables = first.cluster.node.tables.values()
        assert not all(one.settled for one in tables)
        await world.until(lambda: all(one.settled for one in tables), 20, "moves ended")
        set_links(world, target, other, cut=False)
        await until_arranged(world, watch)
        await at_rest(world, watch)

    play(1, scenario, config=replace(SIM_CONFIG, partition_count=8))


@pytest.mark.parametrize("seed", range(2))
def test_a_learned_address_survives_a_power_cut(seed: int) -> None:
    async def scenario(world: World) -> None:
        await settle(world, 3)
        witness, moved, other = world.nodes
        await other.crash()
        await moved.crash()
        await asyncio.sleep(5)
        world.move(moved)
        moved.start()

        def knows() -> bool:
            return moved.address in witness.cluster.addresses()

        await world.until(knows, 10, "the new address is heard")
        await moved.crash()
        await asyncio.sleep(0.05)
        await witness.crash(and_all_unsynced=True)
        witness.start()
        await world.until(knows, 5, "the new address is remembered")

    play(seed, scenario)
