"""Tests the choice between the value index and the store's index for ``ORDER BY … LIMIT``."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.runtime.cached import scans
from cluster_core.cypher.runtime.operators.scans import OrderedScan
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.simulation.harness.eager_cache import eager_cache

ITEMS = 60


@pytest.fixture
async def node():
    with eager_cache(patience_s=30):
        async with single_node(ClusterConfig(partition_count=2)) as node:
            await rows_of(node, "CREATE INDEX FOR (i:Item) ON (i.number)")
            await rows_of(node, "CREATE INDEX FOR (i:Item) ON (i.text)")
            await rows_of(node, "CALL db.awaitIndexes()")
            items = "UNWIND range(1, $n) AS n CREATE (:Item {number: n, text: toString(100 + n)})"
            await rows_of(node, items, n=ITEMS)
            yield node


async def test_the_store_orders_only_large_labels_that_no_value_index_sorts(node, monkeypatch):
    stored, order = [], OrderedScan.order

    async def reads_store(name):
        stored.clear()
        last = f"MATCH (i:Item) WHERE i.{name} IS NOT NULL RETURN i.number ORDER BY i.{name} DESC"
        assert await rows_of(node, f"{last} LIMIT 2") == [[ITEMS], [ITEMS - 1]]
        return bool(stored)

    monkeypatch.setattr(OrderedScan, "order", lambda *args: stored.append(1) or order(*args))
    with monkeypatch.context() as large:
        large.setattr(scans, "_ROWS_PER_PARTITION", 10)
        assert await reads_store("number")
    assert not await reads_store("number")
    assert not await reads_store("text")
    monkeypatch.setattr(scans, "_ROWS_PER_PARTITION", 10)
    assert not await reads_store("number")
    assert await reads_store("text")
