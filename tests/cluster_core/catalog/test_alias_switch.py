"""A change of an alias that would lift a denial is refused, and names what is missing."""

import re
from unittest.mock import patch

import pytest

from cluster_core.catalog.access import alias_switch
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import NotFound
from tests.cluster_core.cypher.commands import test_read_rules
from tests.cluster_core.cypher.commands.test_read_rules import run

SWITCH = "ALTER ALIAS live SET DATABASE TARGET green"
CREATE = "CREATE ALIAS live FOR DATABASE green"
HOME = "ALTER USER ada SET HOME DATABASE live"

with_users = test_read_rules.node


@pytest.fixture
async def node(with_users):
    databases = (f"CREATE DATABASE {name}" for name in ("blue", "green"))
    await run(with_users, *databases, "CREATE ALIAS live FOR DATABASE blue")
    await run(with_users, "GRANT ROLE editor TO ada")
    return with_users


async def missing(node, command):
    with pytest.raises(CypherError, match="Users would escape") as refusal:
        await run(node, command)
    return re.findall(r"(?m)^  (.+);$", refusal.value.detail)


@pytest.mark.parametrize(
    ("rules", "command", "needed"),
    [
        (["DENY READ {a} ON GRAPH live NODES A"], SWITCH, "READ {a} ON GRAPH `green` NODE A"),
        (["DENY ACCESS ON DATABASE live"], SWITCH, "ACCESS ON DATABASE `green`"),
        (
            ["DENY WRITE ON GRAPH blue", "DENY DELETE ON GRAPH green"],
            "CREATE OR REPLACE ALIAS live FOR DATABASE green",
            "WRITE ON GRAPH `green`",
        ),
        (["DENY WRITE ON HOME GRAPH"], SWITCH, "WRITE ON GRAPH `blue`"),
        (["DENY WRITE ON HOME GRAPH"], "DROP ALIAS live FOR DATABASE", "WRITE ON GRAPH `blue`"),
        (
            ["DENY WRITE ON GRAPH old"],
            "CREATE ALIAS old FOR DATABASE blue",
            "WRITE ON GRAPH `blue`",
        ),
    ],
)
async def test_the_named_denial_lets_the_change_pass(node, rules, command, needed):
    await run(node, HOME, *(f"{rule} TO own" for rule in rules))
    commands = await missing(node, command)
    assert commands == [f"DENY {needed} TO `own`"]
    assert node.node.aliases.names_of("blue") == ["live"]
    await run(node, *commands, command)


@pytest.mark.parametrize(
    "commands",
    [
        ["DENY READ {*} ON GRAPH * TO own"],
        ["DENY ACCESS ON DATABASE green TO PUBLIC"],
        ["DENY MATCH {*} ON GRAPH green TO editor"],
        ["REVOKE ROLE editor FROM ada"],
        ["REVOKE ROLE own FROM ada"],
        ["GRANT ROLE admin TO ada"],
    ],
)
async def test_a_switch_by_which_nobody_gains_passes(node, commands):
    await run(node, "DENY READ {a} ON GRAPH live NODES A TO own", *commands, SWITCH)
    assert node.node.aliases.target_of("live") == "green"


@pytest.mark.parametrize(
    "drop", ["DROP ALIAS live FOR DATABASE", "DROP DATABASE blue CASCADE ALIASES"]
)
async def test_creating_a_dropped_alias_again_is_a_switch(node, drop):
    await run(node, "DENY WRITE ON GRAPH live TO own", drop, "CREATE ROLE unrelated")
    commands = await missing(node, CREATE)
    assert commands == ["DENY WRITE ON GRAPH `green` TO `own`"]
    await run(node, "CREATE ALIAS other FOR DATABASE green", *commands, CREATE)


async def test_a_transaction_that_drops_and_creates_an_alias_is_refused_too(node):
    await run(node, "DENY WRITE ON GRAPH live TO own")
    transaction = node.begin_cypher()
    await transaction.run("DROP ALIAS live FOR DATABASE")
    with pytest.raises(CypherError, match="`blue`, the last target of this alias"):
        await transaction.run(CREATE)
    assert node.node.aliases.target_of("live") == "blue"


async def test_a_dropped_target_needs_no_denial_of_the_home(node):
    await run(node, HOME, "DENY WRITE ON HOME GRAPH TO own", "DROP DATABASE blue CASCADE ALIASES")
    await run(node, CREATE)
    assert node.node.aliases.target_of("live") == "green"


async def test_roles_share_a_command(node):
    await run(node, "DENY WRITE ON GRAPH live TO own, editor")
    commands = await missing(node, SWITCH)
    assert commands == ["DENY WRITE ON GRAPH `green` TO `editor`, `own`"]
    await run(node, *commands, SWITCH)


async def test_a_token_may_hold_a_role_without_members(node, monkeypatch):
    await run(node, "CREATE ROLE guest", "DENY WRITE ON GRAPH live TO guest")
    monkeypatch.setattr(node.node.aliases, "_has_tokens", lambda: True)
    assert await missing(node, SWITCH) == ["DENY WRITE ON GRAPH `green` TO `guest`"]


async def test_a_transaction_may_bring_the_denial_and_a_misspelt_target_is_named(node):
    await run(node, "DENY WRITE ON GRAPH live TO own")
    with pytest.raises(NotFound, match="no database `gren`"):
        await run(node, "ALTER ALIAS live SET DATABASE TARGET gren")
    transaction = node.begin_cypher()
    for command in ("DENY WRITE ON GRAPH green TO own", SWITCH):
        await transaction.run(command)
    await transaction.commit()
    assert node.node.aliases.target_of("live") == "green"


async def test_a_role_that_many_users_share_is_resolved_once(node):
    for name in ("ada", "bob"):
        await run(node, f"CREATE ROLE {name}", f"GRANT ROLE {name}, own, editor TO {name}")
    await run(node, "DENY WRITE ON GRAPHS blue, green TO own")
    with patch.object(alias_switch, "_rules_in", wraps=alias_switch._rules_in) as resolve:
        await run(node, SWITCH)
    resolved = [call.args[0] for call in resolve.call_args_list if call.args[1].name == "own"]
    assert sorted(resolved) == ["blue", "green"]
