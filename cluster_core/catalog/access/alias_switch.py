"""Alias switch: finds the denials that a change of an alias would lift.

Privileges belong to an alias's target. So after a switch, the alias's clients are no longer bound
by the denials on the old target. Denials ``ON HOME`` follow the alias instead, and leave that
target. Copying them would give ``ALTER ALIAS`` power over privileges, so such a switch is refused.

Dropping an alias and creating it again is a switch too.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.denials import Denial, denials_in
from cluster_core.catalog.access.effective import in_database, rules_by_database
from cluster_core.catalog.access.privilege_forms import form_of_rule
from cluster_core.catalog.access.role_rules import covering
from cluster_core.catalog.credentials import (
    ADMIN,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    ActionRule,
    UserRole,
)
from cluster_core.common.security.principals import ALL_DATABASES, DEFAULT_HOME
from cluster_core.errors import InvalidRequest

__all__ = ["require_same_denials"]

_SHOWN_MAX: Final = 100


def require_same_denials(
    accounts: Accounts, name: str, before: str, after: str, *, has_tokens: bool, was_dropped: bool
) -> None:
    """Raise InvalidRequest if somebody gains by ``name`` standing for ``after``, not ``before``.

    A name that is no alias stands for itself. With ``has_tokens``, every role may have members.
    If the alias ``was_dropped`` in between, the denials ``ON HOME`` have left ``before`` already.
    """
    scopes = {denial.rule.database for denial in denials_in(accounts)}
    if before == after or scopes.isdisjoint((before, HOME_DATABASE)):
        return
    known = accounts.roles_by_name()
    targets = {alias.name: alias.target for alias in accounts.aliases}
    holders = {(user.roles, user.home or DEFAULT_HOME) for user in accounts.users}
    if has_tokens:  # a token may combine a role with any grants
        holders |= {((role, "architect"), DEFAULT_HOME) for role in known}

    @cache
    def rules_in(database: str, role: str, home: str) -> set[ActionRule]:
        return _rules_in(database, known[role], home)

    missing, reached = set[Denial](), {after} if was_dropped else {before, after} - {name}
    for held, home in holders:
        roles = known.keys() & {*held, PUBLIC}
        homes = (before, after) if home == name else (targets.get(home, home),) * 2
        for database in () if ADMIN in held else reached:
            rules = set[ActionRule]().union(*(rules_in(database, it, homes[1]) for it in roles))
            left_behind = {
                Denial(role, rule).on(database)
                for role in roles
                for rule in rules_in(before, role, homes[0]) - rules
                if rule.is_denial
            }
            missing.update(_restricting(left_behind - missing, rules))
    if missing:
        commands = _commands(missing)
        lines = "".join(f"  {command};\n" for command in commands[:_SHOWN_MAX])
        place = f"`{before}`, the last target of this alias" if was_dropped else f"`{before}`"
        raise InvalidRequest(
            f"Users would escape denials that they have on {place}. Revoke those, or first "
            f"run:\n{lines}Then repeat the command"
        )


def _commands(denials: set[Denial]) -> list[str]:
    """Return one command for each rule, with all its roles."""
    roles = defaultdict[ActionRule, list[str]](list)
    for denial in sorted(denials):
        roles[denial.rule].append(f"`{denial.role}`")
    return sorted(form_of_rule(rule).command(", ".join(names)) for rule, names in roles.items())


def _restricting(denials: Iterable[Denial], rules: set[ActionRule]) -> Iterator[Denial]:
    """Yield the ``denials`` that would take something from a user with ``rules``."""
    allowed = in_database(rules)
    for denial in denials:
        rule = denial.on(ALL_DATABASES).rule
        is_new = rules.isdisjoint(covering(rule, is_denial=True))
        if is_new and in_database({*rules, rule}) != allowed:
            yield denial


def _rules_in(database: str, role: UserRole, home: str) -> set[ActionRule]:
    """Return the rules of ``role`` that hold in ``database``, all with the scope ``*``."""
    rules = rules_by_database([role], home)
    held = rules.get(database, rules[ALL_DATABASES])
    return {replace(rule, database=ALL_DATABASES) for rule in held}
