"""Tests linearizability while a real cluster grows from one server to five and shrinks to three."""

import asyncio
from pathlib import Path
from typing import Final

import pytest

from benchmarks.availability.failover.turnover import let_go, until_at_rest
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.process.recorded import OVERTIME_S, Recorder
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

START_S: Final = 60.0
WRITES: Final = 50


async def test_histories_are_linearizable_during_membership_changes(tmp_path: Path) -> None:
    seed = reported_seed()
    with LocalCluster(1, folder=tmp_path, options={"partition_count": 8}) as cluster:
        cluster.wait_ready(START_S)
        urls = cluster.urls
        recorder = Recorder(urls, seed)
        clients = asyncio.create_task(recorder.run(4))
        for _ in range(4):
            node = cluster.add()
            cluster.start(node.node_id)
            await asyncio.to_thread(cluster.wait_ready, START_S, node.node_id)
            urls.append(node.url)
        await asyncio.to_thread(until_at_rest, cluster)
        for name in ("node1", "node2"):
            urls.remove(cluster.nodes[name].url)
            await asyncio.to_thread(let_go, cluster, name)
        await asyncio.to_thread(_replace_a_disk, cluster, "node3")
        await asyncio.to_thread(eventually, recorder.goal(0, WRITES), 2 * OVERTIME_S)
        recorder.stopping = True
        await clients
        for url in cluster.urls:
            await recorder.read_all(url)
    recorder.verdict()
    assert recorder.acknowledged > WRITES, f"seed {seed}: hardly a write went through"


def _replace_a_disk(cluster: LocalCluster, name: str) -> None:
    """Replace a disk in two steps: force the old member out, then start the server as usual."""
    other = next(node for node in cluster.nodes.values() if node.node_id != name)
    cluster.wait_settled(START_S)
    cluster.kill(name)
    cluster.wipe(name)
    with Client(
        other.url, timeout_s=START_S
    ) as db:  # it retries while the meta group has no leader
        db.request("DELETE", f"/v1/members/{name}", parameters={"force": "true"})
    cluster.start(name)
    cluster.wait_ready(START_S)
    until_at_rest(cluster)
