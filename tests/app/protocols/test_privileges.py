"""Tests that grants and denials hold on every protocol and route."""

import logging

import pytest

from tests.app.protocols.sessions import PROTOCOLS, V1, Refused
from tests.app.query_log.logged_server import PASSWORD, new_user

pytestmark = pytest.mark.slow

over_http = pytest.mark.parametrize("protocol", [V1])

UNIQUE = "CREATE CONSTRAINT IF NOT EXISTS FOR (n:A) REQUIRE n.{} IS UNIQUE"
NEEDED = (
    ("CREATE INDEX ON DATABASE neo4j", "CREATE INDEX i FOR (n:A) ON (n.a)"),
    ("SHOW INDEX ON DATABASE *", "SHOW INDEXES"),
    ("DROP INDEX ON HOME DATABASE", "DROP INDEX i"),
    ("CREATE CONSTRAINT ON DATABASE *", UNIQUE.format("id")),
    ("SHOW CONSTRAINT ON DATABASE *", "SHOW CONSTRAINTS"),
    ("DROP CONSTRAINT ON DATABASE *", "DROP CONSTRAINT c IF EXISTS"),
    ("LOAD ON ALL DATA", "UNWIND [] AS url LOAD CSV FROM url AS row RETURN row"),
    ("CREATE USER ON DBMS", f"CREATE USER eve SET PASSWORD '{PASSWORD}'"),
    ("SET PASSWORD ON DBMS", "ALTER USER eve SET PASSWORD CHANGE NOT REQUIRED"),
    ("SET USER STATUS ON DBMS", "ALTER USER eve SET STATUS SUSPENDED"),
    ("SET USER HOME DATABASE ON DBMS", "ALTER USER eve REMOVE HOME DATABASE"),
    ("RENAME USER ON DBMS", "RENAME USER eve TO eva"),
    ("DROP USER ON DBMS", "DROP USER eva"),
    ("SHOW USER ON DBMS", "SHOW USERS"),
    ("CREATE ROLE ON DBMS", "CREATE ROLE a"),
    ("ASSIGN ROLE ON DBMS", "GRANT ROLE a TO bob"),
    ("REMOVE ROLE ON DBMS", "REVOKE ROLE a FROM bob"),
    ("ASSIGN PRIVILEGE ON DBMS", "DENY WRITE ON GRAPH * TO a"),
    ("REMOVE PRIVILEGE ON DBMS", "REVOKE WRITE ON GRAPH * FROM a"),
    ("SHOW PRIVILEGE ON DBMS", "SHOW PRIVILEGES AS COMMANDS"),
    ("RENAME ROLE ON DBMS", "RENAME ROLE a TO b"),
    ("DROP ROLE ON DBMS", "DROP ROLE b"),
    ("SHOW ROLE ON DBMS", "SHOW ROLES"),
    ("CREATE DATABASE ON DBMS", "CREATE DATABASE neo4j IF NOT EXISTS"),
    ("ALTER DATABASE ON DBMS", "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'"),
    ("DROP DATABASE ON DBMS", "DROP DATABASE absent IF EXISTS"),
)
ALL = "GRANT ALL ON DBMS", "GRANT ALL ON DATABASE *", "GRANT ALL ON GRAPH *"


async def give(server, *privileges):
    """Replace the privileges of the user ``service``."""
    assignments = (f"{privilege} TO own" for privilege in privileges)
    await server.administer("CREATE OR REPLACE ROLE own", *assignments, "GRANT ROLE own TO service")


async def assert_forbidden(session, *statements):
    for statement in statements:
        with pytest.raises(Refused) as caught:
            await session.run(statement)
        assert caught.value.code.lower().endswith("forbidden"), (statement, caught.value)


@pytest.mark.parametrize(
    "protocol",
    [pytest.param(kind, marks=() if kind is V1 else pytest.mark.full) for kind in PROTOCOLS],
)
async def test_each_action_suffices_and_its_denial_outweighs_all_grants(server, connect):
    session = await connect("service")
    await assert_forbidden(session, *(statement for _, statement in NEEDED))
    for privilege, statement in NEEDED:
        await give(server, *ALL, f"DENY {privilege}")
        await assert_forbidden(session, statement)
        await give(server, f"GRANT {privilege}")
        await session.run(statement)


