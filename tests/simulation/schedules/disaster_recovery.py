"""Fault schedules for disaster recovery after the permanent loss of a majority of disks.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.hlc import first_of_ms
from cluster_core.common.ports import DATA
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, Digest, GroupId, NodeName, Timestamp, group_of
from cluster_core.errors import KotobaError
from cluster_core.graph.requests.operations import CreateEdge, UpdateNode
from cluster_core.jobs.disaster_recovery import (
    RecoveryPlan,
    StoreInspection,
    inspect,
    plan,
    rewrite,
)
from cluster_core.replication.replica import Replica
from cluster_core.storage import MemoryEngine, keys
from cluster_core.txn.resolution import IntentResolver
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    at_home,
    at_rest,
    at_three_leaders,
    create,
    execute,
    held,
    leading,
    named,
    one_in_each_partition,
    read,
    replica_of,
    set_links,
    table_of,
    update,
)

__all__ = [
    "lose_a_majority",
    "lose_a_partition",
    "lose_the_last_resolutions",
    "lose_the_last_segments",
    "refound",
]

REPLICAS: Final = 3

THINGS: Final = 24
"""Vertices of a large transaction in each partition: several segments under ``SEGMENTED``."""

Pairs = dict[GroupId, dict[bytes, bytes]]
"""The applied graph data of each partition."""


async def lose_a_majority(world: World) -> None:
    """A majority is lost permanently while clients write.

    The survivors are recovered, new servers join, and the abandoned servers restart. Nothing that a
    survivor had applied may be missing, and no member may connect to an abandoned server.
    """
    Watch(world)
    made = await at_home(world)
    await _change_all_that_was_founded(world)
    vertices = list(made.values())
    writing = [asyncio.ensure_future(_write(world, vertices, one)) for one in vertices]
    await asyncio.sleep(world.random.uniform(0.5, 2))
    lost = world.random.sample(world.nodes, len(world.nodes) // 2 + 1)
    survivors = [node for node in world.nodes if node not in lost]
    for node in (*lost, *survivors):
        await node.crash()
        await asyncio.sleep(world.random.choice((0, 0.001, 0.3)))
    for task in writing:
        task.cancel()
    for node in lost:
        world.give_up(node)
    applied = [_applied(node, world.groups[1:]) for node in survivors]
    partitions = (await refound(world, survivors)).partitions
    empty = {fate.group for fate in partitions if fate.loss == "everything"}
    vertices = [vertex for group, vertex in made.items() if group not in empty]
    watch = Watch(world)
    for node in survivors:
        node.start()
    await world.until_ready()
    for vertex in vertices:
        await update(survivors[0], vertex, n=-1)
    assert await one_in_each_partition(world)
    for node in lost:
        node.start()
    while len(world.nodes) < REPLICAS:
        world.add(peers=survivors).start()
    await world.until_ready()
    await world.until(lambda: _is_whole(world) and watch.moves_are_settled(), 60, "three replicas")
    await world.until(lambda: _is_mended(world), 30, "edges are whole")
    await world.until(watch.is_level, 30, "all level, no intent left")
    watch.at_rest(History())
    for pairs in applied:
        _require_all(world, pairs)
    _require_strangers(world.nodes, lost)
    for node in world.nodes:
        assert await read(node, *vertices) == [-1] * len(vertices)


async def lose_a_partition(world: World) -> None:
    """Two of five servers are lost, and with them one partition's majority.

    Another partition is intact on the three survivors, which its log lists as voters. The recovery
    plan continues it on one survivor, which starts last. The other two must not continue without
    it.
    """
    watch = Watch(world)
    vertices = await at_home(world)
    whole, broken = world.groups[1:]
    left = [named(world, name) for name in table_of(world.nodes[0], whole).nodes]
    lost = [node for node in world.nodes if node not in left]
    await left[0].ask(
        lambda cluster: cluster.node.rebalancer.change(
            paused=True, leader_zones=None, deadline=within(2)
        )
    )
    await _place(left[0], broken, [lost[0].name, lost[1].name, left[0].name])
    await world.until(watch.moves_are_settled, 10, "moved")
    await lost[0].crash()
    # Start moving a replica of the intact partition to a dead server, so the log names it.
    await _place(left[0], whole, [left[0].name, left[1].name, lost[0].name])
    await world.until(lambda: _has_learner(world, whole), 10, "a new replica")
    for node in (lost[1], *left):
        await node.crash()
    for node in lost:
        world.give_up(node)
    recovery_plan = await refound(world, left)
    heir = named(world, recovery_plan.partitions[whole - 1].node)
    assert recovery_plan.partitions[whole - 1].loss == "nothing"
    watch = Watch(world)
    others = [node for node in left if node is not heir]
    for node in others:
        node.start()
    await world.until(lambda: all(node.founded for node in others), 10, "they are there")
    try:
        await update(others[0], vertices[whole], n=1)
    except KotobaError:
        heir.start()
    assert heir.alive, "somebody else leads a partition that is to go on at one node alone"
    await world.until_ready()
    await update(heir, vertices[whole], n=2)
    assert await read(others[1], vertices[whole]) == [2]


def _has_learner(world: World, group: GroupId) -> bool:
    _, replica = leading(world, group)
    return bool(replica.raft.applied_configuration.learners)


async def lose_the_last_segments(world: World) -> None:
    """A large transaction's COMMITTED record survives, and only some segments of one partition."""
    with held(IntentResolver, "finish"):
        things, lagging, survivor = await _commit_beside_a_lagging_replica(world, _has_segment)
    shares = await _recover_alone(world, survivor, things)
    assert shares[lagging] == {0}, "a partition has applied a part of its share"
    assert {1} in shares.values(), "the record was to survive"


