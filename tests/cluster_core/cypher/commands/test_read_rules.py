"""Tests the commands on read privileges and impersonation, and the principals that result."""

import pytest

from cluster_core.catalog.access.principals import key_principal
from cluster_core.catalog.credentials import ApiKey
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.notifications import gql_status_of
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.commands.test_administration import CONFIG, SECRET, updates
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node

PASSWORD = f"SET PASSWORD '{SECRET}' CHANGE NOT REQUIRED"
SALARY = "READ {salary} ON GRAPH `neo4j` NODE Employee"


@pytest.fixture
async def node():
    async with single_node(CONFIG) as node:
        await run(node, *(f"CREATE USER {name} {PASSWORD}" for name in ("root", "ada", "bob")))
        await run(node, "CREATE ROLE own", "GRANT ROLE own TO ada")
        yield node


async def run(node, *statements):
    for statement in statements:
        await node.execute_cypher(statement)


async def commands(node, role="own", verb=""):
    return [
        text for (text,) in await rows_of(node, f"SHOW ROLE {role} PRIVILEGES AS {verb} COMMANDS")
    ]


def principals(node):
    return node.node.credentials.principals()


def user(node, name="ada"):
    return principals(node).of_user(name)


async def test_rules_are_listed_as_in_neo4j(node):
    await run(
        node,
        "GRANT TRAVERSE ON HOME GRAPH ELEMENTS A TO own",
        f"DENY {SALARY} TO own",
        "GRANT MATCH {*} ON GRAPH * RELATIONSHIPS * TO own",
        "GRANT IMPERSONATE (bob) ON DBMS TO own",
    )
    assert [row[:5] for row in await rows_of(node, "SHOW ROLE own PRIVILEGES")] == [
        ["GRANTED", "match", "all_properties", "*", "RELATIONSHIP(*)"],
        ["GRANTED", "traverse", "graph", "HOME", "RELATIONSHIP(A)"],
        ["GRANTED", "traverse", "graph", "HOME", "NODE(A)"],
        ["DENIED", "read", "property(salary)", "neo4j", "NODE(Employee)"],
        ["GRANTED", "impersonate", "database", "*", "USER(bob)"],
    ]
    assert [f"DENY {SALARY} TO $role"] in await rows_of(
        node, "SHOW USER ada PRIVILEGES AS COMMANDS"
    )


async def test_listed_commands_rebuild_a_role_whatever_its_names(node):
    await run(
        node,
        "DENY MATCH {`a``} b`, `*`} ON GRAPH `My-Shop` NODES `*`, `TO`, Büro, `null` TO own",
        "GRANT READ {*} ON GRAPHS a, b TO own",
        "GRANT IMPERSONATE ON DBMS TO own",
        "GRANT IMPERSONATE (ada, bob) ON DBMS TO own",
    )
    role, granting = principals(node).roles["own"], await commands(node)
    assert len(granting) == 8 + 4 + 3
    for command in await commands(node, verb="REVOKE"):
        assert await updates(node, command) == 1
    assert await commands(node) == []
    await run(node, *granting)
    assert principals(node).roles["own"] == role


async def test_revoke_removes_a_grant_a_denial_or_both(node):
    for privilege in (SALARY, "MATCH {*} ON GRAPH *"):
        for verb, left in (("GRANT", {"DENY"}), ("DENY", {"GRANT"}), ("", set())):
            await run(node, f"GRANT {privilege} TO own", f"DENY {privilege} TO own")
            await run(node, f"REVOKE {verb} {privilege} FROM own")
            assert {command.split()[0] for command in await commands(node)} == left


def has_stored_rules(node):
    roles = principals(node).credentials.accounts.roles
    return any(role.rules or role.impersonates or role.action_rules for role in roles)


async def test_half_of_a_whole_grant_is_revoked_and_granted(node):
    before = await commands(node, "reader")
    await run(
        node, "GRANT ROLE reader TO ada", "REVOKE MATCH {*} ON GRAPH * RELATIONSHIPS * FROM reader"
    )
    policy = user(node).policy_on("shop")
    assert (policy.nodes.shows([]), policy.edges.shows(["A"])) == (True, False)
    await run(node, "GRANT MATCH {*} ON GRAPH * RELATIONSHIPS * TO reader")
    assert await commands(node, "reader") == before
    assert not has_stored_rules(node)


async def test_a_denial_restricts_reads_and_writes_in_its_database_and_warns(node):
    await run(node, "GRANT ROLE architect TO ada", "GRANT ROLE reader TO bob")
    (warning,) = (await node.execute_cypher(f"DENY {SALARY} TO PUBLIC")).notifications
    assert gql_status_of(warning)[1].endswith("only with Cypher, not with the JSON API: ada.")
    assert not (await node.execute_cypher(f"DENY {SALARY} TO own")).notifications
    ada, root = user(node), user(node, "root")
    held = [ada.may(name, "neo4j") for name in ("read", "write", "change", "create_index")]
    assert held == [False, False, True, True]
    assert not ada.policy_on("neo4j").nodes.shows_key(["Employee"], "salary")
    assert (ada.may("write", "shop"), ada.policy_on("shop")) == (True, None)
    assert (root.may("write", "neo4j"), root.policies) == (True, {})


async def test_a_denial_on_all_graphs_outweighs_a_grant_on_one(node):
    await run(
        node,
        "GRANT ALL ON GRAPH neo4j TO own",
        "DENY MATCH {a} ON GRAPH * NODES A TO own",
        "DENY MATCH {*} ON HOME GRAPH NODES B TO own",
    )
    nodes = user(node).policy_on("neo4j").nodes
    assert (nodes.shows(["A"]), nodes.shows_key(["A"], "a"), nodes.shows(["B"])) == (
        True,
        False,
        False,
    )


