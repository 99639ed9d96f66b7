"""Common rights: the accounts of one moment, limited to what a later moment still allows.

Privileges are monotonic (``effective.py``). So a user has no more than at either moment if both
cover each of its grants, and it has the denials of both. :func:`common_accounts` gets there in
three steps:

1. A role keeps the grants that its later namesake covers, and has the denials of both.
2. A user keeps the roles that it has at both moments.
3. A user may have had a right at both moments through different roles, as after ``RENAME ROLE``,
   or a denial through a role that it does not keep. A generated role holds this remainder.

Users are matched by uid, and so across a change of name. Roles have no identity but their name,
which is also all that a token claims.
"""

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.role_rules import changed, covering, rules_of
from cluster_core.catalog.credentials import (
    ADMIN,
    ALL_USERS,
    BUILT_IN_ROLES,
    DBMS,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    ActionRule,
    User,
    UserRole,
)
from cluster_core.common.security.actions import ACTIONS, LINEAGES, SCHEMA_LISTINGS
from cluster_core.common.security.principals import DEFAULT_HOME

__all__ = ["common_accounts"]

_REMAINDER_PREFIX: Final = "restored-"


class _Rights(NamedTuple):
    """The rules of a role or a user. A grant to impersonate has a uid as its name."""

    rules: frozenset[ActionRule] = frozenset()
    is_admin: bool = False

    @property
    def denials(self) -> frozenset[ActionRule]:
        return frozenset(rule for rule in self.rules if rule.is_denial)

    @property
    def grants(self) -> frozenset[ActionRule]:
        return self.rules - self.denials

    def covers(self, rule: ActionRule) -> bool:
        """True if adding ``rule`` would change nothing."""
        if self.is_admin and rule.action not in LINEAGES["impersonate"]:
            return True
        broader = covering(rule, is_denial=rule.is_denial) & self.rules
        if rule.action in SCHEMA_LISTINGS and not rule.is_denial:  # no other grant includes these
            return any(other.action == rule.action for other in broader)
        return bool(broader)

    def common(self, other: _Rights) -> _Rights:
        grants = (it for it in self.grants | other.grants if self.covers(it) and other.covers(it))
        return _Rights(self.denials.union(other.denials, grants))

    def at_home(self, home: str) -> _Rights:
        """Return these with the name of the home database in place of ``HOME``."""
        rules = (
            replace(rule, database=home) if rule.database == HOME_DATABASE else rule
            for rule in self.rules
        )
        return self._replace(rules=frozenset(rules))


def common_accounts(earlier: Accounts, later: Accounts) -> Accounts:
    """Return ``earlier`` with roles and memberships that give nobody more than ``later`` does.

    A user that ``later`` lacks is not limited, so the caller must suspend it.
    """
    successors = {user.effective_uid: user for user in later.users}
    before = {name: _rights_of(role) for name, role in earlier.roles_by_name().items()}
    names = _earlier_names(earlier, later)
    after = {name: _renamed(_rights_of(it), names) for name, it in later.roles_by_name().items()}
    kept = {
        name: rights
        for name in before | after
        if (rights := before.get(name, _Rights()).common(after.get(name, _Rights()))).rules
        or (name in before and name in after)
    }
    remainders: dict[str, _Rights] = {}
    known: dict[object, tuple[str, ...]] = {}

    def limited(user: User) -> User:
        if (successor := successors.get(user.effective_uid)) is None:
            return replace(user, roles=tuple(role for role in user.roles if role in kept))
        homes = _home_of(user, earlier), _home_of(successor, later)
        if (case := (user.roles, successor.roles, homes)) not in known:
            first, second = _held(user.roles, before), _held(successor.roles, after)
            roles = {*_memberships(user, successor, kept, first)}
            if rest := _remainder(_held(roles, kept), first, second, homes):
                roles.add(name := _remainder_name(rest))
                remainders[name] = _Rights(rest)
            known[case] = tuple(sorted(roles))
        if known[case] == user.roles:
            return user
        return replace(user, roles=known[case], is_converted=True)

    users = tuple(map(limited, earlier.users))
    stored = {role.name: role for role in earlier.roles if role.name in kept}
    for name, rights in (kept | remainders).items():
        if rights != before.get(name):
            initial = stored.get(name) or BUILT_IN_ROLES.get(name, UserRole(name))
            stored[name] = _with_rights(initial, rights)
    return replace(earlier, users=users, roles=tuple(stored.values()))


