"""Tests that a stopping server waits while a majority needs it, and no longer."""

import asyncio

import pytest

from cluster_core.server.health import catch_up_of
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import TWO_PARTITIONS, set_links, settle
from tests.simulation.schedules.stops import stop_beside_a_restart, stop_together, terminate

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("nodes", [3, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("seed", range(2))
def test_servers_that_stop_together_take_turns(seed, nodes):
    play(seed, stop_together, nodes=nodes, config=TWO_PARTITIONS)


def test_a_server_stays_until_a_restarted_one_has_caught_up():
    play(0, stop_beside_a_restart, config=TWO_PARTITIONS)


@pytest.mark.parametrize(("nodes", "gap_s"), [(1, 0), (3, 0), (3, 1), (5, 0.5)])
def test_a_full_stop_does_not_wait(nodes, gap_s):
    async def scenario(world):
        await settle(world, 1)
        stops = [terminate(node, after_s=index * gap_s) for index, node in enumerate(world.nodes)]
        await asyncio.wait_for(asyncio.gather(*stops), nodes * gap_s + 4)

    play(0, scenario, nodes=nodes, config=TWO_PARTITIONS)


@pytest.mark.parametrize("index", range(2))
def test_one_of_two_servers_does_not_wait(index):
    async def scenario(world):
        await settle(world, 1)
        await asyncio.wait_for(terminate(world.nodes[index]), 2)

    play(0, scenario, nodes=2, config=TWO_PARTITIONS)


def test_the_wait_is_bounded():
    async def scenario(world):
        await settle(world, 1)
        await world.nodes[0].crash()
        stop = terminate(world.nodes[1], wait_s=5)
        await asyncio.sleep(4.9)
        assert "this server is stopping" in catch_up_of(world.nodes[1].cluster.observed).missing
        await asyncio.wait_for(stop, 2)

    play(0, scenario, config=TWO_PARTITIONS)


@pytest.mark.parametrize("fault", ["own link", "own disk", "other disk"])
def test_a_server_does_not_wait_for_a_majority_that_is_lost(fault):
    async def scenario(world):
        await settle(world, 1)
        down, stopping, other = world.nodes
        await down.stop()
        if fault == "own link":
            set_links(world, stopping, other, cut=True)
        else:
            full = stopping if fault == "own disk" else other
            full.may_complain = True
            full.fill_disk(0, with_reserve=True)
            await world.until(lambda: not full.cluster.observed.has_replicas, 30, "it is full")
        await asyncio.wait_for(terminate(stopping), 8)

    play(0, scenario, config=TWO_PARTITIONS)


def test_a_peer_of_an_earlier_release_counts_while_it_is_ready():
    async def scenario(world):
        await settle(world, 1)
        stopping, *earlier = world.nodes
        for node in earlier:
            node.cluster.node.rpc.unregister("stop.offer")
        announce = stopping.cluster.node.ready_servers._serve
        await announce(earlier[0].cluster.node.node_id, False)
        stop = terminate(stopping)
        await asyncio.sleep(3)
        assert not stop.done()
        await announce(earlier[0].cluster.node.node_id, True)
        await asyncio.wait_for(stop, 2)

    play(0, scenario, config=TWO_PARTITIONS)
