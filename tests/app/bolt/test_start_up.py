"""Replays what Neo4j Browser and NeoDash ask after they connect, and checks the answers."""

import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import Forbidden

from cluster_core.common.release import VERSION
from cluster_core.errors import KotobaError
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.asyncio(loop_scope="module")

READER = ("ada", "battery-staple")
BACKGROUND = {"app": "neo4j-browser_v5.26.0", "type": "system"}
"""The transaction metadata of Browser's own statements."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with serving(keys=True) as (running, _):
        for statement in (
            "CREATE (:Ship {name: 'Argo'})-[:BOUND_FOR]->(:Port)",
            "CREATE USER ada SET PASSWORD 'battery-staple' CHANGE NOT REQUIRED",
            "GRANT ROLE reader TO ada",
        ):
            await running.execute_cypher(statement, timeout_ms=60_000)
        yield running


def connect(cluster, auth):
    return AsyncGraphDatabase.driver(f"neo4j://{cluster.bolt_addresses()[0]}", auth=auth)


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=[("neo4j", KEY), READER], ids=["admin", "reader"]
)
async def driver(cluster, request):
    async with connect(cluster, request.param) as opened:
        yield opened


async def read(driver, database, statement, /, **parameters):
    async with (
        driver.session(database=database, default_access_mode="READ") as session,
        await session.begin_transaction(metadata=BACKGROUND) as transaction,
    ):
        return await (await transaction.run(statement, parameters)).data()


async def test_browser_learns_about_the_server_from_the_system_database(driver):
    assert await read(driver, "system", "CALL dbms.components() YIELD name, versions, edition") == [
        {"name": "Neo4j Kernel", "versions": ["5.26.0"], "edition": "enterprise"}
    ]
    databases = await read(driver, "system", "SHOW DATABASES")
    assert [(row["name"], row["type"], row["currentStatus"], row["home"]) for row in databases] == [
        ("neo4j", "standard", "online", True),
        ("system", "system", "online", False),
    ]
    (user,) = await read(driver, "system", "CALL dbms.showCurrentUser()")
    assert user["username"]
    assert {"admin", "reader"}.intersection(user["roles"])
    settings = await read(driver, "system", "CALL dbms.clientConfig()")
    assert {row["name"]: row["value"] for row in settings} == {
        "client.allow_telemetry": "false",
        "dbms.security.auth_enabled": "true",
    }


@pytest.mark.parametrize(("subject", "name"), [("PROCEDURES", "db.labels"), ("FUNCTIONS", "abs")])
async def test_browser_lists_names_for_completion(driver, subject, name):
    rows = await read(driver, "system", f"SHOW {subject} yield name, description, signature")
    assert next(row for row in rows if row["name"] == name)["signature"].startswith(f"{name}(")


async def test_browser_fills_its_sidebar(driver):
    names = " UNION ALL ".join(
        f"CALL db.{column}s() YIELD {column} "
        f"RETURN {{name: '{column}s', data: COLLECT({column})[..1000]}} AS result"
        for column in ("label", "relationshipType", "propertyKey")
    )
    counts = " UNION ALL ".join(
        f"MATCH {pattern} RETURN {{name: '{name}', data: count(*)}} AS result"
        for name, pattern in (("nodes", "()"), ("relationships", "()-[]->()"))
    )
    rows = await read(driver, "neo4j", names) + await read(driver, "neo4j", counts)
    expected = [["Port", "Ship"], ["BOUND_FOR"], ["name"], 2, 1]
    assert [row["result"]["data"] for row in rows] == expected


async def test_neodash_lists_databases_and_dashboards_and_runs_a_report(driver):
    online = 'yield name, currentStatus WHERE currentStatus = "online" RETURN DISTINCT name'
    databases = await read(driver, "system", f"SHOW DATABASES {online}")
    assert databases == [{"name": "neo4j"}, {"name": "system"}]
    dashboards = (
        "MATCH (n:_Neodash_Dashboard) RETURN n.uuid AS uuid, n.title AS title, "
        "toString(n.date) AS date ORDER BY toLower(n.title) ASC"
    )
    assert await read(driver, "neo4j", dashboards) == []
    report = "CALL { MATCH (s:Ship) RETURN s.name AS name } RETURN * LIMIT 1001"
    assert await read(driver, "neo4j", report) == [{"name": "Argo"}]


async def test_a_procedure_has_our_own_version(driver):
    assert await read(driver, "system", "CALL kotoba.version()") == [{"version": VERSION}]


async def test_only_an_admin_lists_the_settings(cluster):
    async with connect(cluster, READER) as driver:
        with pytest.raises(Forbidden):
            await read(driver, "system", "CALL dbms.listConfig()")


@pytest.mark.parametrize("namespace", ["dbms", "dbms.cluster"])
async def test_the_routing_procedure_lists_the_servers(cluster, driver, namespace):
    call = f"CALL {namespace}.routing.getRoutingTable({{}}, $database)"
    (table,) = await read(driver, "system", call, database="neo4j")
    assert {entry["role"]: entry["addresses"] for entry in table["servers"]} == dict.fromkeys(
        ("ROUTE", "READ", "WRITE"), cluster.bolt_addresses()
    )
    with pytest.raises(KotobaError, match="only over Bolt"):
        await cluster.execute_cypher(call, {"database": None})
