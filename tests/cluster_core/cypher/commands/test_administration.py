"""Tests the commands on users, roles and privileges, and the privileges of statements."""

import logging
from dataclasses import replace

import pytest

from cluster_core.common.config import ClusterConfig, KeyConfig, LimitConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.cypher import engine
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.masking import masked
from cluster_core.cypher.parser.parser import parse
from cluster_core.errors import Forbidden
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

SECRET = "hunter2hunter2"
CONFIG = ClusterConfig(partition_count=1, keys=KeyConfig(password_cost=4))


@pytest.fixture
async def node():
    async with single_node(CONFIG) as node:
        await node.execute_cypher(f"CREATE USER root SET PASSWORD '{SECRET}' CHANGE NOT REQUIRED")
        yield node


async def updates(node, statement, **parameters):
    return (await node.execute_cypher(statement, parameters)).system_updates


async def user_with(node, *grants):
    """Return the client of the new user ``ada``, whose one role has ``grants``."""
    for statement in (
        f"CREATE OR REPLACE USER ada SET PASSWORD '{SECRET}' CHANGE NOT REQUIRED",
        "CREATE OR REPLACE ROLE own",
        "GRANT ROLE own TO ada",
        *(f"GRANT {grant} TO own" for grant in grants),
    ):
        await node.execute_cypher(statement)
    principal = node.node.credentials.principals().of_user("ada")
    return ClientInfo("ada", principal.id, is_admin=False, principal=principal)


async def test_a_user_is_created_altered_renamed_and_dropped(node):
    create = "CREATE USER $name IF NOT EXISTS SET PLAINTEXT PASSWORD $p SET HOME DATABASE My.Shop"
    assert [await updates(node, create, name="ada", p=SECRET) for _ in range(2)] == [1, 0]
    listed = await node.execute_cypher("SHOW USERS WHERE user = 'ada'")
    assert listed.columns == ["user", "roles", "passwordChangeRequired", "suspended", "home"]
    assert listed.rows == [["ada", ["PUBLIC"], True, False, "my.shop"]]

    alter = "REMOVE HOME DATABASE SET STATUS SUSPENDED SET PASSWORD CHANGE NOT REQUIRED"
    assert await updates(node, f"ALTER USER ada {alter}") == 1
    assert await updates(node, "RENAME USER ada TO bob") == 1
    assert await rows_of(node, "SHOW USERS YIELD * ORDER BY user LIMIT 1") == [
        ["bob", ["PUBLIC"], False, True, None]
    ]
    for missing in ("ALTER USER ada IF EXISTS SET STATUS ACTIVE", "RENAME USER ada IF EXISTS TO b"):
        assert await updates(node, missing) == 0
    assert [await updates(node, "DROP USER bob IF EXISTS") for _ in range(2)] == [1, 0]


async def test_a_name_must_be_ascii(node):
    for command in (f"CREATE USER jörg SET PASSWORD '{SECRET}'", "CREATE ROLE büro"):
        with pytest.raises(CypherError, match="ASCII letters"):
            await node.execute_cypher(command)


async def test_roles_are_copied_renamed_and_listed_with_their_members(node):
    await user_with(node, "WRITE ON HOME GRAPH")
    await node.execute_cypher("CREATE ROLE copy AS COPY OF own")
    await node.execute_cypher("RENAME ROLE own TO mine")
    assert await rows_of(node, "SHOW POPULATED ROLES") == [["PUBLIC"], ["admin"], ["mine"]]
    members = "SHOW ALL ROLES WITH USERS WHERE role IN ['copy', 'mine', 'PUBLIC']"
    assert await rows_of(node, members) == [
        *(["PUBLIC", "ada"], ["PUBLIC", "root"]),
        *(["copy", None], ["mine", "ada"]),
    ]
    assert await rows_of(node, "SHOW ROLE copy PRIVILEGES") == [
        ["GRANTED", "write", "graph", "HOME", segment, "copy", False]
        for segment in ("NODE(*)", "RELATIONSHIP(*)")
    ]
    assert await updates(node, "REVOKE ROLES mine, copy FROM ada") == 1
    assert await updates(node, "DROP ROLE copy") == 1
    assert await rows_of(node, "SHOW USER ada PRIVILEGES AS COMMANDS") == [
        ["GRANT ACCESS ON HOME DATABASE TO $role"]
    ]


