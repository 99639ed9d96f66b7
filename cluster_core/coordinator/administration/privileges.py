"""The commands ``GRANT``, ``DENY`` and ``REVOKE`` of a privilege."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from math import prod
from typing import Any, Final

from cluster_core.catalog.access.principals import Principals
from cluster_core.catalog.access.users import database_scope
from cluster_core.catalog.credentials import HOME_DATABASE, Action, Elements, Rule
from cluster_core.common.security.principals import ALL_DATABASES
from cluster_core.coordinator.administration.context import Request
from cluster_core.errors import InvalidRequest, TooLarge

__all__ = ["change_privilege", "deny_privilege"]

COMMAND_RULES_MAX: Final = 10_000
"""A command's lists multiply, so a short text could stand for billions of rules."""
NAME_BYTES_MAX: Final = 4_096
"""The ceiling of the settings that limit labels and property keys."""

_SCOPES: Final = {"all": ALL_DATABASES, "home": HOME_DATABASE}
_USERS_SHOWN_MAX: Final = 20


async def change_privilege(
    request: Request,
    roles: Sequence[str],
    databases: Sequence[str] = (),
    scope: str | None = None,
    *,
    revokes: bool = False,
    **privilege: Any,
) -> bool:
    """``privilege`` has the arguments that the parser gives for its kind."""
    users, deadline = request.catalog.users, request.deadline
    if scope == "dbms":
        targets = privilege.get("users")
        return await users.change_impersonation(targets, roles, deadline, revokes=revokes)
    for name in databases:
        if name in _SCOPES.values():  # a parameter must not widen a grant
            raise InvalidRequest(f"'{name}' is not a valid database name")
    databases = databases if scope is None else [_SCOPES[scope]]
    if "privileges" in privilege:
        change = users.revoke if revokes else users.grant
        return await change(privilege["privileges"], databases, roles, deadline)
    rules = _rules(databases, roles, **privilege)
    return await users.change_rules(rules, roles, deadline, revokes=revokes)


async def deny_privilege(request: Request, **arguments: Any) -> bool:
    """Add denials, and warn of the users who can no longer write."""
    table = request.catalog.credentials
    before = Principals(await table.read(request.deadline))
    is_changed = await change_privilege(request, **arguments)
    after = table.principals(may_be_old=True)
    if names := [name for name in sorted(before.users) if _loses_writes(name, before, after)]:
        more = len(names) - _USERS_SHOWN_MAX
        request.warn(
            "A user with a denial in a database cannot write there. These users have lost WRITE: "
            + ", ".join(names[:_USERS_SHOWN_MAX])
            + (f" and {more} more." if more > 0 else ".")
        )
    return is_changed


def _loses_writes(name: str, before: Principals, after: Principals) -> bool:
    old, new = before.of_user(name), after.of_user(name)
    if old is None or new is None:
        return False
    return any(old.may("write", database) for database, policy in new.policies.items() if policy)


def _rules(
    databases: Sequence[str],
    roles: Sequence[str],
    verbs: Sequence[str],
    action: Action,
    elements: Sequence[Elements],
    names: Sequence[str],
    keys: Sequence[str],
) -> set[Rule]:
    count = prod(map(len, (databases, roles, elements, names, keys)))
    if count > COMMAND_RULES_MAX and any((*names, *keys)):
        raise TooLarge(
            f"A command may change at most {COMMAND_RULES_MAX} privileges, not {count}; split it",
            limit=COMMAND_RULES_MAX,
        )
    if any(len(name.encode()) > NAME_BYTES_MAX for name in (*names, *keys)):
        raise InvalidRequest(f"A label, type or property key has at most {NAME_BYTES_MAX} bytes")
    combinations = product(map(database_scope, databases), verbs, elements, names, keys)
    return {
        Rule(database, verb == "DENY", action, of, name, key)
        for database, verb, of, name, key in combinations
    }
