"""Tests of the changes that updating statements make."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

VALUES = "MATCH (n) WITH n ORDER BY n.v RETURN collect(n.v)"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def running() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=4)) as node:
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def node(running: KotobaCluster) -> KotobaCluster:
    await running.execute_cypher("MATCH (n) DETACH DELETE n")
    await running.execute_cypher("CREATE (:A {v: 1})-[:T]->(:B {v: 2})")
    return running


LEFT: list[tuple[str, list[Any]]] = [
    ("MATCH (n) CREATE ({v: n.v + 2})", [1, 2, 3, 4]),
    ("CREATE (a {v: 3})-[:T]->({v: a.v + 1}) RETURN a LIMIT 0", [1, 2, 3, 4]),
    ("MATCH (a:A) UNWIND range(1, 3) AS i SET a.v = a.v * 2", [2, 8]),
    ("MATCH (a)-->(b) WITH a, b, a.v AS old SET a = b, b['v'] = old + 10", [2, 11]),
    ("MATCH (a:A) SET a += {v: null} REMOVE a:A WITH 1 AS x MATCH (c:A) SET c.v = 7", [2]),
    ("MATCH p = ()-->() DELETE p", []),
    ("MATCH (a:A) DETACH DELETE a WITH 1 AS x MATCH (n) SET n.v = COUNT { (n)--() }", [0]),
    ("UNWIND [1, 3, 3] AS v MERGE (n:A {v: v})", [1, 2, 3]),
    (
        "UNWIND [1, 2, 3] AS i MERGE (n:C) ON CREATE SET n.v = 10 ON MATCH SET n.v = n.v + i",
        [1, 2, 15],
    ),
    ("UNWIND [1, 1] AS v MERGE (n:A {v: v}) ON MATCH SET n.v = 5", [1, 2, 5]),
    ("MERGE (:A {v: 1})-[:S]->(:B {v: 2})", [1, 1, 2, 2]),
    ("MATCH (b:B) MERGE (b)-[:T]-(a) SET a.v = 0", [0, 2]),
    ("FOREACH (x IN [3, 4] | FOREACH (y IN [x, null][..1] | CREATE ({v: y})))", [1, 2, 3, 4]),
    ("MATCH (a:A) FOREACH (x IN [1, 2] | SET a.v = a.v + x SET a.v = a.v * 2)", [2, 12]),
    ("UNWIND [1, 2] AS i CALL { MATCH (n) WITH count(n) AS c CREATE ({v: c + 1}) }", [1, 2, 3, 4]),
    ("MATCH (n) CALL (n) { SET n.v = -n.v } IN TRANSACTIONS OF 1 ROW", [-2, -1]),
]


@pytest.mark.parametrize(("statement", "values"), LEFT, ids=range(len(LEFT)))
async def test_write_statements_leave_the_expected_graph(
    node: KotobaCluster, statement: str, values: list[Any]
) -> None:
    await node.execute_cypher(statement)
    assert await value_of(node, VALUES) == values


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("CREATE ({v: 3}), ({v: {a: 1}})", "InvalidPropertyType"),
        ("UNWIND [3, null] AS v MERGE ({v: v})", "MergeReadOwnWrites"),
        ("UNWIND [1, 2] AS i MERGE ({v: [1, null]})", "MergeReadOwnWrites"),
        ("MATCH (a:A), (b:B) MERGE (a)-[:S {v: [null]}]->(b)", "MergeReadOwnWrites"),
        ("MERGE (:A {v: 1 / 0})", "DivisionByZero"),
        ("MERGE (:Nobody {v: 1 / 0})", "DivisionByZero"),
        ("OPTIONAL MATCH (a:Nobody) CREATE (a)-[:T]->({v: 3})", "InvalidArgumentType"),
        ("MATCH (a:A) DELETE a", "DeleteConnectedNode"),
        ("MATCH (a:A) DETACH DELETE a SET a.v = a.v + 1", "DeletedEntityAccess"),
        ("MATCH (a:A) DETACH DELETE a SET a:B", "DeletedEntityAccess"),
        ("MATCH (a:A) DETACH DELETE a REMOVE a:A", "DeletedEntityAccess"),
        ("MATCH (a:A) DETACH DELETE a SET a.v = {k: 1}", "InvalidPropertyType"),
        ("MATCH (a:A) DETACH DELETE a RETURN labels(a)", "DeletedEntityAccess"),
        ("MATCH (a:A) DETACH DELETE a MERGE (a)-[:T]->()", "DeletedEntityAccess"),
        ("MATCH ()-[r]->() DELETE r RETURN properties(r)", "DeletedEntityAccess"),
        ("MATCH (a)-[r]->() DELETE r SET a = r", "DeletedEntityAccess"),
        ("MATCH (a:A) DELETE a.v", "InvalidArgumentType"),
    ],
)
async def test_a_failed_statement_writes_nothing(
    node: KotobaCluster, statement: str, reason: str
) -> None:
    with pytest.raises(CypherError) as caught:
        await node.execute_cypher(statement)
    assert caught.value.reason == reason
    assert await value_of(node, VALUES) == [1, 2]


AFTER_DELETION: list[tuple[str, Any, Any]] = [
    ("RETURN n:A|B", False, True),
    ("RETURN n:!A", True, True),
    ("RETURN n:$any(['A', 'B'])", False, True),
    ("RETURN EXISTS { (n) }", True, True),
    ("RETURN EXISTS { (n:A|B) WHERE n.v > 0 }", False, True),
    ("OPTIONAL MATCH (n:B {v: 2}), (m) RETURN m.v", None, 2),
    ("RETURN properties(n)", {}, {"v": 2}),
    ("RETURN keys(n)", [], ["v"]),
    ("RETURN n {.*}", {}, {"v": 2}),
    ("RETURN n.v IS NULL", True, False),
    ("WITH n {.*} AS map WHERE map.v IS NULL OR map.v = 2 RETURN map.v", None, 2),
    ("SET n.v = 3, n.w = 4 RETURN properties(n)", {}, {"v": 3, "w": 4}),
    ("SET n = {w: 4} RETURN properties(n)", {}, {"w": 4}),
    ("SET n += {w: 4} REMOVE n.v RETURN properties(n)", {}, {"w": 4}),
    ("CREATE (m) SET m += n RETURN properties(m)", {}, {"v": 2}),
    ("RETURN [r:T, type(r), r {.*}]", [False, "T", {}], [False, "T", {}]),
    ("SET r.v = 1 RETURN r.v IS NULL", True, True),
]
"""The end of a statement, and its result for a deleted node and for a remaining one."""


@pytest.mark.parametrize("copies", [1, 40], ids=["rows", "vectors"])
async def test_deleted_elements_among_the_rows_are_empty(node: KotobaCluster, copies: int) -> None:
    start = """MATCH (a:A)-[r]->(b) DETACH DELETE a
        WITH * UNWIND range(1, $copies) AS copy UNWIND [a, b] AS n WITH n, r"""
    for ending, *values in AFTER_DELETION:
        transaction = node.begin_cypher()
        result = await transaction.run(f"{start} {ending}", {"copies": copies})
        transaction.rollback()
        assert sorted(map(repr, result.rows)) == sorted(repr([it]) for it in values * copies), (
            ending
        )


@pytest.mark.parametrize("batches", ["", "IN TRANSACTIONS OF 1 ROW"])
async def test_a_row_may_set_a_node_that_an_earlier_one_deleted(
    node: KotobaCluster, batches: str
) -> None:
    statement = "MATCH (a:A) UNWIND [3, 4] AS v CALL (a, v) { SET a.v = v DETACH DELETE a }"
    await node.execute_cypher(f"{statement} {batches}")
    assert await value_of(node, VALUES) == [2]


async def test_merge_names_the_property_that_is_null(node: KotobaCluster) -> None:
    with pytest.raises(CypherError, match="MERGE cannot match `code`"):
        await node.execute_cypher("UNWIND [{Code: 1}] AS row MERGE ({v: 3, code: row.code})")


async def test_batches_committed_before_a_failure_persist(node: KotobaCluster) -> None:
    with pytest.raises(CypherError):
        await node.execute_cypher(
            "UNWIND [2, 3, 6, 0] AS x CALL (x) { CREATE ({v: 18 / x}) } IN TRANSACTIONS OF 2 ROWS"
        )
    assert await value_of(node, VALUES) == [1, 2, 6, 9]


async def test_rows_returned_by_batched_transactions_reach_later_clauses(
    node: KotobaCluster,
) -> None:
    statement = """MATCH (a:A) UNWIND [5, 6, 5] AS v
        CALL (a, v) { MERGE (c:C {v: v}) CREATE (a)-[:S]->(c) RETURN c } IN TRANSACTIONS OF 2 ROWS
        RETURN c.v, COUNT { (a)-->(c) }"""
    assert await rows_of(node, statement) == [[5, 2], [6, 1], [5, 2]]


async def test_awaiting_an_index_with_duplicates_fails(node: KotobaCluster) -> None:
    await node.execute_cypher("CREATE (:Twice {v: 1}), (:Twice {v: 1})")
    await node.declare_index("Twice", "v", unique=True)
    with pytest.raises(CypherError, match="is not ready: nodes have duplicate values"):
        await node.execute_cypher("CALL db.awaitIndexes()", timeout_ms=60_000)
    await node.drop_index("Twice", "v", unique=True)


async def test_an_index_and_a_constraint_are_created_and_dropped(node: KotobaCluster) -> None:
    await node.execute_cypher("CREATE INDEX FOR (n:X) ON (n.a)")
    await node.execute_cypher("CREATE CONSTRAINT one FOR (n:X) REQUIRE n.b IS UNIQUE")
    await node.execute_cypher("CREATE INDEX IF NOT EXISTS FOR (n:X) ON (n.a)")
    with pytest.raises(CypherError, match="IF NOT EXISTS"):
        await node.execute_cypher("CREATE INDEX FOR (n:X) ON (n.a)")
    await node.execute_cypher("CALL db.awaitIndexes(10)")
    assert await rows_of(node, "SHOW INDEXES YIELD name, state") == [
        ["index_X_a", "ONLINE"],
        ["one", "ONLINE"],
    ]
    assert await rows_of(node, "SHOW CONSTRAINTS YIELD name, properties") == [["one", ["b"]]]

    await node.execute_cypher("DROP CONSTRAINT one")
    await node.execute_cypher("DROP INDEX other IF EXISTS")
    with pytest.raises(CypherError, match="No such constraint"):
        await node.execute_cypher("DROP CONSTRAINT index_X_a")
    assert await rows_of(node, "SHOW CONSTRAINTS") == []


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("SET n.a = n.b, n.b = n.a", {"a": 2, "b": 1}),
        ("SET n['a'] = n.b, n['b'] = n.a", {"a": 2, "b": 1}),
        ("SET n.a = 12, n.old = n.a", {"a": 12, "b": 2, "old": 1}),
        ("SET n.a = null, n.b = n.a", {"b": 1}),
        ("SET n.a = n.a + 1, n.a = n.a + 10", {"a": 11, "b": 2}),
        ("WITH n, n AS m SET n.a = m.b, m.b = n.a", {"a": 2, "b": 1}),
        ("SET n += {a: n.b, b: n.a}", {"a": 2, "b": 1}),
        ("UNWIND [1, 2, 3] AS i SET n.a = n.b, n.b = n.a + n.b", {"a": 5, "b": 8}),
        ("MERGE (m:W) ON MATCH SET m.a = m.b, m.b = m.a", {"a": 2, "b": 1}),
        ("MERGE (m:X {a: 3}) ON CREATE SET m.a = 4, m.b = m.a SET n = m", {"a": 4, "b": 3}),
        ("CREATE ()-[r:T {a: 3, b: 4}]->() SET r.a = r.b, r.b = r.a SET n = r", {"a": 4, "b": 3}),
        # Every other item sees the items before it.
        ("SET n.a = n.b SET n.b = n.a", {"a": 2, "b": 2}),
        ("SET n += {a: 5}, n.b = n.a", {"a": 5, "b": 5}),
        ("SET n.a = 5, n = {b: n.a}", {"b": 5}),
        ("SET n.a = 5, n:L, n.b = [n.a, n:L]", {"a": 5, "b": [5, True]}),
        ("MATCH (m:W) SET n.a = n.a - 10, m.a = m.a + 10", {"a": 1, "b": 2}),
    ],
)
async def test_consecutive_assignments_to_one_variable_are_evaluated_before_any_is_written(
    node, clauses, expected
):
    await node.execute_cypher("CREATE (:W {a: 1, b: 2})")
    await node.execute_cypher(f"MATCH (n:W) {clauses}")
    assert await value_of(node, "MATCH (n:W) RETURN properties(n)") == expected
