"""Tests the GQL statuses of results and errors. ``tests/oracle`` checks the table with Neo4j."""

import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import Neo4jError

from tests.fuzz.runs import serving
from tests.oracle.database import statuses_of

pytestmark = pytest.mark.asyncio(loop_scope="module")

SETUP = [
    "CREATE CONSTRAINT one FOR (k:Key) REQUIRE k.n IS UNIQUE",
    "CREATE CONSTRAINT link FOR ()-[r:R]-() REQUIRE r.n IS UNIQUE",
    "CREATE INDEX two FOR (k:Key) ON (k.m)",
    "CREATE (:Key {n: 1})-[:R {n: 1}]->(), (:Repeated {n: 1}), (:Repeated {n: 1})",
]
STATUSES = {
    "RETRUN 1": "42001",
    "RETURN x": "42001 42N62",
    "RETURN nope(1)": "42001 42N48",
    "RETURN size(1, 2)": "42001 42I13",
    "RETURN 1 AS a, 2 AS a": "42001 42N38",
    "MATCH (n) CREATE (n:A)": "42001 42N59",
    "MATCH (n)-[n]->() RETURN n": "22G03",
    "MATCH (n) WHERE count(n) > 1 RETURN n": "42001 42I24",
    "RETURN count(count(*))": "42001 42I24",
    "MATCH (n) RETURN n.a + count(*)": "42001 42I18",
    "WITH 1 + 1 RETURN 1": "42001 42N21",
    "RETURN 1 AS a UNION RETURN 1 AS b": "42001 42N39",
    "RETURN $missing": "42001 42N81",
    "CALL no.such()": "42001 42N08",
    "USE nowhere RETURN 1": "42001 42N00",
    "CALL db.index.fulltext.queryNodes('none', 'a')": "52N37",
    "CALL db.awaitIndex('none')": "22N69",
    "RETURN 1 / 0": "22012",
    "UNWIND [1] AS z RETURN 9223372036854775807 + z": "22003",
    "UNWIND [1, 'a'] AS z RETURN z * 2": "22G03",
    "UNWIND [1, 'a'] AS z RETURN toUpper(z)": "22N38",
    "RETURN range(1, 2, 0)": "22N38",
    "RETURN round(1.5, -1)": "22N38",
    "RETURN vector.similarity.cosine([1], [1, 2])": "22N38",
    "UNWIND [2.0] AS p RETURN percentileCont(1, p)": "22003",
    "RETURN date('soon')": "22007",
    "RETURN duration('long')": "22007",
    "RETURN date({year: 2021, week: 53})": "22007",
    "RETURN localtime({hour: 1, second: 1})": "22007",
    "CREATE ({a: {b: 1}})": "22G03",
    "MERGE (:A {a: null})": "22G03 22N31",
    "CREATE (:Key {n: 1})": "22N79",
    "UNWIND [5, 5] AS n CREATE (:Key {n: n})": "22N79",
    "CREATE ()-[:R {n: 1}]->()": "22N79",
    "UNWIND [5, 5] AS n CREATE ()-[:R {n: n}]->()": "22N79",
    "MATCH (k:Key) DELETE k": "G1001",
    "MATCH (k:Repeated) DELETE k RETURN k.n": "25N13",
    "CREATE CONSTRAINT one FOR (k:Key) REQUIRE k.n IS UNIQUE": "22N65",
    "CREATE CONSTRAINT other FOR (k:Key) REQUIRE k.n IS UNIQUE": "22N65",
    "CREATE CONSTRAINT one FOR (k:Key) REQUIRE k.z IS UNIQUE": "22N67",
    "CREATE CONSTRAINT repeated FOR (k:Repeated) REQUIRE k.n IS UNIQUE": "50N11 22N79",
    "CREATE INDEX two FOR (k:Key) ON (k.m)": "22N70",
    "CREATE INDEX other FOR (k:Key) ON (k.m)": "22N70",
    "CREATE INDEX two FOR (k:Key) ON (k.z)": "22N71",
    "DROP INDEX none": "50N10",
    "DROP CONSTRAINT none": "50N12",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def session():
    async with (
        serving(keys=False) as (cluster, _),
        AsyncGraphDatabase.driver(f"bolt://{cluster.bolt_addresses()[0]}") as driver,
        driver.session() as opened,
    ):
        for statement in SETUP:
            await driver.execute_query(statement)
        yield opened


@pytest.mark.parametrize("statement", STATUSES)
async def test_an_error_has_its_specific_statuses_and_then_its_class(session, statement):
    with pytest.raises(Neo4jError) as raised:
        await (await session.run(statement)).data()
    *specific, general = statuses_of(raised.value)
    assert " ".join(specific) == STATUSES[statement]
    assert general in ("22000", "42000")


async def test_a_refused_mixture_of_statements_has_its_status(session):
    transaction = await session.begin_transaction()
    await transaction.run("DROP INDEX none IF EXISTS")
    with pytest.raises(Neo4jError) as raised:
        await transaction.run("CREATE ()")
    await transaction.close()
    assert raised.value.gql_status == "25N01"


async def test_duplicates_are_also_the_cause_in_a_transaction(session):
    transaction = await session.begin_transaction()
    with pytest.raises(Neo4jError) as raised:
        await transaction.run("CREATE CONSTRAINT FOR (k:Repeated) REQUIRE k.n IS UNIQUE")
    await transaction.close()
    assert statuses_of(raised.value) == ["50N11", "22N79", "42000"]


async def test_a_result_in_several_parts_has_data(session):
    result = await session.run("UNWIND range(1, 5000) AS n RETURN n, $text", text="a" * 500)
    assert len(await result.values()) == 5000
    assert (await result.consume()).metadata["statuses"][0]["gql_status"] == "00000"
