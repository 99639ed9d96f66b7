"""Fault schedules for the life cycle of databases. Their mutants are in ``of_databases.py``."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any, Final

import pytest

from cluster_core.catalog import databases
from cluster_core.catalog.databases import DatabaseInfo
from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP
from cluster_core.errors import AlreadyExists, KotobaError, NotFound, OutcomeUnknown, Unavailable
from cluster_core.replication.snapshots import sender
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.tenants import UNSURE, Tenant
from tests.simulation.clients.workload import History
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World
from tests.simulation.schedules.members import force_out, serves, until_gone
from tests.simulation.schedules.steps import (
    at_rest,
    held,
    leading,
    named,
    replica_of,
    set_links,
    settle,
    silence,
)

ONE_PARTITION: Final = replace(SIM_CONFIG, partition_count=1)

PATIENCE_S: Final = 60.0


# Steps.


async def create(node: SimNode, name: str, partitions: int = 1) -> DatabaseInfo:
    return await node.ask(
        lambda cluster: cluster.node.database_catalog.create(name, partitions, within(5))
    )


async def drop(node: SimNode, name: str) -> None:
    await node.ask(lambda cluster: cluster.node.database_catalog.drop(name, within(3)))


async def place(node: SimNode, info: DatabaseInfo, holders: list[SimNode]) -> None:
    """Ask for the voters of the database's first partition to be on ``holders``."""
    nodes = [holder.name for holder in holders]
    await node.ask(
        lambda cluster: cluster.node.placements.place(info.partitions.first, nodes, within(3))
    )
    await node.ask(lambda cluster: cluster.node.placements.bring_up_to_date(within(3)))


async def pause_rebalancing(node: SimNode) -> None:
    await node.ask(
        lambda cluster: cluster.node.rebalancer.change(
            paused=True, leader_zones=None, deadline=within(3)
        )
    )


@contextmanager
def group_numbers(world: World, count: int) -> Iterator[None]:
    """Leave only ``count`` group numbers for new databases, so that they are soon reused."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(databases, "GROUP_MAX", world.groups[-1] + count)
        yield


async def finish(world: World, watch: Watch, *tenants: Tenant) -> None:
    """Heal everything, wait for the drops to end, and check the stores and the tenants' data."""

    def is_tidy() -> bool:
        servers = [node.founded for node in world.nodes]
        is_released = all(server and not server.placements.databases.retired for server in servers)
        return is_released and watch.moves_are_settled() and watch.is_finished()

    await at_rest(world, watch)
    await world.until(is_tidy, PATIENCE_S, "all drops and moves end")
    await asyncio.sleep(0.5)
    await world.until(is_tidy, PATIENCE_S, "all drops and moves end")
    watch.at_rest(History())
    for tenant in tenants:
        for node in world.nodes:
            await tenant.verify(node)


# Schedules.


async def come_and_go(world: World, seconds: float = 20, *, turnover: bool = True) -> Watch:
    """Tenants create, write and drop under random faults, and reuse each other's numbers."""
    watch = Watch(world)
    await settle(world)
    chaos, until = Chaos(world, turnover=turnover), world.loop.time() + seconds
    tenants = [Tenant(world, name) for name in ("first", "second")]
    with group_numbers(world, 9):
        running = asyncio.gather(*(tenant.run(until) for tenant in tenants))
        faults = asyncio.ensure_future(chaos.run(until))
        await asyncio.wait([running, faults], return_when=asyncio.FIRST_COMPLETED)
        if running.done():
            running.result()
        await faults
        await chaos.end()
        await world.until(running.done, PATIENCE_S, "the tenants end")
        running.result()
        await finish(world, watch, *tenants)
    return watch


