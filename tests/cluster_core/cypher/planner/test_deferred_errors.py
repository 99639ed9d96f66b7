"""Tests that an error in a pattern's predicate fails a statement only for a complete match."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=4)) as node:
        await node.execute_cypher(
            """CREATE (p:P {v: 2})-[:T]->(:M {name: 'a', kind: 1})-[:S]->(p),
            (:M {name: 7})-[:S]->(p), (:M {name: 'a'})-[:S]->(p)"""
        )
        await node.execute_cypher("UNWIND range(1, 50) AS i CREATE (:P)")
        yield node


@pytest.mark.parametrize(
    ("clauses", "count"),
    [
        ("UNWIND [0, 5] AS d MATCH (n:Absent) WHERE n.v = 10 / d", 0),
        ("UNWIND [0] AS d MATCH (n:Absent) WHERE n.v > 10 / d", 0),
        ("MATCH (n:Absent) WHERE n.v = 1 / 0", 0),
        ("UNWIND [0, 5] AS d MATCH (n:Absent) WHERE 10 / d > 1", 0),
        ("UNWIND [0, 5] AS d MATCH (n:P) WHERE n.v = 10 / d AND d <> 0", 1),
        ("UNWIND [0, 5] AS d MATCH (n:P)-[:Absent]->() WHERE n.v = 10 / d", 0),
        ("MATCH (:P)-[:T]->(n) WHERE toUpper(n.name) = 'A'", 1),
        ("MATCH (n:M) WITH n MATCH (:P)-[:T]->(n) WHERE toUpper(n.name) = 'A'", 1),
        ("MATCH (n:M) WHERE toUpper(n.name) = 'A' AND n.kind + 1 = 2", 1),
        ("MATCH (m:M) OPTIONAL MATCH (n)-[:T]->(m) WHERE toUpper(m.name) = 'A'", 1),
    ],
)
async def test_an_error_outside_every_match_is_ignored(node, clauses, count):
    assert await value_of(node, f"{clauses} RETURN count(n)") == count


@pytest.mark.parametrize("result", ["count(*)", "count(DISTINCT n)", "n"])
@pytest.mark.parametrize(
    "clauses",
    [
        "UNWIND [5, 0] AS d MATCH (n:P) WHERE n.v = 10 / d",
        "MATCH (n:P) WHERE n.v > 1 / 0",
        "UNWIND [5, 0] AS d MATCH (n:P) WHERE 10 / d > 1",
        "MATCH (m:M)-[:S]->(n) WHERE toUpper(m.name) = 'A'",
        "MATCH (m:M) WITH m ORDER BY m.name MATCH (m)-[:S]->(n) WHERE toUpper(m.name) = 'A'",
        "MATCH (m:M)-[*]->(n) WHERE toUpper(m.name) = 'A'",
        "MATCH (m:M) OPTIONAL MATCH (m)-[:S]->(n:P) WHERE toUpper(m.name) = 'A'",
    ],
)
async def test_an_error_in_a_match_is_raised(node, clauses, result):
    with pytest.raises(CypherError, match=r"by zero|takes a string"):
        await node.execute_cypher(f"{clauses} RETURN {result}")