async def test_listed_commands_revoke_and_grant_the_same_privileges(node):
    grants = "ALL ON DATABASES a, `b-c`", "MATCH {*} ON GRAPH * ELEMENTS *", "ALL ON HOME GRAPH"
    await user_with(node, *grants)
    granting = await rows_of(node, "SHOW ROLE own PRIVILEGES AS COMMANDS")
    assert len(granting) == 9
    for (command,) in await rows_of(node, "SHOW ROLE $r PRIVILEGES AS REVOKE COMMANDS", r=["own"]):
        assert await updates(node, command) == 1
    assert await rows_of(node, "SHOW ROLE own PRIVILEGES") == []
    for (command,) in granting:
        assert await updates(node, command) == 1
    assert await rows_of(node, "SHOW PRIVILEGES AS COMMANDS WHERE command =~ '.*`own`'") == granting


async def test_a_failed_command_changes_nothing_and_says_why(node):
    before = await rows_of(node, "SHOW PRIVILEGES"), await rows_of(node, "SHOW USERS")
    for statement, message in {
        "CREATE USER root SET PASSWORD $p": "the specified user 'root': User already exists.",
        "DROP ROLE nobody": "delete the specified role 'nobody': Role does not exist.",
        "GRANT ROLE reader TO root, nobody": "User 'nobody' does not exist",
        "GRANT WRITE ON GRAPH $all TO reader": "not a valid database name",
        "ALTER USER root SET PASSWORD $null": "must be strings",
        "ALTER USER root SET HOME DATABASE $null": "must be strings",
        "GRANT ROLE $list TO root": "must be strings",
        "DROP USER $missing": "was not given",
        "ALTER CURRENT USER SET PASSWORD FROM $p TO 'another one'": "Only a user",
    }.items():
        with pytest.raises(CypherError) as caught:
            await updates(node, statement, p=SECRET, all="*", null=None, list=[1])
        assert message in caught.value.detail
    assert before == (await rows_of(node, "SHOW PRIVILEGES"), await rows_of(node, "SHOW USERS"))


@pytest.mark.parametrize(
    "command",
    [
        "GRANT IMMUTABLE ACCESS ON DATABASE * TO r",
        "REVOKE GRANT IMMUTABLE ACCESS ON DATABASE * FROM r",
        "CREATE IMMUTABLE ROLE r",
        "DENY IMMUTABLE TRAVERSE ON GRAPH * TO r",
        "DENY READ {a} ON GRAPH * FOR (n) WHERE n.secret TO r",
        "GRANT TRAVERSE ON DATABASE * TO r",
        "GRANT MATCH {*} ON GRAPH a FOR (n) WHERE n.open TO r",
        "REVOKE WRITE ON GRAPH * RELATIONSHIPS KNOWS FROM r",
        "CREATE USER a SET ENCRYPTED PASSWORD '1,ab,cd'",
        "ALTER USER a REMOVE AUTH 'native'",
    ],
)
def test_an_unsupported_privilege_is_refused(command):
    with pytest.raises(CypherError) as caught:
        parse(command)
    assert caught.value.reason == "UnsupportedFeature"


