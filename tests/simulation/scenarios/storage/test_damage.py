"""Tests that a damaged store is reported and rebuilt from its peers."""

import asyncio

import msgspec
import pytest

from cluster_core.errors import StorageDamaged, StorageFailed, Unavailable
from cluster_core.server.health import health_of, readiness_of, status_of
from cluster_core.topology.membership.members import MemberList
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.world import play
from tests.simulation.runs import run
from tests.simulation.schedules import damage
from tests.simulation.schedules.damage import bad_records, until_repaired
from tests.simulation.schedules.steps import (
    at_home,
    leading,
    named,
    read,
    set_links,
    table_of,
    update,
)

pytestmark = pytest.mark.simulation


async def issues_at(node):
    return await node.ask(lambda cluster: cluster.issues())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    ("schedule", "nodes"),
    [
        (damage.lose_the_log_of_a_majority_member, 3),
        (damage.damage_the_last_two_copies, 5),
        (damage.start_the_damaged_store_again, 3),
        (damage.damage_the_server_that_began_alone, 3),
    ],
)
def test_a_seeded_damage_schedule_passes(schedule, nodes, seed):
    play(seed, schedule, nodes=nodes)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (1, 3), (2, 5)])
def test_every_read_at_a_damaged_server_is_answered_until_it_is_repaired(seed, nodes):
    async def scenario(world):
        watch, vertices = Watch(world), await at_home(world)
        node, other = world.nodes[:2]
        group = max(node.cluster.node.host.replicas)
        node.volume.damage(bad_records(group))
        node.cluster.node.host.record_cache.begin(group)
        reported = set()
        while not node.volume.quarantines or node.volume.has_quarantine:
            assert await read(node, vertices[group]) == [0]
            assert await read(node, *vertices.values()) == [0] * len(vertices)
            if any("is damaged" in one or "was damaged" in one for one in _reasons(other)):
                reported.update((one.code, *one.nodes) for one in await issues_at(other))
            assert world.loop.time() < 60
            await asyncio.sleep(0.05)
        assert ("store_damaged", node.name) in reported
        await until_repaired(world, watch, node)
        assert [(one.code, one.severity) for one in await issues_at(other)] == [
            ("store_repaired", "notice")
        ]

    play(seed, scenario, nodes=nodes)


def _reasons(node):
    return health_of(node.cluster.observed).reasons


@pytest.mark.slow
def test_the_scrub_starts_a_repair_that_keeps_the_zone_and_the_share_of_the_server():
    async def scenario(world):
        watch = Watch(world)
        await at_home(world)
        node, other, _ = world.nodes
        await other.ask(
            lambda cluster: cluster.change_member(node.name, zone="b", virtual_nodes=70)
        )
        await asyncio.sleep(1)
        node.volume.damage(bad_records(999, scrubbed_at=world.loop.time() + 1))
        await until_repaired(world, watch, node)
        member = other.cluster.node.members.applied.named(node.name)
        assert member.node_id != node.name
        assert (member.zone, member.virtual_nodes) == ("b", 70)

    play(0, scenario)


@pytest.mark.slow
def test_a_server_on_an_old_copy_of_its_folder_is_replaced_when_a_leader_exposes_it():
    async def scenario(world):
        vertices = await at_home(world)
        node, other, _ = world.nodes
        before = node.volume.checkpoint()
        for vertex in vertices.values():
            await update(other, vertex, n=1)
        await asyncio.sleep(1)
        await node.crash()
        node.volume.roll_back(before, detected=False)
        node.may_complain = True
        node.start()
        await until_repaired(world, None, node)
        (found,) = status_of(other.cluster.observed).storage.damage
        assert found.cause == "its Raft log lacks entries that it acknowledged"
        assert await read(node, *vertices.values()) == [1] * len(vertices)

    play(0, scenario)


@pytest.mark.slow
def test_a_store_that_a_leader_has_exposed_stays_out_of_use_after_a_restart():
    async def scenario(world):
        vertices = await at_home(world)
        node, other, third = world.nodes
        before = node.volume.checkpoint()
        for vertex in vertices.values():
            await update(other, vertex, n=1)
        await asyncio.sleep(1)
        await node.crash()
        node.volume.roll_back(before, detected=False)
        node.may_complain = True
        node.start()
        while node.cluster.observed.own_damage is None:
            assert world.loop.time() < 60
            await asyncio.sleep(0.0005)
        for one in (node, other, third):
            await one.crash()
        assert not node.volume.quarantines
        node.start()
        await asyncio.sleep(1)
        assert node.founded is None, "it could vote again"
        world.start_all()
        await until_repaired(world, None, node)

    play(0, scenario)


