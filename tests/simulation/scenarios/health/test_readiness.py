"""Tests of the readiness probes: a server becomes ready without requests, and not too early."""

import asyncio

import pytest

from cluster_core.server.health import availability_of, catch_up_of, readiness_of
from cluster_core.server.redundancy import BEHIND_MS
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.standby import caught_up, insist
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    IDLE,
    at_home,
    leading,
    replica_of,
    set_links,
    settle,
    silence,
    update,
)

pytestmark = pytest.mark.simulation


async def doubt_all_leaders(world: World) -> None:
    """Make servers forget all leaders, as after timeouts of leaders that remain in office."""
    await settle(world, AT_HOME_S)
    for node in world.nodes:
        for group in node.cluster.node.tables:
            node.cluster.node.router.forget(group)
    await world.until_ready(2.0)


def test_a_failed_request_leaves_no_server_unready() -> None:
    play(0, doubt_all_leaders, nodes=5, config=IDLE)


def has_caught_up(node: SimNode) -> bool:
    return node.founded is not None and catch_up_of(node.cluster.observed).is_ready


async def restart_behind(world: World) -> None:
    group, vertex = max((await at_home(world)).items())
    await world.nodes[0].ask(lambda cluster: cluster.create_database("idle", 2))
    await asyncio.sleep(AT_HOME_S)
    late = next(node for node in world.nodes if node is not leading(world, group)[0])
    silenced = silence(world, towards=late)
    await late.stop()
    await update(leading(world, group)[0], vertex, n=1)
    missed = leading(world, group)[1].applied
    silenced.add(group)
    late.start()
    await asyncio.sleep(5.0)
    assert catch_up_of(late.cluster.observed).missing[-1].endswith("on 1 of its replicas")
    silenced.clear()
    await world.until(lambda: has_caught_up(late), 10.0, "caught up", every=0.001)
    assert replica_of(late, group).applied >= missed

    silenced.add(group)  # later lag does not count
    await update(leading(world, group)[0], vertex, n=2)
    await asyncio.sleep(6.0)
    assert has_caught_up(late)


def test_a_restarted_server_has_caught_up_only_with_the_writes_that_it_missed() -> None:
    play(0, restart_behind, config=IDLE)


async def restart_a_standby_behind(pair: Pair) -> None:
    world = pair.second
    group, vertex = max((await at_home(pair.first)).items())
    await settle(world)
    await insist(world, lambda cluster: cluster.follow(pair.to_first.addresses[0]))
    await caught_up(pair.first, world)
    late = next(node for node in world.nodes if node is not leading(world, group)[0])
    silenced = silence(world, towards=late)
    await late.stop()
    await update(pair.first.nodes[0], vertex, n=1)
    await asyncio.sleep(BEHIND_MS / 1000 + 3.0)
    missed = leading(world, group)[1].applied
    silenced.add(group)
    late.start()
    asyncio.get_running_loop().call_later(4.0, silenced.clear)
    await world.until(lambda: has_caught_up(late), 20.0, "caught up", every=0.002)
    assert replica_of(late, group).applied >= missed


@pytest.mark.full
def test_a_restarted_server_of_a_standby_waits_for_the_windows_that_it_missed() -> None:
    play(0, in_pair(restart_a_standby_behind), config=IDLE)


async def restart_only_a_majority(world: World) -> None:
    await settle(world, AT_HOME_S)
    for node in world.nodes:
        await node.crash()
    for running in (world.nodes[:2], world.nodes[2:]):
        for node in running:
            node.start()
        await world.until(lambda nodes=running: all(map(has_caught_up, nodes)), 30.0, "caught up")


def test_a_majority_catches_up_while_a_server_stays_down() -> None:
    play(0, restart_only_a_majority, config=IDLE)


async def lose_the_quorum_of_a_partition(world: World) -> None:
    await settle(world, AT_HOME_S)
    assert all(map(has_caught_up, world.nodes))
    voters = world.nodes[0].cluster.node.tables[1].voter_nodes
    last, *lost = (node for node in world.nodes if node.cluster.node.node_id in voters)
    others = [node for node in world.nodes if node is not last and node not in lost]
    for node in lost:
        await node.crash()
    await asyncio.sleep(6.0)
    for node in (last, *others):
        assert not readiness_of(node.cluster.observed).is_ready
        assert availability_of(node.cluster.observed).is_ready
        assert has_caught_up(node)

    await last.crash()
    last.start()
    await world.until(lambda: has_caught_up(last), 30.0, "caught up")
    set_links(world, last, *others, cut=True)
    await asyncio.sleep(6.0)
    assert not has_caught_up(last)
    assert not availability_of(last.cluster.observed).is_ready


def test_a_database_without_a_quorum_takes_no_connected_server_out_of_service() -> None:
    play(0, lose_the_quorum_of_a_partition, nodes=5, config=IDLE)


def votes_everywhere(world: World, node: SimNode) -> bool:
    own = node.cluster.node.node_id
    return all(leading(world, group)[1].voter_at(own) is not None for group in world.groups[1:])


async def replace_a_disk(world: World) -> None:
    await settle(world, AT_HOME_S)
    lost, other, _ = world.nodes
    await lost.crash()
    lost.replace_disk()
    await asyncio.sleep(5.0)
    await other.ask(lambda cluster: cluster.remove_member(lost.name, force=True))
    lost.start()
    await world.until(lambda: has_caught_up(lost), 60.0, "caught up", every=0.01)
    assert votes_everywhere(world, lost)


async def grow_from_one(world: World) -> None:
    await settle(world)
    added = [world.add(peers=world.nodes[:1]) for _ in range(2)]
    world.start_all()
    await world.until(lambda: all(n.founded for n in added), 60.0, "joined", every=0.01)
    await world.until(lambda: all(map(has_caught_up, added)), 60.0, "caught up", every=0.01)
    assert all(votes_everywhere(world, node) for node in added)


@pytest.mark.parametrize(("scenario", "nodes"), [(replace_a_disk, 3), (grow_from_one, 1)])
def test_a_new_server_has_caught_up_only_when_it_can_stand_in_for_another(scenario, nodes) -> None:
    play(0, scenario, nodes=nodes, config=IDLE)
