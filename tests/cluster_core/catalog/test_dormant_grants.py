"""The conversion of dormant grants gives nobody more than 0.9.0 did, and takes little away."""

import runpy
from itertools import product
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import Swap
from cluster_core.catalog.access.dormant_grants import converted, needs_conversion
from cluster_core.catalog.access.principals import Principals
from cluster_core.catalog.access.role_rules import changed
from cluster_core.catalog.credentials import (
    BUILT_IN_ROLES,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    ActionRule,
    Alias,
    Credentials,
    User,
    UserRole,
    generated_role,
)
from cluster_core.common.security.actions import SCHEMA_CHANGES, SCHEMA_LISTINGS
from cluster_core.common.security.principals import Principal, TokenRoles
from cluster_core.errors import Forbidden, TooLarge
from tests.cluster_core.catalog.test_users import soon
from tests.cluster_core.cypher.commands import test_read_rules
from tests.cluster_core.cypher.commands.test_read_rules import SALARY, commands, run, user
from tests.cluster_core.cypher.town import rows_of
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS, CommitMissing, extract
from tests.seeds import reported_seed

node = test_read_rules.node

DATABASES = ("neo4j", "shop", "later")
PERMISSIONS = ("access", "read", "match", "write", "change", "load", "create_label")
ON_DATABASES = ("access", "access", "write", "write", "index", "constraint", "create_index")
ON_NODES = ("match", "match", "traverse", "read", "delete_element")
ROLE = generated_role("user", "ada")


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """The function ``effective`` of the previous release."""
    path = "cluster_core/catalog/access/effective.py"
    try:
        folder = extract(PREVIOUS, tmp_path_factory.mktemp("previous"), [path])
    except CommitMissing:
        missing("git-history", PREVIOUS)
    return runpy.run_path(str(folder / path))["effective"]


def random_role(random, role):
    for _ in range(random.randrange(2 if role.name in BUILT_IN_ROLES else 5)):
        scope = random.choice(["*", "*", "neo4j", "shop", HOME_DATABASE])
        if random.random() < 0.5:
            rule = ActionRule(scope, random.random() < 0.15, random.choice(ON_DATABASES))
        else:
            rule = ActionRule(
                scope, random.random() < 0.5, random.choice(ON_NODES), "nodes", random.choice("AB")
            )
        role = changed(role, [rule], revokes=False)
    return role


def random_accounts(random):
    bases = [*map(UserRole, "abcd"), BUILT_IN_ROLES[PUBLIC], BUILT_IN_ROLES["editor"]]
    names = [*"abcd", "reader", "editor", "architect"]
    users = (
        User(f"u{n}@x", None, tuple(sorted(random.sample(names, random.randrange(4)))), home=home)
        for n, home in enumerate([None, "shop", "live"] * 2)
    )
    roles = tuple(random_role(random, role) for role in bases)
    return Accounts(tuple(users), roles, aliases=(Alias("live", "shop", b""),))


def rights(principal, database):
    """Return all that the principal may do, with the policies that limit it."""
    held = {
        it
        for it in (*PERMISSIONS, *SCHEMA_CHANGES, *SCHEMA_LISTINGS)
        if principal.may(it, database)
    }
    reads, writes = principal.policy_on(database), principal.write_policy_on(database)
    for labels in ((), "A", "B", "AB"):
        if "read" in held or (reads and reads.nodes.shows(labels)):
            held.add(("sees", labels))
        for action in ("create", "delete"):
            if "write" in held or (writes and writes.allows(action, "nodes", labels)):
                held.add((action, labels))
    return held


def resolved(accounts, **options):
    options = {"opts_in": False, "has_tokens": lambda: True, **options}
    result = converted(accounts, **options)
    assert not needs_conversion(result)
    assert converted(result, **options) == result
    return Principals(Credentials(accounts=result))


@pytest.mark.slow
@pytest.mark.parametrize("opts_in", [False, True])
def test_a_user_keeps_its_rights_unless_all_databases_had_a_dormant_grant(released, opts_in):
    random, exact = Random(reported_seed()), 0
    for _ in range(120):
        accounts = random_accounts(random)
        known, principals = accounts.roles_by_name(), resolved(accounts, opts_in=opts_in)
        for one in accounts.users:
            roles, home = (*one.roles, PUBLIC), principals.home_database(one.home)
            found = released([known[role] for role in roles], home, opts_in=opts_in)
            before = found.given_to(Principal("", ""))
            after = principals.with_roles("", "", principals.users[one.name].roles, one.home)
            added = principals.roles.get(generated_role("user", one.name))
            is_exact = added is None or all(rule.database != "*" for rule in added.action_rules)
            exact += is_exact and added is not None
            for database in DATABASES:
                old, new = rights(before, database), rights(after, database)
                assert new == old if is_exact or database == "later" else new <= old
    assert bool(exact) != opts_in