@pytest.mark.parametrize(
    ("statement", "privileges"),
    [
        ("RETURN 1", "access"),
        ("CALL db.info()", "access"),
        ("RETURN EXISTS { (:A) }", "access match"),
        ("CALL db.labels()", "access match"),
        ("SHOW INDEXES", "access show_index"),
        ("EXPLAIN MATCH (n) DELETE n", "access match"),
        ("PROFILE MATCH (n) DELETE n", "access read change"),
        ("FOREACH (x IN [1] | CREATE ())", "access change"),
        ("LOAD CSV FROM 'file:///a' AS row RETURN row", "access load"),
        ("CALL apoc.create.node([], {})", "access match change"),
        ("CALL apoc.cypher.doIt('RETURN 1', {})", "access match change"),
        ("CALL apoc.load.json('a.json')", "access match load"),
        ("RETURN apoc.cypher.runFirstColumnMany('RETURN 1', {})", "access match"),
        ("CALL dbms.components() YIELD name MATCH (n) RETURN n", "access match"),
        ("CALL dbms.components() YIELD name CREATE ()", "access change"),
        ("DROP INDEX a", "access drop_index"),
        ("CALL db.index.vector.createNodeIndex('a', 'A', 'v', 2, 'cosine')", "access create_index"),
        ("CREATE INDEX FOR (n:A) ON n.a OPTIONS {a: COUNT { () }}", "access match create_index"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.a IS UNIQUE", "access create_constraint"),
        ("CALL dbms.checkConfigValue('a', 'b')", "admin"),
        ("CALL { SHOW USERS YIELD user RETURN user } RETURN user", "show_user"),
        ("DROP ROLE a", "drop_role"),
        ("ALTER CURRENT USER SET PASSWORD FROM $a TO $b", ""),
        ("SHOW DATABASES YIELD name RETURN count(*)", ""),
        ("SHOW USER PRIVILEGES", ""),
        ("CALL dbms.showCurrentUser()", ""),
    ],
)
async def test_a_statement_needs_the_privileges_of_what_it_does(statement, privileges):
    requirements = (await engine.prepare(statement, LimitConfig())).requirements
    assert requirements.privileges == tuple(privileges.split())
    if requirements.uses_graph:
        with pytest.raises(CypherError, match="only be executed in a user database"):
            requirements.database_in("system")
    else:
        assert requirements.database_in("system") == "system"


async def test_dynamic_cypher_needs_the_privileges_of_its_own_text(node):
    iterate = "CALL apoc.periodic.iterate($query, $action, {}) YIELD total RETURN total"
    index = "CALL db.index.vector.createNodeIndex('v', 'A', 'v', 2, 'cosine')"
    writer = await user_with(node, "ALL ON GRAPH neo4j")

    async def run(query, action):
        return await node.execute_cypher(iterate, {"query": query, "action": action}, client=writer)

    assert (await run("RETURN 1 AS a", "CREATE ()")).rows == [[1]]
    for query, action in (("RETURN 1 AS a", index), ("SHOW USERS", "CREATE ({name: user})")):
        with pytest.raises(Forbidden):
            await run(query, action)
    for query in ("GRANT ROLE admin TO ada", "USE system SHOW DATABASES"):
        with pytest.raises(CypherError, match="cannot"):
            await run(query, "RETURN 1")
    assert await rows_of(node, "MATCH (n) RETURN count(n)") == [[1]]


async def test_dynamic_cypher_and_exports_have_the_privileges_of_their_caller(node):
    read, index = "MATCH {*} ON GRAPH neo4j", "INDEX ON DATABASE neo4j"
    for grants, statement in (
        ([read], "CALL apoc.cypher.run('SHOW USERS', {})"),
        ([read], "CALL apoc.export.csv.all('a.csv', {})"),
        ([read], "CALL apoc.export.cypher.schema('a.cypher')"),
        ([index], "CALL apoc.schema.assert({}, {A: ['a']})"),
        (
            [read, "WRITE ON GRAPH neo4j"],
            "CALL apoc.do.when(true, 'CALL apoc.schema.assert({}, {})', '')",
        ),
    ):
        with pytest.raises(Forbidden):
            await node.execute_cypher(statement, client=await user_with(node, *grants))
    streamed = "CALL apoc.export.json.all(null, {stream: true}) YIELD done RETURN done"
    assert (await node.execute_cypher(streamed, client=await user_with(node, read))).rows == [
        [True]
    ]


async def test_an_embedded_client_that_is_no_admin_administers_nothing(node):
    client = ClientInfo("shop", "1", is_admin=False)
    with pytest.raises(Forbidden):
        await node.execute_cypher("CREATE ROLE mine", client=client)
    index = "CALL db.index.vector.createNodeIndex('v', 'A', 'v', 2, 'cosine')"
    with pytest.raises(CypherError, match="needs the role admin"):
        await node.execute_cypher(index, client=client)
    await node.execute_cypher(index, client=await user_with(node, "INDEX ON DATABASE neo4j"))


async def test_a_user_sees_only_its_own_account(node):
    ada = await user_with(node, "MATCH {*} ON GRAPH neo4j", "INDEX ON DATABASE neo4j")

    async def rows(statement):
        return (await node.execute_cypher(statement, client=ada)).rows

    assert await rows("CALL dbms.showCurrentUser()") == [["ada", ["own", "PUBLIC"], []]]
    assert await rows("SHOW USER PRIVILEGES") == await rows_of(node, "SHOW USER ada PRIVILEGES")
    for statement in ("SHOW USER ada, root PRIVILEGES", "GRANT ROLE admin TO ada"):
        with pytest.raises(Forbidden):
            await rows(statement)
    modes = "YIELD mode RETURN DISTINCT mode ORDER BY mode"
    executable = await rows(f"SHOW PROCEDURES EXECUTABLE {modes}")
    assert executable == [["DBMS"], ["READ"], ["SCHEMA"]]
    assert executable == await rows_of(node, f"SHOW PROCEDURES EXECUTABLE BY ada {modes}")
    await node.execute_cypher("ALTER USER ada SET HOME DATABASE other")
    ada.principal = node.node.credentials.principals().of_user("ada")
    assert await rows("SHOW DATABASES YIELD name") == [["system"]]


@pytest.mark.parametrize(
    "statement",
    [
        f"CREATE USER a SET PASSWORD {SECRET}",
        f"CREATE USER a SET PASWORD '{SECRET}'",
        f"CREATE USER a '{SECRET}'",
        f"CREATE USER a SET PASSWORD 'it'{SECRET}''",
        f"CREATE USER a SET PASSWORD '{SECRET}",
        "CREATE USER a SET PASSWORD abc#def",
        f"ALTER CURRENT USER SET PASSWORD FROM 'a' '{SECRET}'",
        f"ALTER CURRENT USER SET PASSWORD '{SECRET}'",
        f"MATCH (n) SET PASSWORD '{SECRET}'",
    ],
)
def test_a_syntax_error_quotes_no_password(statement):
    with pytest.raises(CypherError) as caught:
        parse(statement)
    assert "hunter" not in caught.value.detail
    assert "#" not in caught.value.detail


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("CREATE USER {} SET PASSWORD $p", "ann-lee"),
        ("GRANT ROLE reader TO {}", "ann.lee"),
        ("CREATE DATABASE {}", "my-db"),
        ("USE {} RETURN 1", "my-db"),
        ("GRANT ACCESS ON DATABASE {} TO clerk", "shop.2024"),
    ],
)
def test_a_name_with_punctuation_needs_backticks(command, name):
    parse(command.format(f"`{name}`"))
    with pytest.raises(CypherError, match="needs backticks"):
        parse(command.format(name))


