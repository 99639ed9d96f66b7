"""Schedules for quorum-loss recovery and store repair in a cluster with several databases."""

import asyncio
from contextlib import suppress
from functools import partial

from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import DATA
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import GroupId
from cluster_core.errors import KotobaError
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.world import World
from tests.simulation.schedules.damage import until_repaired
from tests.simulation.schedules.disaster_recovery import refound
from tests.simulation.schedules.standby import insist
from tests.simulation.schedules.standby_databases import add, create, drop, items, names
from tests.simulation.schedules.steps import settle


async def lose_a_majority_of_all_databases(world: World) -> None:
    """One server survives, during the drop of one database and the creation of another."""
    Watch(world)
    await settle(world, 1.0)
    for name, partitions in (("gone", 1), ("shop", 3), ("doomed", 2), ("small", 1)):
        await create(world, name, partitions)
        await add(world, name, *range(8))
    unique = "CREATE CONSTRAINT FOR (i:Item) REQUIRE i.n IS UNIQUE"
    await insist(world, lambda cluster: cluster.database("shop").execute_cypher(unique))
    await drop(world, "gone")
    await asyncio.sleep(3)
    survivor, *lost = world.random.sample(world.nodes, 3)
    doomed = survivor.cluster.node.database_catalog.find("doomed")
    changes = [
        asyncio.ensure_future(lost[0].ask(lambda cluster: cluster.drop_database("doomed"))),
        asyncio.ensure_future(lost[1].ask(lambda cluster: cluster.create_database("young"))),
    ]
    await asyncio.sleep(world.random.choice((0.003, 0.006, 0.01, 0.02, 0.05)))
    for node in (survivor, *lost):
        await node.crash()
    for change in changes:
        with suppress(ProcessDied, KotobaError):
            await change
    for node in lost:
        world.give_up(node)

    recovery_plan = await refound(world, [survivor])
    planned = [(one.database, one.partition) for one in recovery_plan.partitions]
    assert {("shop", 0), ("shop", 2), ("small", 0), ("neo4j", 0)} <= set(planned)
    assert not recovery_plan.orphans
    watch = Watch(world)
    survivor.start()
    await world.until_ready()
    left = await names(world)
    assert left == {name for name, _ in planned}
    assert "gone" not in left
    for name in left & {"shop", "small", "doomed"}:
        assert await items(world, name) == [*range(8)], f"{name} has lost writes"
    if "doomed" not in left:
        for prefix in map(keys.group_prefix, doomed.partitions.groups):
            assert survivor.engine.first(DATA, prefix, keys.after(prefix)) is None
    await create(world, "new", 2)
    while len(world.nodes) < 3:
        world.add(peers=[survivor]).start()
    await world.until_ready()
    for name in left | {"new"}:
        await add(world, name, 3, 99)
    assert await items(world, "shop") == [*range(8), 99]

    def is_replicated() -> bool:
        tables = survivor.cluster.node.tables.values()
        return all(len(table.voters) == 3 for table in tables) and watch.moves_are_settled()

    await world.until(is_replicated, 90, "three replicas of every database")
    (index,) = await insist(world, lambda cluster: cluster.database("shop").indexes())
    assert index.state == "ready"
    await drop(world, "small")
    await asyncio.sleep(3)
    await world.until(watch.is_level, 30, "all level")
    watch.at_rest(History())


async def repair_a_store_with_several_databases(world: World) -> None:
    """A damaged store waits while another database has no quorum without it, and is then rebuilt.

    Of five servers, the one that is down has no vote that ``neo4j`` needs.
    """
    watch = Watch(world)
    await settle(world, 1.0)
    await create(world, "shop")
    first = world.nodes[0]
    (group,) = first.cluster.node.database_catalog.find("shop").partitions.groups
    damaged, down, *others = world.nodes
    await first.ask(
        lambda cluster: cluster.node.rebalancer.change(
            paused=True, leader_zones=None, deadline=within(2)
        )
    )
    places = {group: [damaged, down, others[0]], **dict.fromkeys(world.groups[1:], others)}
    for each, nodes in places.items():
        await first.ask(partial(_place, each, [node.name for node in nodes]))
    await asyncio.sleep(1)
    await world.until(watch.moves_are_settled, 30, "moved")
    await down.crash()
    await add(world, "shop", *range(8))
    await damaged.crash()
    damaged.volume.found = "the scrub found a bad block"
    damaged.start()
    await asyncio.sleep(12)
    assert not damaged.volume.quarantines, "a store was given up without a healthy majority"
    assert "1 of its partitions have no quorum" in damaged.cluster.observed.own_damage.obstacle
    down.start()
    await world.until(lambda: damaged.volume.quarantines > 0, 30, "approved")
    await insist(
        world,
        lambda cluster: cluster.node.rebalancer.change(
            paused=False, leader_zones=None, deadline=within(2)
        ),
    )
    await until_repaired(world, watch, damaged)
    assert await items(world, "shop") == [*range(8)]


async def _place(group: GroupId, nodes: list[str], cluster: KotobaCluster) -> None:
    await cluster.node.placements.place(group - 1, nodes, within(2))
