"""Tests of replica moves between servers: what clients see and what state remains."""

import asyncio

import msgspec
import pytest

from cluster_core.catalog.servers.replica_records import LocalReplicaRecord, read_replica_record
from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import RAFT
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound
from cluster_core.graph.model.events import ClusterEvent
from cluster_core.jobs.rebalance.local_replicas import LocalReplicas
from cluster_core.replication.snapshots.staging import Manifest
from cluster_core.storage import keys
from cluster_core.topology.membership.members import Member
from tests.simulation.harness.world import World, play
from tests.simulation.runs import run
from tests.simulation.schedules.moves import (
    GROUP,
    VERTICES,
    count,
    insiders,
    leave_and_come_back,
    move,
    outsiders,
    until_settled,
    with_things,
)
from tests.simulation.schedules.steps import create, leading, replica_of, table_of

pytestmark = [pytest.mark.simulation, pytest.mark.slow]


def test_a_moved_replica_leaves_no_data_behind() -> None:
    async def scenario(world: World) -> None:
        watch = await with_things(world)
        source, target = insiders(world)[0], outsiders(world)[0]
        assert source.cluster.node.leaderships.preferred(GROUP) == source.name  # so it hands over
        subscription = target.cluster.subscribe_events(["PartitionMoved"])
        nodes = {node.name for node in insiders(world)} - {source.name} | {target.name}
        await move(world.nodes[0], source, target)
        await world.until(lambda: not table_of(target, GROUP).settled, 1, "everybody knows")
        assert (await target.cluster.get_status()).partitions.moving == 1
        await until_settled(world, watch, nodes)
        event = await anext(subscription)
        assert isinstance(event, ClusterEvent)
        assert (event.partition, event.node_id) == (0, target.name)
        assert replica_of(target, GROUP).id == 4
        assert replica_of(target, GROUP).room == "enough"
        assert GROUP not in source.cluster.node.host.replicas
        replica_record = read_replica_record(source.engine, GROUP)
        assert (replica_record.here, replica_record.removed) == (0, 1)
        for number, node in enumerate(world.nodes):
            assert await count(node) == VERTICES + number
            await create(node, n=VERTICES)
        assert (await source.cluster.get_status()).partitions.moving == 0

    play(1, scenario, nodes=5)


def test_a_read_does_not_wait_for_a_replica_that_its_leader_has_removed(monkeypatch) -> None:
    monkeypatch.setattr(LocalReplicas, "_remove", lambda *_: None)

    async def scenario(world: World) -> None:
        await with_things(world)
        leader, replica = leading(world, GROUP)
        source = next(node for node in insiders(world) if node is not leader)
        removed = replica_of(source, GROUP)
        await move(leader, source, outsiders(world)[0])
        await world.until(lambda: removed.id not in replica.raft.configuration.members, 10, "out")
        await create(leader, n=VERTICES)
        assert await count(source) == VERTICES + 1
        assert replica_of(source, GROUP).applied < replica.applied

    play(1, scenario, nodes=5)


def test_a_returning_replica_has_a_new_id() -> None:
    play(2, leave_and_come_back, nodes=5)


def test_nothing_is_placed_on_a_server_that_was_just_asked_to_leave() -> None:
    """Otherwise the empty server would be removed before it receives the replica."""

    async def scenario(world: World) -> None:
        await with_things(world)
        leader, _ = leading(world, META_GROUP)
        source, target = insiders(world)[0].name, outsiders(world)[0].name

        async def ask_for_both(cluster: KotobaCluster) -> list[BaseException | object]:
            node, deadline = cluster.node, within(5)
            answers = await asyncio.gather(
                node.members.leave(target, force=False, deadline=deadline),
                node.placements.move(GROUP - 1, source, target, deadline),
                return_exceptions=True,
            )
            return [*answers]

        left, moved = await leader.ask(ask_for_both)
        assert isinstance(left, Member)
        assert left.state == "draining"
        assert isinstance(moved, NotFound)

    play(1, scenario, nodes=5)


