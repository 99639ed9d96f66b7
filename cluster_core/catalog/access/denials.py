"""Denials that follow their data into a restored or cloned database.

A grant on ``*`` covers every new database, so a denial that stayed behind would open the data. A
denial is identified by the name of its role, and joins the namesake in the receiving cluster.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import product
from typing import get_args

import msgspec
from msgspec.structs import astuple, replace

from cluster_core.catalog.credentials import (
    ADMIN,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    Action,
    ActionRule,
    Rule,
)
from cluster_core.common.security.actions import LINEAGES
from cluster_core.common.security.principals import ALL_DATABASES, DEFAULT_HOME

__all__ = [
    "Denial",
    "denials_for_copy",
    "denials_in",
    "exposed_by_old_labels",
    "lost_memberships",
    "missing_in",
    "united",
]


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
    """Return the denials that hold in the database ``source``, as denials on ``copy``.

    One on the home graph counts if that may be ``source`` for any member of its role.
    """
    names = {source, *(alias.name for alias in accounts.aliases if alias.target == source)}
    residents = (user for user in accounts.users if user.home in names)
    roles_at_home = {role for user in residents for role in (*user.roles, PUBLIC)}

    def holds(denial: Denial) -> bool:
        if denial.rule.database == HOME_DATABASE:
            return source == DEFAULT_HOME or denial.role in roles_at_home
        return denial.rule.database in (source, ALL_DATABASES)

    return {denial.on(copy) for denial in denials_in(accounts) if holds(denial)}


def exposed_by_old_labels(accounts: Accounts, databases: Iterable[str]) -> dict[str, list[str]]:
    """Return, by role, those ``databases`` in which a denial hides nodes or values by their label.

    In a copy of the past, such a denial misses the nodes that got the label later. A role that is
    denied access is not exposed. The type of a relationship never changes.
    """
    held, exposed = denials_in(accounts), defaultdict[str, list[str]](list)
    barred = {
        (denial.role, denial.rule.database)
        for denial in held
        if denial.rule.action in LINEAGES["access"]
    }
    for database in databases:
        roles = {
            denial.role
            for denial in denials_for_copy(accounts, database, database)
            if denial.rule.action in get_args(Action)
            if denial.rule.of == "nodes" and denial.rule.name
        }
        for role in sorted(roles - {ADMIN}):
            if barred.isdisjoint(product((role, PUBLIC), (database, ALL_DATABASES))):
                exposed[role].append(database)
    return exposed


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
    """Yield each user and role with ``denials`` that the user's namesake in ``target`` lacks."""
    denying = {denial.role for denial in denials}
    held = {user.name: user.roles for user in target.users if ADMIN not in user.roles}
    for user in source.users:
        if user.name in held:
            for role in sorted(denying.intersection(user.roles).difference(held[user.name])):
                yield user.name, role
