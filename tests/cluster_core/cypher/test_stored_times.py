"""Tests of temporal values as properties: in versions, indexes and unique keys."""

from collections.abc import AsyncIterator

import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.errors import AlreadyExists
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.temporal import from_text
from cluster_core.scan.plan import Comparison, FindNodes, OrderBy
from tests.cluster_core.single_node import single_node

TIMES = ["1969-07-20T20:17Z", "2024-01-01T13:00+02:00", "2024-01-01T08:00-05:00[America/New_York]"]
"""In their order, which is not that of their texts."""


@pytest.fixture
async def node() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


async def test_an_index_orders_temporal_values_by_instant(node: KotobaCluster) -> None:
    await node.execute_cypher("CREATE INDEX FOR (e:Event) ON (e.at)")
    await node.execute_cypher("CALL db.awaitIndexes(60)", timeout_ms=60_000)
    await node.execute_cypher("UNWIND $times AS at CREATE (:Event {at: at})", {"times": TIMES})
    await node.execute_cypher("MATCH (e:Event) SET e.at = datetime(e.at)")
    await node.execute_cypher("CREATE (:Event {at: date('2030-01-01')}), (:Event {at: '2030'})")
    since = Comparison("at", "ge", from_text("datetime", TIMES[0]))
    found = await node.execute_query(
        FindNodes(labels=("Event",), where=since, order_by=(OrderBy("at"),))
    )
    assert found.statistics.index == "Event.at"
    assert [str(row.properties["at"]) for row in found.rows if isinstance(row, Vertex)] == TIMES


async def test_a_temporal_value_can_be_a_unique_key(node: KotobaCluster) -> None:
    constraint = "CREATE CONSTRAINT FOR (d:Day) REQUIRE d.day IS UNIQUE"
    await node.execute_cypher(constraint, timeout_ms=60_000)
    for written, created in (("2024-02-29", 1), ("2024-W09-4", 0)):
        result = await node.execute_cypher("MERGE (:Day {day: date($day)})", {"day": written})
        assert result.effects.nodes_created == created
    with pytest.raises(AlreadyExists):
        await node.execute_cypher("CREATE (:Day {day: date('2024-060')})")