@pytest.mark.slow
def test_a_second_damage_does_not_discard_a_quarantine_that_a_partition_may_need():
    async def scenario(world):
        group = next(iter(await at_home(world)))
        node, _ = leading(world, group)
        voters = [named(world, name) for name in table_of(node, group).voter_nodes]
        second = next(one for one in voters if one is not node)
        others = [one for one in world.nodes if one is not second]
        node.volume.before_quarantine = lambda: set_links(world, second, *others, cut=True)
        node.volume.damage(bad_records(999, scrubbed_at=0))
        await world.until(lambda: node.volume.quarantines == 1, 20, "a quarantine")
        await world.until(lambda: node.cluster.observed.own_damage is None, 30, "rejoined")
        node.volume.damage(bad_records(999, scrubbed_at=0))
        await asyncio.sleep(25)
        assert node.volume.quarantines == 1
        assert "partitions have no quorum" in node.cluster.observed.own_damage.obstacle

    play(0, scenario, nodes=5)


@pytest.mark.slow
def test_a_repair_continues_once_the_disk_lets_the_store_be_moved():
    async def scenario(world):
        await at_home(world)
        node, until = world.nodes[0], world.loop.time() + 5

        def refuse():
            if world.loop.time() < until:
                raise StorageFailed("the damaged store cannot be moved aside")

        node.volume.before_quarantine = refuse
        node.volume.damage(bad_records(999, scrubbed_at=0))
        await until_repaired(world, None, node)

    play(0, scenario)


@pytest.mark.slow
def test_the_quarantine_is_deleted_although_an_older_leader_drops_the_damage_field(monkeypatch):
    remove = MemberList.remove

    def remove_as_before(self, node_ids):
        members = tuple(msgspec.structs.replace(one, damage=None) for one in self.members)
        return remove(
            msgspec.structs.replace(self, members=members) if node_ids else self, node_ids
        )

    async def scenario(world):
        await at_home(world)
        world.nodes[0].volume.damage(bad_records(999, scrubbed_at=0))
        await until_repaired(world, None, world.nodes[0])

    monkeypatch.setattr(MemberList, "remove", remove_as_before)
    play(0, scenario)


@pytest.mark.slow
def test_a_server_that_starts_on_a_damaged_store_admits_no_request_without_a_key():
    """A request that is admitted now may have a slow body, and run after the repair."""

    async def scenario(world):
        await at_home(world)
        node = world.nodes[0]
        await node.ask(lambda cluster: cluster.create_key("root", "admin", bytes(32)))
        await node.crash()
        node.volume.roll_back(node.volume.checkpoint())
        node.start()
        await world.until(lambda: node.cluster.observed.own_damage is not None, 10, "damage")

        async def anonymous(cluster):
            try:
                return cluster.identify(None)
            except Unavailable:
                return None

        while not node.volume.quarantines or node.volume.has_quarantine:
            assert await node.ask(anonymous) is None
            await asyncio.sleep(0.005)

    play(0, scenario)


@pytest.mark.slow
def test_a_server_that_rejoins_lets_nobody_in_without_a_key():
    """Its new store knows no keys yet, and reads that it admits meanwhile are answered later."""

    async def scenario(world):
        await at_home(world)
        node = world.nodes[0]
        await node.ask(lambda cluster: cluster.create_key("root", "admin", bytes(32)))
        node.volume.damage(bad_records(999, scrubbed_at=world.loop.time() + 1))

        async def anonymous(cluster):
            return cluster.identify(None, may_be_old=True)

        while not node.volume.quarantines or node.volume.has_quarantine:
            assert await node.ask(anonymous) is None
            await asyncio.sleep(0.005)

    play(0, scenario)


def test_the_only_copy_stops_serving_and_then_refuses_to_start():
    async def scenario(world):
        vertices = await at_home(world)
        (node,) = world.nodes
        node.volume.damage(bad_records(999, scrubbed_at=0))
        await asyncio.sleep(1)
        with pytest.raises(Unavailable, match="the store of node1 is damaged"):
            await read(node, *vertices.values())
        assert not readiness_of(node.cluster.observed).is_ready
        first, *others = await issues_at(node)
        assert (first.code, first.severity) == ("store_damaged", "critical")
        assert first.command.startswith("kotoba-cluster recover")
        assert "disk_failed" not in [one.code for one in others]
        await node.crash()
        node.start()
        with pytest.raises(StorageDamaged, match="run: kotoba-cluster recover --data-dir=data"):
            await node._starting
        assert not node.volume.quarantines

    play(0, scenario, nodes=1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_clients_see_no_anomaly_while_disks_are_corrupted(seed):
    faults = ("corrupt_disk", "crash", "isolate", "pause")
    done = run(
        seed, nodes=3 + 2 * (seed % 2), seconds=8, cypher_clients=1, turnover=True, only=faults
    )
    assert any(node.volume.quarantines for node in done.world.nodes)
