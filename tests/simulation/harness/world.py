"""The simulated cluster: complete servers on virtual time, and the faults of their machines.

The servers run the production code with simulated ports. Their disks, clocks, network and
randomness belong to the :class:`World`, and all derive from one seed.
"""

import asyncio
import gc
import hashlib
import logging
import random
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.columns.files.folder import MemoryFolder
from cluster_core.common.config import (
    ClusterConfig,
    MembershipConfig,
    RaftConfig,
    ReplicationConfig,
    StorageConfig,
)
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import OtherCluster, Protocols
from cluster_core.errors import StorageFailed
from cluster_core.search.workers import SearchRuntime
from cluster_core.server.database import Database
from cluster_core.server.health import readiness_of
from cluster_core.server.server import Server
from cluster_core.storage.memory import MemoryDisk, MemoryEngine
from cluster_core.topology.membership.handshake import SPOKEN
from tests.cluster_core.jobs.archive.memory_target import MemoryTarget
from tests.simulation.harness.clock import SimClock
from tests.simulation.harness.loop import Process, ProcessDied, SimLoop
from tests.simulation.harness.network import NetworkFaults, SimNetwork, SimTransport
from tests.simulation.harness.volume import SimVolume

__all__ = ["NEXT", "RESERVE_BYTES", "SIM_CONFIG", "SimNode", "World", "play", "simulate"]


SIM_CONFIG: Final = ClusterConfig(
    partition_count=4,
    raft=RaftConfig(log_keep_bytes=3_000, log_bytes_max=20_000),
    membership=MembershipConfig(),
    replication=ReplicationConfig(snapshot_chunk_bytes=4_000, consistency_check_interval_ms=3_000),
    storage=StorageConfig(cache_bytes_max=16_000),
)
"""Uses 4 partitions, which expose the same bugs as 64 and run sixteen times faster."""

TENANT: Final = "tenant"

_START_TIMEOUT_S: Final = 60.0

RESERVE_BYTES: Final = 20_000
"""The reserved space on each disk: enough for a few seconds of the cluster's internal writes."""


NEXT: Final = Protocols(SPOKEN.oldest, SPOKEN.newest + 1)
"""A simulated next release."""


