"""Fault schedules for Raft snapshot transfer to a replica that has fallen behind the log.

Each schedule runs one seed and raises AssertionError if a guarantee is violated. It must fail with
its mutant (``mutants/``) and pass without it.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any, Final

import msgspec
import pytest

from cluster_core.common.config import ClusterConfig, RaftConfig, ReplicationConfig
from cluster_core.common.ports import DATA, RAFT
from cluster_core.errors import KotobaError
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.replication.snapshots.messages import Chunk, decode_request, encode
from cluster_core.replication.snapshots.staging import Manifest
from cluster_core.storage import keys
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.loop import ProcessDied
from tests.simulation.harness.network import NetworkFaults, SimTransport
from tests.simulation.harness.world import SIM_CONFIG, SimNode, World, play
from tests.simulation.schedules.steps import are_there, at_rest, execute, replica_of, settle

__all__ = [
    "STAGES",
    "Trial",
    "crash_the_receiver",
    "damage_a_chunk",
    "play_trial",
    "write_more_than_a_log_keeps",
]

CONFIG: Final = replace(
    SIM_CONFIG,
    partition_count=1,
    raft=RaftConfig(log_keep_bytes=1_500, log_bytes_max=6_000),
    replication=ReplicationConfig(snapshot_chunk_bytes=4_000),
)

GROUP: Final = 1

Scenario = Callable[["Trial"], Coroutine[Any, Any, None]]


class Trial:
    """Fixture of three servers under constant writes, one of which needs a snapshot."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.made: list[bytes] = []
        self._writers: list[asyncio.Task[None]] = []

    async def begin(self) -> None:
        await settle(self.world)
        self._writers = [asyncio.ensure_future(self._write(number)) for number in range(6)]
        await self.world.until(lambda: len(self.made) > 300, 30, "a partition of some size")
        await self.away.crash()
        before = len(self.made)
        await self.world.until(lambda: len(self.made) > before + 150, 30, "a log that moved on")

    async def end(self) -> None:
        """Stop the writers, and assert that the lagging replica has every acknowledged write."""
        for writer in self._writers:
            writer.cancel()
        await asyncio.gather(*self._writers, return_exceptions=True)
        for start in range(0, len(self.made), 100):
            some = self.made[start : start + 100]
            assert await are_there(self.away, *some, timeout_ms=5_000)

    async def _write(self, number: int) -> None:
        operation = CreateNode(labels=("Thing",), properties={"text": "x" * 100})
        while True:
            node = self.world.nodes[number % len(self.world.nodes)]
            number += 1
            try:
                self.made.append((await execute(node, operation, timeout_ms=2_000)).digest)
            except KotobaError, ProcessDied:
                await asyncio.sleep(0.02)

    @property
    def away(self) -> SimNode:
        """The server that needs a snapshot: the group's least preferred leader."""
        return self.world.nodes[self._order[-1]]

    @property
    def leader(self) -> SimNode:
        found = [
            node
            for node in self.world.nodes
            if node.founded is not None
            and GROUP in node.founded.host.replicas
            and node.founded.host.replicas[GROUP].is_leader
        ]
        assert found
        return found[-1]

    @property
    def _order(self) -> list[int]:
        founded = next(node.founded for node in self.world.nodes if node.founded is not None)
        names = [node.name for node in self.world.nodes]
        return [names.index(name) for name in founded.tables[GROUP].members.values()]

    # Inspecting the disk of the lagging server.

    def staged(self) -> int:
        """Return the number of staged chunks."""
        engine, begin = self.away.disk.owner, keys.staged_chunk(GROUP, 0)
        if engine is None:
            return 0
        return sum(1 for _ in engine.scan(RAFT, begin, keys.after(keys.staged(GROUP))))

    def manifest(self) -> Manifest | None:
        engine = self.away.disk.owner
        value = None if engine is None else engine.get(RAFT, keys.staged_transfer(GROUP))
        return None if value is None else msgspec.msgpack.decode(value, type=Manifest)

    def replaced(self) -> bool:
        """Return whether the old state is gone and part of the new state is installed."""
        engine, prefix = self.away.disk.owner, keys.group_prefix(GROUP)
        return (
            engine is not None
            and engine.get(DATA, keys.state(GROUP, b"applied")) is None
            and sum(1 for _ in engine.scan(DATA, prefix, keys.after(prefix))) > 100
        )

    def applied_on_disk(self) -> int:
        """Return the applied index on disk while the server is down."""
        value = self.away.disk.families.maps[DATA][keys.state(GROUP, b"applied")]
        return int.from_bytes(value[:8], "big")

    def applied(self) -> int | None:
        """Return the applied index of the serving replica, or None if there is none."""
        founded = self.away.founded
        replica = None if founded is None else founded.host.replicas.get(GROUP)
        return None if replica is None else replica.applied

    def installed(self) -> int:
        """Return the number of snapshots that the current process has installed."""
        return 0 if self.away.founded is None else self.away.founded.incoming.installed

    def frozen(self) -> int:
        return sum(node.cluster.node.outgoing.frozen for node in self.world.nodes if node.founded)

    def is_level(self) -> bool:
        """Return whether the replica has nearly caught up while writes continue."""
        mine, theirs = self.applied(), replica_of(self.leader, GROUP).applied
        return mine is not None and mine > theirs - 30

    async def comes_level(self) -> None:
        await self.world.until(self.is_level, 30, "the replica is level", every=0.01)


