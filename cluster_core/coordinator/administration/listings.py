"""The table of listings: the rows of each ``SHOW``, by the names of Neo4j's columns.

``cypher/procedures/administration.py`` declares the columns, and the privileges of each listing.
"""

from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from operator import attrgetter
from typing import Any, Final, NamedTuple, TypeAlias, get_args

from cluster_core.catalog.access.effective import effective
from cluster_core.catalog.access.principals import Principals, key_principal
from cluster_core.catalog.access.privilege_forms import Form, form_of_grant, forms_of
from cluster_core.catalog.access.users import (
    HOME_DATABASE,
    PUBLIC,
    Grant,
    User,
    UserRole,
)
from cluster_core.catalog.credentials import (
    ADMIN,
    BUILT_IN_ROLES,
    DBMS,
    Accounts,
    ApiKey,
    Credentials,
    Role,
)
from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.security.principals import PRIVILEGES, UNRESTRICTED, Principal
from cluster_core.coordinator.administration.aliases import listed_aliases
from cluster_core.coordinator.administration.context import Request, Row
from cluster_core.coordinator.administration.databases import completion, listed_databases
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.errors import Forbidden

__all__ = ["LISTINGS"]


# Users and roles.


def _roles_of(user: User) -> list[str]:
    return [*user.roles, PUBLIC]


async def _credentials(request: Request) -> Credentials:
    """Read the table at the leader, so that a listing shows every earlier command."""
    return await request.catalog.credentials.listed(request.deadline)


def _sorted_users(accounts: Accounts) -> list[User]:
    return sorted(accounts.users, key=attrgetter("name"))


def _key_principals(credentials: Credentials) -> list[Principal]:
    limited = credentials.accounts.limited_keys
    return [
        *map(key_principal, credentials.keys),
        *(key_principal(it.key, it.databases) for it in limited),
    ]


async def _users(request: Request) -> list[Row]:
    return [
        {
            "user": user.name,
            "roles": _roles_of(user),
            "passwordChangeRequired": user.must_change_password,
            "suspended": user.is_suspended,
            "home": user.home,
        }
        for user in _sorted_users((await _credentials(request)).accounts)
    ]


async def _own_principal(request: Request) -> Principal:
    """A program that embeds the server may identify its client by a key's id alone."""
    client = request.client
    if client.principal is not UNRESTRICTED or client.is_admin:
        return client.principal
    keys = {key.id: key for key in _key_principals(await _credentials(request))}
    return keys.get(client.key_id) or Principal(client.username, client.key_id)


async def _current_user(request: Request) -> list[Row]:
    principal = await _own_principal(request)
    return [
        {
            "user": principal.name or request.client.username,
            "roles": list(principal.roles),
            "passwordChangeRequired": principal.must_change_password,
            "suspended": False,
            "home": principal.home,
        }
    ]


async def _members(request: Request, only_populated: bool) -> list[Row]:
    accounts = (await _credentials(request)).accounts
    members: dict[str, list[str | None]] = {role: [] for role in sorted(accounts.roles_by_name())}
    for user in _sorted_users(accounts):
        for role in _roles_of(user):
            members.setdefault(role, []).append(user.name)
    return [
        {"role": role, "member": member, "immutable": False}
        for role, names in members.items()
        for member in (names if names or only_populated else [None])
    ]


async def _roles(request: Request, only_populated: bool) -> list[Row]:
    return list({row["role"]: row for row in await _members(request, only_populated)}.values())


# Privileges.


class _Held(NamedTuple):
    form: Form
    role: str
    user: str | None = None


def _names(given: Iterable[Any]) -> set[str]:
    """A parameter may be a name or a list of them."""
    names = [name for item in given for name in (item if type(item) is list else [item])]
    if any(type(name) is not str for name in names):
        raise type_error("the name of a user or role must be a string")
    return set(names)


async def _held_by_roles(request: Request, names: list[Any] | None = None) -> list[_Held]:
    wanted = None if names is None else _names(names)
    accounts = (await _credentials(request)).accounts
    roles, user_names = accounts.roles_by_name(), accounts.user_names()
    chosen = sorted(roles if wanted is None else wanted.intersection(roles))
    return [_Held(form, role) for role in chosen for form in forms_of(roles[role], user_names)]


