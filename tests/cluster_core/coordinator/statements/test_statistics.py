"""Tests that sampled planner statistics are close to the true counts."""

from random import Random

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.store import GraphStatistics, Store
from cluster_core.graph.requests.operations import CreateEdge, CreateNode
from cluster_core.scan.plan import Comparison
from tests.cluster_core.coordinator.statements.programs import perform
from tests.cluster_core.single_node import count, execute


async def test_estimated_counts_and_values_are_close_to_exact() -> None:
    async def ask(store: Store) -> GraphStatistics:
        return await store.graph_stats(["Many", "Few", "None", "\0"], ["T"])

    cluster = KotobaCluster("node1", ClusterConfig(partition_count=16), random=Random(1))
    await cluster.start("node1:1")
    try:
        await cluster.ready()
        many = [CreateNode(("Many",), {"id": n, "kind": n % 4}) for n in range(2_000)]
        made = await execute(cluster, [*many, *[CreateNode(("Few",))] * 5])
        await execute(cluster, [CreateEdge("T", one, made[0]) for one in made[:7]])
        assert await count(cluster, "edges") == 7  # and no longer intents
        nodes, edges, *_ = (await perform(cluster, ask, "read")).rows[0][0]
    finally:
        await cluster.stop()
    assert (nodes["Few"].count, nodes["None"].count, edges["T"].count) == (5, 0, 7)
    sample = nodes["Many"]
    assert 1_000 < sample.count <= nodes[None].count < 6_000
    assert sample.per_value("id") == 1
    assert sample.per_value("kind") / sample.count == pytest.approx(0.25, abs=0.1)
    assert sample.matching(Comparison("id", "lt", 1_000)) / sample.count == pytest.approx(
        0.5, abs=0.3
    )