async def recreate(world: World) -> None:
    """One name and one group number serve three databases, each with an index and a move."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    via = world.nodes[0]
    with group_numbers(world, 1):
        for generation in range(3):
            if generation:
                await tenant.drop()
            await tenant.create()
            await tenant.execute(via, "CREATE INDEX FOR (r:Row) ON (r.n)")
            await place(via, _info(via, "shop"), world.nodes[generation % 2 :][:3])
            for node in world.nodes:
                await tenant.write(node)
            await tenant.verify(via)
        await tenant.drop()
        await finish(world, watch)


async def drop_beside_a_quorum_that_is_cut_off(world: World) -> None:
    """Two of five servers hold a quorum of the database, and do not hear of its drop."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    via, _ = leading(world, META_GROUP)
    await pause_rebalancing(via)
    await tenant.create()
    stale = [node for node in world.nodes if node is not via][:2]
    await place(via, _info(via, "shop"), [*stale, via])
    await world.until(watch.moves_are_settled, PATIENCE_S, "the move ends")
    await tenant.write(stale[0])
    for node in stale:
        set_links(world, node, *(other for other in world.nodes if other not in stale), cut=True)
    await asyncio.sleep(3)
    with pytest.raises(OutcomeUnknown, match=f"until {stale[0].name}, {stale[1].name} respond"):  # noqa: PT012
        await drop(via, "shop")
        await asyncio.sleep(1)  # for the invariants to see a drop that has returned too early
    with pytest.raises(Unavailable, match="still being dropped"):
        await create(via, "shop")
    world.network.heal_all()
    await tenant.drop()
    await tenant.create()
    await tenant.write(stale[0])
    await finish(world, watch, tenant)


async def drop_while_a_server_is_down(world: World) -> None:
    """The drop returns, but the number stays taken until that server has deleted its replica."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    with group_numbers(world, 2):
        await tenant.create()
        via, _, down = world.nodes
        await tenant.write(down)
        await asyncio.sleep(0.5)
        await down.crash()
        await asyncio.sleep(2)
        await drop(via, "shop")
        await tenant.create()
        await tenant.write(via)
        while leading(world, META_GROUP)[1].log.first_index() < 30:
            for _ in range(20):
                await via.ask(lambda cluster: cluster.node.divergences.record(within(3)))
        with suppress(Unavailable):
            await create(via, "other")
        await finish(world, watch, tenant)
        assert down.cluster.node.incoming.installed, "it learns of the drop from a snapshot"
        await create(via, "third")


async def drop_after_a_server_is_lost(world: World) -> None:
    """A server never returns. Its removal frees the number."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    with group_numbers(world, 1):
        await tenant.create()
        lost = named(world, world.nodes[0].cluster.node.tables[world.groups.stop].nodes[0])
        await tenant.write(lost)
        await lost.crash()
        world.give_up(lost)
        await tenant.drop()
        with pytest.raises(Unavailable, match="no partition numbers are free"):
            await create(world.nodes[0], "shop")
        await force_out(world.nodes[0], lost)
        await until_gone(world, lost)
        await tenant.create()
        await tenant.write(world.nodes[0])
        await finish(world, watch, tenant)


async def wipe_a_founder(world: World) -> None:
    """A founder returns with an empty disk, and replays the entry that created the database."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    await tenant.create()
    via, _, wiped = world.nodes
    await tenant.write(wiped)
    await wiped.crash()
    wiped.replace_disk()
    await force_out(via, wiped)
    wiped.start()
    await world.until(lambda: serves(wiped), PATIENCE_S, "it joins")
    await finish(world, watch, tenant)


async def restart_with_a_catalog_from_before_the_drop(world: World) -> None:
    """A meta replica is rebuilt from a late snapshot, and its server restarts before it replays."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    await tenant.create()
    via, leader = leading(world, META_GROUP)
    rebuilt, other = (node for node in world.nodes if node is not via)
    server, group = rebuilt.cluster.node, world.groups.stop
    await tenant.write(rebuilt)
    with held(sender._Outgoing, "run"):
        await via.ask(
            lambda cluster: _call(
                cluster.node.outgoing.rebuild, leader, replica_of(rebuilt, META_GROUP).id
            )
        )
        await drop(via, "shop")
        await world.until(lambda: not server._local_replicas.holds(group), 5, "it is deleted")
        server.incoming._open_replica = lambda group: None
        await rebuilt.ask(
            lambda _: _call(server.comparison._withdraw, replica_of(rebuilt, META_GROUP))
        )
    await world.until(lambda: server.incoming.installed > 0, 5, "it is rebuilt", every=0.001)
    await rebuilt.engine.sync()
    await rebuilt.crash()
    set_links(world, rebuilt, via, other, cut=True)
    rebuilt.start()
    await asyncio.sleep(2)
    assert rebuilt.cluster.node.database_catalog.find("shop"), "the catalog is not older"
    assert not rebuilt.cluster.node._local_replicas.holds(group), "a dropped replica returns"
    await finish(world, watch)