def test_redaction_removes_passwords_and_nothing_else():
    for before in (
        "set\npassword",
        "SET PLAINTEXT PASSWORD",
        "SET /**/ PASSWORD",
        "SET //\nPASSWORD",
    ):
        assert masked(f"ALTER USER a {before} '{SECRET}'") == f"ALTER USER a {before} '******'"
    for harmless in (
        "ALTER USER a SET PASSWORD CHANGE NOT REQUIRED",
        "MATCH (password) SET password.kind = 'password', password:Old RETURN\n password",
    ):
        assert masked(harmless) == harmless


async def test_no_password_is_logged_listed_explained_or_cached(caplog, monkeypatch):
    config = replace(CONFIG, limits=LimitConfig(slow_statement_ms=1))
    nested = (
        f"CALL apoc.periodic.iterate('RETURN 1', \"CREATE USER c SET PASSWORD '{SECRET}'\", {{}})"
    )
    async with single_node(config) as node:
        registry, seen = node.node.activity.local, []
        end_statement = type(probe := registry.begin(ClientInfo(), "neo4j")).end_statement
        probe.end()

        def end_slowly(activity, statement, error, elapsed_ms=None):
            seen.append(activity.describe())
            end_statement(activity, statement, error, 5.0)

        monkeypatch.setattr(type(probe), "end_statement", end_slowly)
        with caplog.at_level(logging.DEBUG):
            for prefix in ("EXPLAIN", "PROFILE"):
                statement = f"{prefix} CREATE USER a SET PASSWORD '{SECRET}'"
                seen.append(await node.execute_cypher(statement))
            await updates(node, "CREATE USER b SET PASSWORD $secret", secret=SECRET)
            with pytest.raises(CypherError) as caught:
                await node.execute_cypher(nested)
    endings = (" '******'", " $secret", "******")
    assert [caplog.text.count(f"SET PASSWORD{ending}") for ending in endings] == [2, 1, 1]
    assert "{'secret': '******'}" in repr(seen)
    assert SECRET not in repr([seen, caplog.text, caught.value, list(engine._programs._by_text)])
