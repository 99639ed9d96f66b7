"""Tests the vocabulary of privileges: listings, stored forms, policies and notifications."""

import re
from types import SimpleNamespace

import pytest

from cluster_core.common.security.actions import ACTIONS, DESCENDANTS
from cluster_core.common.security.principals import Principal, TokenRoles
from cluster_core.common.security.write_policy import ALL_WRITES, WritePolicy
from cluster_core.cypher.errors import CypherError, UnsupportedCommand
from cluster_core.cypher.notifications import gql_status_of
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.requirements import Requirements
from cluster_core.errors import Forbidden
from tests.cluster_core.cypher.commands import test_read_rules
from tests.cluster_core.cypher.commands.test_administration import updates
from tests.cluster_core.cypher.commands.test_read_rules import (
    PASSWORD,
    SALARY,
    commands,
    principals,
    run,
    user,
)
from tests.cluster_core.cypher.town import rows_of
from tests.documents import ROOT

node = test_read_rules.node

QUALIFIERS = {
    "properties": "{`a b`}",
    "labels": "`*`, ON",
    "users": "(bob)",
    "globs": "*, a.*.b?1, a.`b ``[c]`",
}


def sample_of(spec):
    scope = "`my-shop`" * spec.is_on_database
    elements = "ELEMENTS A" * (spec.qualifier in ("elements", "properties"))
    return f"{spec.words} {QUALIFIERS.get(spec.qualifier, '')} ON {spec.target} {scope} {elements}"


@pytest.mark.full
async def test_listed_commands_rebuild_every_grant_and_denial(node):
    for action, spec in ACTIONS.items():
        await run(node, f"GRANT {sample_of(spec)} TO own")
        if action not in ("merge", *DESCENDANTS["token"]):
            assert await updates(node, f"DENY {sample_of(spec)} TO own") == 1
    role, granting = principals(node).roles["own"], await commands(node)
    for command in await commands(node, verb="REVOKE"):
        assert await updates(node, command) == 1
    assert await commands(node) == []
    await run(node, *granting)
    assert principals(node).roles["own"] == role


def test_the_manual_has_every_action():
    page = (ROOT / "docs/reference/privileges.md").read_text()
    assert [spec.words for spec in ACTIONS.values() if f"`{spec.words}" not in page] == []


async def test_actions_are_listed_by_their_names_in_neo4j(node):
    await run(
        node,
        "GRANT NAME ON DATABASE * TO own",
        "DENY SET LABEL A ON GRAPH * TO own",
        "DENY EXECUTE USER DEFINED FUNCTIONS apoc.* ON DBMS TO own",
        "GRANT SHOW TRANSACTIONS ON HOME DATABASE TO own",
    )
    assert [row[:5] for row in await rows_of(node, "SHOW ROLE own PRIVILEGES")] == [
        ["GRANTED", "token", "database", "*", "database"],
        ["DENIED", "set_label", "label(A)", "*", "NODE(*)"],
        ["DENIED", "execute", "database", "*", "FUNCTION(apoc.*)"],
        ["GRANTED", "show_transaction", "database", "HOME", "USER(*)"],
    ]


async def test_earlier_commands_keep_their_stored_form_and_effect(node):
    await run(node, "DENY MATCH {*} ON GRAPH a TO own")
    before = await commands(node)
    for privilege in ("ALL ON GRAPH a", "ALL ON DATABASE a", "IMPERSONATE (bob) ON DBMS"):
        await run(node, f"GRANT {privilege} TO own")
        assert not principals(node).roles["own"].action_rules
        await run(node, f"REVOKE {privilege} FROM own")
    assert await commands(node) == before
    await run(node, "GRANT ALL ON DATABASE neo4j TO own")
    assert [user(node).may(f"{verb}_index", "neo4j") for verb in ("drop", "show")] == [True, False]


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("GRANT TRAVERSE ON GRAPH * FOR (n) WHERE n.open", "a label"),
        ("DENY NAME MANAGEMENT ON DATABASE *", "cannot be denied"),
        ("DENY CREATE NEW TYPES ON DATABASE *", "cannot be denied"),
        ("DENY MERGE {*} ON GRAPH *", "deny MATCH, CREATE or SET PROPERTY"),
        ("DENY SET LABEL A ON GRAPH * NODES B", "cannot be limited"),
        ("GRANT EXECUTE BOOSTED PROCEDURE * ON DBMS", "caller's privileges"),
        ("DENY LOAD ON CIDR '10.0.0.0/8'", "--import-hosts"),
        ("GRANT START ON DATABASE *", "cannot be stopped"),
        ("GRANT SHOW SETTINGS * ON DBMS", "role admin"),
        ("GRANT CREATE COMPOSITE DATABASE ON DBMS", "no composite"),
        ("GRANT CREATE USER ON HOME DBMS", "only ON DBMS"),
        ("GRANT FLY ON DBMS", "no such privilege"),
    ],
)
def test_a_refusal_has_its_reason(command, advice):
    with pytest.raises(UnsupportedCommand, match=advice):
        parse(f"{command} TO own")


