"""Differential test: whole nodes and relationships in a result, from the cache and the store."""

import math
from random import Random

import pytest

from cluster_core.columns.reads.view import GraphView
from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.runtime import context, result
from cluster_core.cypher.runtime.cached import store as cached_store
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, weight
from cluster_core.cypher.values import Node
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

VALUES = [None, 1, 2.5, True, "", "text", "言葉", "🙂", b"\xff", [], [1, "é"], ["a", "b"]]
NODES = 12


@pytest.mark.slow
async def test_a_repeated_node_is_decoded_once_and_counted_in_every_row(monkeypatch):
    random, decoded, sizes = Random(49), [], []
    records, add = GraphView.records, result.ResultBuffer.add

    async def measured(buffer, batch):
        has_room = await add(buffer, batch)
        sizes.append(buffer._bytes)
        return has_room

    monkeypatch.setattr(GraphView, "records", lambda *it: decoded.extend(it[1]) or records(*it))
    monkeypatch.setattr(result.ResultBuffer, "add", measured)
    monkeypatch.setattr(cached_store, "_RECORDS_AT_A_TIME", 7)
    monkeypatch.setattr(cache_access, "PATIENCE_S_MIN", 60)
    values = [{key: random.choice(VALUES) for key in "xyz"} | {"k": k} for k in range(NODES)]
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, "UNWIND $values AS it CREATE (n:N) SET n = it", values=values)
        await rows_of(node, "MATCH (a:N), (b:N) WHERE a.k < b.k CREATE (a)-[:T {x: b.x}]->(b)")
        await rows_of(node, "MATCH (a:N {k: 3}) SET a:Later, a.day = date('2020-02-29')")
        answers = []
        for cost in (math.inf, 0):
            monkeypatch.setattr(cache_access, "CACHED_COST_MIN", cost)
            rows = await rows_of(node, "MATCH (a:N)-[t]->(b) RETURN a, t, b ORDER BY a.k, b.k")
            answers.append([[it.record for it in row] for row in rows])
            empty = ITEM_BYTES + context.size_of(Node(b""))
            weights = [sum(map(weight, it.properties.values())) for row in rows for it in row]
            assert sizes[-1] == sum(weights) + empty * len(weights)
    assert answers[0] == answers[1]
    assert len(decoded) == NODES