@over_http
async def test_a_denial_holds_for_every_statement_that_does_the_same(server, connect):
    session = await connect("service")
    await server.administer("CREATE INDEX i FOR (n:A) ON (n.a)")
    for privilege, *statements in (
        ("ACCESS ON DATABASE neo4j", "RETURN 1", "USE neo4j MATCH (n) RETURN n"),
        (
            "WRITE ON GRAPH *",
            "CREATE ()",
            "CALL apoc.create.node([], {})",
            "CALL db.createLabel('A')",
        ),
        (
            "EXECUTE PROCEDURE db.lab* ON DBMS",
            "RETURN EXISTS { CALL db.labels() YIELD label RETURN label }",
            "CALL apoc.cypher.run('CALL db.labels()', {})",
            "RETURN apoc.cypher.runFirstColumnMany('CALL db.labels()', {})",
            "CALL apoc.periodic.iterate('RETURN 1', 'CALL db.labels() YIELD label RETURN 1', {})",
        ),
        (
            "EXECUTE FUNCTION apoc.* ON DBMS",
            "RETURN APOC.coll.toSet([1])",
            "RETURN apoc.agg.first(1)",
            "MATCH (n) RETURN apoc.node.degree(n)",
            "CALL apoc.when(true, 'RETURN apoc.coll.sum([1])', '')",
            "CREATE INDEX FOR (n:B) ON (n.a) OPTIONS {a: apoc.coll.sum([1])}",
        ),
        (
            "LOAD ON ALL DATA",
            "CALL apoc.load.json('a.json')",
            "CALL apoc.cypher.doIt('LOAD CSV FROM $url AS row RETURN row', {url: 'a.csv'})",
        ),
        (
            "SHOW INDEX ON DATABASE *",
            "CALL apoc.cypher.run('SHOW INDEXES', {})",
            "CALL apoc.schema.nodes()",
            "CALL apoc.schema.assert({}, {}, false)",
            "CALL apoc.export.cypher.schema(null, {stream: true})",
            "CALL db.schema.visualization()",
        ),
        ("DROP INDEX ON DATABASE *", "CALL apoc.schema.assert({}, {})"),
        ("DROP USER ON DBMS", new_user("bob")),
        ("DROP ROLE ON DBMS", "CREATE OR REPLACE ROLE own"),
        ("DROP DATABASE ON DBMS", "CREATE OR REPLACE DATABASE shop"),
        ("SHOW USER ON DBMS", "SHOW ROLES WITH USERS", "SHOW USER bob PRIVILEGES"),
    ):
        await give(server, *ALL, f"DENY {privilege}")
        await assert_forbidden(session, *statements)
    assert await session.run("CALL db.createLabel('A')") == []
    await give(server, *ALL, "DENY ALL ON DBMS")
    assert await session.run("RETURN toUpper('a'), date.truncate('day', date()) IS NULL") == [
        ["A", False]
    ]


async def test_a_denial_holds_on_the_route_that_does_the_same(server):
    for privilege, method, path, body in (
        ("CREATE INDEX ON DATABASE *", "POST", "/v1/indexes", {"label": "A", "property": "a"}),
        ("SHOW CONSTRAINT ON DATABASE *", "GET", "/v1/indexes", None),
        ("DROP INDEX ON DATABASE *", "DELETE", "/v1/indexes/A/a", None),
        ("WRITE ON GRAPH *", "DELETE", "/v1/nodes?label=A", None),
        ("DELETE ON GRAPH * NODES B", "DELETE", "/v1/nodes?label=A", None),
        ("CREATE DATABASE ON DBMS", "POST", "/v1/databases", {"name": "shop"}),
        ("ACCESS ON DATABASE shop", "GET", "/v1/databases/shop/status", None),
        ("ACCESS ON DATABASE shop", "GET", "/metrics", None),
        ("ACCESS ON DATABASE shop", "GET", "/v1/usage", None),
        ("DROP DATABASE ON DBMS", "DELETE", "/v1/databases/shop", None),
    ):
        for denials, statuses in (([f"DENY {privilege}"], [403]), ([], [200, 201])):
            await give(server, *ALL, *denials)
            response = await server.client.request(
                method, path, json=body, auth=("service", PASSWORD)
            )
            assert response.status_code in statuses, (privilege, response.text)


