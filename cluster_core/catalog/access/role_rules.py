"""Role rules: presents all privileges of a role as action rules, however they are stored.

The older kinds of privilege keep their stored form, a ``Grant`` or a ``Rule``, which folders and
backups hold. ``PUBLIC`` may execute everything by default. Those two grants are not
stored; their revocation is, as a rule with the action ``REVOKED``.
"""

from collections.abc import Collection
from itertools import product
from typing import Final, get_args

from msgspec.structs import astuple, replace

from cluster_core.catalog.credentials import (
    DBMS,
    ELEMENTS,
    PUBLIC,
    Action,
    ActionRule,
    Grant,
    Rule,
    UserRole,
)
from cluster_core.common.security.actions import ACTIONS, EXECUTION, LINEAGES
from cluster_core.common.security.principals import ALL_DATABASES, PRIVILEGES

__all__ = ["REVOKED", "changed", "covering", "expanded", "rules_of", "with_user_renamed"]

REVOKED: Final = "revoked"

_REVOCATIONS: Final = {
    ActionRule(DBMS, False, action): ActionRule(DBMS, False, REVOKED, name=action)
    for action in EXECUTION
}
"""The default grants of ``PUBLIC``, each with the rule that records its revocation."""
_GRANTS: Final = {str(privilege): privilege for privilege in PRIVILEGES}


def rules_of(role: UserRole) -> set[ActionRule]:
    """Return all that a role is granted and denied, apart from ``role.impersonates``."""
    rules = {ActionRule(*astuple(rule)) for rule in role.rules}.union(role.action_rules)
    for grant in role.grants:
        if grant.privilege == "read":
            rules.update(ActionRule(grant.database, False, "match", of) for of in ELEMENTS)
        else:
            rules.add(ActionRule(grant.database, False, grant.privilege))
    if role.name == PUBLIC:
        rules |= {grant for grant, revocation in _REVOCATIONS.items() if revocation not in rules}
    return rules.difference(_REVOCATIONS.values())


def covering(rule: ActionRule, *, is_denial: bool) -> set[ActionRule]:
    """Return all grants, or denials, that include ``rule``."""
    scopes = product({rule.database, ALL_DATABASES}, {rule.name, ""}, {rule.key, ""})
    return {
        broader
        for (database, name, key), action in product(scopes, LINEAGES[rule.action])
        for broader in (
            ActionRule(database, is_denial, action, rule.of, name, key),
            ActionRule(database, is_denial, action),
        )
    }


def expanded(rule: ActionRule) -> list[ActionRule]:
    """Return the parts of ``ALL`` on a graph or a database, and any other rule by itself."""
    if rule.action == "database_actions":
        return [replace(rule, action=action) for action in ("access", "index", "constraint")]
    if rule.action == "graph_actions":
        reads = (replace(rule, action="match", of=of) for of in ELEMENTS)
        return [*reads, replace(rule, action="write")]
    return [rule]


def changed(role: UserRole, rules: Collection[ActionRule], *, revokes: bool) -> UserRole:
    """Return ``role`` with ``rules``, or without exactly these."""
    if role.name == PUBLIC:
        revocations = [_REVOCATIONS[rule] for rule in rules if rule in _REVOCATIONS]
        role = role.changed(revocations, revokes=not revokes)
    return role.changed(map(_stored, rules), revokes=revokes)


def _stored(rule: ActionRule) -> Grant | Rule | ActionRule:
    if rule.action in get_args(Action):
        return Rule(*astuple(rule))
    if rule.action in _GRANTS and not rule.is_denial:
        return Grant(rule.database, _GRANTS[rule.action])
    return rule


def with_user_renamed(role: UserRole, name: str, new_name: str | None) -> UserRole:
    """Make the rules that name a user follow it. A dropped user leaves only the denials."""
    naming = [
        rule
        for rule in role.action_rules
        if rule.name == name and rule.action != REVOKED
        if ACTIONS[rule.action].qualifier == "users"
    ]
    kept = (replace(rule, name=new_name or name) for rule in naming if new_name or rule.is_denial)
    return role.changed(naming, revokes=True).changed(kept) if naming else role