async def lose_the_last_resolutions(world: World) -> None:
    """A large transaction's record is deleted, and one partition goes back to when it had committed
    only some of its segments.
    """
    things, lagging, survivor = await _commit_beside_a_lagging_replica(world, _has_version)
    shares = await _recover_alone(world, survivor, things)
    assert shares[lagging] == {1}, "a partition has applied a part of its share"


def _has_segment(replica: Replica, before: Timestamp) -> bool:
    return any(not intent.only_reads for intent in replica.intents.stored())


def _has_version(replica: Replica, before: Timestamp) -> bool:
    return any(keys.split_version(key)[1] > before for key, _ in replica.table(keys.ENTITY))


async def _commit_beside_a_lagging_replica(
    world: World, stops: Callable[[Replica, Timestamp], bool]
) -> tuple[dict[GroupId, list[Digest]], GroupId, SimNode]:
    """Set ``n`` to 1 in one large transaction, and then crash all servers.

    One replica gets no more entries once it ``stops``. Returns the vertices, its group and server.
    """
    watch = Watch(world)
    world.network.relays = False
    leaders = at_three_leaders(world, await at_home(world))
    things: dict[GroupId, list[Digest]] = {group: [] for group in world.groups[1:]}
    while short := [group for group, made in things.items() if len(made) < THINGS]:
        created = await create(leading(world, short[0])[0], n=0)
        things[group_of(created.partition)].append(created.digest)
    await world.until(watch.is_level, 10, "all level")
    (_, coordinator), (group, leader), (_, survivor) = world.random.sample([*leaders.items()], 3)
    replica = replica_of(survivor, group)
    writing = asyncio.ensure_future(
        coordinator.ask(lambda cluster: cluster.execute_cypher("MATCH (t:Thing) SET t.n = 1"))
    )
    await world.until(lambda: stops(replica, created.timestamp), 5, "under way", every=0.000_1)
    set_links(world, survivor, leader, cut=True)
    await writing
    await asyncio.sleep(0.1)
    assert len(replica.intents), "the replica was to miss the end of the transaction"
    for node in world.nodes:
        await node.crash()
    return things, group, survivor


