"""Tests that three real servers survive a SIGKILL of their leader while clients write."""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kotoba_server.cli.demo.failover import Writers, measure_outage, missing_cids, partitions_led
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_S = 60.0
BACK_S = 30.0
"""Far above what it takes (about a second), for machines that do much else beside this test."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(3, folder=tmp_path) as three:
        three.wait_settled(START_S)
        yield three


async def test_no_acknowledged_write_is_lost_with_the_leader(cluster: LocalCluster) -> None:
    victim = cluster.wait_leader()
    survivors = [node for node in cluster.nodes.values() if node.node_id != victim]
    writers = Writers(cluster.urls)
    writers.start()
    await writers.wait_for_a_write(sent_after=time.monotonic() + 1.0, timeout_s=BACK_S)
    orphaned = await partitions_led(survivors[0].url, victim)
    killed_at = time.monotonic()
    cluster.kill(victim)
    await _wait_until_all_are_back(writers, killed_at, orphaned)
    await writers.stop()

    written = [item.cid for item in writers.acknowledged]
    assert len(set(written)) == len(written), "two writes have one CID"
    for node in survivors:
        assert await missing_cids(node.url, written) == []

    cluster.start(victim)
    await asyncio.to_thread(cluster.wait_ready, START_S, victim)
    assert await missing_cids(cluster.nodes[victim].url, written) == []
    await _wait_until_caught_up(written, cluster.nodes[victim].url)


async def _wait_until_all_are_back(writers: Writers, killed_at: float, orphaned: list[int]) -> None:
    """Every partition that the dead node led acknowledges a new write."""
    while time.monotonic() < killed_at + BACK_S:
        if measure_outage(writers.acknowledged, killed_at, orphaned).all_orphaned is not None:
            return
        await asyncio.sleep(0.05)
    pytest.fail(f"not all of partitions {orphaned} take writes {BACK_S:.0f} s after the kill")


async def _wait_until_caught_up(written: list[str], url: str) -> None:
    """The node's own replicas, without asking anybody, have everything."""
    deadline = time.monotonic() + BACK_S
    while missing := await missing_cids(url, written, "eventual"):
        assert time.monotonic() < deadline, f"{len(missing)} writes never arrived"
        await asyncio.sleep(0.05)
