"""Tests the counters of a statement: its operations over Bolt, and its net effect over HTTP."""

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import TransientError

from tests.fuzz.runs import serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

NAMES = {
    "+n": "nodes_created",
    "-n": "nodes_deleted",
    "+r": "relationships_created",
    "-r": "relationships_deleted",
    "p": "properties_set",
    "+l": "labels_added",
    "-l": "labels_removed",
}
EACH = "UNWIND [1, 2, 3] AS i MATCH (n:A)"
CASES = [
    ("MATCH (n:A) SET n.a = 1", {"p": 1}, {}),
    ("MATCH (n:A)-[r]->() SET r.a = 1", {"p": 1}, {}),
    ("MATCH (n:A) SET n += {a: 1, b: null}", {"p": 2}, {"p": 1}),
    ("MATCH (n:A) SET n = {a: 1, c: 3}", {"p": 3}, {"p": 2}),
    ("MATCH (n:A) SET n.c = null, n:A REMOVE n.d, n:B", {}, {}),
    ("MATCH (n:A) SET n.c = 3, n:B REMOVE n.c, n:B", {"p": 2, "+l": 1, "-l": 1}, {}),
    (f"{EACH} SET n.a = i, n.b = 2", {"p": 6}, {"p": 1}),
    (f"{EACH} SET n.a = n.a + 1", {"p": 3}, {"p": 1}),
    ("MERGE (:A {a: 2, a: 1})", {}, {}),
    ("UNWIND [1, 2] AS i MERGE (:B {a: i, a: 3})", *[{"+n": 1, "+l": 1, "p": 1}] * 2),
    ("MATCH (n:A) FOREACH (i IN [2, 1] | SET n.a = i)", {"p": 2}, {}),
    (
        "UNWIND [1, 2, 3] AS i MERGE (n:B {a: 1}) ON MATCH SET n.a = 1",
        {"+n": 1, "+l": 1, "p": 3},
        {"+n": 1, "+l": 1, "p": 1},
    ),
    (
        "CREATE (n:B {a: 1, b: null})-[:R {a: 1}]->(n) DETACH DELETE n",
        {"+n": 1, "-n": 1, "+r": 1, "-r": 1, "+l": 1, "p": 2},
        {},
    ),
    (f"{EACH} SET n.a = 2 DETACH DELETE n", {"p": 3, "-n": 1, "-r": 1}, {"-n": 1, "-r": 1}),
    (f"{EACH} CALL (n) {{ SET n.a = 1 }} IN TRANSACTIONS OF 2 ROWS", {"p": 3}, {}),
    ("MATCH (n:A) CALL apoc.create.setProperty(n, 'a', 1) YIELD node RETURN 1", {"p": 1}, {}),
    ("CALL apoc.periodic.iterate('MATCH (n:A) RETURN n', 'SET n.a = 1', {})", {"p": 1}, {}),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with (
        serving(keys=False) as (cluster, address),
        httpx.AsyncClient(base_url=f"http://{address}", timeout=60) as http,
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver,
    ):
        yield driver, http


async def reset(driver):
    await driver.execute_query("MATCH (n) DETACH DELETE n")
    await driver.execute_query("CREATE (n:A {a: 1, b: 2})-[:R {a: 1}]->(n)")


async def counted(runner, statement):
    counters = (await (await runner.run(statement)).consume()).counters
    found = {short: count for short, name in NAMES.items() if (count := getattr(counters, name))}
    assert counters.contains_updates == bool(found)
    return found


@pytest.mark.parametrize(("statement", "operations", "net"), CASES)
async def test_bolt_counts_operations_and_http_the_net_effect(server, statement, operations, net):
    driver, http = server
    await reset(driver)
    async with driver.session() as session:
        assert await counted(session, statement) == operations
    await reset(driver)
    statistics = (await http.post("/v1/cypher", json={"statement": statement})).json()["statistics"]
    assert {short: statistics[name] for short, name in NAMES.items() if statistics[name]} == net


async def test_each_statement_of_a_transaction_has_its_own_counters(server):
    driver, _ = server
    await reset(driver)
    async with driver.session() as session, await session.begin_transaction() as transaction:
        assert await counted(transaction, "CREATE (:B {a: 1})") == {"+n": 1, "+l": 1, "p": 1}
        assert await counted(transaction, "MATCH (n) SET n.a = 1") == {"p": 2}
        assert await counted(transaction, "MATCH (n) RETURN n") == {}
        assert await counted(transaction, "MATCH (n:B) DELETE n") == {"-n": 1}


async def test_an_equal_value_is_counted_but_not_written(server):
    driver, http = server
    await reset(driver)
    read = {"statement": "MATCH (n:A) RETURN n"}
    before = (await http.post("/v1/cypher", json=read)).json()["rows"]
    await driver.execute_query("MATCH (n:A) SET n.a = 1")
    assert (await http.post("/v1/cypher", json=read)).json()["rows"] == before


async def test_a_replay_with_other_counters_is_a_conflict(server):
    driver, _ = server
    await reset(driver)
    async with driver.session() as session:
        transaction = await session.begin_transaction()
        assert await counted(transaction, "MATCH (n:A) SET n.a = 1") == {"p": 1}
        await counted(transaction, "CREATE (:Tally {assigned: 1})")
        await driver.execute_query("CREATE (:A {a: 1})")
        with pytest.raises(TransientError):
            await transaction.commit()