@over_http
async def test_a_delegate_is_audited_and_cannot_reach_an_administrator(server, connect, caplog):
    await server.administer("GRANT ROLE admin TO ada")
    await give(server, *ALL)
    session = await connect("service")
    with caplog.at_level(logging.INFO, "kotoba.audit"):
        await assert_forbidden(
            session,
            "GRANT ROLE reader, admin TO service",
            "REVOKE ROLE admin FROM ada",
            "ALTER USER ada SET PASSWORD 'another-password'",
            "ALTER USER ada SET STATUS SUSPENDED",
            "RENAME USER ada TO eve",
            "DROP USER ada",
            new_user("ada"),
            "GRANT IMPERSONATE ON DBMS TO admin",
            "CALL dbms.listConfig()",
        )
    assert "DROP USER ada" in repr([vars(record) for record in caplog.records])
    with pytest.raises(Refused, match="Cannot impersonate"):
        await (await connect("service", impersonated="ada")).begin()
    for path in ("/v1/keys", "/v1/backups", "/v1/archive"):
        assert (await server.client.get(path, auth=("service", PASSWORD))).status_code == 403
    await session.run("DENY ALL ON DBMS TO PUBLIC")
    await (await connect("ada")).run("DROP USER service")


@over_http
async def test_transaction_privileges_cover_their_users_and_databases(server, connect):
    ids = []
    for name in ("ada", "bob"):
        await (other := await connect(name)).begin()
        ids.append(other.transaction.rpartition("/")[2])
    session = await connect("service")
    for privileges, shown, terminated in (
        (["GRANT TRANSACTION ON DATABASE other"], [], []),
        (["GRANT SHOW TRANSACTION (ada) ON HOME DATABASE"], ["ada"], []),
        (
            ["GRANT TRANSACTION ON DATABASE *", "DENY TERMINATE TRANSACTION (ada) ON DATABASE *"],
            ["ada", "bob"],
            ["bob"],
        ),
    ):
        await give(server, *privileges)
        names = "YIELD username ORDER BY username RETURN collect(username)"
        assert await session.run(f"SHOW TRANSACTIONS {names}") == [[[*shown, "service"]]]
        assert await session.run(f"TERMINATE TRANSACTIONS {ids} {names}") == [[terminated]]


@over_http
async def test_a_denial_ends_a_transaction_that_has_called_the_procedure(server, connect):
    session = await connect("ada")
    await session.begin()
    await session.run("CALL apoc.cypher.doIt('CALL apoc.create.node([], {})', {})")
    await server.administer("DENY EXECUTE PROCEDURE apoc.create.* ON DBMS TO editor")
    with pytest.raises(Refused, match="revoked"):
        await session.commit()


@over_http
async def test_a_restricted_user_validates_no_hidden_value(server, connect):
    await server.administer("CREATE (:A {pay: 1, id: 1}), (:A {pay: 1, id: 2})")
    session, denial = await connect("service"), "DENY READ {pay} ON GRAPH * NODES B"
    await give(server, "GRANT CREATE CONSTRAINT ON DATABASE *", denial)
    await assert_forbidden(session, UNIQUE.format("pay"))
    await give(server, *ALL, denial, "DENY DELETE ON GRAPH *")
    await session.run(UNIQUE.format("id"))
    await session.run("CREATE INDEX i FOR (n:A) ON (n.pay)")
    await assert_forbidden(
        session,
        UNIQUE.format("pay"),
        "CALL apoc.schema.assert({}, {A: ['pay']}, false)",
        "CREATE FULLTEXT INDEX FOR (n:A) ON EACH [n.id, n.pay]",
        "CALL kotoba.expiry.set('i', duration('P1D'))",
    )
    await give(server, *ALL, denial, "GRANT CREATE INDEX ON DATABASE *")
    await session.run("CALL apoc.schema.assert({C: ['a']}, {}, false)")


@over_http
async def test_a_user_who_must_change_its_password_has_executable_routines(server, connect):
    await give(server, "GRANT SHOW USER ON DBMS")
    await server.administer(
        "ALTER USER bob SET PASSWORD CHANGE REQUIRED",
        "DENY EXECUTE FUNCTION apoc.coll.min ON DBMS TO PUBLIC",
    )
    session, names = await connect("service"), ["db.ping", "apoc.coll.min", "apoc.coll.max"]
    for kind, expected in (("PROCEDURES", "db.ping"), ("FUNCTIONS", "apoc.coll.max")):
        listing = f"SHOW {kind} EXECUTABLE BY bob YIELD name WHERE name IN {names}"
        assert await session.run(listing) == [[expected]]