def _memberships(
    user: User, successor: User, kept: Mapping[str, _Rights], earlier: _Rights
) -> Iterator[str]:
    """Yield the roles of both moments, and those of one that give no more than the other does."""
    for name in kept.keys() & {*user.roles, *successor.roles}:
        rights = kept[name]
        if name in user.roles:
            is_held = name in successor.roles or bool(rights.denials and not rights.grants)
        else:
            is_held = name != ADMIN and bool(rights.rules)
            is_held = is_held and all(map(earlier.covers, rights.grants))
        if is_held:
            yield name


def _remainder(
    held: _Rights, earlier: _Rights, later: _Rights, homes: tuple[str, str]
) -> frozenset[ActionRule]:
    """Return the rules that a user needs besides ``held``. Its home is the earlier one."""
    if homes[0] != homes[1]:
        held, earlier = held.at_home(homes[0]), earlier.at_home(homes[0])
        later = later.at_home(homes[1])
    needed = set(earlier.common(later).rules)
    for grant in held.grants:
        if not later.covers(grant):  # a grant on HOME, which the role's other members keep
            action = grant.action if ACTIONS[grant.action].qualifier == "users" else "access"
            needed.add(ActionRule(grant.database, True, action))
    return frozenset(rule for rule in needed if not held.covers(rule))


def _remainder_name(rules: Iterable[ActionRule]) -> str:
    """Users with the same remainder share its role."""
    return _REMAINDER_PREFIX + sha256(msgspec.msgpack.encode(sorted(rules))).hexdigest()[:16]


def _held(roles: Iterable[str], known: Mapping[str, _Rights]) -> _Rights:
    names = known.keys() & {*roles, PUBLIC}
    return _Rights(frozenset(rule for name in names for rule in known[name].rules), ADMIN in names)


def _home_of(user: User, accounts: Accounts) -> str:
    targets = (alias.target for alias in accounts.aliases if alias.name == user.home)
    return next(targets, user.home or DEFAULT_HOME)


def _rights_of(role: UserRole) -> _Rights:
    uids = ("" if uid == ALL_USERS else uid for uid in role.impersonates)
    impersonations = (ActionRule(DBMS, False, "impersonate", name=uid) for uid in uids)
    return _Rights(frozenset(rules_of(role).union(impersonations)))


def _with_rights(role: UserRole, rights: _Rights) -> UserRole:
    """The inverse of :func:`_rights_of`."""
    by_uid = {rule for rule in rights.grants if rule.action == "impersonate"}
    old, new = rules_of(role), rights.rules - by_uid
    role = changed(changed(role, old - new, revokes=True), new - old, revokes=False)
    uids = sorted(rule.name or ALL_USERS for rule in by_uid)
    return replace(role, impersonates=tuple(uids), is_converted=True)


def _earlier_names(earlier: Accounts, later: Accounts) -> dict[str, str | None]:
    """Map the name of each later user to its earlier one, or to None if it is new."""
    names = earlier.user_names()
    return {user.name: names.get(user.effective_uid) for user in later.users}


def _renamed(rights: _Rights, names: Mapping[str, str | None]) -> _Rights:
    """Give the users in rules their earlier names. A new user leaves only the denials."""

    def rules() -> Iterator[ActionRule]:
        for rule in rights.rules:
            if ACTIONS[rule.action].qualifier != "users" or rule.name not in names:
                yield rule
            elif (name := names[rule.name]) or rule.is_denial:
                yield replace(rule, name=name or rule.name)

    return _Rights(frozenset(rules()))
