"""Tests linearizability under network partitions, with real servers in network namespaces."""

import asyncio
import os
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.process.namespaces import NamespaceCluster, Network, three_hosts
from tests.process.recorded import OVERTIME_S, Recorder
from tests.seeds import reported_seed

pytestmark = [pytest.mark.process, pytest.mark.slow]

SECONDS: Final = float(os.environ.get("KOTOBA_SOAK_SECONDS", "10"))
WRITES: Final = int(SECONDS)
START_S: Final = 60.0


@pytest.fixture
def network() -> Iterator[Network]:
    with three_hosts() as made:
        yield made


@pytest.fixture
def cluster(network: Network, tmp_path: Path) -> Iterator[LocalCluster]:
    with NamespaceCluster(network, tmp_path) as three:
        three.wait_ready(START_S)
        yield three


@pytest.mark.timeout(SECONDS + OVERTIME_S + 480)
async def test_histories_are_linearizable_under_network_partitions(
    network: Network, cluster: LocalCluster
) -> None:
    seed = reported_seed()
    source = random.Random(seed)
    recorder = Recorder(cluster.urls, seed)
    clients = asyncio.create_task(recorder.run(8))
    done = await _cut_and_heal(network, source, recorder.goal(SECONDS, WRITES))
    recorder.stopping = True
    await clients
    await asyncio.to_thread(cluster.wait_ready, START_S)
    for url in cluster.urls:
        await recorder.read_all(url)
    recorder.verdict()
    assert recorder.acknowledged > WRITES, f"seed {seed}: hardly a write went through"
    print(f"seed {seed}: {len(recorder.events)} operations through {', '.join(done)}")


async def _cut_and_heal(
    network: Network, source: random.Random, is_enough: Callable[[], bool]
) -> list[str]:
    """Repeatedly cut and heal a link, in one direction or both, or isolate one server."""
    done = []
    while not is_enough():
        await asyncio.sleep(source.uniform(0.2, 1.5))
        one, other, third = source.sample([1, 2, 3], 3)
        ways = source.choice(
            [
                [(one, other)],
                [(one, other), (other, one)],
                [(one, other), (other, one), (one, third), (third, one)],
            ]
        )
        done.append(" and ".join(f"{a}->{b}" for a, b in ways))
        for way in ways:
            network.cut(*way)
        await asyncio.sleep(source.choice([0.3, 1.0, 3.0]))
        for way in ways:
            network.heal(*way)
    return done