def play_trial(seed: int, scenario: Scenario, config: ClusterConfig = CONFIG) -> None:
    """Run the scenario under writes, then check that nothing is lost or left staged."""

    async def whole(world: World) -> None:
        watch = Watch(world)
        trial = Trial(world)
        await trial.begin()
        await scenario(trial)
        await trial.end()
        await at_rest(world, watch, History())
        assert trial.manifest() is None
        assert trial.staged() == 0

    # A chunk takes some 15 ms, and so do six writes.
    faults = NetworkFaults(latency_min=0.002, latency_max=0.01)
    play(seed, whole, config=config, faults=faults)


STAGES: Final[dict[str, Callable[[Trial], bool]]] = {
    "begun": lambda trial: trial.manifest() is not None,
    "some-chunks": lambda trial: trial.staged() > 8,
    "marked": lambda trial: (manifest := trial.manifest()) is not None and manifest.replacing,
    "half-replaced": lambda trial: trial.replaced(),
}


async def write_more_than_a_log_keeps(trial: Trial) -> None:
    """Writes during the transfer exceed the log's size limit, but the log is retained."""
    trial.away.start()
    await trial.world.until(lambda: trial.staged() > 0, 10, "it begins", every=0.001)
    log = replica_of(trial.leader, GROUP).log
    kept_from = log.last_index()
    await trial.world.until(lambda: trial.installed() > 0, 20, "it is taken in", every=0.001)
    written = log.bytes_up_to(log.last_index()) - log.bytes_up_to(kept_from)
    assert written > 2 * CONFIG.raft.log_bytes_max
    await asyncio.sleep(1)
    assert trial.frozen() == 1, "another one already"
    await trial.comes_level()
    await asyncio.sleep(2)
    assert trial.is_level()
    assert trial.installed() == trial.frozen() == 1


async def crash_the_receiver(stage: str, trial: Trial) -> None:
    """The receiver restarts with the old replica or the new one, and resumes the transfer."""
    before = trial.applied_on_disk()
    trial.away.start()
    await trial.world.until(lambda: STAGES[stage](trial), 20, stage, every=0.000_5)
    await trial.away.crash()
    await asyncio.sleep(0.5)
    trial.away.start()
    await trial.world.until(lambda: trial.applied() is not None, 5, "it serves", every=0.000_5)
    assert (trial.applied() or 0) >= before, "neither the old replica nor the new one"
    await trial.comes_level()
    assert trial.frozen() <= (1 if stage == "some-chunks" else 2), "the transfer restarted"


async def damage_a_chunk(trial: Trial) -> None:
    """A property value is corrupted in transit, in each of two transfers."""
    damaged: set[bytes] = set()
    call = SimTransport.call

    async def damaging(
        transport: SimTransport, address: str, method: str, body: bytes, *, timeout: float
    ) -> bytes:
        if method == "snapshot" and len(damaged) < 2:
            request = decode_request(body)
            is_intact = request.header.transfer not in damaged
            if is_intact and isinstance(request, Chunk) and b"xxxx" in request.pairs:
                damaged.add(request.header.transfer)
                pairs = request.pairs.replace(b"xxxx", b"xxxy", 1)
                body = encode(msgspec.structs.replace(request, pairs=pairs))
        return await call(transport, address, method, body, timeout=timeout)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SimTransport, "call", damaging)
        trial.away.start()
        await trial.comes_level()
    assert len(damaged) == 2
    assert trial.installed() == 1