def test_a_moved_replica_stays_while_the_partition_table_is_rebuilt() -> None:
    """A crash during the rebuild leaves the bootstrap table, which places the replica elsewhere."""

    async def scenario(world: World) -> None:
        watch = await with_things(world)
        source, target = insiders(world)[1], outsiders(world)[0]
        nodes = {node.name for node in insiders(world)} - {source.name} | {target.name}
        await move(world.nodes[0], source, target)
        await until_settled(world, watch, nodes)

        def is_replacing() -> bool:
            value = target.engine.get(RAFT, keys.staged_transfer(META_GROUP))
            return value is not None and msgspec.msgpack.decode(value, type=Manifest).replacing

        batch = target.engine.batch()
        batch.put(RAFT, keys.distrusted(META_GROUP), bytes(8))
        target.engine.write(batch)
        await target.engine.sync()
        await target.crash()
        target.disk.sync_delay = lambda: 0.2
        target.start()
        await world.until(lambda: target.founded is not None, 10, "it runs")
        await world.until(is_replacing, 20, "the table is replaced", every=0.001)
        await world.until(lambda: not is_replacing(), 5, "the last step is written", every=0.001)
        await target.crash(and_all_unsynced=True)
        target.start()
        await world.until(lambda: target.founded is not None, 10, "it runs", every=0.001)
        assert is_replacing()
        await asyncio.sleep(2)
        assert not is_replacing()
        assert read_replica_record(target.engine, GROUP) == LocalReplicaRecord(here=4)
        assert await count(target) == VERTICES

    play(1, scenario, nodes=5)


def test_a_move_to_a_dead_server_is_cancelled() -> None:
    async def scenario(world: World) -> None:
        watch = await with_things(world)
        source, target = insiders(world)[1], outsiders(world)[0]
        await target.crash()
        await move(source, source, target)
        await world.until(lambda: not table_of(source, GROUP).settled, 10, "it wants to move")
        before = replica_of(source, GROUP).id
        nodes = [
            source.name if node == target.name else node for node in table_of(source, GROUP).nodes
        ]
        await source.ask(lambda cluster: cluster.change_replicas(0, nodes))
        await world.until(lambda: table_of(source, GROUP).settled, 10, "it stays")
        assert replica_of(source, GROUP).id == before
        target.start()
        await world.until_ready()
        await until_settled(world, watch, set(nodes))

    play(3, scenario, nodes=5)


def test_all_replicas_move_at_once_while_their_servers_crash() -> None:
    async def scenario(world: World) -> None:
        watch = await with_things(world)
        others = outsiders(world)
        nodes = [others[0].name, insiders(world)[2].name, others[1].name]
        await world.nodes[0].ask(lambda cluster: cluster.change_replicas(0, nodes))
        for node in world.nodes:
            await node.crash()
            node.start()
        await world.until_ready()
        await until_settled(world, watch, set(nodes))
        assert table_of(world.nodes[0], GROUP).nodes == nodes
        for node in world.nodes:
            assert await count(node) == VERTICES

    play(4, scenario, nodes=5)


def test_a_manually_chosen_leader_stays_leader() -> None:
    async def scenario(world: World) -> None:
        await with_things(world)
        chosen = insiders(world)[2]
        status = await world.nodes[0].ask(
            lambda cluster: cluster.transfer_leadership(0, chosen.name)
        )
        assert status.leader == chosen.name
        await world.until(lambda: table_of(chosen, GROUP).voters[0] == 3, 10, "it is preferred")
        assert table_of(chosen, GROUP).settled

    play(5, scenario, nodes=5)


def test_an_invalid_move_is_refused() -> None:
    async def scenario(world: World) -> None:
        await with_things(world)
        here, there = insiders(world)[0], outsiders(world)[0]
        with pytest.raises(AlreadyExists):
            await move(there, here, insiders(world)[1])
        with pytest.raises(NotFound):
            await move(here, there, outsiders(world)[1])
        with pytest.raises(NotFound):
            await here.ask(lambda cluster: cluster.move_partition(0, here.name, "nobody"))
        with pytest.raises(NotFound):
            await here.ask(lambda cluster: cluster.move_partition(99, here.name, there.name))
        with pytest.raises(InvalidRequest):
            await here.ask(lambda cluster: cluster.change_replicas(0, [here.name, there.name]))
        with pytest.raises(InvalidRequest):
            await here.ask(lambda cluster: cluster.transfer_leadership(0, there.name))
        assert table_of(here, GROUP).version == 0

    play(6, scenario, nodes=5)


@pytest.mark.parametrize("seed", range(300, 303))
def test_invariants_hold_while_replicas_move(seed: int) -> None:
    """Uses a subset of faults. The full campaign runs all of them."""
    faults = ("crash", "crash_all", "isolate", "lose_frames", "move_replicas", "prefer_leader")
    made = run(seed, nodes=5, seconds=8, pace=0.3, clients=4, bank_clients=1, only=faults)
    assert made.configurations > 0
