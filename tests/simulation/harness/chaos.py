"""Random fault injection: crashes, pauses, and network, disk and clock faults, chosen by seed."""

import asyncio
import random
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.errors import KotobaError, StorageFailed
from cluster_core.topology.membership.handshake import SPOKEN
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.turnover import Turnover
from tests.simulation.harness.world import NEXT, RESERVE_BYTES, SimNode, World

__all__ = ["FAR_MS", "Chaos"]

TURNOVER_S: Final = 90.0
"""The time within which membership changes must finish once all other faults have ended."""

FAR_MS: Final = 3_600_000
"""The maximum error of a faulty clock: one hour."""


class Chaos:
    """The nemesis: starts random, overlapping faults, and heals them all in :meth:`end`.

    Any number of servers may be down and any links cut at the same time. That may cost
    availability, but never safety.
    """

    def __init__(
        self, world: World, *, pace: float = 1.0, turnover: bool = False, only: Collection[str] = ()
    ):
        """``turnover`` adds membership changes. ``only`` selects the kinds of faults."""
        self.world = world
        self.pace = pace
        self.random = random.Random(f"{world.seed}/chaos")
        self._under_way: set[asyncio.Task[None]] = set()
        self._longer: set[asyncio.Task[None]] = set()
        self._wrong: SimNode | None = None
        """The server whose clock currently has a large error."""
        self._outdated: SimNode | None = None
        self._faults: list[Callable[[], Coroutine[Any, Any, None]]] = [
            self._crash,
            self._crash,
            self._crash_all,
            self._stop_gracefully,
            self._pause,
            self._pause,
            self._isolate,
            self._strand,
            self._cut_one_way,
            self._cut_one_way,
            self._lose_frames,
            self._mute,
            self._stray_frames,
            self._break_streams,
            self._slow_network,
            self._slow_disk,
            self._fill_disk,
            self._break_disk,
            self._jump_clock,
            self._wrong_clock,
            self._transfer_leaderships,
            self._depose_leaders,
        ]
        if len(world.nodes) > world.config.replication_factor:
            self._faults += [*[self._move_replicas] * 4, self._prefer_leader]
        lasting = Turnover(world, self.random).faults if turnover else []
        self._lasting = {fault.__name__ for fault in lasting}
        """The names of faults that may not finish until all other faults have ended."""
        self._faults += [*lasting, *lasting]
        if only:
            known = {fault.__name__[1:] for fault in self._faults}
            assert known.issuperset(only), f"no such fault: {sorted(set(only) - known)}"
            self._faults = [fault for fault in self._faults if fault.__name__[1:] in only]

    def hold_back_version(self) -> None:
        """Give all servers but one a simulated next release, with one more cluster version.

        Call this before the servers start. :meth:`run` upgrades that server at a random time.
        """
        self._outdated = self._some_node()
        for node in self.world.nodes:
            node.protocols = SPOKEN if node is self._outdated else NEXT

    async def run(self, until: float) -> None:
        if self._outdated is not None:
            self._under_way.add(asyncio.ensure_future(self._upgrade(self._outdated, until)))
        while True:
            await asyncio.sleep(self.random.expovariate(1 / self.pace))
            if self.world.loop.time() >= until:
                return
            fault = self.random.choice(self._faults)
            task = asyncio.ensure_future(fault())
            under_way = self._longer if fault.__name__ in self._lasting else self._under_way
            under_way.add(task)
            task.add_done_callback(under_way.discard)

    async def end(self) -> None:
        """Wait for the running faults to finish, then heal everything and start all servers."""
        if self._under_way:
            await asyncio.wait(self._under_way)
        self.world.note("all faults end")
        self.world.network.heal_all()
        self.world.network.faults.calm()
        for node in self.world.nodes:
            node.disk.sync_delay = node.normal_sync_delay
            node.empty_disk()
            self._set_clock(node, 0)
        self.world.start_all()
        async with asyncio.timeout(TURNOVER_S):
            await asyncio.gather(*self._longer)
        for node in self.world.nodes:
            await self._tell_whom_to_ask(node)

    async def _tell_whom_to_ask(self, node: SimNode) -> None:
        """Restart a joining server with current addresses if all its peers have left or moved."""
        if node.founded is None and not set(node.peers).intersection(self.world.addresses):
            if node.alive:
                await node.crash()
            node.peers = [*self.world.addresses]
            node.start()

    def _some_node(self) -> SimNode:
        return self.random.choice(self.world.nodes)

    def _some_time(self, longest: float) -> float:
        """Draw a duration, biased to short ones, so that faults fall on both sides of timeouts."""
        return longest * self.random.random() ** 2

    async def _upgrade(self, node: SimNode, until: float) -> None:
        await asyncio.sleep(self.random.uniform(0, until - self.world.loop.time()))
        self.world.note(f"{node.name} is upgraded")
        node.protocols = NEXT
        if node.alive:
            await node.crash()
            if not node.alive:
                node.start()

    async def _crash(self) -> None:
        node = self._some_node()
        if node.alive:
            await node.crash()
            await asyncio.sleep(self._some_time(6))
            if not node.alive:
                node.start()

    async def _crash_all(self) -> None:
        """Cut the power of all servers, sometimes after slow syncs have built up a backlog."""
        if self.random.random() < 0.5:
            source = self.random
            for node in self.world.nodes:
                node.disk.sync_delay = lambda: source.uniform(0.05, 0.5)
            await asyncio.sleep(self._some_time(2))
        nodes = list(self.world.nodes)
        for node in nodes:
            if node.alive:
                await node.crash()
        await asyncio.sleep(self._some_time(1))
        for node in nodes:
            node.disk.sync_delay = node.normal_sync_delay
            await asyncio.sleep(self._some_time(1))
            if not node.alive:
                node.start()

    async def _stop_gracefully(self) -> None:
        node = self._some_node()
        if node.alive:
            await node.stop()
            await asyncio.sleep(self._some_time(3))
            if not node.alive:
                node.start()

    async def _pause(self) -> None:
        node = self._some_node()
        if node.alive:
            await node.pause(self._some_time(5))

    async def _isolate(self) -> None:
        ways = self._ways_of(self._some_node())
        await self._cut(ways, self._some_time(6), hold=self.random.random() < 0.5)

    async def _strand(self) -> None:
        """Cut a server off from some or all peers, just long enough for an election.

        Clients that sent requests to the old leaders are still waiting when the network heals.
        """
        ways = self._ways_of(self._some_node())
        some = [ways[at : at + 2] for at in range(0, len(ways), 2) if self.random.random() < 0.8]
        ways = [way for both in some for way in both] or ways
        await self._cut(ways, self.random.uniform(0.8, 2.6), hold=False)

    async def _cut_one_way(self) -> None:
        source, target = self.random.sample(self.world.addresses, 2)
        hold = self.random.random() < 0.5
        await self._cut([(source, target)], self._some_time(6), hold=hold)

    def _ways_of(self, node: SimNode) -> list[tuple[str, str]]:
        """Return all directed links to and from ``node``."""
        others = [other for other in self.world.addresses if other != node.address]
        return [way for other in others for way in ((node.address, other), (other, node.address))]

    async def _cut(self, ways: list[tuple[str, str]], seconds: float, *, hold: bool) -> None:
        network = self.world.network
        for way in ways:
            network.cut(*way, hold=hold)
        await asyncio.sleep(seconds)
        for way in ways:
            network.heal(*way)

    async def _lose_frames(self) -> None:
        faults = self.world.network.faults
        faults.frame_loss_rate = faults.call_loss_rate = self.random.uniform(0.01, 0.3)
        await asyncio.sleep(self._some_time(4))
        faults.frame_loss_rate = faults.call_loss_rate = 0.0

    async def _mute(self) -> None:
        """Drop one server's outgoing Raft messages until other leaders are elected.

        Its requests and responses still arrive, so it prepares transactions whose intents are never
        committed to the log.
        """
        node, network = self._some_node(), self.world.network
        if node.address in network.mute:
            return
        self.world.note(f"{node.name}: its Raft messages are lost")
        network.mute.add(node.address)
        await asyncio.sleep(self.random.uniform(1.5, 3.5))
        network.mute.discard(node.address)

    async def _stray_frames(self) -> None:
        """Delay, reorder and duplicate Raft messages."""
        faults = self.world.network.faults
        faults.stray_rate = self.random.uniform(0.02, 0.4)
        await asyncio.sleep(self._some_time(4))
        faults.stray_rate = 0.0

    async def _break_streams(self) -> None:
        faults = self.world.network.faults
        faults.break_rate = self.random.uniform(0.001, 0.03)
        await asyncio.sleep(self._some_time(4))
        faults.break_rate = 0.0

    async def _slow_network(self) -> None:
        faults = self.world.network.faults
        faults.slow_rate, faults.slow = self.random.uniform(0.05, 1.0), self.random.uniform(5, 200)
        await asyncio.sleep(self._some_time(4))
        faults.slow_rate = 0.0

    async def _slow_disk(self) -> None:
        node = self._some_node()
        slowest = self.random.choice([0.02, 0.2, 3.0])
        source = self.random
        node.disk.sync_delay = lambda: source.uniform(0, slowest)
        self.world.note(f"{node.name}: syncs take up to {slowest} s")
        await asyncio.sleep(self._some_time(5))
        node.disk.sync_delay = node.normal_sync_delay

    async def _fill_disk(self) -> None:
        """Fill the disk of one server or of all, completely or nearly, with or without the reserve.

        Writes are first refused and then fail. The server reopens its store once there is space.
        """
        everywhere, with_reserve = self.random.random() < 0.2, self.random.random() < 0.4
        nodes = self.world.nodes if everywhere else [self._some_node()]
        free = self.random.choice([0, 300, RESERVE_BYTES // 3])
        for node in nodes:
            node.fill_disk(free, with_reserve=with_reserve)
            self.world.note(f"{node.name}: the disk has {free} bytes left")
        await asyncio.sleep(self._some_time(6))
        for node in nodes:
            node.empty_disk()
            self.world.note(f"{node.name}: the disk has room")

    async def _break_disk(self) -> None:
        """Fail a disk's writes and syncs, which is fatal, then restart with a healthy disk."""
        node = self._some_node()
        node.disk.fail_writes, node.may_complain = StorageFailed, True
        self.world.note(f"{node.name}: the disk fails")
        await asyncio.sleep(self._some_time(3))
        node.disk.fail_writes = None
        if node.alive:
            await node.crash()
        node.may_complain = False
        await asyncio.sleep(self._some_time(1))
        if not node.alive:
            node.start()

    async def _move_replicas(self) -> None:
        """Move one partition's replicas a few times, including reversed and redirected moves."""
        partition = self.random.randrange(self.world.partitions.count)
        for _ in range(self.random.randint(1, 4)):

            async def move(cluster: KotobaCluster) -> None:
                here = [one.node_id for one in (await cluster.partition(partition)).replicas]
                others = [node.name for node in self.world.nodes if node.name not in here]
                if not others:
                    return  # a move is already in progress
                source, target = self.random.choice(here), self.random.choice(others)
                await cluster.move_partition(partition, source, target, timeout_ms=1_000)
                self.world.note(f"partition {partition} is to move from {source} to {target}")

            await self._ask(self._some_node(), move)
            await asyncio.sleep(self._some_time(2))

    async def _prefer_leader(self) -> None:
        """Request a leader transfer for one partition, as an operator would."""
        partition = self.random.randrange(self.world.partitions.count)
        node = self._some_node().name

        async def transfer(cluster: KotobaCluster) -> None:
            await cluster.transfer_leadership(partition, node, timeout_ms=1_000)

        await self._ask(self._some_node(), transfer)

    async def _jump_clock(self) -> None:
        """Step a clock, as NTP or an operator would, within the offset that servers tolerate."""
        node = self._some_node()
        milliseconds = self.random.choice([-1, 1]) * self._some_time(400)
        self._set_clock(node, milliseconds)

    async def _wrong_clock(self) -> None:
        """Set one clock far ahead or behind. Only one at a time: two could be a majority."""
        if self._wrong is not None:
            return
        node = self._wrong = self._some_node()
        self._set_clock(node, self.random.choice([-1, 1]) * FAR_MS * self.random.random())
        await asyncio.sleep(self._some_time(6))
        self._set_clock(node, 0)
        self._wrong = None

    def _set_clock(self, node: SimNode, milliseconds: float) -> None:
        self.world.note(f"{node.name}: clock {milliseconds:+.0f} ms")
        node.clock.offset_ms = node.usual_offset_ms + milliseconds

    async def _transfer_leaderships(self) -> None:
        """Transfer each leadership of one server to a random server, preferred or not."""
        others = [node.name for node in self.world.nodes]
        targets = {group: self.random.choice(others) for group in self.world.groups}

        async def transfer(cluster: KotobaCluster) -> None:
            host = cluster.node.host
            for group, replica in sorted(host.replicas.items()):
                host.transfer(replica, targets.get(group, others[group % len(others)]))

        await self._ask(self._some_node(), transfer)

    async def _depose_leaders(self) -> None:
        """Repeatedly force the leader of a random group to step down, whatever it is doing."""
        until = self.world.loop.time() + self._some_time(4)
        while self.world.loop.time() < until:
            group = self.random.choice(self.world.groups)

            async def depose(cluster: KotobaCluster, group: int = group) -> None:
                replica = cluster.node.host.replicas.get(group)
                if replica is not None and replica.is_leader:
                    replica.raft.step_down()
                    cluster.node.host.mark(replica)

            for node in self.world.nodes:
                await self._ask(node, depose)
            await asyncio.sleep(self._some_time(0.6))

    async def _ask(
        self, node: SimNode, request: Callable[[KotobaCluster], Coroutine[Any, Any, None]]
    ) -> None:
        if node.alive and node.founded is not None:
            with suppress(ProcessDied, KotobaError):
                await node.ask(request)