async def test_grants_that_add_up_to_everything_restrict_nothing(node):
    await run(
        node,
        "GRANT ACCESS ON DATABASE * TO own",
        "GRANT WRITE ON GRAPH * TO own",
        "GRANT TRAVERSE ON GRAPH * TO own",
        "GRANT READ {*} ON GRAPH shop TO PUBLIC",
    )
    ada = user(node)
    assert (ada.may("write", "shop"), ada.policy_on("shop")) == (True, None)
    assert (ada.may("read", "other"), ada.may("match", "other")) == (False, True)


async def test_a_policy_needs_a_grant_access_and_a_changed_password(node):
    await run(node, f"DENY {SALARY} TO own")
    assert not user(node).may("match", "neo4j")
    await run(node, "GRANT TRAVERSE ON GRAPH * TO own")
    assert (user(node).may("match", "neo4j"), user(node).may("match", "shop")) == (True, False)
    await run(node, "ALTER USER ada SET PASSWORD CHANGE REQUIRED")
    assert not user(node).may("match", "neo4j")


async def test_rules_follow_a_role_that_is_copied_renamed_or_dropped(node):
    await run(
        node,
        f"DENY {SALARY} TO own",
        "GRANT IMPERSONATE (*) ON DBMS TO own",
        "GRANT ROLE reader TO ada",
        "CREATE ROLE copy AS COPY OF own",
        "RENAME ROLE own TO mine",
    )
    for role in ("copy", "mine"):
        assert await commands(node, role) == [
            f"DENY {SALARY} TO `{role}`",
            f"GRANT IMPERSONATE (*) ON DBMS TO `{role}`",
        ]
    assert not user(node).may("read", "neo4j")
    await run(node, "DROP ROLE mine", "CREATE ROLE mine", "CREATE OR REPLACE ROLE copy")
    assert await commands(node, "mine, copy") == []
    assert user(node).may("read", "neo4j")


async def test_procedures_are_listed_as_executable_under_a_denial(node):
    await run(node, "GRANT ROLE editor TO ada", f"DENY {SALARY} TO editor")
    await run(node, "DENY WRITE ON GRAPH neo4j TO editor")
    chosen = "YIELD * WHERE name IN ['db.labels', 'apoc.create.node']"
    for listing in (f"EXECUTABLE BY ada {chosen}", f"{chosen} AND 'editor' IN rolesExecution"):
        assert await rows_of(node, f"SHOW PROCEDURES {listing} RETURN name") == [["db.labels"]]


async def test_a_refused_rule_changes_nothing(node):
    for statement, message in {
        f"DENY {SALARY} TO own, admin": "always has every privilege",
        f"DENY {SALARY} TO own, nobody": "Role 'nobody' does not exist",
        "DENY READ {} ON GRAPH * TO own": "a property key",
        "GRANT TRAVERSE ON GRAPH * NODES `` TO own": "a label",
        "GRANT MATCH {*} ON GRAPH `../x` TO own": "not a valid database name",
        "GRANT TRAVERSE ON GRAPH $all TO own": "not a valid database name",
        "GRANT IMPERSONATE (bob, $all) ON DBMS TO own": "does not exist",
        f"DENY TRAVERSE ON GRAPH * NODES {'é' * 2_049} TO own": "at most 4096 bytes",
    }.items():
        with pytest.raises(CypherError, match=message):
            await updates(node, statement, all="*")
    for count, prefix, message in ((101, "a", "split it"), (40, "a" * 200, "drop some")):
        names = ", ".join(f"{prefix}{number}" for number in range(count))
        with pytest.raises(TooLarge, match=message):
            await run(node, f"DENY READ {{{names}}} ON GRAPH * NODES {names} TO own")
    assert await commands(node) == []


async def test_impersonation_follows_a_renamed_user_and_no_namesake(node):
    ada = user(node)
    await run(
        node,
        "GRANT IMPERSONATE (bob) ON DBMS TO own",
        "RENAME USER bob TO rob",
        f"CREATE USER bob {PASSWORD}",
    )
    assert principals(node).impersonated(ada, "rob").name == "rob"
    assert principals(node).impersonated(ada, "bob") is None
    await run(node, f"CREATE OR REPLACE USER rob {PASSWORD}")
    assert principals(node).impersonated(ada, "rob") is None
    assert not has_stored_rules(node)


async def test_impersonation_needs_a_current_grant_and_an_ordinary_target(node):
    def targets(caller):
        names = "root", "ada", "bob", "nobody"
        return [name for name in names if principals(node).impersonated(caller, name)]

    root, ada = user(node, "root"), user(node)
    token = principals(node).with_roles("root", "oidc:corp:1", ["own"])
    assert targets(root) == targets(token) == []
    await run(node, "GRANT IMPERSONATE (*) ON DBMS TO admin, own")
    assert targets(root) == targets(ada) == targets(token) == ["ada", "bob"]
    assert targets(key_principal(ApiKey("1", "root", "admin", b"", 0))) == []
    await run(
        node,
        "REVOKE ROLE own FROM ada",
        "ALTER USER bob SET STATUS SUSPENDED",
        "ALTER USER root SET PASSWORD CHANGE REQUIRED",
    )
    assert (targets(root), targets(ada), targets(token)) == ([], [], ["ada"])
