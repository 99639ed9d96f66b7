"""Effective privileges: adds up the grants and rules of a user's roles, for each database.

As in Neo4j, nothing counts without ``access`` to the database. ``write`` also needs ``read``,
because a write reveals what it matches.

A user with a denial in a database, or with grants on only a part, keeps only ``access`` there.
An update stores the whole element, so it would lose the hidden properties, and a constraint's
violation would quote them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from cluster_core.catalog.credentials import ELEMENTS, HOME_DATABASE, Rule, UserRole
from cluster_core.common.security.principals import ALL_DATABASES, Privilege
from cluster_core.common.security.read_policy import ReadPolicy, ReadRule

__all__ = ["Effective", "effective"]

_EVERYTHING: Final = frozenset(
    rule
    for of in ELEMENTS
    for rule in (ReadRule(False, "traverse", of), ReadRule(False, "read", of))
)


class Effective(NamedTuple):
    """The fields of a :class:`Principal`. ``policies`` is empty unless one of them exists."""

    privileges: dict[str, frozenset[Privilege]]
    policies: dict[str, ReadPolicy | None]


def effective(roles: Iterable[UserRole], home: str, *, is_admin: bool) -> Effective:
    """Add up ``roles``. An administrator is exempt from their rules."""
    granted: defaultdict[str, set[Privilege]] = defaultdict(set)
    rules: defaultdict[str, set[ReadRule]] = defaultdict(set)
    aliases = {HOME_DATABASE: home}
    for role in roles:
        for grant in role.grants:
            granted[aliases.get(grant.database, grant.database)].add(grant.privilege)
        for rule in () if is_admin else role.rules:
            rules[aliases.get(rule.database, rule.database)].update(_read_rules(rule))
    result = Effective({}, {})
    for name in dict.fromkeys((ALL_DATABASES, *granted, *rules)):
        result.privileges[name], result.policies[name] = _in_database(
            granted[name] | granted[ALL_DATABASES], rules[name] | rules[ALL_DATABASES]
        )
    return result if any(result.policies.values()) else Effective(result.privileges, {})


def _read_rules(rule: Rule) -> Iterator[ReadRule]:
    """``MATCH`` is ``READ`` and ``TRAVERSE``, but its denial hides elements only with ``{*}``."""
    name = rule.name or None
    if rule.action != "traverse":
        yield ReadRule(rule.is_denial, "read", rule.of, name, rule.key or None)
    if rule.action != "read" and not (rule.is_denial and rule.key):
        yield ReadRule(rule.is_denial, "traverse", rule.of, name)


def _in_database(
    granted: set[Privilege], rules: set[ReadRule]
) -> tuple[frozenset[Privilege], ReadPolicy | None]:
    if "access" not in granted:
        return frozenset(), None
    if "read" in granted:
        rules = rules | _EVERYTHING
    if not rules:
        return frozenset(granted - {"write"}), None
    denials = sum(rule.is_denial for rule in rules)
    if not denials and rules >= _EVERYTHING:
        return frozenset((*granted, "read")), None
    has_grant = denials < len(rules)  # a denial alone must not open the listings of the schema
    return frozenset(("access",)), ReadPolicy(frozenset(rules)) if has_grant else None
