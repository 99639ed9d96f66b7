"""Membership churn as faults: servers join, leave, change address, and lose or corrupt disks.

A run with turnover starts with the servers that bootstrap the cluster, and has three to six servers
at any time. The usual guarantee applies: no acknowledged write is lost. Only one disk is destroyed
at a time, and the next only after re-replication has finished, because a partition that loses a
majority of its disks loses writes.
"""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from random import Random
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.storage import keys
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.volume import BadBlock
from tests.simulation.harness.world import SimNode, World

__all__ = ["Turnover"]


MEMBERS_MIN: Final = 3
MEMBERS_MAX: Final = 6

ASK_AGAIN_S: Final = 0.3

MOVED_WITHIN_S: Final = 60.0


class Turnover:
    """Provides the membership ``faults`` for :class:`~tests.simulation.harness.chaos.Chaos`."""

    def __init__(self, world: World, random: Random):
        self.world = world
        self.random = random
        self.faults: list[Callable[[], Coroutine[Any, Any, None]]] = [
            self._join_node,
            self._drain_node,
            self._lose_disk,
            self._corrupt_disk,
            self._move_node,
            self._move_all,
        ]
        self._busy = False
        """True while a server leaves or recovers from disk loss. Only one does at a time."""
        self._moving = False
        """True until all servers know the new addresses. Overlapping address changes could leave
        servers unable to find each other.
        """

    async def _join_node(self) -> None:
        if len(self.world.nodes) < MEMBERS_MAX:
            some = self.random.sample(self.world.nodes, self.random.randint(1, 2))
            self.world.add(peers=some).start()

    async def _drain_node(self) -> None:
        """Decommission a server, and sometimes cancel the decommissioning."""
        if self._busy or len(self.world.nodes) <= MEMBERS_MIN:
            return
        self._busy = True
        node = self.random.choice(self.world.nodes)
        self.world.note(f"{node.name} is to leave")
        await self._ask_some(partial(_leave, name=node.name, force=False))
        if self.random.random() < 0.3:
            await asyncio.sleep(self.random.uniform(0, 3))
            self.world.note(f"{node.name} is to stay")
            await self._ask_some(partial(_keep, name=node.name))
        await self._until_whole()
        if not await self._until(partial(_is_member, name=node.name)):
            await self.world.retire(node)
        self._busy = False

    async def _lose_disk(self) -> None:
        """Replace a server's disk with an empty one. It rejoins under the same name."""
        if self._busy:
            return
        self._busy = True
        await self._until_whole()
        node = self.random.choice(self.world.nodes)
        lost = await self._until(partial(_id_of, name=node.name))
        if node.alive:
            await node.crash()
        node.replace_disk()
        await self._until(partial(_force_out, lost=lost))
        node.peers = [other.address for other in self.world.nodes if other is not node]
        if not node.alive:
            node.start()
        await self._until_whole()
        self._busy = False

    async def _corrupt_disk(self) -> None:
        """Lose the tail of a disk's log, or corrupt a block. The server arranges its own repair."""
        if self._busy:
            return
        self._busy = True
        await self._until_whole()
        node = self.random.choice(self.world.nodes)
        await self.world.until(lambda: node.founded is not None, MOVED_WITHIN_S, "a member runs")
        volume, before = node.volume, node.volume.checkpoint()
        await asyncio.sleep(self.random.uniform(0, 2))
        if self.random.random() < 0.5:
            self.world.note(f"{node.name}: the disk loses the end of its log")
            if node.alive:
                await node.crash()
            if node.alive:  # another fault has restarted it
                self._busy = False
                return
            volume.roll_back(before)
            node.start()
        else:
            family, table = self.random.choice(
                [(RAFT, keys.LOG), (DATA, keys.ENTITY), (DATA, keys.OUT), (DATA, keys.STATE)]
            )
            prefix = keys.table_prefix(self.random.choice(self.world.groups), table)
            self.world.note(f"{node.name}: the block with {prefix!r} goes bad")
            scrubbed_at = self.world.loop.time() + self.random.uniform(0, 4)
            volume.damage(BadBlock(family, prefix, keys.after(prefix), scrubbed_at))
        await self.world.until(
            lambda: not volume.is_damaged and not volume.has_quarantine, 120, "a repair"
        )
        await self._until_whole()
        self._busy = False

    async def _move_node(self) -> None:
        """Restart one server at a new address, with at most one peer address configured."""
        node = self.random.choice(self.world.nodes)
        others = [other.address for other in self.world.nodes if other is not node]
        await self._move([node], self.random.sample(others, self.random.randint(0, 1)))

    async def _move_all(self) -> None:
        """Restart all servers at new addresses, each configured with the full new list."""
        await self._move([*self.world.nodes], self.world.addresses)

    async def _move(self, nodes: list[SimNode], peers: list[str]) -> None:
        if self._moving:
            return
        self._moving = True
        for node in nodes:
            if node.alive:
                await node.crash()
            self.world.move(node)
        for node in nodes:
            node.peers = [*peers]
            if not node.alive:
                node.start()
        while not all([await self._remembers(node) for node in [*self.world.nodes]]):
            await self.world.until(
                lambda: all(self._knows_all(node) for node in self.world.nodes),
                MOVED_WITHIN_S,
                "everybody knows where all are",
            )
            await asyncio.sleep(ASK_AGAIN_S)
        self._moving = False

    async def _remembers(self, node: SimNode) -> bool:
        """Return True if ``node`` knows all current addresses and has synced them to disk."""
        if not self._knows_all(node):
            return False
        try:
            await node.ask(_synced)
        except ProcessDied, KotobaError:
            return False
        return True

    def _knows_all(self, node: SimNode) -> bool:
        """Return True if ``node`` knows the current address of every server."""
        if node.founded is None:
            return False
        known = node.founded.member_directory
        places = {name_of(one.node_id): known.place_of(one.node_id) for one in known.members}
        return all(
            other.name in places and places[other.name].address == other.address
            for other in self.world.nodes
        )

    # Requests.

    async def _until_whole(self) -> None:
        await self._until(_require_whole)

    async def _until[T](self, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]]) -> T:
        """Retry on random servers until one succeeds. They may first have to detect a failure."""
        while True:
            answer = await self._ask_some(request)
            if answer is not None:
                return answer
            await asyncio.sleep(ASK_AGAIN_S)

    async def _ask_some[T](
        self, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]]
    ) -> T | None:
        node = self.random.choice(self.world.nodes)
        if not node.alive or node.founded is None:
            return None
        try:
            return await node.ask(request)
        except ProcessDied, KotobaError:
            return None