@pytest.mark.slow
def test_no_token_gains_a_right(released):
    random = Random(reported_seed())
    for _ in range(120):
        accounts = random_accounts(random)
        known, principals = accounts.roles_by_name(), resolved(accounts)
        denying = [
            UserRole(name).changed(it for it in role.rules + role.action_rules if it.is_denial)
            for name, role in known.items()
        ]
        for one, omits in product(accounts.users, (False, True)):
            claimed = () if omits else one.roles
            token = TokenRoles(claimed, must_exist=False, omits_groups=omits)
            after = principals.current(Principal("", "oidc:corp:1", token=token))
            roles = [known[role] for role in (*claimed, PUBLIC)]
            assumed = [role for role in denying if omits and role.name != PUBLIC]
            before = released(roles, "neo4j", assumed=assumed).given_to(Principal("", ""))
            for database in DATABASES:
                assert rights(after, database) <= rights(before, database)


@pytest.fixture
def version(node, monkeypatch):
    """Sets the cluster version that the credential table sees."""
    current = [13]
    monkeypatch.setattr(node.node.meta, "cluster_version", lambda: current[0])
    return lambda number: current.__setitem__(0, number)


async def make_dormant(node):
    """Give ada the state in which 0.9.0 would have stored a restricted architect."""

    def unmarked(before):
        users = (replace(one, is_converted=False) for one in before.accounts.users)
        roles = (replace(one, is_converted=False) for one in before.accounts.roles)
        return Accounts(tuple(users), tuple(roles))

    table = node.node.credentials
    swap = Swap(table.version, unmarked(await table.read(soon())))
    assert await table.swap(swap, soon())
    await run(node, "GRANT ROLE architect TO ada", f"DENY {SALARY} TO own")


async def test_nothing_is_activated_before_the_version_rises(node, version):
    await make_dormant(node)
    assert not user(node).may("change", "neo4j")
    assert needs_conversion((await node.node.credentials.read(soon())).accounts)
    assert [ROLE] not in await rows_of(node, "SHOW ROLES")
    await run(node, "DENY SET PROPERTY {salary} ON GRAPH neo4j TO own")
    assert not user(node).may("change", "neo4j")

    version(14)
    await node.node.credentials.store_conversion()
    assert not needs_conversion((await node.node.credentials.read(soon())).accounts)
    denied = ("CREATE CONSTRAINT", "CREATE INDEX", "DROP CONSTRAINT", "DROP INDEX")
    assert await commands(node, f"`{ROLE}`") == [
        *(f"DENY {words} ON DATABASE `neo4j` TO `{ROLE}`" for words in denied),
        f"DENY WRITE ON GRAPH `neo4j` TO `{ROLE}`",
    ]


@pytest.mark.parametrize("revoke", ["REVOKE", "REVOKE GRANT"])
async def test_a_revocation_during_the_upgrade_wakes_no_grant(node, version, revoke):
    await make_dormant(node)
    part = "MATCH {*} ON GRAPH neo4j NODES A"
    await run(
        node, "REVOKE ROLE architect, own FROM ada", "CREATE ROLE dba", "GRANT ROLE dba TO ada"
    )
    await run(node, "GRANT INDEX MANAGEMENT ON DATABASE neo4j TO dba", f"GRANT {part} TO dba")
    assert not user(node).may("drop_index", "neo4j")
    await run(node, f"{revoke} {part} FROM dba")
    assert not user(node).may("drop_index", "neo4j")


async def test_only_dropping_the_generated_role_lets_the_grants_count(node, version):
    await make_dormant(node)
    version(14)
    await run(
        node, "DENY SET PROPERTY {salary} ON GRAPH neo4j TO own", "GRANT ROLE own, editor TO bob"
    )
    assert (user(node).may("change", "neo4j"), user(node, "bob").may("change", "neo4j")) == (
        False,
        True,
    )
    needs = (await node.prepare_cypher("CREATE ()")).program.requirements
    with pytest.raises(Forbidden, match=f"DROP ROLE `{ROLE}`"):
        needs.authorize(user(node), "neo4j")
    await run(node, f"DROP ROLE `{ROLE}`")
    assert user(node).may("change", "neo4j")


async def test_the_denials_for_tokens_follow_a_renamed_role(node, version, monkeypatch):
    monkeypatch.setattr(
        node.node, "settings", lambda: [SimpleNamespace(name="oidc_file", value="x")]
    )
    await make_dormant(node)
    version(14)
    await run(node, "RENAME ROLE own TO mine")
    for claimed, writes in ((("editor", "mine"), False), (("editor",), True)):
        login = Principal("eve", "oidc:corp:1", token=TokenRoles(claimed, must_exist=False))
        assert test_read_rules.principals(node).current(login).may("change", "neo4j") == writes


async def test_generated_roles_leave_room_for_custom_ones(node, version, monkeypatch):
    await make_dormant(node)
    version(14)
    monkeypatch.setattr("cluster_core.catalog.access.users.ROLES_MAX", 2)
    await run(node, "CREATE ROLE second")
    with pytest.raises(TooLarge, match="2 custom roles"):
        await run(node, "CREATE ROLE third")
    monkeypatch.setattr("cluster_core.catalog.access.users.ALL_ROLES_MAX", 3)
    with pytest.raises(TooLarge, match="3 custom and generated roles"):
        await run(node, "CREATE ROLE `dormant-third`")