async def test_no_denial_is_idle_and_no_parameter_is_a_wildcard(node):
    for command in ("DENY ALL ON DATABASE System", "GRANT TRANSACTION ($name) ON DATABASE *"):
        with pytest.raises(CypherError, match="Failed to"):
            await updates(node, f"{command} TO own", name="")
    assert await commands(node) == []


async def test_public_executes_everything_until_that_is_revoked(node):
    revocation = "REVOKE GRANT EXECUTE PROCEDURE * ON DBMS FROM `PUBLIC`"
    listed = await commands(node, "PUBLIC")
    await run(node, revocation, "GRANT EXECUTE PROCEDURE DB.p?n* ON DBMS TO own")
    assert await commands(node, "PUBLIC") == [*listed, revocation]
    assert await rows_of(node, "SHOW PROCEDURES EXECUTABLE BY ada YIELD name") == [["db.ping"]]
    assert user(node, "root").may_call("execute_procedure", "db.info")
    await run(
        node,
        "GRANT EXECUTE PROCEDURE * ON DBMS TO PUBLIC",
        "DENY EXECUTE FUNCTION * ON DBMS TO own",
    )
    assert user(node).may_call("execute_procedure", "db.info")
    origins = "SHOW FUNCTIONS EXECUTABLE BY ada YIELD isBuiltIn RETURN DISTINCT isBuiltIn"
    assert await rows_of(node, origins) == [[True]]


async def test_the_grants_of_a_restricted_user_count(node):
    def held(principal):
        names = "read", "write", "change", "load", "create_index"
        return {name for name in names if principal.may(name, "neo4j")}

    await run(node, "GRANT ROLE architect TO ada", f"DENY {SALARY} TO own")
    await run(node, "DENY DELETE ON GRAPH other TO own")
    assert user(node).write_policy_on("neo4j") == WritePolicy(ALL_WRITES)
    await run(node, "DENY DELETE ON HOME GRAPH NODES A TO own")
    assert held(user(node)) == {"change", "load", "create_index"}
    policy = user(node).write_policy_on("neo4j")
    assert [policy.allows("delete", "nodes", [label]) for label in "AB"] == [False, True]
    assert (user(node).may("write", "shop"), user(node).write_policy_on("shop")) == (True, None)
    await run(node, "GRANT CREATE ON GRAPH * TO own", "DENY WRITE ON GRAPH * TO own")
    assert held(user(node)) == {"create_index"}


async def test_fine_write_grants_add_up(node):
    await run(node, "GRANT SET LABEL * ON GRAPH * TO own")
    assert user(node).may("change", "neo4j")
    assert not user(node).policy_on("neo4j").nodes.shows([])
    await run(node, "GRANT MERGE {id} ON GRAPH * NODES A TO own")
    reads, writes = user(node).policy_on("neo4j").nodes, user(node).write_policy_on("neo4j")
    assert (reads.shows(["A"]), writes.allows("create", "nodes", ["A"])) == (True, True)
    for key, is_granted in (("id", True), ("other", False)):
        assert reads.shows_key(["A"], key) == is_granted
        assert writes.allows("set_property", "nodes", ["A"], key) == is_granted
    for words in ("MERGE {*}", "DELETE", "REMOVE LABEL *"):
        assert not user(node).may("write", "neo4j")
        await run(node, f"GRANT {words} ON GRAPH * TO own")
    assert (user(node).may("write", "neo4j"), user(node).write_policies) == (True, {})


