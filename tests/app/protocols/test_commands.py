"""Tests that schema and administration commands belong to their transaction in every protocol."""

import asyncio
import logging

import pytest

from tests.app.protocols.sessions import PROTOCOLS, V1, Bolt, Refused
from tests.app.query_log.logged_server import PASSWORD, new_user
from tests.waiting import eventually

pytestmark = pytest.mark.slow

CONSTRAINT = "CREATE CONSTRAINT one FOR (p:Person) REQUIRE p.id IS UNIQUE"


@pytest.fixture(autouse=True)
async def _root(server):
    await server.administer(new_user("root"), "GRANT ROLE admin TO root")


@pytest.mark.parametrize("protocol", PROTOCOLS)
async def test_a_rollback_undoes_commands_and_a_commit_keeps_them(server, connect):
    await server.administer("CREATE DATABASE shop", CONSTRAINT)
    for database, commands, listing in (
        ("system", ["DROP DATABASE shop", "DROP USER bob"], "SHOW DATABASES YIELD name"),
        ("neo4j", ["GRANT ROLE admin TO ada"], "SHOW USERS YIELD user, roles"),
        (
            "neo4j",
            ["DROP CONSTRAINT one", "CREATE INDEX FOR (n:A) ON n.x"],
            "SHOW INDEXES YIELD name",
        ),
    ):
        before = (await server.cluster.execute_cypher(listing)).rows
        for commits in (False, True):
            session = await connect("root", database=database)
            await session.begin()
            for command in commands:
                await session.run(command)
            inside = await session.run(listing)
            await (session.commit() if commits else session.rollback())
            after = (await server.cluster.execute_cypher(listing)).rows
            assert inside != before
            assert after == (inside if commits else before)


@pytest.mark.parametrize("protocol", PROTOCOLS)
async def test_a_mixture_and_a_conflict_have_their_codes(protocol, server, connect):
    with pytest.raises(Refused, match="Write query after executing Schema") as refused:
        await (await connect("root")).transact(CONSTRAINT, "CREATE ()")
    assert protocol is V1 or refused.value.code.endswith("ForbiddenDueToTransactionType")
    session = await connect("root")
    await session.begin()
    await session.run(CONSTRAINT)
    await server.administer(CONSTRAINT)
    with pytest.raises(Refused, match="a concurrent command") as refused:
        await session.commit()
    assert refused.value.code.endswith("conflict" if protocol is V1 else "Outdated")


@pytest.mark.parametrize("protocol", [Bolt])
async def test_a_transaction_with_commands_does_not_move_to_another_database(server, connect):
    await server.administer("CREATE DATABASE shop")
    with pytest.raises(Refused):
        await (await connect("root")).transact("CREATE ROLE lost", "USE shop RETURN 1")


async def test_a_lost_connection_undoes_commands(server):
    async with server.driver("root") as driver, driver.session() as session:
        transaction = await session.begin_transaction()
        await (await transaction.run("DROP USER bob")).consume()
        session.cancel()
    running = server.cluster.node.activity.local.running
    await asyncio.to_thread(eventually, lambda: not running, 60)
    assert (await server.cluster.execute_cypher("SHOW USERS WHERE user = 'bob'")).rows


async def test_a_session_outlasts_the_change_of_its_password_and_the_rollback_of_that(server):
    change = f"ALTER CURRENT USER SET PASSWORD FROM '{PASSWORD}' TO 'other-password'"
    await server.administer("ALTER USER ada SET PASSWORD CHANGE REQUIRED")
    async with server.driver("ada", max_connection_pool_size=1) as driver:
        async with driver.session(database="system") as session:
            transaction = await session.begin_transaction()
            await (await transaction.run(change)).consume()
            await transaction.rollback()
        summary = (await driver.execute_query(change, database_="system")).summary
        assert summary.counters.system_updates == 1
        assert (await driver.execute_query("RETURN 1", database_="neo4j")).records


@pytest.mark.parametrize("protocol", [Bolt, V1])
async def test_the_audit_log_tells_which_commands_were_committed(connect, caplog):
    with caplog.at_level(logging.INFO, "kotoba.audit"):
        await (await connect("root")).transact("DROP USER bob")
    lines = [vars(record) for record in caplog.records if record.name == "kotoba.audit"]
    assert [line["statement"] for line in lines] == ["DROP USER bob", "COMMIT"]
    assert lines[0]["transaction"] == lines[1]["transaction"]
