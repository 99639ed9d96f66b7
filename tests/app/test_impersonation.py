"""Tests of impersonation, with Neo4j's driver and over the Query API."""

import pytest
from neo4j.exceptions import Forbidden, Neo4jError

from kotoba_server.audit import AUDIT_LOG
from tests.app.bolt.wire import BEGIN, HELLO, LOGON, ROUTE
from tests.app.query_log.logged_server import PASSWORD, logged_server, new_user
from tests.app.test_database_isolation import ROOT_KEY

pytestmark = pytest.mark.slow

QUERY = "/db/neo4j/query/v2"
CURRENT_USER = "SHOW CURRENT USER YIELD user"
COUNT = "MATCH (n) RETURN count(n)"


@pytest.fixture
async def server(tmp_path):
    async with logged_server(tmp_path) as server:
        await server.administer(
            "CREATE ROLE proxy",
            "GRANT IMPERSONATE (ada, bob) ON DBMS TO proxy",
            "GRANT ROLE proxy TO service",
        )
        yield server


async def rows(driver, statement, user=None):
    async with driver.session(impersonated_user=user) as session:
        return await (await session.run(statement)).values()


async def test_a_transaction_has_only_the_privileges_of_the_impersonated_user(server):
    async with server.driver("service") as driver:
        await driver.execute_query("CREATE ()", impersonated_user_="ada")
        assert server.new_lines("authenticatedUser", "executingUser") == [("service", "ada")] * 2
        assert await rows(driver, COUNT, "bob") == [[1]]
        assert await rows(driver, CURRENT_USER, "bob") == [["bob"]]
        with pytest.raises(Forbidden):
            await rows(driver, COUNT)
        await server.administer("GRANT ROLE admin TO service")
        change = f"ALTER CURRENT USER SET PASSWORD FROM '{PASSWORD}' TO 'another-password'"
        for statement in ("CREATE ()", "SHOW USERS", "CREATE ROLE more", change):
            with pytest.raises(Forbidden):
                await rows(driver, statement, "bob")
            response = await server.post(
                "service", QUERY, statement=statement, impersonatedUser="bob"
            )
            assert response.status_code == 403
            assert server.new_lines("event", "executingUser")[-2:] == [("fail", "bob")] * 2
        assert await rows(driver, CURRENT_USER) == [["service"]]


async def test_an_administrator_is_under_the_read_policy_of_the_impersonated_user(server):
    await server.administer(
        "CREATE ({name: 'Eve', salary: 1})",
        "CREATE ROLE analyst",
        "DENY READ {salary} ON GRAPH * TO analyst",
        "GRANT ROLE analyst TO bob",
        "GRANT ROLE admin TO service",
    )
    read = "MATCH (n) RETURN n.name, n.salary"
    async with server.driver("service") as driver:
        assert await rows(driver, read) == [["Eve", 1]]
        assert await rows(driver, read, "bob") == [["Eve", None]]
    begun = await server.post("service", f"{QUERY}/tx", impersonatedUser="bob")
    path = f"{QUERY}/tx/{begun.json()['transaction']['id']}"
    response = await server.post("service", path, statement=read)
    assert response.json()["data"]["values"] == [["Eve", None]]


async def test_the_home_database_is_that_of_the_impersonated_user(server):
    await server.cluster.create_database("shop")
    await server.administer("ALTER USER ada SET HOME DATABASE shop")
    wire = await server.bolt.stranger()
    login = {"scheme": "basic", "principal": "service", "credentials": PASSWORD}
    await wire.ask((HELLO, {"user_agent": "a test"}), (LOGON, login))
    for options, home in (({"imp_user": "ada"}, "shop"), ({}, "neo4j")):
        wire.say((ROUTE, {}, [], options))
        assert (await wire.next())[1]["rt"]["db"] == home
    async with server.driver("service") as driver:
        await rows(driver, "CREATE ()", "ada")
    assert (await server.cluster.database("shop").execute_cypher(COUNT)).rows == [[1]]


async def test_the_older_http_api_refuses_to_impersonate(server):
    body = {"statements": [{"statement": "CREATE ()"}], "impersonatedUser": "bob"}
    response = await server.post("ada", "/db/neo4j/tx/commit", **body)
    assert "Query API" in response.json()["errors"][0]["message"]
    assert (await server.cluster.execute_cypher(COUNT)).rows == [[0]]


async def test_every_refusal_is_the_same(server):
    await server.administer(
        new_user("eve"), "GRANT ROLE admin TO ada", "ALTER USER bob SET STATUS SUSPENDED"
    )
    refusals = set()
    for caller, user in (
        *(("service", name) for name in ("ada", "bob", "eve", "x")),
        ("ada", "eve"),
    ):
        response = await server.post(caller, QUERY, statement="RETURN 1", impersonatedUser=user)
        refusals.add((response.status_code, response.text))
    assert [status for status, _ in refusals] == [403]
    await server.administer("GRANT IMPERSONATE (*) ON DBMS TO admin")
    assert (
        await server.post("ada", QUERY, statement="RETURN 1", impersonatedUser="eve")
    ).is_success
    key = await server.bolt.client(ROOT_KEY)
    assert await key.ask((BEGIN, {"imp_user": "eve"})) == ["ClientError.Security.Forbidden"]


