"""Denials that follow their data into a restored or cloned database.

A grant on ``*`` covers every new database, so a denial that stayed behind would open the data. A
denial is identified by the name of its role, and joins the namesake in the receiving cluster.

A copy of the past has the labels of its moment. So a rule on a label may show there what it hides
in the source, and its role is denied access to the copy until an administrator revokes that.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, get_args

import msgspec
from msgspec.structs import astuple, replace

from cluster_core.catalog.access.role_rules import rules_of
from cluster_core.catalog.credentials import (
    ADMIN,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    Action,
    ActionRule,
    Credentials,
    Rule,
)
from cluster_core.common.security.principals import ALL_DATABASES, DEFAULT_HOME

__all__ = [
    "Denial",
    "denials_for_copy",
    "denials_for_past",
    "denials_in",
    "joined",
    "lost_memberships",
    "missing_in",
    "united",
]

_READS: Final = ("traverse", "read", "match", "merge")


class Denial(msgspec.Struct, array_like=True, frozen=True, order=True):
    role: str
    rule: ActionRule
    """A read rule has the same encoding, so this field holds both kinds."""

    @property
    def privilege(self) -> Rule | ActionRule:
        """The rule in the form that its role stores."""
        return Rule(*astuple(self.rule)) if self.rule.action in get_args(Action) else self.rule

    def on(self, database: str) -> Denial:
        return Denial(self.role, replace(self.rule, database=database))


def denials_in(accounts: Accounts) -> set[Denial]:
    return {
        Denial(role.name, ActionRule(*astuple(rule)))
        for role in accounts.roles
        for rule in role.rules + role.action_rules
        if rule.is_denial
    }


def denials_for_copy(accounts: Accounts, source: str, copy: str) -> set[Denial]:
    """Return the denials that hold in the database ``source``, as denials on ``copy``."""
    holds = _holding_in(accounts, source)
    return {denial.on(copy) for denial in denials_in(accounts) if holds(denial.role, denial.rule)}


def denials_for_past(accounts: Accounts, sources: Mapping[str, str]) -> list[Denial]:
    """Return the missing denials of access to copies of the past, given the source of each.

    They are for the roles with a grant or denial of reading that names a label, in the copy or its
    source. The type of a relationship never changes.
    """
    on_labels = [
        (role.name, rule)
        for role in accounts.roles
        for rule in rules_of(role)
        if rule.action in _READS and rule.of == "nodes" and rule.name
    ]
    needed = {
        Denial(role, ActionRule(copy, True, "access"))
        for copy, source in sources.items()
        for holds in (_holding_in(accounts, database) for database in {copy, source})
        for role, rule in on_labels
        if holds(role, rule)
    }
    return missing_in(accounts, needed)


def _holding_in(accounts: Accounts, database: str) -> Callable[[str, ActionRule], bool]:
    """Return a test of whether a rule of a role holds in ``database``.

    One on the home graph counts if that may be ``database`` for any member of the role.
    """
    names = {database, *(alias.name for alias in accounts.aliases if alias.target == database)}
    residents = (user for user in accounts.users if user.home in names)
    roles_at_home = {role for user in residents for role in (*user.roles, PUBLIC)}

    def holds(role: str, rule: ActionRule) -> bool:
        if rule.database == HOME_DATABASE:
            return database == DEFAULT_HOME or role in roles_at_home
        return rule.database in (database, ALL_DATABASES)

    return holds


def joined(own: Credentials, restored: Credentials) -> Credentials:
    """Return the credentials of a cluster with those of a backup, and with the denials of both.

    The cluster's win a conflict. But anyone may have changed the roles of an open cluster, so they
    yield to a backup that closes it.
    """
    denials = denials_in(own.accounts) | denials_in(restored.accounts)
    if own.is_open and not restored.is_open:
        taken = restored.accounts.roles_by_name()
        roles = tuple(role for role in own.accounts.roles if role.name not in taken)
        own = Credentials(accounts=replace(own.accounts, roles=roles))
    both = restored.overlaid(own)
    return Credentials(both.keys, united(both.accounts, denials))


def missing_in(accounts: Accounts, denials: Iterable[Denial]) -> list[Denial]:
    """Return, sorted, the denials that their roles have neither as such nor on all graphs."""
    held = denials_in(accounts)
    return sorted(
        {denial for denial in denials if held.isdisjoint((denial, denial.on(ALL_DATABASES)))}
    )


def united(accounts: Accounts, denials: Iterable[Denial]) -> Accounts:
    """Add ``denials`` to their roles. A role that does not exist has no member to restrict."""
    added: defaultdict[str, list[Rule | ActionRule]] = defaultdict(list)
    for denial in missing_in(accounts, denials):
        added[denial.role].append(denial.privilege)
    known, roles = accounts.roles_by_name(), {role.name: role for role in accounts.roles}
    roles |= {name: known[name].changed(rules) for name, rules in added.items() if name in known}
    return replace(accounts, roles=tuple(roles.values()))


def lost_memberships(
    source: Accounts, target: Accounts, denials: Iterable[Denial]
) -> Iterator[tuple[str, str]]:
    """Yield each user and role with ``denials`` that the user's namesake in ``target`` escapes."""
    needed, present = _by_role(denials), _by_role(denials_in(target))
    held = {user.name: user.roles for user in target.users if ADMIN not in user.roles}
    for user in source.users:
        if (roles := held.get(user.name)) is not None:
            for role in sorted(needed.keys() & {*user.roles} - {*roles}):
                if needed[role].difference(*(present[name] for name in (*roles, PUBLIC))):
                    yield user.name, role


def _by_role(denials: Iterable[Denial]) -> defaultdict[str, set[ActionRule]]:
    rules = defaultdict[str, set[ActionRule]](set)
    for denial in denials:
        rules[denial.role].add(denial.rule)
    return rules