async def _recover_alone(
    world: World, survivor: SimNode, things: dict[GroupId, list[Digest]]
) -> dict[GroupId, set[int]]:
    """Recover from one server, and return the values of ``n`` in each partition."""
    for node in [one for one in world.nodes if one is not survivor]:
        world.give_up(node)
    await refound(world, [survivor])
    watch = Watch(world)
    watch.segments.spans_partitions = False
    await at_rest(world, watch)
    shares = {group: set(await read(survivor, *made)) for group, made in things.items()}
    assert all(len(one) == 1 for one in shares.values()), f"a share is partly applied: {shares}"
    watch.at_rest(History())
    return shares


async def refound(world: World, survivors: Sequence[SimNode]) -> RecoveryPlan:
    """Run the operator's offline recovery, with serialized files and possible power failures."""
    remains = []
    for node in survivors:
        engine = MemoryEngine(node.disk)
        found = msgspec.json.encode(await inspect(engine, first_of_ms(node.clock.wall_ms())))
        remains.append(msgspec.json.decode(found, type=StoreInspection))
        engine.close()
    file = msgspec.json.encode(plan(remains))
    recovery_plan = msgspec.json.decode(file, type=RecoveryPlan)
    for node in survivors:
        engine = MemoryEngine(node.disk)
        with suppress(TimeoutError):
            async with asyncio.timeout(world.random.choice((0.000_1, 1))):
                await rewrite(engine, recovery_plan)
        engine.crash(world.random)
        engine = MemoryEngine(node.disk)
        await rewrite(engine, recovery_plan)
        engine.close()
        world.note(f"{node.name} founds another cluster")
    return recovery_plan


async def _change_all_that_was_founded(world: World) -> None:
    """Change the member list and the partition tables from their bootstrap state."""
    node = world.nodes[0]
    await node.ask(
        lambda cluster: cluster.node.members.describe(
            node.name, zone="a", role=None, deadline=within(2)
        )
    )
    for group in world.groups[1:]:
        first, *others = table_of(node, group).voter_nodes
        await _place(node, group, [*others, first])


async def _place(via: SimNode, group: GroupId, nodes: Sequence[NodeName]) -> None:
    await via.ask(lambda cluster: cluster.change_replicas(group - 1, nodes))


async def _write(world: World, vertices: Sequence[Digest], vertex: Digest) -> None:
    """Update a vertex and link it to others until cancelled."""
    number = 0
    while True:
        number += 1
        link = CreateEdge("LINK", vertex, world.random.choice(vertices))
        with suppress(KotobaError, ProcessDied):
            node = world.random.choice(world.nodes)
            await execute(node, link if number % 3 == 0 else UpdateNode(vertex, {"n": number}))
        await asyncio.sleep(world.random.uniform(0, 0.01))


def _applied(node: SimNode, groups: Collection[GroupId]) -> Pairs:
    """Read the graph data from the disk of a stopped server."""
    engine = MemoryEngine(node.disk)
    found = {
        group: {
            key: value
            for table in keys.VERSIONED
            for key, value in engine.scan(
                DATA, keys.table_prefix(group, table), keys.after(keys.table_prefix(group, table))
            )
        }
        for group in groups
    }
    engine.close()
    return found


def _is_whole(world: World) -> bool:
    return all(
        node.founded is not None
        and all(len(table.voters) == REPLICAS for table in node.founded.tables.values())
        for node in world.nodes
    )


def _is_mended(world: World) -> bool:
    return all(
        node.cluster.node.default.edge_repair.is_done(replica)
        for node in world.nodes
        for group, replica in node.cluster.node.host.replicas.items()
        if group != META_GROUP
    )


def _require_all(world: World, pairs: Pairs) -> None:
    for node in world.nodes:
        for group in node.cluster.node.host.replicas:
            for key, value in pairs.get(group, {}).items():
                assert node.engine.get(DATA, key) == value, (
                    f"{node.name}, group {group}: what a survivor had applied is lost"
                )


def _require_strangers(members: Sequence[SimNode], ghosts: Sequence[SimNode]) -> None:
    """Assert that no server has a stream to a server of the other cluster."""
    for ones, others in ((members, ghosts), (ghosts, members)):
        names = {node.name for node in others}
        for node in ones:
            assert node.founded is not None
            heard = names.intersection(node.founded.peers_up)
            assert not heard, f"{node.name} hears {heard}, of another cluster"
