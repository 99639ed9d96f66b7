"""Effective privileges: adds up the grants and denials of a user's roles, for each database.

As in Neo4j, nothing on a database counts without ``access`` to it. ``read`` and ``write`` are
unlimited. A user with a denial, or with grants on only a part of the graph, has a policy instead.

The result is monotonic: no denial gives anything, and no grant takes anything away.

A grant of index or constraint management does not include the listing. It never has, and an upgrade
must give nobody more.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, Literal, NamedTuple

from cluster_core.catalog.access.role_rules import expanded, rules_of
from cluster_core.catalog.credentials import DBMS, ELEMENTS, HOME_DATABASE, ActionRule, UserRole
from cluster_core.common.security.action_policy import ActionPolicy, NamedRule
from cluster_core.common.security.actions import (
    ACTIONS,
    ADMINISTRATION,
    DESCENDANTS,
    SCHEMA_CHANGES,
    SCHEMA_LISTINGS,
)
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    Permission,
    Principal,
    with_implied,
)
from cluster_core.common.security.read_policy import ReadPolicy, ReadRule
from cluster_core.common.security.write_policy import (
    ALL_WRITES,
    WriteAction,
    WritePolicy,
    WriteRule,
)

__all__ = ["FINE_WRITES", "Caveat", "Effective", "effective", "in_database", "rules_by_database"]

Caveat = Literal["no access", "restricted write"]
"""A reason why a user's grants give less than they seem to."""

_ALL_READS: Final = frozenset(
    rule
    for of in ELEMENTS
    for rule in (ReadRule(False, "traverse", of), ReadRule(False, "read", of))
)
FINE_WRITES: Final[dict[str, tuple[WriteAction, ...]]] = {
    "create_element": ("create",),
    "delete_element": ("delete",),
    "set_label": ("set_label",),
    "remove_label": ("remove_label",),
    "set_property": ("set_property",),
    "merge": ("create", "set_property"),
}
_EVERYWHERE: Final = (ALL_DATABASES, DBMS)


class _InDatabase(NamedTuple):
    permissions: frozenset[Permission]
    read_policy: ReadPolicy | None = None
    write_policy: WritePolicy | None = None
    caveat: Caveat | None = None


class Effective(NamedTuple):
    """The fields of a :class:`Principal`. A map of policies is empty unless one of them exists."""

    privileges: dict[str, frozenset[Permission]]
    policies: dict[str, ReadPolicy | None]
    write_policies: dict[str, WritePolicy | None]
    actions: ActionPolicy
    caveats: dict[str, Caveat | None]

    def given_to(self, principal: Principal) -> Principal:
        return replace(
            principal,
            privileges=self.privileges,
            policies=self.policies,
            write_policies=self.write_policies,
            actions=self.actions,
        )


def effective(roles: Iterable[UserRole], home: str, *, is_admin: bool = False) -> Effective:
    """Add up ``roles``. An administrator is exempt from all denials but those to impersonate."""
    rules = rules_by_database(roles, home)
    named = {
        NamedRule(
            rule.is_denial, rule.action, rule.name, "" if rule.database in _EVERYWHERE else database
        )
        for database, own in rules.items()
        for rule in own
        if not rule.of
    }
    found = {
        name: in_database({rule for rule in own if not (is_admin and rule.is_denial)})
        for name, own in rules.items()
    }
    reads = {name: held.read_policy for name, held in found.items()}
    writes = {name: held.write_policy for name, held in found.items()}
    return Effective(
        {name: held.permissions for name, held in found.items()},
        reads if any(reads.values()) else {},
        writes if any(writes.values()) else {},
        ActionPolicy(frozenset(named)),
        {name: held.caveat for name, held in found.items()},
    )


def rules_by_database(roles: Iterable[UserRole], home: str) -> dict[str, set[ActionRule]]:
    """Return all rules that hold in each database. ``*`` stands for those that no rule names."""
    scopes = {HOME_DATABASE: home, DBMS: ALL_DATABASES}
    rules: defaultdict[str, set[ActionRule]] = defaultdict(set, {ALL_DATABASES: set()})
    for role in roles:
        for whole in rules_of(role):
            rules[scopes.get(whole.database, whole.database)].update(expanded(whole))
    return {name: own | rules[ALL_DATABASES] for name, own in rules.items()}


def in_database(rules: set[ActionRule]) -> _InDatabase:
    """Add up the rules that hold in one database."""
    unqualified = [rule for rule in rules if not ACTIONS[rule.action].qualifier]
    granted = {rule.action for rule in unqualified if not rule.is_denial}
    denied = {name for rule in unqualified if rule.is_denial for name in DESCENDANTS[rule.action]}
    granted -= denied
    if "access" not in granted:
        has_grant = any(not rule.is_denial and rule.database not in _EVERYWHERE for rule in rules)
        permissions = (with_implied(granted) & ADMINISTRATION) - denied
        is_forgotten = has_grant and "access" not in denied
        return _InDatabase(permissions, caveat="no access" if is_forgotten else None)

    reads = frozenset(read for rule in rules for read in _read_rules(rule))
    writes = frozenset(write for rule in rules for write in _write_rules(rule))
    reads_all = _is_unlimited(reads, _ALL_READS)
    if "write" in granted:
        writes |= ALL_WRITES
    may_change = _has_grant(writes) and "write" not in denied
    writes_all = may_change and reads_all and _is_unlimited(writes, ALL_WRITES)

    held = set(with_implied(granted) - {"write"})
    held.update(["read"] * reads_all, ["write"] * writes_all)
    held.update(SCHEMA_LISTINGS if _has_grant(reads) else ())
    held.update(DESCENDANTS["token"] if may_change else ())
    held -= denied
    # Denials alone grant no access, but they also apply to writes and to constraint validation.
    meets_data = _has_grant(reads) or may_change or (reads and held & SCHEMA_CHANGES)
    write_policy = WritePolicy(writes) if may_change and not writes_all else None
    return _InDatabase(
        frozenset(held),
        ReadPolicy(reads) if meets_data and not reads_all else None,
        write_policy,
        "restricted write" if write_policy and "write" in granted else None,
    )


def _has_grant(rules: Iterable[ReadRule | WriteRule]) -> bool:
    return not all(rule.is_denial for rule in rules)


def _is_unlimited(rules: frozenset[ReadRule | WriteRule], everything: frozenset[object]) -> bool:
    return rules >= everything and not any(rule.is_denial for rule in rules)


def _read_rules(rule: ActionRule) -> Iterator[ReadRule]:
    """``MATCH`` is ``READ`` and ``TRAVERSE``, but its denial hides elements only with ``{*}``."""
    if rule.of != "":
        if rule.action in ("read", "match", "merge"):
            yield ReadRule(rule.is_denial, "read", rule.of, rule.name or None, rule.key or None)
        if rule.action in ("traverse", "match", "merge") and not (rule.is_denial and rule.key):
            yield ReadRule(rule.is_denial, "traverse", rule.of, rule.name or None)


def _write_rules(rule: ActionRule) -> Iterator[WriteRule]:
    for action in FINE_WRITES.get(rule.action, ()):
        key = rule.key if action == "set_property" else ""
        yield WriteRule(rule.is_denial, action, rule.of or "nodes", rule.name or None, key or None)
