"""Privilege forms: how Neo4j writes and lists each grant and denial of a role."""

import re
from collections.abc import Iterator, Mapping
from typing import Final, Literal, NamedTuple

from cluster_core.catalog.access.role_rules import REVOKED
from cluster_core.catalog.credentials import (
    ALL_USERS,
    DBMS,
    HOME_DATABASE,
    PUBLIC,
    ActionRule,
    Grant,
    Rule,
    UserRole,
)
from cluster_core.common.cypher_names import backticked, backticked_if_needed
from cluster_core.common.security.actions import ACTIONS
from cluster_core.common.security.principals import ALL_DATABASES

__all__ = ["Form", "form_of_grant", "form_of_rule", "forms_of", "impersonations"]

_ELEMENTS: Final = {"nodes": "NODE", "edges": "RELATIONSHIP"}
_PLAIN_GLOB: Final = re.compile(r"[A-Za-z_*?][A-Za-z0-9_.*?]*")


class Form(NamedTuple):
    """A privilege, which ``SHOW PRIVILEGES`` lists in one row for each segment."""

    text: str
    """The part of its command between the verb and ``TO``."""
    action: str
    resource: str
    database: str
    segments: tuple[str, ...]
    access: Literal["GRANTED", "DENIED", "REVOKED"]
    """``REVOKED`` is for a default grant of ``PUBLIC``."""

    def command(self, role: str, *, undoes: bool = False) -> str:
        """Return the command that gives this state to ``role``, which is written as in Cypher."""
        privilege = f"{'DENY' if self.access == 'DENIED' else 'GRANT'} {self.text}"
        revokes = undoes != (self.access == "REVOKED")
        return f"REVOKE {privilege} FROM {role}" if revokes else f"{privilege} TO {role}"


def forms_of(role: UserRole, user_names: Mapping[str, str]) -> Iterator[Form]:
    """List the privileges of ``role``. ``user_names`` is keyed by uid."""
    yield from map(form_of_grant, role.grants)
    yield from map(form_of_rule, role.rules)
    for rule in (*impersonations(role, user_names), *role.action_rules):
        if rule.action != REVOKED:
            yield form_of_rule(rule)
        elif role.name == PUBLIC:
            yield form_of_rule(ActionRule(DBMS, False, rule.name))._replace(access="REVOKED")


def impersonations(role: UserRole, user_names: Mapping[str, str]) -> list[ActionRule]:
    """Return the grants in ``role.impersonates``, with the names of their users."""
    names = [""] * (ALL_USERS in role.impersonates)
    names += sorted(user_names[uid] for uid in role.impersonates if uid in user_names)
    return [ActionRule(DBMS, False, "impersonate", name=name) for name in names]


def form_of_grant(grant: Grant) -> Form:
    action = "match" if grant.privilege == "read" else grant.privilege
    return form_of_rule(ActionRule(grant.database, False, action))


def form_of_rule(rule: Rule | ActionRule) -> Form:
    spec, name = ACTIONS[rule.action], rule.name or "*"
    words, action, resource, segments = spec.words, str(rule.action), "database", ["database"]
    if spec.target == "GRAPH":
        elements = (element for of, element in _ELEMENTS.items() if rule.of in ("", of))
        resource, segments = "graph", [f"{element}({name})" for element in elements]
    elif spec.target == "ALL DATA":
        resource, segments = "all_data", [spec.target]
    match spec.qualifier:
        case "properties":
            words += f" {{{_written(rule.key)}}}"
            resource = f"property({rule.key})" if rule.key else "all_properties"
        case "labels":
            words += f" {_written(rule.name)}"
            resource, segments = f"label({name})" if rule.name else "all_labels", ["NODE(*)"]
        case "users":
            words, segments = f"{words} ({_written(rule.name)})", [f"USER({name})"]
        case "globs":
            action, routine = action.split("_")
            words += f" {name if _PLAIN_GLOB.fullmatch(name) else backticked(name)}"
            segments = [f"{routine.upper()}({name})"]
    text = f"{words} ON {_scope(spec.target, rule.database)}"
    if rule.of:
        text += f" {_ELEMENTS[rule.of]} {_written(rule.name)}"
    database = rule.database if spec.is_on_database else ALL_DATABASES
    return Form(
        text, action, resource, database, tuple(segments), "DENIED" if rule.is_denial else "GRANTED"
    )


def _scope(target: str, database: str) -> str:
    if database == DBMS:
        return target
    if database == HOME_DATABASE:
        return f"HOME {target}"
    return f"{target} {database if database == ALL_DATABASES else backticked(database)}"


def _written(name: str) -> str:
    return backticked_if_needed(name) if name else "*"