class SimNode:
    """A simulated machine. Its disk and clock outlive the server processes that run on it."""

    def __init__(self, world: World, name: str, address: str):
        self.world = world
        self.name = name
        self.address = address
        self.peers = [*world.addresses]
        """The peer addresses that the server is configured with at its next start."""
        self.zone: str | None = None
        """The zone that the server is configured with at its next start."""
        self.target: MemoryTarget | None = None
        """A backup target that overrides the world's for this server."""
        self.disk = self._new_disk()
        self.volume = SimVolume(self.disk)
        self.column_folder = MemoryFolder()
        """The files of the column cache. They even outlive a disk, as files left behind would."""
        self.usual_offset_ms = world.random.uniform(-100, 100)
        self.clock = SimClock(world.loop, offset_ms=self.usual_offset_ms)
        self.incarnation = 0
        self.protocols = SPOKEN
        """The protocol versions at the next start. Tests set this to simulate another release."""
        self.folder_version = SPOKEN.oldest
        """Models the FORMAT file: the cluster version that a release needs to open the disk."""
        self.may_complain = False
        """True if logged errors are expected, because the disk was broken on purpose."""
        self._process: Process | None = None
        self._cluster: KotobaCluster | None = None
        self._transport: SimTransport | None = None
        self._starting: asyncio.Future[None] | None = None

    def normal_sync_delay(self) -> float:
        """Draw the sync latency of a healthy disk, in seconds. A crash can fall within it."""
        return self.world.random.uniform(0.000_2, 0.003)

    @property
    def alive(self) -> bool:
        return self._process is not None and self._process.alive

    @property
    def cluster(self) -> KotobaCluster:
        assert self._cluster is not None, f"{self.name} does not run"
        return self._cluster

    @property
    def founded(self) -> Server | None:
        """The ``Server`` inside, or None unless it is running and belongs to a cluster."""
        return None if self._cluster is None else self._cluster.founded

    @property
    def store_id(self) -> str | None:
        """The id of the store on its disk, once a process has opened it."""
        if self._cluster is not None and (identity := self._cluster.lifecycle._identity):
            self._store_id = identity.store_id
        return self._store_id

    @property
    def engine(self) -> MemoryEngine:
        assert self.volume.engine is not None, f"{self.name} does not run"
        return self.volume.engine

    def start(self) -> None:
        """Power on: the server bootstraps, joins or recovers. A retired machine stays off."""
        assert not self.alive
        world = self.world
        if self not in world.nodes and self not in world.ghosts:
            return
        if self.protocols.newest < self.folder_version:
            world.note(f"{self.name} refuses its data folder")
            return
        self.incarnation += 1
        world.note(f"{self.name} starts ({self.incarnation})")
        self._process = Process(f"{self.name}/{self.incarnation}", world.loop)
        self._transport = SimTransport(world.network, self._process, self.address)
        self._cluster = self._process.call(self._compose)
        self._cluster.lifecycle.protocols = self.protocols
        self._cluster.lifecycle.raise_format = self._raise_format
        self._cluster.lifecycle.search_runtime = SearchRuntime(self.search_folder, False)
        self._cluster.lifecycle.column_folder = self.column_folder
        self._starting = self._process.run(self._cluster.start(self.address))
        self._starting.add_done_callback(self._note_start)

    @property
    def search_folder(self) -> Path | None:
        """The real folder of the saved search indexes. ``eager_search.py`` provides one."""
        return None

    def _raise_format(self, cluster_version: int) -> None:
        self.folder_version = max(self.folder_version, cluster_version)

    def _compose(self) -> KotobaCluster:
        world = self.world
        return KotobaCluster(
            self.name,
            replace(world.config, zone=self.zone, backup=world.backup),
            peers=self.peers,
            transport=self._transport,
            clock=self.clock,
            volume=self.volume,
            open_target=lambda url: self.target or world.target,
            other_cluster=world.other_cluster,
            random=random.Random(f"{world.seed}/{self.name}/{self.incarnation}"),
        )

    def _note_start(self, starting: asyncio.Future[None]) -> None:
        error = None if starting.cancelled() else starting.exception()
        if isinstance(error, StorageFailed) and (self.may_complain or self.volume.is_damaged):
            return
        if error is not None and not isinstance(error, ProcessDied):
            self.world.failures.append(f"{self.name} did not start: {error!r}")

    async def crash(self, *, and_all_unsynced: bool = False) -> None:
        """Power off: kill the process and lose a random part of the unsynced writes, or all."""
        process, transport = self._running()
        engine = self.disk.owner
        unsynced = "its store closed" if engine is None else f"{engine.unsynced} batches unsynced"
        self.world.note(f"{self.name} crashes, {unsynced}")
        transport.vanish()
        if engine is not None:
            engine.crash(None if and_all_unsynced else self.world.random)
        await self._end(process)

    async def pause(self, seconds: float) -> None:
        """Suspend the process, as SIGSTOP does. In a long pause its peers close their streams."""
        process, transport = self._running()
        network, loop = self.world.network, self.world.loop
        self.world.note(f"{self.name} stands still")
        process.freeze()
        silence = network.faults.watchdog * self.world.random.uniform(1.0, 1.2)
        await asyncio.sleep(min(seconds, silence))
        if seconds > silence and process.alive:
            network.give_up_on(self.address)
            await asyncio.sleep(seconds - silence)
        if process.alive:
            self.world.note(f"{self.name} goes on")
            transport.deaf_until = loop.time() + self.world.random.uniform(0, 0.02)
            loop.thaw(process)

    async def stop(self) -> None:
        """Shut down gracefully, as on SIGTERM."""
        process, transport = self._running()
        self.world.note(f"{self.name} stops")
        try:
            await process.run(self.cluster.stop())
        except ProcessDied:
            return
        transport.vanish()
        await self._end(process)

    def _running(self) -> tuple[Process, SimTransport]:
        assert self._process is not None
        assert self._transport is not None
        return self._process, self._transport

    def fill_disk(self, free_bytes: int, *, with_reserve: bool) -> None:
        """Fill the disk until ``free_bytes`` remain. ``with_reserve`` takes the reserve as well."""
        engine, disk = self.disk.owner, self.disk
        used = disk.families.size if engine is None else engine.disk_bytes()
        held = 0 if with_reserve else disk.reserve.held
        disk.capacity_bytes = used + held + free_bytes

    def empty_disk(self) -> None:
        self.disk.capacity_bytes = 1 << 40

    def replace_disk(self) -> None:
        """Give the machine a new, empty disk."""
        assert not self.alive
        self.world.note(f"{self.name} gets a new disk")
        self.disk = self._new_disk()
        self.volume = SimVolume(self.disk)

    def _new_disk(self) -> MemoryDisk:
        self.folder_version = SPOKEN.oldest
        self._store_id: str | None = None
        return MemoryDisk(sync_delay=self.normal_sync_delay, reserve_bytes=RESERVE_BYTES)

    async def _end(self, process: Process) -> None:
        self._cluster = self.volume.engine = self._transport = None
        await process.kill()

    async def ask[T](self, request: Callable[[KotobaCluster], Coroutine[Any, Any, T]]) -> T:
        """Run a request inside the server. Raises ProcessDied if it is down or crashes."""
        if not self.alive:
            raise ProcessDied(self.name)
        assert self._process is not None
        cluster: Any = _Tenant(self.cluster) if self.world.database else self.cluster
        return await self._process.run(request(cluster))

    @property
    def database(self) -> Database | None:
        """The database of the workloads, if it is open on this server."""
        server = self.founded
        return None if server is None else server.databases.opened.get(self.world.database)


