"""Tests of write privileges, from their commands to Neo4j's driver and the HTTP routes."""

import pytest
from neo4j.exceptions import ConstraintError, Forbidden, Neo4jError

from tests.app.query_log.logged_server import logged_server
from tests.app.test_impersonation import QUERY, rows

pytestmark = [pytest.mark.slow, pytest.mark.full]

HIDING = "DENY READ {salary} ON GRAPH * TO clerk"
RENAMING = "GRANT SET PROPERTY {name} ON GRAPH neo4j NODES Employee TO clerk"


@pytest.fixture
async def server(tmp_path):
    """``ada`` is an editor, and ``bob`` a reader."""
    async with logged_server(tmp_path) as server:
        await server.administer(
            "CREATE ROLE clerk",
            "GRANT ROLE clerk TO ada, bob",
            "CREATE ROLE proxy",
            "GRANT IMPERSONATE (bob) ON DBMS TO proxy",
            "GRANT ROLE admin, proxy TO service",
            "CREATE (:Employee {name: 'Eve', salary: 1})",
        )
        yield server


async def stored(server):
    return (await server.cluster.execute_cypher("MATCH (n) RETURN n.name, n.salary")).rows


@pytest.mark.parametrize(("user", "impersonated"), [("bob", None), ("service", "bob")])
async def test_a_user_changes_only_what_is_granted(server, user, impersonated):
    await server.administer(HIDING, RENAMING)
    await server.cluster.create_database("shop")
    async with server.driver(user) as driver:
        for clause in (
            "CALL apoc.create.setProperty(n, 'name', 'Al') YIELD node",
            "CALL apoc.do.when(true, 'SET n.name = 1 RETURN 1', '', {n: n}) YIELD value",
            "CALL (n) { SET n.name = 2 } IN TRANSACTIONS",
            "SET n = {name: 'Ada'}",
        ):
            assert await rows(driver, f"MATCH (n) {clause} RETURN n.salary", impersonated) == [
                [None]
            ]
        for statement in (
            "CREATE (:Employee)",
            "MATCH (n) REMOVE n.salary",
            "CALL apoc.cypher.doIt('MATCH (n) REMOVE n:Employee', {})",
            "USE shop MATCH (n) SET n.name = 1",
        ):
            with pytest.raises(Forbidden):
                await rows(driver, statement, impersonated)
    assert await stored(server) == [["Ada", 1]]


async def test_an_editor_with_a_denial_writes_beside_the_hidden_key(server):
    await server.administer(HIDING, "CREATE CONSTRAINT FOR (n:Employee) REQUIRE n.salary IS UNIQUE")
    async with server.driver("ada") as driver:
        with pytest.raises(Forbidden):
            await rows(driver, "MATCH (n) SET n.salary = n.salary + 1")
        await driver.execute_query("MATCH (n) SET n.name = 'Ada', n:Boss")
        with pytest.raises(ConstraintError, match="Node already exists with label `Employee`"):
            await rows(driver, "CREATE (:Employee {salary: 1})")
        cloning = "MATCH (n) CALL apoc.refactor.cloneNodes([n]) YIELD output RETURN 1"
        for statement in (cloning, f"CALL apoc.cypher.doIt('{cloning}', {{}})"):
            with pytest.raises(Forbidden):
                await rows(driver, statement)
    assert await stored(server) == [["Ada", 1]]


async def test_a_write_denial_closes_the_routes_that_would_not_apply_it(server):
    memo = {"op": "create_node", "labels": ["Memo"]}
    assert (await server.post("ada", "/v1/operations", **memo)).is_success
    await server.administer("DENY CREATE ON GRAPH * NODES Memo TO clerk")
    assert (await server.post("ada", "/v1/operations", **memo)).status_code == 403
    assert (await server.post("ada", QUERY, statement="CREATE (:Memo)")).status_code == 403
    assert (await server.post("ada", QUERY, statement="CREATE (:Note)")).is_success


@pytest.mark.parametrize("has_read", [False, True])
@pytest.mark.parametrize(
    ("user", "command"), [("ada", "DENY DELETE ON GRAPH * TO clerk"), ("bob", RENAMING)]
)
async def test_a_transaction_does_not_outlive_its_write_policy(server, user, command, has_read):
    """Both users begin without a policy, and so with a write buffer that checks nothing."""
    path = f"{QUERY}/tx/{(await server.post(user, f'{QUERY}/tx')).json()['transaction']['id']}"
    async with server.driver(user) as driver, driver.session() as session:
        transaction = await session.begin_transaction()
        if has_read:
            await (await transaction.run("MATCH (n) RETURN n")).consume()
        await server.administer(command)
        with pytest.raises(Neo4jError, match="privileges"):
            await (await transaction.run("MATCH (n) DELETE n")).consume()
    assert not (
        await server.post(user, f"{path}/commit", statement="MATCH (n) DELETE n")
    ).is_success
    assert await stored(server) == [["Eve", 1]]