async def _held_by_users(request: Request, names: list[Any] | None = None) -> list[_Held]:
    own = await _own_principal(request)
    if names is None and not own.is_user:
        return [
            _Held(form_of_grant(Grant(database, privilege)), own.roles[0], own.name)
            for database, held in sorted(own.privileges.items())
            for privilege in sorted(PRIVILEGES)
            if privilege in held
        ]
    wanted = {own.name} if names is None else _names(names)
    sees_others = request.may("show_privilege", "show_user")
    if not sees_others and not (own.is_user and wanted <= {own.name}):
        raise Forbidden(
            "Permission denied: the privileges of another user require the role admin, or SHOW "
            "PRIVILEGE and SHOW USER ON DBMS"
        )
    accounts = (await _credentials(request)).accounts
    roles, user_names = accounts.roles_by_name(), accounts.user_names()
    holders: dict[str, Iterable[str]]
    if own.token is not None and (names is None or not sees_others):
        holders = {own.name: own.roles}  # a native user of that name is someone else
    else:
        holders = {user.name: _roles_of(user) for user in _sorted_users(accounts)}
    return [
        _Held(form, role, name)
        for name, held_roles in holders.items()
        if name in wanted
        for role in sorted(held_roles)
        if role in roles
        for form in forms_of(roles[role], user_names)
    ]


_Holders: TypeAlias = Callable[..., Awaitable[list[_Held]]]


async def _privileges(holders: _Holders, request: Request, *names: list[Any]) -> list[Row]:
    return [
        {
            "access": form.access,
            "action": form.action,
            "resource": form.resource,
            "graph": "HOME" if form.database == HOME_DATABASE else form.database,
            "segment": segment,
            "role": role,
            "immutable": False,
            "user": user,
        }
        for form, role, user in await holders(request, *names)
        for segment in form.segments
    ]


async def _commands(holders: _Holders, request: Request, verb: str, *names: list[Any]) -> list[Row]:
    """The commands of a user have the parameter ``$role``, to give another role the same grants."""
    commands = {
        form.command(f"`{role}`" if user is None else "$role", undoes=verb == "REVOKE")
        for form, role, user in await holders(request, *names)
        if form.access != "REVOKED" or (verb == "GRANT" and user is None)
    }
    return [{"command": command, "immutable": False} for command in sorted(commands)]


# Who may call a procedure.


def _of_role(role: UserRole, principals: Principals) -> Principal:
    """Return a principal with this role, and with the rules of ``PUBLIC`` on the DBMS."""
    shared = tuple(rule for rule in principals.roles[PUBLIC].action_rules if rule.database == DBMS)
    roles, is_admin = [role, UserRole(PUBLIC, action_rules=shared)], role.name == ADMIN
    home = DATABASE if role.rules else HOME_DATABASE
    found = effective(roles, home, is_admin=is_admin)
    return found.given_to(Principal(role.name, "", is_admin=is_admin))


async def _executors(request: Request, *user: str | None) -> list[Row]:
    """List a principal for each role, or those of a user or key.

    The roles include those of API keys. The custom ones need ``SHOW ROLE``.
    """
    table, sees_users = request.catalog.credentials, request.may("show_user")
    if not user:
        known = table.principals(may_be_old=True)
        roles = known.roles if request.may("show_role") else BUILT_IN_ROLES
        found = [key_principal(ApiKey("", role, role, b"", 0)) for role in get_args(Role)]
        found += [_of_role(known.roles[name], known) for name in roles]
    elif user[0] is None or (user[0] == request.client.username and not request.client.is_admin):
        found = [await _own_principal(request)]
    elif sees_users:
        credentials = await _credentials(request)
        keys = _key_principals(credentials) if request.client.is_admin else []
        found = [key for key in keys if key.name == user[0]]
        if principal := table.resolved(credentials).of_user(user[0]):
            found.append(principal)
    else:
        raise argument_error("only an admin may ask about another user or API key")
    return [{"principal": principal} for principal in found]


LISTINGS: Final[dict[str, Callable[..., Awaitable[list[Row]]]]] = {
    "users": _users,
    "current user": _current_user,
    "roles": _roles,
    "roles with users": _members,
    "role privileges": partial(_privileges, _held_by_roles),
    "role privileges as commands": partial(_commands, _held_by_roles),
    "user privileges": partial(_privileges, _held_by_users),
    "user privileges as commands": partial(_commands, _held_by_users),
    "executors": _executors,
    "completion": completion,
    "aliases": listed_aliases,
    "databases": listed_databases,
    "default database": lambda request: listed_databases(request, DATABASE),
    "home database": lambda request: listed_databases(
        request, request.client.principal.home or DATABASE
    ),
}
"""Each takes the request, and the arguments that the parser gave."""
