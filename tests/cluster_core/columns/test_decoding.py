"""Tests of how often the first use of properties decodes a record."""

from __future__ import annotations

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache


async def test_absent_and_rare_properties_share_one_pass(monkeypatch):
    decoded, properties = [], GraphView.properties

    def recorded(view, table, rows, wanted=None):
        decoded.extend(rows.tolist())
        return properties(view, table, rows, wanted)

    monkeypatch.setattr(GraphView, "properties", recorded)
    with eager_cache(patience_s=30):
        async with single_node(ClusterConfig(partition_count=1)) as node:
            await rows_of(node, "UNWIND range(0, 39) AS i CREATE (:A {i: i, rare: [1, 2][i]})")
            statement = "MATCH (n:A) WHERE n.a OR n.b = 1 OR n.c > 2 OR n.rare = 2 RETURN n.i, n.d"
            assert await rows_of(node, statement) == [[1, None]]
    assert sorted(decoded) == list(range(1, 41))