async def _call(function: Callable[..., None], *arguments: Any) -> None:
    function(*arguments)


async def ask_a_server_whose_catalog_lags(world: World) -> None:
    """A server has not applied the creation when it gets the first write."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    via, _ = leading(world, META_GROUP)
    late = next(node for node in world.nodes if node is not via)
    silenced = silence(world, towards=late)
    silenced.add(META_GROUP)
    began = world.loop.time()
    await create(via, "shop")
    assert world.loop.time() - began < 1, "a slow server delays the creation"
    assert not late.cluster.node.placements.databases.rows
    world.loop.call_later(0.2, silenced.clear)
    try:
        await tenant.write(late)
    except NotFound:
        raise AssertionError("a database that exists is not found") from None
    await finish(world, watch, tenant)


async def lose_the_responses(world: World) -> None:
    """A create and a drop are repeated. Before the second drop, the name is taken again."""
    watch = Watch(world)
    await settle(world, 1)
    via, other, _ = world.nodes
    meta = via.cluster.node.database_catalog._meta
    ask, lost, go_on = meta.ask, asyncio.Event(), asyncio.Event()

    async def lose_one(method: Any, request: Any, deadline: float) -> Any:
        response = await ask(method, request, deadline)
        if not method.name.startswith("databases.") or lost.is_set():
            return response
        lost.set()
        await go_on.wait()
        raise OutcomeUnknown("the response is lost")

    meta.ask = lose_one
    go_on.set()
    try:
        await create(via, "shop")
    except AlreadyExists:
        raise AssertionError("a creation conflicts with itself") from None
    lost.clear()
    go_on.clear()
    dropping = asyncio.ensure_future(drop(via, "shop"))
    await world.until(lost.is_set, 3, "the first drop ends")
    successor = await create(other, "shop")
    go_on.set()
    await dropping
    await finish(world, watch)
    assert via.cluster.node.placements.databases.named.get("shop") == successor, "dropped twice"


async def move_during_the_drop(world: World) -> None:
    """The meta leader gets a placement change while the drop is proposed and not yet applied."""
    watch = Watch(world)
    await settle(world, 1)
    via, _ = leading(world, META_GROUP)
    info = await create(via, "shop")
    holders = via.cluster.node.tables[info.partitions.groups[0]].nodes

    async def race(cluster: KotobaCluster) -> None:
        server = cluster.node
        dropping = asyncio.ensure_future(server.database_catalog._serve_drop(via.name, request))
        await asyncio.sleep(0)
        with suppress(KotobaError):
            await server.placements.prefer(info.partitions.first, holders[1], within(3))
        await dropping

    request = databases._Drop(info.id, in_any_mode=False)
    await via.ask(race)
    await finish(world, watch)


async def crash_during_the_drop(world: World) -> None:
    """All servers lose power at some point of a drop, which ends without being repeated."""
    watch, tenant = Watch(world), Tenant(world, "shop")
    await settle(world, 1)
    await tenant.create(2)
    await tenant.write(world.nodes[0])
    dropping = asyncio.ensure_future(drop(world.nodes[0], "shop"))
    await asyncio.sleep(world.random.uniform(0, 0.02))
    for node in world.nodes:
        await node.crash()
    with suppress(*UNSURE):
        await dropping
    await settle(world, 1)
    has_survived = world.nodes[0].cluster.node.placements.databases.named.get("shop")
    await finish(world, watch, *([tenant] if has_survived and has_survived.is_live else []))


def _info(node: SimNode, name: str) -> DatabaseInfo:
    return node.cluster.node.placements.databases.named[name]
