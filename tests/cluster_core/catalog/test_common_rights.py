"""The common accounts of two moments give nobody more than either, and keep what both give."""

from random import Random

import pytest
from msgspec.structs import replace

from cluster_core.catalog.access.common_rights import common_accounts
from cluster_core.catalog.access.denials import denials_in
from cluster_core.catalog.access.principals import Principals
from cluster_core.catalog.access.role_rules import changed, rules_of
from cluster_core.catalog.credentials import (
    BUILT_IN_ROLES,
    DBMS,
    PUBLIC,
    Accounts,
    ActionRule,
    Alias,
    Credentials,
    User,
    UserRole,
)
from cluster_core.common.security.passwords import hash_password
from cluster_core.jobs.ingest.revocations import revoked
from tests.cluster_core.catalog.test_dormant_grants import (
    DATABASES,
    random_accounts,
    random_role,
    rights,
)
from tests.seeds import reported_seed

PASSWORD = hash_password("a-long-password", bytes(16), 1)
READ = ActionRule("*", False, "match", "nodes")
ACCESS = ActionRule("*", False, "access")
HIDE = ActionRule("*", True, "traverse", "nodes", "A")


def role(name, *rules, **fields):
    return changed(
        replace(BUILT_IN_ROLES.get(name, UserRole(name)), **fields), rules, revokes=False
    )


def user(name, *roles, **fields):
    return User(name, PASSWORD, tuple(sorted(roles)), **fields)


def principals(accounts):
    return Principals(Credentials(accounts=accounts))


def all_rights(accounts, roles, home=None):
    principal = principals(accounts).with_roles("", "", roles, home)
    return {(database, it) for database in DATABASES for it in rights(principal, database)}


def rights_of_first(accounts):
    return all_rights(accounts, accounts.users[0].roles, accounts.users[0].home)


def evolved(random, accounts):
    """Return ``accounts`` after changes of rules, memberships, homes and an alias."""
    names = [*"abcde", "reader", "editor", "admin"]

    def later_role(given):
        revoked = [rule for rule in sorted(rules_of(given)) if random.random() < 0.15]
        given = changed(given, revoked, revokes=True)
        return random_role(random, given) if random.random() < 0.3 else given

    def later_user(given):
        roles = {*given.roles} ^ {*random.sample(names, random.randrange(3))}
        home = random.choice([given.home] * 3 + [None, "shop", "live"])
        return replace(given, roles=tuple(sorted(roles)), home=home)

    roles = [it for it in (*accounts.roles, UserRole("e")) if random.random() < 0.9]
    alias = Alias("live", random.choice(DATABASES), b"")
    return Accounts((*map(later_user, accounts.users),), (*map(later_role, roles),), (), (alias,))


@pytest.mark.slow
def test_no_user_or_token_has_more_than_at_either_moment():
    random = Random(reported_seed())
    for _ in range(60):
        first = random_accounts(random)
        moments = random.sample([first, evolved(random, first)], 2)
        common = common_accounts(*moments)
        for users in zip(common.users, *(it.users for it in moments), strict=True):
            found, earlier, later = (
                all_rights(accounts, it.roles, it.home)
                for accounts, it in zip((common, *moments), users, strict=True)
            )
            assert found <= earlier & later
        claimed = random.sample([*"abcde", "reader"], 2)
        if moments[0].aliases == moments[1].aliases:
            assert all(all_rights(common, claimed) <= all_rights(it, claimed) for it in moments)
        assert common_accounts(first, first) == first


def test_a_renamed_role_costs_its_members_nothing():
    earlier, later = (
        Accounts((user("ada", name), user("bob", name)), (role(name, ACCESS, READ, HIDE),))
        for name in ("clerk", "cashier")
    )
    common = common_accounts(earlier, later)
    assert rights_of_first(common) == rights_of_first(earlier)
    assert common.users[0].roles == common.users[1].roles


@pytest.mark.parametrize("before", ["admin", "editor"])
def test_a_demoted_user_has_its_lower_role(before):
    common = common_accounts(Accounts((user("ada", before),)), Accounts((user("ada", "reader"),)))
    assert common == Accounts((user("ada", "reader", is_converted=True),))


def test_a_user_who_was_promoted_to_admin_keeps_its_earlier_rights():
    earlier = Accounts((user("ada", "editor"),))
    common = common_accounts(earlier, Accounts((user("ada", "admin"),)))
    assert rights_of_first(common) == rights_of_first(earlier)


def test_a_role_of_one_moment_leaves_its_denials():
    member = Accounts((user("ada", "reader", "intern"),), (role("intern", HIDE),))
    for other in (Accounts((user("ada", "reader"),), it) for it in ((), member.roles)):
        for moments in (member, other), (other, member):
            assert rights_of_first(common_accounts(*moments)) == rights_of_first(member)


def test_a_revoked_default_grant_of_public_stays_revoked():
    execute = ActionRule(DBMS, False, "execute_procedure")
    later = Accounts(roles=(changed(BUILT_IN_ROLES[PUBLIC], [execute], revokes=True),))
    for moments in (Accounts(), later), (later, Accounts()):
        (public,) = common_accounts(*moments).roles
        assert rules_of(public) == rules_of(later.roles[0])


def test_an_alias_takes_only_later_denials_back_to_its_earlier_target():
    def credentials(target, *denied):
        rules = (ActionRule("green", True, action) for action in denied)
        aliases = (Alias("live", target, b""),)
        return Credentials(accounts=Accounts(roles=(role("app", *rules),), aliases=aliases))

    result = revoked(credentials("blue", "write"), credentials("green", "write", "access"), 0)
    denials = denials_in(result.credentials.accounts)
    assert [it.rule.action for it in denials if it.rule.database == "blue"] == ["access"]


def test_index_management_does_not_keep_a_revoked_listing():
    earlier, later = (
        Accounts((user("ada", "dba"),), (role("dba", ACCESS, ActionRule("*", False, action)),))
        for action in ("show_index", "index")
    )
    assert ("shop", "show_index") not in rights_of_first(common_accounts(earlier, later))


def test_impersonation_follows_renamed_users():
    def accounts(names, *rules, impersonates):
        users = (user(name, "proxy", uid=f"user::{uid}") for uid, name in enumerate(names))
        return Accounts(tuple(users), (role("proxy", *rules, impersonates=impersonates),))

    earlier = accounts(["app", "ada", "bob", "eve"], impersonates=("*",))
    denial = ActionRule(DBMS, True, "impersonate", name="ada")
    later = accounts(["web", "bob", "ada", "eve"], denial, impersonates=("user::1", "user::2"))
    restored = principals(common_accounts(earlier, later))
    app = restored.of_user("app")
    assert [name for name in ("ada", "bob", "eve") if restored.impersonated(app, name)] == ["ada"]