async def test_an_http_transaction_keeps_its_users_on_every_route(server):
    begun = await server.post("service", f"{QUERY}/tx", impersonatedUser="ada")
    number = begun.json()["transaction"]["id"]
    path, body = f"{QUERY}/tx/{number}", {"statement": "CREATE ()"}
    await server.post("service", path, **body)
    await server.post("service", path, impersonatedUser="ada", **body)
    await server.post("service", f"/db/neo4j/tx/{number}", statements=[body])
    await server.post("service", "/v1/cypher", transaction=f"neo4j-transaction-{number}", **body)
    lines = server.new_lines("event", "authenticatedUser", "executingUser")
    assert lines == [("success", "service", "ada")] * 4

    show = f"SHOW TRANSACTION 'neo4j-transaction-{number}' YIELD username, authenticatedUser"
    for user in ("ada", "service", "bob"):
        shown = (await server.post(user, "/v1/cypher", statement=show)).json()["rows"]
        assert shown == ([] if user == "bob" else [["ada", "service"]])
    assert (await server.post("ada", path, **body)).status_code == 404
    assert (await server.post("service", path, impersonatedUser="bob")).status_code == 403


@pytest.mark.parametrize(
    "revocation",
    [
        "REVOKE IMPERSONATE (ada) ON DBMS FROM proxy",
        "ALTER USER service SET STATUS SUSPENDED",
        "REVOKE ROLE editor FROM ada",
        "GRANT ROLE admin TO ada",
        new_user("ada"),
    ],
)
async def test_a_revocation_terminates_idle_transactions(server, revocation):
    begun = await server.post(
        "service", f"{QUERY}/tx", statement="CREATE ()", impersonatedUser="ada"
    )
    async with (
        server.driver("service") as driver,
        driver.session(impersonated_user="ada") as session,
    ):
        transaction = await session.begin_transaction()
        await (await transaction.run("CREATE ()")).consume()
        await server.administer("CREATE ROLE unrelated")
        await (await transaction.run("CREATE ()")).consume()
        assert len((await server.cluster.running_transactions()).transactions) == 2
        await server.administer(revocation)
        assert (await server.cluster.running_transactions()).transactions == []
        with pytest.raises(Neo4jError):
            await transaction.commit()
    commit = f"{QUERY}/tx/{begun.json()['transaction']['id']}/commit"
    assert (await server.post("service", commit)).status_code in (401, 403)
    assert (await server.cluster.execute_cypher(COUNT)).rows == [[0]]


async def test_the_query_log_names_the_target_of_a_refused_impersonation(server):
    await server.post("bob", QUERY, statement=COUNT, impersonatedUser="ada")
    async with server.driver("bob") as driver:
        await rows(driver, COUNT)  # it has a routing table from now on
        with pytest.raises(Forbidden):
            await driver.execute_query(COUNT, database_="neo4j", impersonated_user_="nobody")
    assert [line.get("requestedUser") for line in server.new_lines()] == ["ada", None, "nobody"]


async def test_the_audit_log_names_both_users(server, caplog):
    await server.administer("GRANT ROLE architect TO ada")
    drop = "DROP INDEX missing IF EXISTS"
    caplog.clear()
    async with server.driver("service") as driver:
        for user in ("bob", None):
            with pytest.raises(Forbidden):
                await rows(driver, "CREATE ()", user)
    for user, statement in ("bob", "CREATE ()"), ("no\nbody", COUNT), ("ada", drop):
        await server.post("service", QUERY, statement=statement, impersonatedUser=user)
    lines = [vars(record) for record in caplog.records if record.name == AUDIT_LOG]
    fields = "outcome", "user", "impersonated_user", "names"
    assert [tuple(map(line.get, fields)) for line in lines] == [
        ("forbidden", "service", "bob", None),
        ("forbidden", "service", None, None),
        ("forbidden", "service", "bob", None),
        ("forbidden", "service", None, r"no\nbody"),
        ("200", "service", "ada", None),
    ]


async def test_a_refusal_says_that_the_target_must_change_the_password(server):
    await server.administer("ALTER USER ada SET PASSWORD CHANGE REQUIRED")
    for caller, learns_it in ("service", True), ("bob", False):
        refused = await server.post(caller, QUERY, statement=COUNT, impersonatedUser="ada")
        assert (refused.status_code, "'ada', who must" in refused.text) == (403, learns_it)
