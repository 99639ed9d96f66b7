"""Tests that the state of a server's column cache reaches its issues and its metrics."""

import pytest

from cluster_core.common.config import ClusterConfig, StorageConfig
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle


@pytest.mark.usefixtures("patient_statements")
@pytest.mark.parametrize(("budget", "builds", "issues"), [(0, 0, 0), (100, 1, 1), (1 << 30, 1, 0)])
async def test_only_a_cache_that_is_too_small_is_an_issue(budget, builds, issues) -> None:
    storage = StorageConfig(column_cache_bytes_max=budget)
    async with single_node(ClusterConfig(partition_count=2, storage=storage)) as node:
        await node.execute_cypher("UNWIND range(1, 50) AS n CREATE (:Item {n: n})")
        for _ in range(2):
            await node.execute_cypher("MATCH (i:Item) RETURN sum(i.n)")
        found = [one for one in await node.issues() if one.code == "column_cache_too_small"]
        assert ["--column-cache-bytes-max" in one.action for one in found] == [True] * issues
        assert (await node.measure()).columns.builds == builds


def test_the_issue_says_what_each_peer_lacks() -> None:
    async def scenario(world):
        await settle(world, 1)
        own, *peers = world.nodes
        for peer, of_disk in zip(peers, (False, True), strict=True):
            metrics = peer.cluster.node.column_metrics
            metrics.is_too_large, metrics.lacks_disk = True, of_disk
        issues = await own.ask(lambda cluster: cluster.issues())
        assert [it.summary.split(":")[0] for it in issues if it.code.startswith("column")] == [
            f"the column cache of {peers[0].name} lacks memory",
            f"the column cache of {peers[1].name} lacks disk space for its files",
        ]

    play(0, scenario, nodes=3)