async def _leave(cluster: KotobaCluster, *, name: NodeName, force: bool) -> bool:
    await cluster.node.members.leave(name, force=force, deadline=within(2.0))
    return True


async def _id_of(cluster: KotobaCluster, *, name: NodeName) -> NodeId:
    return cluster.node.members.applied.named(name).node_id


async def _force_out(cluster: KotobaCluster, *, lost: NodeId) -> bool:
    """Force out a member by id: after a lost response, a retry could find its name reused."""
    member = cluster.node.members.applied.find(lost)
    if member is not None and member.state not in ("lost", "removed"):
        await _leave(cluster, name=member.name, force=True)
    return True


async def _synced(cluster: KotobaCluster) -> None:
    await cluster.node.host.synced()


async def _keep(cluster: KotobaCluster, *, name: NodeName) -> None:
    await cluster.node.members.keep(name, within(2.0))


async def _is_member(cluster: KotobaCluster, *, name: NodeName) -> bool:
    await cluster.node.placements.bring_up_to_date(within(2.0))
    return any(member.name == name for member in cluster.node.members.applied)


async def _require_whole(cluster: KotobaCluster) -> bool:
    """Raise Unavailable unless all members are active and no replica is moving."""
    node = cluster.node
    await node.placements.bring_up_to_date(within(2.0))
    if any(member.state != "active" for member in node.members.applied):
        raise Unavailable("somebody comes or goes")
    if not all(table.settled for table in node.tables.values()):
        raise Unavailable("replicas move")
    return True
