"""Fault schedules for replica moves among five servers: moving back, and stale partition tables.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Awaitable
from dataclasses import dataclass
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, GroupId, NodeId
from cluster_core.scan.plan import Count
from cluster_core.scan.results import CountRow
from tests.simulation.checks.watch import Watch
from tests.simulation.harness.director import Director
from tests.simulation.harness.world import SimNode, World
from tests.simulation.schedules.steps import (
    AT_HOME_S,
    ask,
    at_rest,
    create,
    hand_over,
    leading,
    named,
    replica_of,
    set_links,
    settle,
    table_of,
)

__all__ = [
    "GROUP",
    "VERTICES",
    "count",
    "insiders",
    "leave_and_come_back",
    "move",
    "move_by_an_old_table",
    "outsiders",
    "report_by_an_old_table",
    "until_settled",
    "with_things",
]

GROUP: Final = 1
"""The group of the partition that is moved manually."""

VERTICES: Final = 40


async def with_things(world: World) -> Watch:
    """Start five servers, pause rebalancing, and create vertices through each server."""
    watch = Watch(world)
    await settle(world)
    await world.nodes[0].ask(_pause)
    for number in range(VERTICES):
        await create(world.nodes[number % 5], n=number)
    return watch


async def _pause(cluster: KotobaCluster) -> None:
    await cluster.node.rebalancer.change(paused=True, leader_zones=None, deadline=within(5.0))


async def count(node: SimNode) -> int:
    (row,) = (await ask(node, Count(of="nodes", labels=("Thing",)))).rows
    assert isinstance(row, CountRow)
    return row.count


def outsiders(world: World) -> list[SimNode]:
    return [node for node in world.nodes if node.name not in table_of(node, GROUP).nodes]


def insiders(world: World) -> list[SimNode]:
    return [node for node in world.nodes if node.name in table_of(node, GROUP).nodes]


async def move(via: SimNode, source: SimNode, target: SimNode, *, group: GroupId = GROUP) -> None:
    await via.ask(lambda cluster: cluster.move_partition(group - 1, source.name, target.name))


async def until_settled(world: World, watch: Watch, nodes: set[str]) -> None:
    """Wait until all servers see the partition on ``nodes`` and the old replicas are gone."""

    def settled() -> bool:
        known = all(set(table_of(node, GROUP).nodes) == nodes for node in world.nodes)
        return known and watch.moves_are_settled()

    await world.until(settled, 10, f"settled at {sorted(nodes)}")
    await world.until(watch.is_level, 10, "level")


async def leave_and_come_back(world: World) -> None:
    """A replica that moves to a server which held one before gets a new id."""
    watch = await with_things(world)
    source, target = insiders(world)[1], outsiders(world)[0]
    for old, new in ((source, target), (target, source), (source, target)):
        nodes = {node.name for node in insiders(world)} - {old.name} | {new.name}
        await move(world.nodes[2], old, new)
        await until_settled(world, watch, nodes)
    assert replica_of(target, GROUP).id == 6
    for node in world.nodes:
        assert await count(node) == VERTICES


@dataclass(frozen=True, slots=True)
class _Cast:
    """The servers' roles in a schedule.

    ``first`` (the leader), ``second`` and ``third`` hold replicas of ``group``. ``outsider`` and
    ``meta`` (the meta leader) do not.
    """

    meta: SimNode
    group: GroupId
    first: SimNode
    second: SimNode
    third: SimNode
    outsider: SimNode

    def place(self, *nodes: SimNode) -> Awaitable[object]:
        names: list[NodeId] = [node.name for node in nodes]
        return self.meta.ask(lambda cluster: cluster.change_replicas(self.group - 1, names))

    async def want_and_take_back(self) -> None:
        """Request a move from third to outsider with second as leader, then revert both."""
        await self.place(self.second, self.first, self.outsider)
        await self.place(self.first, self.second, self.third)


async def _cast(world: World) -> _Cast:
    await settle(world, AT_HOME_S)
    meta, _ = leading(world, META_GROUP)
    group = next(one for one in world.groups if meta.name not in table_of(meta, one).nodes)
    first, second, third = (named(world, name) for name in table_of(meta, group).nodes)
    others = (node for node in world.nodes if node not in (meta, first, second, third))
    return _Cast(meta, group, first, second, third, next(others))


async def move_by_an_old_table(world: World) -> None:
    """A move is requested and reverted, but its target and the next leader miss the revert.

    If they acted on the stale table, the group would count on a replica that the table no longer
    lists and that its server removes.
    """
    watch = Watch(world)
    director = Director(world)
    cast = await _cast(world)
    group, deaf = cast.group, (cast.second, cast.outsider)
    before = table_of(cast.meta, group)

    index = replica_of(cast.meta, META_GROUP).raft.last_index + 1
    wanted = asyncio.ensure_future(cast.want_and_take_back())
    await director.when(
        lambda: all(replica_of(node, META_GROUP).applied == index for node in deaf),
        lambda: set_links(world, cast.meta, *deaf, cut=True),
    )
    await wanted
    await world.until(
        lambda: table_of(cast.first, group).settled and table_of(cast.first, group) != before,
        5,
        "the leader has reported that nothing has moved",
    )
    assert table_of(cast.first, group).members == before.members
    assert table_of(cast.second, group).replica_at(cast.outsider.name), "it has the old table"
    await hand_over(world, group, cast.second)
    await asyncio.sleep(1)
    await at_rest(world, watch)
    await world.until(watch.moves_are_settled, 30, "settled")


async def report_by_an_old_table(world: World) -> None:
    """A leader's report that nothing has moved is delayed.

    Meanwhile the replica moves, and a move back is requested. If the stale report counted, the
    table would drop a replica that the group counts on, and its server would remove it.
    """
    watch = Watch(world)
    cast = await _cast(world)
    group, rpc = cast.group, cast.first.cluster.node.rpc
    way = (cast.first.address, cast.meta.address)
    reported: asyncio.Future[None] = world.loop.create_future()
    request = rpc.request

    async def delayed(peer: NodeId, method: str, body: bytes, **how: Any) -> bytes:
        if method == "placement.sight" and not reported.done():
            world.network.cut(*way, hold=True)
            reported.set_result(None)
        return await request(peer, method, body, **how)

    rpc.request = delayed  # type: ignore[method-assign]
    await cast.want_and_take_back()
    await reported
    await hand_over(world, group, cast.second)
    await cast.place(cast.second, cast.first, cast.outsider)
    await world.until(
        lambda: table_of(cast.meta, group).settled, 1, "the outsider has a vote", every=0.001
    )
    await cast.place(cast.second, cast.first, cast.third)
    world.network.heal(*way)
    await at_rest(world, watch)
    await world.until(watch.moves_are_settled, 30, "settled")