async def test_a_denial_follows_a_renamed_user_and_outlasts_it(node):
    await run(
        node,
        "GRANT ALL ON DBMS TO own",
        "DENY IMPERSONATE (bob) ON DBMS TO own",
        "GRANT SHOW TRANSACTION (bob) ON DATABASE * TO own",
        "RENAME USER bob TO rob",
        f"CREATE USER bob {PASSWORD}",
    )
    assert principals(node).impersonated(user(node), "bob").name == "bob"
    assert principals(node).impersonated(user(node), "rob") is None
    await run(node, "DROP USER rob", "REVOKE ALL ON DBMS FROM own")
    assert await commands(node) == ["DENY IMPERSONATE (rob) ON DBMS TO `own`"]
    assert await updates(node, "REVOKE IMPERSONATE (rob) ON DBMS FROM own") == 1


async def test_a_token_without_its_groups_has_every_possible_denial(node):
    await run(
        node, "DENY ACCESS ON DATABASE * TO own", "REVOKE EXECUTE PROCEDURE * ON DBMS FROM PUBLIC"
    )
    token = TokenRoles((), must_exist=False, omits_groups=True)
    principal = principals(node).current(Principal("eve", "oidc:corp:1", token=token))
    assert not principal.may("access", "neo4j")
    assert not principal.may_call("execute_procedure", "db.ping")


async def test_a_refusal_by_a_denial_names_the_database(node):
    await run(node, "DENY ACCESS ON DATABASE * TO own")
    with pytest.raises(Forbidden, match="requires ACCESS ON DATABASE `neo4j`, which is denied"):
        Requirements().authorize(user(node), "neo4j")


async def test_a_command_without_its_apparent_effect_notifies(node):
    for command, expected in (
        ("GRANT WRITE ON GRAPH neo4j TO own", "01000 .*now write.*: ada"),
        ("GRANT MATCH {*} ON GRAPH * TO own", None),
        ("GRANT WRITE ON GRAPH neo4j TO own, editor", "00N70 .*: GRANT WRITE [^,]* TO own"),
        ("REVOKE WRITE ON GRAPH neo4j FROM editor", r"01000 .*broader.* GRAPH \* TO editor"),
        ("REVOKE ACCESS ON DATABASE neo4j FROM reader", "00N71 .* TO reader"),
        ("REVOKE ROLE own FROM bob", "00N71 .* own TO bob"),
        ("GRANT ROLE own TO ada, bob", "00N70 .*: GRANT ROLE own TO ada"),
        ("ALTER USER bob SET HOME DATABASE other", "01000 .*only with ACCESS.*: bob"),
        ("CREATE ROLE limited", None),
        ("DENY TRAVERSE ON GRAPH neo4jj TO limited", "01000 .*do not exist: neo4jj"),
        ("DENY IMPERSONATE (bop) ON DBMS TO limited", "01000 .*: bop"),
        ("DENY EXECUTE PROCEDURE db.*, bd.* ON DBMS TO limited", r"01000 .*: bd\.\*"),
        ("DENY READ {salary} ON HOME GRAPH NODES * TO limited", None),
        ("GRANT READ {salary} ON HOME GRAPH NODES A TO limited", "01000 .*outweighs.*"),
        ("GRANT ROLE limited TO ada", "01000 .*now write.*: ada"),
        ("DENY DELETE ON GRAPH neo4j TO limited", None),
        ("GRANT ROLE limited TO root", "01000 .*do not apply.*: root"),
        ("RENAME ROLE limited TO renamed", None),
        ("DROP ROLE renamed", "01000 .*no longer bound.*their other roles: ada"),
        ("CREATE ROLE copy AS COPY OF admin", "01000 .*administers nothing.*: copy"),
    ):
        notifications = (await node.execute_cypher(command)).notifications
        found = "\n".join(" ".join(gql_status_of(notification)) for notification in notifications)
        assert re.fullmatch(rf"{expected}\." if expected else "", found), (command, found)


async def test_renaming_a_role_notifies_if_tokens_may_name_it(node, monkeypatch):
    provider = SimpleNamespace(name="oidc_file", value="oidc.conf")
    monkeypatch.setattr(node.node, "settings", lambda: [provider])
    for command in ("RENAME ROLE own TO mine", "DROP ROLE mine"):
        (warning,) = (await node.execute_cypher(command)).notifications
        assert warning.description.endswith(f"their mapping for: {command.split()[2]}.")
