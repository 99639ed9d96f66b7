"""Tests of failover: only a failed server's groups elect a leader, promptly and in one election."""

import asyncio
from collections import Counter

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import GroupId
from cluster_core.jobs.rebalance.leader_balancer import PREFER_AFTER_S
from cluster_core.raft.messages import Heartbeat
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.world import SimNode, World, play
from tests.simulation.schedules.elections import SIXTEEN_PARTITIONS, fail_over, terms
from tests.simulation.schedules.steps import create, settle

pytestmark = pytest.mark.simulation


def longest_without_leader(seed: int) -> float:
    """Return the longest time in seconds that a group has no leader during a rolling restart.

    Servers stop gracefully while the others keep transferring leaderships to preferred servers.
    """
    longest = 0.0

    async def stop(world: World, leaver: SimNode) -> None:
        nonlocal longest
        stopping = asyncio.ensure_future(leaver.stop())
        led = world.loop.time()
        until = led + 2.0
        while (now := world.loop.time()) < until or not stopping.done():
            running = [node for node in world.nodes if node.alive]
            if not out_of_work(running, list(terms(running[0]))):
                led = now
            longest = max(longest, now - led)
            for node in running:
                node.cluster.node.leaderships.send_home(now, ())
            await asyncio.sleep(0.005)

    async def scenario(world: World) -> None:
        await settle(world)
        for node in world.nodes:
            await asyncio.sleep(1.1 * PREFER_AFTER_S)  # leaderships now return to it
            await stop(world, node)
            node.start()
            await world.until_ready()

    play(seed, scenario, config=SIXTEEN_PARTITIONS)
    return longest


def out_of_work(nodes: list[SimNode], groups: list[GroupId]) -> bool:
    """Return whether any of ``groups`` lacks a leader among ``nodes`` that accepts writes now."""
    replicas = [node.cluster.node.host.replicas for node in nodes]
    return not all(
        any(
            of[group].evaluation is not None and of[group].raft.refusal() is None for of in replicas
        )
        for group in groups
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_graceful_stop_leaves_no_group_without_leader(seed: int) -> None:
    """This includes a group whose leadership is being transferred to the stopping server."""
    assert longest_without_leader(seed) < 0.15


@pytest.mark.slow
def test_each_group_holds_one_election_within_half_a_second() -> None:
    elections = sum((fail_over(seed) for seed in range(3)), Counter[int]())
    assert elections[1] >= 0.95 * elections.total(), elections
    assert max(elections) <= 3, elections


@pytest.mark.slow
def test_each_group_holds_one_election_despite_slow_disks() -> None:
    """A candidate that is waiting for votes does not start a new election."""
    elections = sum((fail_over(seed, sync_s=0.15, within_s=2) for seed in range(3)), Counter[int]())
    assert elections[1] >= 0.95 * elections.total(), elections


@pytest.mark.slow
def test_slow_servers_cause_no_election_without_a_fault() -> None:
    """On a saturated machine everything takes up to 0.3 s longer, but no leader is deposed."""

    async def scenario(world: World) -> None:
        await settle(world, 5.0)
        before = [terms(node) for node in world.nodes]
        world.network.faults.slow_rate, world.network.faults.slow = 0.3, 150.0
        for node in world.nodes:
            node.disk.sync_delay = lambda: world.random.uniform(0.05, 0.3)
        history = History()
        until = world.loop.time() + 6.0
        clients = [Client(world, history, f"client{number}") for number in range(4)]
        await asyncio.gather(*(client.run(until) for client in clients))
        assert [terms(node) for node in world.nodes] == before

    play(1, scenario, config=SIXTEEN_PARTITIONS)


def test_a_member_that_claims_the_maximum_term_stalls_no_group() -> None:
    async def lie(cluster: KotobaCluster) -> None:
        node = cluster.node
        for group, replica in node.host.replicas.items():
            for other, name in replica.members.items():
                if name != node.node_id:
                    beat = Heartbeat(group, replica.id, other, (1 << 64) - 1, 0)
                    node.rpc.send_messages(name, [beat])

    async def scenario(world: World) -> None:
        await settle(world)
        await world.nodes[1].ask(lie)
        await asyncio.sleep(5)
        for node in world.nodes:
            await create(node)

    play(1, scenario)
