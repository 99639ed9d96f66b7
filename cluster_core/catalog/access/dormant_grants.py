"""Dormant grants: converts the accounts of releases up to 0.9.0, so that nobody gains a right.

There, a user who could not read a whole database could neither write to it nor manage its schema,
whatever was granted. Those grants woke with an *opt-in*: the behaviour ``restricted-writes``, or
any write rule finer than ``WRITE`` in that database. Now grants always count.

Dormancy depended on a user's combination of roles. So each affected user gets a generated role
that denies what was dormant. ``is_converted`` marks the users and roles that have been through
this, and travels with them into backups, the journal and standbys.

Where denials cannot say the same, they deny more:

- A denial on ``*`` also holds in a named database in which the grant was awake.
- A token may claim any roles. Each role that can make a grant dormant gets a generated role,
  which every token with the former holds too.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.denials import Denial, missing_in, united
from cluster_core.catalog.access.effective import FINE_WRITES, in_database, rules_by_database
from cluster_core.catalog.credentials import (
    ADMIN,
    BUILT_IN_ROLES,
    PUBLIC,
    Accounts,
    ActionRule,
    Grant,
    Rule,
    User,
    UserRole,
    generated_role,
)
from cluster_core.common.security.actions import SCHEMA_CHANGES
from cluster_core.common.security.principals import ALL_DATABASES, DEFAULT_HOME

__all__ = ["converted", "marked", "needs_conversion", "with_generated"]

_READS: Final = ("match", "read", "traverse")
_ACCESS: Final = UserRole("access", (Grant(ALL_DATABASES, "access"),))
_PARTIAL_READ: Final = UserRole("part", rules=(Rule(ALL_DATABASES, False, "traverse", "edges"),))


def needs_conversion(accounts: Accounts) -> bool:
    """An administrator has no dormant grant, so a cluster with only its first user needs none."""
    are_users_done = all(user.is_converted or ADMIN in user.roles for user in accounts.users)
    return not (are_users_done and all(role.is_converted for role in accounts.roles))


def marked(accounts: Accounts) -> Accounts:
    """Return ``accounts`` with the mark that their grants count."""
    users = tuple(replace(user, is_converted=True) for user in accounts.users)
    roles = tuple(replace(role, is_converted=True) for role in accounts.roles)
    return replace(accounts, users=users, roles=roles)


def converted(accounts: Accounts, *, opts_in: bool, has_tokens: Callable[[], bool]) -> Accounts:
    """Return ``accounts`` with denials in place of dormancy. The result is deterministic.

    ``opts_in`` is the behaviour ``restricted-writes``. ``has_tokens`` tests for single sign-on.
    """
    if not needs_conversion(accounts):
        return accounts
    if opts_in:
        return marked(accounts)
    known, stored = accounts.roles_by_name(), {role.name: role for role in accounts.roles}
    homes = {alias.name: alias.target for alias in accounts.aliases}

    def deny(name: str, denials: set[ActionRule]) -> str:
        stored[name] = stored.get(name, UserRole(name)).changed(denials)
        return name

    @cache
    def dormant_in(roles: tuple[str, ...], home: str) -> set[ActionRule]:
        held = [known[role] for role in (*roles, PUBLIC) if role in known]
        return _dormant(held, homes.get(home, home))

    def with_denials(user: User) -> User:
        if user.is_converted or not (denials := dormant_in(user.roles, user.home or DEFAULT_HOME)):
            return user
        role = deny(generated_role("user", user.name), denials)
        return replace(user, roles=tuple(sorted({*user.roles, role})))

    users = tuple(map(with_denials, accounts.users))
    for role, denials in _of_tokens(accounts) if has_tokens() else ():
        deny(generated_role("token", role), denials)
    return marked(replace(accounts, users=users, roles=tuple(stored.values())))


def with_generated(accounts: Accounts, denials: Iterable[Denial]) -> Accounts:
    """Add those ``denials`` of generated roles that are missing, with their roles and members."""
    missing = missing_in(accounts, denials)
    if not (names := {denial.role for denial in missing}):
        return accounts

    def as_member(user: User) -> User:
        held = names & {generated_role("user", user.name)}
        return replace(user, roles=tuple(sorted(held.union(user.roles))))

    roles = *accounts.roles, *map(UserRole, sorted(names - accounts.roles_by_name().keys()))
    users = tuple(map(as_member, accounts.users))
    return united(replace(accounts, users=users, roles=roles), missing)


def _dormant(roles: list[UserRole], home: str = DEFAULT_HOME) -> set[ActionRule]:
    """Return the denials of all that was dormant for a user with ``roles``."""
    found = {name: _asleep(rules) for name, rules in rules_by_database(roles, home).items()}
    return {
        ActionRule(database, True, action)
        for database, actions in found.items()
        for action in actions
        if database == ALL_DATABASES or action not in found[ALL_DATABASES]
    }


def _asleep(rules: set[ActionRule]) -> set[str]:
    """Return the actions that ``rules`` allow in a database now, but did not before."""
    now = in_database(rules)
    if "read" in now.permissions or any(rule.action in FINE_WRITES for rule in rules):
        return set()
    actions = {"write"} if now.write_policy else set()
    if any(rule.action in _READS for rule in rules):
        awake = {it for it in rules if it.is_denial or it.action not in ("index", "constraint")}
        actions |= SCHEMA_CHANGES & (now.permissions - in_database(awake).permissions)
    return actions


def _of_tokens(accounts: Accounts) -> Iterator[tuple[str, set[ActionRule]]]:
    """Yield each role with denials that cover every combination in which it causes dormancy.

    It does so by a denial of reading, or by a grant to write that lacks a grant to read beside it.
    A token that omits its groups is subject to the denials of a role, but not to its opt-in.
    """
    public = accounts.roles_by_name()[PUBLIC]
    has_parts = any(not rule.is_denial for role in accounts.roles for rule in role.rules)
    least = [_ACCESS, _PARTIAL_READ] if has_parts else [_ACCESS]

    def in_any_company(role: UserRole) -> set[ActionRule]:
        hiding = UserRole("hiding", rules=tuple(rule for rule in role.rules if rule.is_denial))
        companies = [role, BUILT_IN_ROLES["architect"]], [role, *least], [hiding, _ACCESS]
        return {denial for company in companies for denial in _dormant([public, *company])}

    shared = in_any_company(public)
    for role in (role for role in accounts.roles if not role.is_converted):
        denials = shared if role.name == PUBLIC else in_any_company(role) - shared
        if denials:
            yield role.name, denials
