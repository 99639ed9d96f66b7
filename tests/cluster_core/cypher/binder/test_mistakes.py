"""Tests of the notifications about mistakes. tests/oracle asks Neo4j about the same statements."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.cypher.binder.review import MISTAKES_MAX
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

PARAMETERS = {"given": 1, "two": ["A", "B"], "same": ["A", "A"]}
MARK = "§"
MARKED = {
    "ParameterNotProvided": [
        "EXPLAIN RETURN $given, §$b, $a",
        "EXPLAIN MATCH (n {x: 5}) WHERE false AND n.x = §$x RETURN 1",
        "EXPLAIN §CALL db.awaitIndex",
        "EXPLAIN CREATE INDEX §$name FOR (n:A) ON n.x",
        "EXPLAIN CREATE INDEX x FOR (n:A) ON n.x OPTIONS §$options",
        "EXPLAIN DROP INDEX §$name",
        "EXPLAIN CREATE USER §$name SET PASSWORD $password",
        "EXPLAIN SHOW TRANSACTIONS §$id",
    ],
    "UnsatisfiableRelationshipTypeExpression": [
        "MATCH ()-[r:A§&B]->() RETURN r",
        "MATCH ({x: 1})\n  -[r IS A§&!A]->() RETURN r",
        "MATCH ({x: 1000})\n  -[r IS A§&!A]->() RETURN r",
        "MATCH ()-[r:§!%]->() RETURN r",
        "MATCH ()-[r:§!(A|!A)]->() RETURN r",
        "MATCH ()-[r:(A|B)&!A§&!B]->() RETURN r",
        "MATCH ()-[r:(A&B)§|(B&!B)]->() RETURN r",
        "MATCH (a) (()-[r:(A§&B)]->())+ (b) RETURN r",
        "MATCH (a) RETURN [(a)-[:A§&B]->(b) | b], COUNT { (a)-[:B§&A]->() }",
        "MATCH ()§-[r:$(['A', 'B'])]->() RETURN r",
        "MATCH ()§-[r:$($two)]->() RETURN r",
    ],
    "RuntimeUnsupportedWarning": [
        "CYPHER planner=cost §runtime=parallel RETURN 1",
        "CYPHER §runtime=pipelined MATCH (n {x: 1}) RETURN n",
    ],
    "SubqueryVariableShadowing": [
        "MATCH (n) CALL () { MATCH (§n) WITH 1 AS y RETURN y } RETURN y",
        "WITH 1 AS n CALL { WITH 2 AS §`n` RETURN n AS x } RETURN x",
        "WITH 1 AS n, 2 AS m CALL (m) { RETURN [§n IN [m] | n] AS x } RETURN x",
        "MATCH (n) CALL { MATCH (§n) RETURN 1 AS x UNION WITH n RETURN 2 AS x } RETURN x",
        "MATCH (n) CALL { CALL { UNWIND [1] AS §n RETURN 1 AS y } RETURN y } RETURN y",
    ],
    "RepeatedRelationshipReference": ["EXPLAIN MATCH (a)-[r]->(b)-[§r]->(c) RETURN a"],
    "RedundantOptionalSubquery": ["EXPLAIN MATCH (n) §OPTIONAL CALL (n) { SET n.x = 1 } RETURN 1"],
    "RedundantOptionalProcedure": ["§OPTIONAL CALL db.awaitIndexes()"],
    "": [
        "EXPLAIN MATCH (n {x: 5}) RETURN $given",
        "EXPLAIN CALL db.awaitIndexes",
        "MATCH ()-[:!A&!B]->()-[:%&!A]->()-[:A&A]->()-[:(A&B)|A]->(:A&!A) RETURN 1",
        "MATCH ()-[:A&$('A')]->()-[:$($same)]->()-[:$any($two)]->() RETURN 1",
        "CYPHER runtime=slotted RETURN 1",
        "MATCH (n) CALL (n) { MATCH (n) RETURN 1 AS x } RETURN x",
        "MATCH (n) CALL (*) { MATCH (n) RETURN 1 AS x } RETURN x",
        "MATCH (n) CALL { WITH * MATCH (n) RETURN 1 AS x } RETURN x",
        "MATCH (n) CALL { WITH n WITH 1 AS y MATCH (n) RETURN 1 AS x } RETURN x",
        "MATCH (n) OPTIONAL CALL (n) { RETURN 1 AS x } RETURN x",
    ],
}
"""Statements by the code of their notifications, with a mark at the position of each."""
CASES = [(code, marked) for code, statements in MARKED.items() for marked in statements]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def notifications_of():
    async with single_node(ClusterConfig(partition_count=1)) as node:

        async def run(statement):
            client = ClientInfo(wants_notifications=True)
            result = await node.execute_cypher(statement, PARAMETERS, client=client)
            return [it for it in result.notifications if it.category != "UNRECOGNIZED"]

        yield run


@pytest.mark.parametrize(("code", "marked"), CASES)
async def test_a_mistake_is_reported_at_its_position(notifications_of, code, marked):
    statement = marked.replace(MARK, "")
    for found in reversed(await notifications_of(statement)):
        assert found.code == f"Neo.ClientNotification.Statement.{code}"
        statement = statement[: found.position.offset] + MARK + statement[found.position.offset :]
    assert statement == marked


async def test_one_warning_names_all_missing_parameters(notifications_of):
    (found,) = await notifications_of("EXPLAIN RETURN [$b, $given, $`{a}`, $b]")
    assert found.description.endswith("Missing parameters: b, {a}")


async def test_the_number_of_reported_mistakes_is_bounded(notifications_of):
    tests = ", ".join(["EXISTS { ()-[:A&B]->() }"] * (MISTAKES_MAX + 1))
    assert len(await notifications_of(f"EXPLAIN RETURN [{tests}]")) == MISTAKES_MAX
