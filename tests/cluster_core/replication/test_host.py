"""Tests of waiting for a sync. The rest of the Multi-Raft host is tested in the simulator."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from typing import Any, cast

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import RAFT
from cluster_core.errors import KotobaError, StorageFailed, Unavailable
from cluster_core.replication.host import ReplicationHost
from cluster_core.server.local_ports import SystemClock
from cluster_core.storage import MemoryDisk, MemoryEngine
from tests.simulation.harness.loop import SimLoop

SYNC_S = 0.05


class Host:
    """A host without replicas, and what it reported."""

    def __init__(self) -> None:
        self.disk = MemoryDisk(sync_delay=lambda: SYNC_S)
        self.engine = MemoryEngine(self.disk)
        self.reported: list[KotobaError] = []
        self.host = ReplicationHost(
            node_id="node1",
            engine=self.engine,
            clock=HybridClock(SystemClock()),
            config=ClusterConfig(),
            random=random.Random(1),
            steady_s=SystemClock().steady_s,
            send=lambda peer, messages: None,
            on_leader=lambda replica: None,
            on_storage_failed=self.reported.append,
        )

    def is_durable(self, key: bytes) -> bool:
        return key in self.disk.families.maps[RAFT]

    async def waiting(self, key: bytes) -> asyncio.Task[None]:
        """Somebody who has written ``key`` and waits until it is durable."""
        batch = self.engine.batch()
        batch.put(RAFT, key, b"value")
        self.host.write(batch)
        task = asyncio.ensure_future(self.host.synced())
        await asyncio.sleep(SYNC_S / 4)
        return task


def run(scenario: Callable[[Host], Awaitable[None]]) -> None:
    async def whole() -> None:
        await asyncio.wait_for(cast("Any", scenario(Host())), 10)

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        runner.run(whole())


def test_what_is_written_during_a_sync_waits_for_the_next_one() -> None:
    async def scenario(host: Host) -> None:
        first = await host.waiting(b"first")
        second = await host.waiting(b"second")
        await first
        assert host.is_durable(b"first")
        assert not host.is_durable(b"second")
        assert not second.done()
        await second
        assert host.is_durable(b"second")

    run(scenario)


def test_a_failed_sync_fails_its_waiters() -> None:
    async def scenario(host: Host) -> None:
        during = await host.waiting(b"during")
        behind = await host.waiting(b"behind")
        host.disk.fail_writes = StorageFailed
        for waiting in (during, behind, host.host.synced()):
            with pytest.raises(StorageFailed):
                await waiting
        assert len(host.reported) == 1

    run(scenario)


def test_stopping_the_host_fails_the_waiters_for_a_sync() -> None:
    async def scenario(host: Host) -> None:
        during = await host.waiting(b"during")
        behind = await host.waiting(b"behind")
        await host.host.stop()
        for waiting in (during, behind, host.host.synced()):
            with pytest.raises(Unavailable):
                await waiting
        assert not host.reported

    run(scenario)
