"""Tests that status, health, issues and rebalancing never report "safe" or "done" too early."""

import asyncio
from dataclasses import replace

import pytest

from cluster_core.catalog.servers.placements import Placements
from cluster_core.server.health import health_of, status_of
from tests.simulation.checks.invariants.truthful_status import TruthfulStatus
from tests.simulation.checks.invariants.view import Views
from tests.simulation.harness.world import SIM_CONFIG, play
from tests.simulation.schedules.steps import at_home, create, set_links, settle, update

pytestmark = pytest.mark.simulation

IN_ROUNDS = replace(
    SIM_CONFIG, partition_count=6, replication=replace(SIM_CONFIG.replication, moves_max=2)
)


def partitions_at(server):
    return status_of(server.cluster.observed).partitions


def is_healthy(server):
    return health_of(server.cluster.observed).is_healthy


def placement(world):
    """The applied configuration of every partition."""
    views = sorted(Views(world)(), key=lambda view: view.applied)
    return {view.group: view.replica.raft.applied_configuration for view in views if view.group}


async def until_done(world, invariant, *, under_replicated):
    """Wait as a script would, by every report, and check that nothing moves after the first says
    "done". ``under_replicated``: whether some report must say so on the way."""
    views, first = Views(world), world.nodes[0]
    placements, codes = [], set()

    async def ask():
        while True:
            moves = await first.ask(lambda cluster: cluster.rebalance())
            if not (moves.replicas_left or moves.stranded):
                placements.append(placement(world))
            issues = await first.ask(lambda cluster: cluster.issues())
            if not issues:
                assert all(len(one.voters) == 3 for one in placement(world).values())
            codes.update(issue.code for issue in issues)
            await asyncio.sleep(0.05)

    def is_done():
        invariant.check(views())
        if not partitions_at(first).moving and is_healthy(first):
            placements.append(placement(world))
        return all(is_healthy(one) and not partitions_at(one).moving for one in world.nodes)

    asking = asyncio.ensure_future(ask())
    await world.until(is_done, 60, "healthy and at rest", every=0.01)
    await asyncio.sleep(2)
    assert not asking.done(), asking.exception()
    asking.cancel()
    assert all(seen == placement(world) for seen in placements), "it moved after it said done"
    assert ("under_replicated" in codes) == under_replicated
    assert await first.ask(lambda cluster: cluster.issues()) == []


def join(world, count):
    for _ in range(count):
        world.add(peers=world.nodes[:1]).start()


async def watch(world, invariant):
    views = Views(world)
    while True:
        invariant.check(views())
        await asyncio.sleep(0.01)


async def grow_replace_and_shrink(world):
    invariant = TruthfulStatus()
    await settle(world)
    watching = asyncio.ensure_future(watch(world, invariant))
    first = world.nodes[0]
    for number in range(20):
        await create(first, n=number)
    assert is_healthy(first)

    join(world, 2)
    await world.until_ready()
    await until_done(world, invariant, under_replicated=True)
    assert invariant.unsafe

    invariant.unsafe, third = 0, world.nodes[2]
    await third.crash()
    third.replace_disk()
    await asyncio.sleep(3)
    await first.ask(lambda cluster: cluster.remove_member(third.name, force=True))
    third.start()
    await world.until_ready()
    await until_done(world, invariant, under_replicated=True)
    assert invariant.unsafe

    join(world, 1)
    await world.until_ready()
    await asyncio.sleep(0.2)
    await until_done(world, invariant, under_replicated=False)

    invariant.unsafe, fourth = 0, world.nodes.pop()
    world.ghosts.append(fourth)
    await first.ask(lambda cluster: cluster.remove_member(fourth.name))
    await asyncio.sleep(0.2)
    await until_done(world, invariant, under_replicated=False)
    await fourth.crash()

    if watching.done():
        watching.result()
    watching.cancel()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_reports_are_truthful_while_a_cluster_grows_replaces_a_server_and_shrinks(seed):
    play(seed, grow_replace_and_shrink, nodes=1, config=IN_ROUNDS)


def test_the_invariant_catches_a_status_that_counts_wanted_voters(monkeypatch):
    monkeypatch.setattr(
        Placements, "voters_at_least", lambda self, group: len(self.tables[group].voters)
    )
    with pytest.raises(AssertionError, match="with voters"):
        play(0, grow_replace_and_shrink, nodes=1, config=IN_ROUNDS)


@pytest.mark.slow
def test_a_restarted_server_is_not_healthy_before_its_replicas_have_caught_up():
    async def scenario(world):
        vertices = await at_home(world)
        first, _, third = world.nodes
        await third.crash()
        await asyncio.sleep(3)
        for number in range(30):
            for vertex in vertices.values():
                await update(first, vertex, n=number)
        applied = {group: first.founded.host.replicas[group].applied for group in vertices}
        third.start()
        await world.until(
            lambda: not partitions_at(third).under_replicated, 30, "caught up", every=0.002
        )
        for group, index in applied.items():
            assert third.founded.host.replicas[group].applied >= index
        await world.until(lambda: is_healthy(third), 30, "healthy")

    play(0, scenario)


def test_a_server_that_restarts_alone_vouches_for_nothing():
    async def scenario(world):
        await settle(world, 1)
        for server in world.nodes:
            await server.crash()
        alone = world.nodes[0]
        alone.start()
        for _ in range(100):
            await asyncio.sleep(0.02)
            status = status_of(alone.cluster.observed)
            assert status.partitions.under_replicated == status.partitions.partition_count
            assert not status.membership.has_quorum
            assert not health_of(alone.cluster.observed).can_serve

    play(0, scenario)


def test_a_server_that_is_cut_off_vouches_for_nothing():
    async def scenario(world):
        await settle(world, 1)
        first, *others = world.nodes
        set_links(world, first, *others, cut=True)
        await asyncio.sleep(3)
        assert partitions_at(first).under_replicated == world.config.partition_count
        assert not is_healthy(first)

    play(0, scenario)


def test_partitions_on_a_failed_disk_are_under_replicated(monkeypatch):
    async def scenario(world):
        await settle(world, 1)
        first, second, third = world.nodes
        third.may_complain = True
        monkeypatch.setattr(third.engine, "write", None)
        await create(first)
        await asyncio.sleep(1)
        for server in (first, second, third):
            assert partitions_at(server).under_replicated == world.config.partition_count

    play(0, scenario)