class _Tenant:
    """A server whose methods for ``neo4j`` go to the database ``TENANT`` instead."""

    def __init__(self, cluster: KotobaCluster) -> None:
        self._cluster = cluster
        self._database = cluster.database(TENANT)

    def __getattr__(self, name: str) -> Any:
        return getattr(
            self._database if hasattr(type(self._database), name) else self._cluster, name
        )


class World:
    """One simulated cluster: its machines and network, and the trace and failures of the run."""

    def __init__(
        self,
        loop: SimLoop,
        seed: int,
        *,
        nodes: int = 3,
        config: ClusterConfig = SIM_CONFIG,
        faults: NetworkFaults | None = None,
        name: str = "node",
    ):
        self.loop = loop
        self.seed = seed
        self.config = config
        self.database = 0
        """The id of the database that workloads use and invariants check (:meth:`use_tenant`)."""
        self.partitions = Partitions(0, config.partition_count)
        self.random = random.Random(seed)
        self.target = MemoryTarget(delay_s=0.002)
        """The backup target that all servers share."""
        self.backup = replace(config.backup, targets=(self.target.url,), page_rows=7)
        self.trace: list[str] = []
        self.failures: list[str] = []
        self.network = SimNetwork(loop, random.Random(f"{seed}/network"), faults, self.note)
        self.addresses = [f"{name}{number}:1" for number in range(1, nodes + 1)]
        self.nodes = [
            SimNode(self, f"{name}{number}", address)
            for number, address in enumerate(self.addresses, start=1)
        ]
        """The machines that are members or are joining."""
        self.machines = [*self.nodes]
        """Every machine that has existed in this run."""
        self.ghosts: list[SimNode] = []
        """Machines declared lost. They may return with their old disks; invariants skip them."""
        self.other_cluster: OtherCluster | None = None
        """The link to another cluster. A server picks it up at its next start."""
        self._beside: list[World] = []

    def beside(self, name: str, config: ClusterConfig) -> World:
        """Create a second cluster of the same size on the same loop. It closes with this one."""
        other = World(self.loop, self.seed + 1, nodes=len(self.nodes), config=config, name=name)
        other.trace, other.failures = self.trace, self.failures
        self.machines += other.machines
        self._beside.append(other)
        return other

    def use_tenant(self, partition_count: int) -> None:
        """Direct requests and invariants to a second database. Call it before the servers start."""
        self.database, self.partitions = 1, Partitions(self.config.partition_count, partition_count)

    async def create_tenant(self) -> None:
        info = await self.nodes[0].ask(
            lambda cluster: cluster.create_database(TENANT, self.partitions.count)
        )
        assert (info.id, info.partitions) == (self.database, self.partitions)
        for node in self.nodes:
            await node.ask(lambda cluster: cluster.find_database(TENANT))

    def add(self, *, peers: Sequence[SimNode]) -> SimNode:
        """Add a machine with an empty disk, configured to join the cluster through ``peers``."""
        number = len(self.machines) + 1
        node = SimNode(self, f"node{number}", f"node{number}:1")
        self.machines.append(node)
        node.peers = [peer.address for peer in peers]
        self.addresses.append(node.address)
        self.nodes.append(node)
        return node

    def move(self, node: SimNode) -> None:
        """Give a stopped machine a new address for its next start."""
        assert not node.alive
        host, port = node.address.split(":")
        moved = f"{host}:{int(port) + 1}"
        self.note(f"{node.name} moves to {moved}")
        self.addresses[self.addresses.index(node.address)] = moved
        node.address = moved

    def give_up(self, node: SimNode) -> None:
        """Declare a stopped machine permanently lost and move it to ``ghosts``."""
        assert not node.alive
        self.note(f"{node.name} is given up")
        self.nodes.remove(node)
        self.addresses.remove(node.address)
        self.ghosts.append(node)

    async def retire(self, node: SimNode) -> None:
        """Remove and power off a machine that has left the cluster."""
        self.note(f"{node.name} is gone")
        self.nodes.remove(node)
        self.addresses.remove(node.address)
        if node.alive:
            await node.crash()

    @property
    def groups(self) -> range:
        """The ids of all Raft groups: the meta group and one for each partition."""
        return range(self.partitions.groups.stop)

    def note(self, text: str) -> None:
        self.trace.append(f"{self.loop.time():10.6f} {text}")

    def fingerprint(self) -> str:
        """Hash the trace. A difference between two runs of one seed reveals nondeterminism."""
        return hashlib.sha256("\n".join(self.trace).encode()).hexdigest()

    def start_all(self) -> None:
        for node in self.nodes:
            if not node.alive:
                node.start()

    async def until_ready(self, timeout: float = _START_TIMEOUT_S) -> None:
        """Wait until every server is running and reports that it is ready."""
        for node in self.nodes:
            await self.until(partial(_is_ready, node), timeout, f"{node.name} ready")

    async def until(
        self, condition: Callable[[], bool], timeout: float, what: str, every: float = 0.05
    ) -> None:
        deadline = self.loop.time() + timeout
        while not condition():
            assert self.loop.time() < deadline, f"not within {timeout} s of virtual time: {what}"
            await asyncio.sleep(every)

    async def close(self) -> None:
        for other in self._beside:
            await other.close()
        for node in [*self.nodes, *self.ghosts]:
            if node.alive:
                await node.crash()


