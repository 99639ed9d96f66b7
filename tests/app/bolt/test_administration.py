"""Tests administration commands and the privileges of statements with the official driver."""

import json
import logging

import httpx
import pytest
import pytest_asyncio
from neo4j import AsyncGraphDatabase
from neo4j.exceptions import AuthError, ClientError, Forbidden

from tests.fuzz.runs import KEY, serving

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

PASSWORD = "hunter2hunter2"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with serving(keys=True) as served:
        yield served


@pytest.fixture
def connect(server):
    url = f"neo4j://{server[0].bolt_addresses()[0]}"
    return lambda name, password=PASSWORD: AsyncGraphDatabase.driver(url, auth=(name, password))


@pytest_asyncio.fixture(loop_scope="module")
async def admin(connect):
    async with connect("anybody", KEY) as driver:
        yield driver


async def rows(driver, statement, database=None):
    return [
        list(row) for row in (await driver.execute_query(statement, database_=database)).records
    ]


async def code_of(driver, statement, database=None):
    with pytest.raises(ClientError) as caught:
        await rows(driver, statement, database)
    return caught.value.code.removeprefix("Neo.ClientError.")


async def add_user(admin, name, *grants):
    await rows(admin, f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    await rows(admin, f"CREATE ROLE {name}")
    await rows(admin, f"GRANT ROLE {name} TO {name}")
    for grant in grants:
        await rows(admin, f"GRANT {grant} TO {name}")


@pytest.mark.parametrize("database", ["system", "neo4j", None])
async def test_a_command_works_in_any_session_and_is_counted(admin, database):
    summary = (await admin.execute_query("CREATE ROLE temporary", database_=database)).summary
    assert (summary.counters.system_updates, summary.counters.contains_updates) == (1, False)
    assert (summary.database, summary.query_type) == ("system", "s")
    assert await code_of(admin, "CREATE ROLE temporary", database) == "Statement.ArgumentError"
    async with admin.session(database=database) as session:
        assert (await (await session.run("DROP ROLE temporary")).consume()).counters.system_updates


async def test_system_has_listings_and_no_graph(admin):
    for statement in (
        "SHOW DATABASES",
        "SHOW PROCEDURES",
        "SHOW FUNCTIONS",
        "CALL dbms.components",
    ):
        assert await rows(admin, statement, "system") == await rows(
            admin, f"USE system {statement}"
        )
    for statement in ("RETURN 1", "CREATE ()", "CALL db.labels()", "SHOW INDEXES", "DROP INDEX a"):
        assert await code_of(admin, statement, "SYSTEM") == "Statement.SemanticError"
    assert await rows(admin, "USE neo4j RETURN 1", "system") == [[1]]


async def test_a_new_user_must_first_change_the_password(admin, connect):
    await rows(admin, f"CREATE USER fresh SET PASSWORD '{PASSWORD}'")
    change = "ALTER CURRENT USER SET PASSWORD FROM '{}' TO 'battery staple'"
    async with connect("fresh") as fresh:
        for statement in ("RETURN 1", "SHOW DATABASES"):
            assert await code_of(fresh, statement) == "Security.CredentialsExpired"
        assert await code_of(fresh, change.format("a wrong one")) == "Statement.ArgumentError"
        await rows(fresh, change.format(PASSWORD), "system")
        assert await rows(fresh, "RETURN 1") == [[1]]
    async with connect("fresh") as old, connect("fresh", "battery staple") as new:
        assert await rows(new, "SHOW CURRENT USER") == [["fresh", ["PUBLIC"], False, False, None]]
        with pytest.raises(AuthError):
            await old.verify_connectivity()


async def test_only_an_idle_connection_outlives_a_password_that_is_restored(admin, connect):
    await add_user(admin, "returns")
    change = "ALTER USER returns SET PASSWORD '{}' CHANGE NOT REQUIRED"
    async with connect("returns") as idle, connect("returns") as busy, busy.session() as session:
        await rows(idle, "RETURN 1")
        transaction = await session.begin_transaction()
        for password in ("battery staple", PASSWORD):
            await rows(admin, change.format(password))
        assert await rows(idle, "RETURN 1") == [[1]]
        with pytest.raises(AuthError):
            await transaction.run("RETURN 1")
        await rows(admin, change.format("battery staple"))
        with pytest.raises(AuthError, match="has a new password"):
            await rows(idle, "RETURN 1")


async def test_each_grant_allows_only_its_statements(admin, connect):
    statements = {
        "MATCH {*} ON GRAPH neo4j": "MATCH (n) RETURN count(n)",
        "WRITE ON HOME GRAPH": "CREATE (:Note)",
        "INDEX MANAGEMENT ON DATABASE *": "DROP INDEX none IF EXISTS",
        "CONSTRAINT ON DATABASE neo4j": "DROP CONSTRAINT none IF EXISTS",
        "ROLE admin": "SHOW USERS",
    }
    await add_user(admin, "grows", "ALL ON GRAPH other", "ALL ON DATABASE other")
    async with connect("grows") as user:
        for grant, statement in statements.items():
            assert await code_of(user, statement) == "Security.Forbidden"
            await rows(admin, f"GRANT {grant} TO grows")
            await rows(user, statement)


async def test_a_refused_schema_command_has_the_words_that_programs_match(admin, connect):
    await add_user(admin, "plain")
    async with connect("plain") as user:
        for kind in ("INDEX", "CONSTRAINT"):
            with pytest.raises(Forbidden, match="Schema operation not allowed for user 'plain'"):
                await rows(user, f"DROP {kind} none IF EXISTS")


async def test_a_transaction_cannot_commit_after_its_grant_was_revoked(admin, connect):
    await add_user(admin, "loses", "ALL ON GRAPH neo4j")
    async with connect("loses") as user, user.session() as session:
        transaction = await session.begin_transaction()
        await (await transaction.run("CREATE (:Late)")).consume()
        await rows(admin, "REVOKE WRITE ON GRAPH neo4j FROM loses")
        with pytest.raises(Forbidden):
            await transaction.commit()
    assert await rows(admin, "MATCH (n:Late) RETURN n") == []


async def test_commands_work_over_http_and_are_audited_without_passwords(server, caplog):
    async with httpx.AsyncClient(base_url=f"http://{server[1]}") as http:

        async def post(statement, auth=None, **headers):
            body = {"statement": statement, "parameters": {"p": PASSWORD}}
            headers |= {} if auth else {"authorization": f"Bearer {KEY}"}
            return await http.post("/v1/cypher", json=body, auth=auth, headers=headers)

        with caplog.at_level(logging.INFO):
            create = f"CREATE USER web SET PASSWORD '{PASSWORD}' SET HOME DATABASE elsewhere"
            lines = await post(create, accept="application/x-ndjson", **{"idempotency-key": "k"})
        assert json.loads(lines.text.splitlines()[-1])["statistics"]["system_updates"] == 1
        audited = [vars(record) for record in caplog.records if record.msg == "administration"]
        assert [line["statement"] for line in audited] == [create.replace(PASSWORD, "******")]
        assert PASSWORD not in repr(audited)

        refused = await post("RETURN 1", ("web", PASSWORD))
        assert (refused.status_code, refused.json()["code"]) == (403, "password_change_required")
        change = "ALTER CURRENT USER SET PASSWORD FROM $p TO 'battery staple'"
        assert (await post(change, ("web", PASSWORD))).status_code == 200
        web = "web", "battery staple"
        assert (await post("SHOW CURRENT USER YIELD home", web)).json()["rows"] == [["elsewhere"]]
        assert (await post("USE neo4j RETURN 1", web)).json()["code"] == "forbidden"
