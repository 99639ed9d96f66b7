"""Privilege forms: how Neo4j writes and lists each grant and denial of a role."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from cluster_core.catalog.credentials import ALL_USERS, HOME_DATABASE, Grant, Rule, UserRole
from cluster_core.common.cypher_names import backticked, backticked_if_needed
from cluster_core.common.security.principals import ALL_DATABASES, Privilege

__all__ = ["Form", "form_of_grant", "form_of_rule", "forms_of"]

_ELEMENTS: Final = ("NODE(*)", "RELATIONSHIP(*)")
_GRANTS: Final[dict[Privilege, tuple[str, str, str]]] = {
    "access": ("ACCESS", "access", "database"),
    "read": ("MATCH {*}", "match", "all_properties"),
    "write": ("WRITE", "write", "graph"),
    "index": ("INDEX MANAGEMENT", "index", "database"),
    "constraint": ("CONSTRAINT MANAGEMENT", "constraint", "database"),
}
"""The keywords, action and resource of each privilege on a whole database."""


class Form(NamedTuple):
    """A privilege, which ``SHOW PRIVILEGES`` lists in one row for each segment."""

    text: str
    """The part of its command between the verb and ``TO``."""
    action: str
    resource: str
    database: str
    segments: tuple[str, ...]
    is_denial: bool = False

    @property
    def verb(self) -> str:
        return "DENY" if self.is_denial else "GRANT"


def forms_of(role: UserRole, user_names: Mapping[str, str]) -> Iterator[Form]:
    """List the privileges of ``role``. ``user_names`` is keyed by uid."""
    yield from map(form_of_grant, role.grants)
    yield from map(form_of_rule, role.rules)
    if ALL_USERS in role.impersonates:
        yield _impersonation("")
    names = sorted(user_names[uid] for uid in role.impersonates if uid in user_names)
    yield from map(_impersonation, names)


def form_of_grant(grant: Grant) -> Form:
    words, action, resource = _GRANTS[grant.privilege]
    is_on_graph = resource != "database"
    text = f"{words} ON {_scope('GRAPH' if is_on_graph else 'DATABASE', grant.database)}"
    return Form(text, action, resource, grant.database, _ELEMENTS if is_on_graph else ("database",))


def form_of_rule(rule: Rule) -> Form:
    words, resource = rule.action.upper(), "graph"
    if rule.action != "traverse":
        words += f" {{{_written(rule.key)}}}"
        resource = f"property({rule.key})" if rule.key else "all_properties"
    element = "NODE" if rule.of == "nodes" else "RELATIONSHIP"
    text = f"{words} ON {_scope('GRAPH', rule.database)} {element} {_written(rule.name)}"
    segment = f"{element}({rule.name or '*'})"
    return Form(text, rule.action, resource, rule.database, (segment,), rule.is_denial)


def _impersonation(user: str) -> Form:
    text = f"IMPERSONATE ({_written(user)}) ON DBMS"
    return Form(text, "impersonate", "database", ALL_DATABASES, (f"USER({user or '*'})",))


def _scope(target: str, database: str) -> str:
    if database == HOME_DATABASE:
        return f"HOME {target}"
    return f"{target} {database if database == ALL_DATABASES else backticked(database)}"


def _written(name: str) -> str:
    return backticked_if_needed(name) if name else "*"
