"""The commands ``GRANT``, ``DENY`` and ``REVOKE`` of a privilege."""

from collections.abc import Sequence
from itertools import product
from math import prod
from typing import Final, Literal

from msgspec.structs import replace

from cluster_core.catalog.access.role_rules import expanded
from cluster_core.catalog.access.users import database_scope
from cluster_core.catalog.credentials import (
    ADMIN,
    ALL_USERS,
    DBMS,
    HOME_DATABASE,
    ActionRule,
    Elements,
)
from cluster_core.catalog.database_table import folded
from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.security.actions import DESCENDANTS
from cluster_core.common.security.principals import ALL_DATABASES
from cluster_core.coordinator.administration.context import Request
from cluster_core.coordinator.administration.notices import review_names, review_rules
from cluster_core.errors import Forbidden, InvalidRequest, NotFound, TooLarge

__all__ = ["change_privilege"]

COMMAND_RULES_MAX: Final = 10_000
"""A command's lists multiply, so a short text could stand for billions of rules."""
NAME_BYTES_MAX: Final = 4_096
"""The ceiling of the settings that limit labels and property keys."""

_SCOPES: Final = {"all": ALL_DATABASES, "home": HOME_DATABASE, "dbms": DBMS}


async def change_privilege(
    request: Request,
    action: str,
    verbs: Sequence[str],
    roles: Sequence[str],
    *,
    databases: Sequence[str] = (),
    scope: str = "dbms",
    elements: Sequence[Literal[Elements, ""]] = ("",),
    names: Sequence[str] = ("",),
    keys: Sequence[str] = ("",),
    users: Sequence[str] = (),
    revokes: bool = False,
) -> bool:
    """``scope`` applies if no ``databases`` are named. An empty name or key stands for ``*``."""
    if ADMIN in roles and not request.client.is_admin:
        raise Forbidden(f"Permission denied: only an administrator may change the role {ADMIN}")
    given = [*map(folded, databases)]
    databases = await request.catalog.aliases.resolve(given, request.deadline)
    aliases = {
        name: target for name, target in zip(given, databases, strict=True) if name != target
    }
    _require_no_wildcards(databases, users)
    databases, names = [*map(database_scope, databases)] or [_SCOPES[scope]], users or names
    count = prod(map(len, (databases, roles, elements, names, keys)))
    if action != "impersonate" or verbs == ["DENY"]:  # the users of such a grant must exist
        _require_bounded(count, [*names, *keys])
    denies_access = "DENY" in verbs and not revokes and "access" in DESCENDANTS[action]
    if denies_access and SYSTEM_DATABASE in databases:
        raise InvalidRequest(
            "Every user may access `system`. Suspend the user, or deny privileges ON DBMS"
        )
    written = (
        ActionRule(database, verb == "DENY", action, of, name, key)
        for database, verb, of, name, key in product(databases, verbs, elements, names, keys)
    )
    # A denial of ALL stays whole, so that revoking ALL does not lift a denial of one part.
    rules = {part for rule in written for part in ([rule] if rule.is_denial else expanded(rule))}
    before = (await request.catalog.credentials.listed(request.deadline)).accounts
    review_rules(request, before, rules, roles, revokes=revokes)
    if revokes:  # a denial outlasts its database, whose name an alias may have taken since
        rules |= {
            replace(rule, database=alias)
            for (alias, target), rule in product(aliases.items(), rules)
            if rule.database == target
        }
    else:
        await review_names(request, before, action, databases, names)
    return await request.catalog.users.change_rules(rules, roles, request.deadline, revokes=revokes)


def _require_no_wildcards(databases: Sequence[str], users: Sequence[str]) -> None:
    """A parameter must not widen a grant."""
    for name in databases:
        if name in _SCOPES.values():
            raise InvalidRequest(f"'{name}' is not a valid database name")
    for name in users:
        if name in ("", ALL_USERS):
            raise NotFound(f"User '{name}' does not exist")


def _require_bounded(count: int, names: Sequence[str]) -> None:
    if count > COMMAND_RULES_MAX and any(names):
        raise TooLarge(
            f"A command may change at most {COMMAND_RULES_MAX} privileges, not {count}; split it",
            limit=COMMAND_RULES_MAX,
        )
    if any(len(name.encode()) > NAME_BYTES_MAX for name in names):
        raise InvalidRequest(f"A name in a privilege has at most {NAME_BYTES_MAX} bytes")
