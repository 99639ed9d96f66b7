"""The table of administration commands, and their errors in Neo4j's form."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from cluster_core.catalog.access.users import Users
from cluster_core.catalog.credentials import ADMIN, Accounts, User
from cluster_core.catalog.databases import DatabaseExists, DatabaseNotFound
from cluster_core.coordinator.administration.aliases import alter_alias, create_alias, drop_alias
from cluster_core.coordinator.administration.context import Request
from cluster_core.coordinator.administration.databases import (
    alter_database,
    create_database,
    drop_database,
)
from cluster_core.coordinator.administration.notices import review_accounts
from cluster_core.coordinator.administration.privileges import change_privilege
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.requirements import OWN_PASSWORD
from cluster_core.errors import AlreadyExists, Forbidden, InvalidRequest, NotFound

__all__ = ["execute"]

_Change = Callable[..., Awaitable[bool]]
_FLAGS: Final = frozenset(
    (
        "or_replace",
        "if_not_exists",
        "if_exists",
        "must_change_password",
        "is_suspended",
        "removes_home",
        "drops_aliases",
    )
)
"""The arguments that keywords give. Any other may come from a parameter."""
_LISTS: Final = frozenset(("roles", "users", "databases", "verbs", "elements", "names", "keys"))
_MAPS: Final = frozenset(("options", "properties"))
_NAME_SHOWN_MAX: Final = 64


class _Command(NamedTuple):
    action: str
    """Completes "Failed to …" in an error."""
    change: _Change
    """Takes the request and the arguments by name, and returns False if nothing changed."""


def _of_user(method: _Change, request: Request, **arguments: Any) -> Awaitable[bool]:
    return _of_role(method, request, client=request.client, **arguments)


def _of_role(method: _Change, request: Request, **arguments: Any) -> Awaitable[bool]:
    return method(request.catalog.users, deadline=request.deadline, **arguments)


def _alter_user(request: Request, removes_home: bool, **arguments: Any) -> Awaitable[bool]:
    if removes_home:
        arguments.setdefault("home", None)
    return _of_user(Users.alter_user, request, **arguments)


_COMMANDS: Final = {
    "CREATE USER": _Command("create the specified user", partial(_of_user, Users.create_user)),
    "ALTER USER": _Command("alter the specified user", _alter_user),
    "ALTER CURRENT USER": _Command("alter your password", partial(_of_user, Users.change_password)),
    "RENAME USER": _Command("rename the specified user", partial(_of_user, Users.rename_user)),
    "DROP USER": _Command("delete the specified user", partial(_of_user, Users.drop_user)),
    "CREATE ROLE": _Command("create the specified role", partial(_of_role, Users.create_role)),
    "RENAME ROLE": _Command("rename the specified role", partial(_of_role, Users.rename_role)),
    "DROP ROLE": _Command("delete the specified role", partial(_of_role, Users.drop_role)),
    "GRANT ROLE": _Command("grant role", partial(_of_role, Users.grant_roles)),
    "REVOKE ROLE": _Command("revoke role", partial(_of_role, Users.revoke_roles)),
    "GRANT PRIVILEGE": _Command("grant privilege", change_privilege),
    "DENY PRIVILEGE": _Command("deny privilege", change_privilege),
    "REVOKE PRIVILEGE": _Command("revoke privilege", partial(change_privilege, revokes=True)),
    "CREATE DATABASE": _Command("create the specified database", create_database),
    "ALTER DATABASE": _Command("alter the specified database", alter_database),
    "DROP DATABASE": _Command("delete the specified database", drop_database),
    "CREATE ALIAS": _Command("create the specified database alias", create_alias),
    "ALTER ALIAS": _Command("alter the specified database alias", alter_alias),
    "DROP ALIAS": _Command("delete the specified database alias", drop_alias),
}


async def execute(name: str, arguments: Mapping[str, Any], request: Request) -> bool:
    """Execute the command ``name``, and return False if it changed nothing."""
    for argument, value in arguments.items():
        values = value if argument in _LISTS else [value]
        if argument not in _FLAGS | _MAPS and any(type(item) is not str for item in values):
            raise type_error(f"the parameters of {name} must be strings")
    command = _COMMANDS[name]
    try:
        return await _reviewed(name, arguments, request)
    except DatabaseExists, DatabaseNotFound:
        raise
    except (AlreadyExists, InvalidRequest, NotFound) as error:
        subject = f" '{arguments['name'][:_NAME_SHOWN_MAX]}'" if "name" in arguments else ""
        reason = error.detail.replace(subject, "") if subject else error.detail
        raise argument_error(f"Failed to {command.action}{subject}: {reason}.") from None


async def _reviewed(name: str, arguments: Mapping[str, Any], request: Request) -> bool:
    """Keep a delegate away from the administrators, and report the indirect effects."""
    is_delegated = not request.client.is_admin and name != OWN_PASSWORD
    attempts: list[tuple[Accounts, Accounts]] = []

    def check(before: Accounts, after: Accounts) -> None:
        if is_delegated and _administrators(before) != _administrators(after):
            raise Forbidden(
                f"Permission denied: only an administrator may assign the role {ADMIN}, or change "
                "a user who has it"
            )
        attempts.append((before, after))

    catalog = request.catalog._replace(users=request.catalog.users.checked_by(check))
    is_changed = await _COMMANDS[name].change(request._replace(catalog=catalog), **arguments)
    if attempts:
        await review_accounts(request, name, arguments, *attempts[-1])
    return is_changed


def _administrators(accounts: Accounts) -> set[User]:
    return {user for user in accounts.users if ADMIN in user.roles}