class _Complaints(logging.Handler):
    """Log handler that fails the run if a server with a healthy disk logs an error."""

    def __init__(self, world: World):
        super().__init__(logging.ERROR)
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        process = Process.current()
        if process is None or not process.alive:
            return
        node = next(one for one in self._world.machines if process.name.startswith(f"{one.name}/"))
        if not node.may_complain and not node.volume.is_damaged:
            trace = logging.Formatter().format(record)
            self._world.failures.append(f"{process.name} logs: {trace}")


def _is_ready(node: SimNode) -> bool:
    return node.alive and readiness_of(node.cluster.observed).is_ready


def simulate(
    seed: int,
    scenario: Callable[[World], Coroutine[Any, Any, None]],
    *,
    nodes: int = 3,
    config: ClusterConfig = SIM_CONFIG,
    faults: NetworkFaults | None = None,
) -> World:
    """Run ``scenario`` in a new world. Background errors are collected in its ``failures``."""
    loop = SimLoop()
    world = World(loop, seed, nodes=nodes, config=config, faults=faults)

    async def run() -> None:
        try:
            await scenario(world)
        finally:
            await world.close()

    complaints = _Complaints(world)
    logging.getLogger().addHandler(complaints)
    try:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(run())
        gc.collect()
    finally:
        logging.getLogger().removeHandler(complaints)
    world.failures += loop.failures
    return world


def play(seed: int, scenario: Callable[[World], Coroutine[Any, Any, None]], **how: Any) -> World:
    """Run :func:`simulate` and assert that there were no background errors."""
    world = simulate(seed, scenario, **how)
    assert not world.failures, f"seed {seed}: " + "\n".join(world.failures)
    return world
