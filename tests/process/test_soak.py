"""Soak test: checks linearizability while real servers are killed and paused at random.

``KOTOBA_SOAK_SECONDS`` sets the minimum duration; ``make soak`` runs for a minute.
"""

import asyncio
import os
import random
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.process.recorded import OVERTIME_S, Recorder
from tests.seeds import reported_seed

pytestmark = [pytest.mark.process, pytest.mark.slow]

SECONDS: Final = float(os.environ.get("KOTOBA_SOAK_SECONDS", "12"))
FAULTS: Final = int(SECONDS / 1.5)
WRITES: Final = int(2 * SECONDS)
START_S: Final = 60.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(3, folder=tmp_path) as three:
        three.wait_ready(START_S)
        yield three


class Trouble:
    """Fault injector: kills, pauses and restarts random servers, sometimes several at once."""

    def __init__(self, cluster: LocalCluster, seed: int) -> None:
        self.cluster = cluster
        self.random = random.Random(seed)
        self.done: list[str] = []

    async def run(self, is_enough: Callable[[], bool]) -> None:
        """Inject at least ``FAULTS`` faults. The seed alone decides each server's sequence."""
        turns = {name: asyncio.Lock() for name in self.cluster.nodes}

        async def inject(fault: Callable[[str], Awaitable[None]], name: str) -> None:
            async with turns[name]:
                await fault(name)

        faults: list[asyncio.Task[None]] = []
        while len(faults) < FAULTS or not is_enough():
            await asyncio.sleep(self.random.uniform(0, 3))
            name = self.random.choice(list(turns))
            kill = partial(self._kill, seconds=self.random.uniform(0, 3))
            pause = partial(self._pause, seconds=self.random.choice([0.2, 1.0, 2.0, 4.0]))
            faults.append(asyncio.create_task(inject(self.random.choice([kill, pause]), name)))
        await asyncio.gather(*faults)

    async def _kill(self, name: str, seconds: float) -> None:
        self.done.append(f"kill -9 {name}")
        await asyncio.to_thread(self.cluster.kill, name)
        await asyncio.sleep(seconds)
        self.cluster.start(name)
        await asyncio.sleep(1)

    async def _pause(self, name: str, seconds: float) -> None:
        self.done.append(f"SIGSTOP {name}")
        self.cluster.pause(name)
        await asyncio.sleep(seconds)
        self.cluster.resume(name)


@pytest.mark.timeout(SECONDS + OVERTIME_S + 480)
async def test_histories_are_linearizable_while_servers_are_killed_and_stopped(
    cluster: LocalCluster,
) -> None:
    seed = reported_seed()
    recorder, trouble = Recorder(cluster.urls, seed), Trouble(cluster, seed)
    clients = asyncio.create_task(recorder.run(8))
    await trouble.run(recorder.goal(SECONDS, WRITES))
    recorder.stopping = True
    await clients
    await asyncio.to_thread(cluster.wait_ready, START_S)
    for url in cluster.urls:
        await recorder.read_all(url)
    recorder.verdict()
    assert recorder.acknowledged > WRITES, f"seed {seed}: hardly a write went through"
    print(f"seed {seed}: {len(recorder.events)} operations through {', '.join(trouble.done)}")
