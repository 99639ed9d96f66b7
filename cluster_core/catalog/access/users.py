"""Users and roles: one method for each of Cypher's administration commands.

The caller authorizes a command. A password is hashed here, so only its hash reaches the leader and
the log. A method returns False if it changed nothing, and raises NotFound, AlreadyExists, TooLarge,
or InvalidRequest, for example if no administrator would remain.

``client`` is the sender of a command. Its session outlasts a change of its own password, and
continues as the first user if it creates that.
"""

import logging
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from copy import copy
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from itertools import filterfalse
from operator import call
from typing import Final

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.denials import denials_in
from cluster_core.catalog.access.logins import Logins, source_of
from cluster_core.catalog.access.password_hasher import PasswordHasher
from cluster_core.catalog.access.role_rules import changed, with_user_renamed
from cluster_core.catalog.credentials import (
    ADMIN,
    ALL_ROLES_MAX,
    ALL_USERS,
    BUILT_IN_ROLES,
    DATABASE_PATTERN,
    HOME_DATABASE,
    PUBLIC,
    ROLE_NAME_PATTERN,
    ROLES_MAX,
    USERS_MAX,
    Accounts,
    ActionRule,
    Credentials,
    Grant,
    User,
    UserRole,
    generated_role,
)
from cluster_core.common.ports import Random
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.passwords import (
    SALT_BYTES,
    USER_NAME_PATTERN,
    FirstUser,
    PasswordHash,
    require_valid_password,
)
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    GENERATED_PREFIX,
    UNRESTRICTED,
    USER_PREFIX,
)
from cluster_core.errors import AlreadyExists, InvalidRequest, NotFound, TooLarge

__all__ = [
    "ALL_DATABASES",
    "HOME_DATABASE",
    "PUBLIC",
    "Grant",
    "User",
    "UserRole",
    "Users",
    "database_scope",
    "initial_accounts",
]

log = logging.getLogger("kotoba.keys")

_NAME_SHOWN_MAX: Final = 64


@dataclass(slots=True)
class _Draft:
    """The users and roles by name, while a command edits them."""

    users: dict[str, User]
    roles: dict[str, UserRole]
    is_open: bool

    def user(self, name: str) -> User:
        if name not in self.users:
            raise NotFound(f"User '{name[:_NAME_SHOWN_MAX]}' does not exist")
        return self.users[name]

    def role(self, name: str) -> UserRole:
        if name not in self.roles:
            raise NotFound(f"Role '{name[:_NAME_SHOWN_MAX]}' does not exist")
        return self.roles[name]

    def add_user(self, user: User) -> None:
        if user.name in self.users:
            raise AlreadyExists(f"User '{user.name}' already exists")
        self.users[user.name] = user

    def remove_user(self, name: str) -> None:
        """Remove a user, and the grants that name it."""
        uid = self.user(name).effective_uid
        del self.users[name]
        for role in self.roles.values():
            self.set_targets(with_user_renamed(role, name, None), set(role.impersonates) - {uid})

    def set_targets(self, role: UserRole, uids: Iterable[str]) -> None:
        self.roles[role.name] = replace(role, impersonates=tuple(sorted(uids)))

    def add_role(self, role: UserRole) -> None:
        if role.name in self.roles:
            raise AlreadyExists(f"Role '{role.name}' already exists")
        self.roles[role.name] = role

    def remove_role(self, name: str, successor: str | None = None) -> UserRole:
        """Remove a custom role. Its members get the role ``successor`` instead."""
        role = self.role(name)
        if name in BUILT_IN_ROLES:
            raise InvalidRequest(f"The built-in role '{name}' cannot be dropped or renamed")
        del self.roles[name]
        for user in self.users.values():
            if name in user.roles:
                self.set_roles(user, {*user.roles, successor or name} - {name})
        return role

    def set_roles(self, user: User, roles: Iterable[str]) -> None:
        self.users[user.name] = replace(user, roles=tuple(sorted(roles)))


class Users:
    """Administers users and roles. ``logins`` authenticates them."""

    def __init__(
        self, table: CredentialTable, hasher: PasswordHasher, random: Random, cost: int
    ) -> None:
        self.logins = Logins(table, hasher, cost)
        self._table = table
        self._hasher = hasher
        self._random = random
        self._cost = cost
        self._check: Callable[[Accounts, Accounts], None] | None = None
        self._hashes: dict[str, PasswordHash] | None = None
        self._once_committed: Callable[[Callable[[], None]], None] = call

    def checked_by(self, check: Callable[[Accounts, Accounts], None]) -> Users:
        """Return a view that passes the accounts before and after each change to ``check``.

        That is part of the compare-and-swap, so an error that it raises prevents the change.
        """
        view = copy(self)
        view._check = check
        return view

    def staged(
        self,
        table: CredentialTable,
        hashes: dict[str, PasswordHash],
        defer: Callable[[Callable[[], None]], None],
    ) -> Users:
        """Return a view for one command of a transaction, which has its own ``table``.

        It keeps its hash in ``hashes``, and passes what must follow the commit to ``defer``.
        """
        view = copy(self)
        view.logins = self.logins.of(table)
        view._table, view._hashes, view._once_committed = table, hashes, defer
        return view

    # Listings.

    async def users(self, deadline: float) -> list[User]:
        """Return all users, by name."""
        accounts = (await self._table.listed(deadline)).accounts
        return sorted(accounts.users, key=lambda user: user.name)

    async def roles(self, deadline: float) -> list[UserRole]:
        """Return all roles with their grants, by name, including the built-in ones."""
        roles = (await self._table.read(deadline)).accounts.roles_by_name()
        return [roles[name] for name in sorted(roles)]

    # Users.

    async def create_user(
        self,
        name: str,
        password: str,
        deadline: float,
        *,
        must_change_password: bool = True,
        is_suspended: bool = False,
        home: str | None = None,
        if_not_exists: bool = False,
        or_replace: bool = False,
        client: ClientInfo | None = None,
    ) -> bool:
        """Create a user without roles. A user that turns authentication on gets ``admin``."""
        _require_user_name(name)
        home = None if home is None else _database_name(home)
        hashed = await self._hash(password, client)
        uid = USER_PREFIX + ":" + sha256(hashed.salt).hexdigest()[:32]  # no name has a colon
        user = User(name, hashed, (), must_change_password, is_suspended, home, uid)
        is_first = False

        def create(draft: _Draft) -> None:
            nonlocal is_first
            is_first = draft.is_open and not self._table.stays_open
            if is_first and is_suspended:
                raise InvalidRequest("The first user turns authentication on, so must be active")
            if or_replace:
                _require_other(name, client, "replace")
                if name in draft.users:
                    draft.remove_user(name)
            if not (if_not_exists and name in draft.users):
                draft.add_user(replace(user, roles=(ADMIN,)) if is_first else user)
                _require_at_most(len(draft.users), USERS_MAX, "users")

        is_changed = await self._change(create, deadline)
        if is_first:
            self._warn("the first user, %s, is an admin; requests now need credentials", name)
            if client is not None and client.principal is UNRESTRICTED:
                self._continue_as(client, name, hashed)
        elif is_changed and self._table.stays_open:
            self._warn("the user %s protects nothing, because this server stays open", name)
        return is_changed

    async def alter_user(
        self,
        name: str,
        deadline: float,
        *,
        password: str | None = None,
        must_change_password: bool | None = None,
        is_suspended: bool | None = None,
        home: str | UnsetType | None = UNSET,
        if_exists: bool = False,
        client: ClientInfo | None = None,
    ) -> bool:
        """Change the given attributes of a user. ``home=None`` removes the home database."""
        if is_suspended:
            _require_other(name, client, "suspend")
        given = {"must_change_password": must_change_password, "is_suspended": is_suspended}
        changes: dict[str, object] = {key: flag for key, flag in given.items() if flag is not None}
        if home is not UNSET:
            changes["home"] = None if home is None else _database_name(home)
        hashed = None
        if password is not None:
            hashed = changes["password"] = await self._hash(password, client)

        def alter(draft: _Draft) -> None:
            if name in draft.users or not if_exists:
                draft.users[name] = replace(draft.user(name), **changes)

        is_changed = await self._change(alter, deadline)
        if hashed is not None and client is not None and _is_own(name, client):
            self._continue_as(client, name, hashed)
        return is_changed

    async def change_password(
        self, client: ClientInfo, old: str, new: str, deadline: float
    ) -> bool:
        """Change the client's own password. A wrong ``old`` counts as a failed login."""
        if not client.principal.is_user:
            raise InvalidRequest("Only a user has a password, and this client logged in as none")
        if client.principal.token is not None:
            raise InvalidRequest("You signed in through an identity provider. Change it there")
        if old == new:
            raise InvalidRequest("Old password and new password cannot be the same")
        require_valid_password(new)
        name = client.principal.name
        proven = await self.logins.log_in(name, old, _host_of(client))
        if proven is None:
            raise InvalidRequest("The old password is wrong")
        hashed = await self._hash(new, client)

        def change(draft: _Draft) -> None:
            user = draft.user(name)
            if user.password.salt not in (proven.password_id, hashed.salt):
                raise InvalidRequest("The old password is wrong")
            draft.users[name] = replace(user, password=hashed, must_change_password=False)

        await self._change(change, deadline)
        self._continue_as(client, name, hashed)
        return True

    async def rename_user(
        self,
        name: str,
        new_name: str,
        deadline: float,
        *,
        if_exists: bool = False,
        client: ClientInfo | None = None,
    ) -> bool:
        """Rename a user, which ends the user's other sessions."""
        _require_user_name(new_name)
        renamed: User | None = None

        def rename(draft: _Draft) -> None:
            nonlocal renamed
            if name in draft.users or not if_exists:
                user = draft.user(name)
                uid = user.uid or USER_PREFIX + name
                renamed = replace(user, name=new_name, uid=uid)
                draft.add_user(renamed)
                del draft.users[name]
                for role in draft.roles.values():
                    draft.roles[role.name] = with_user_renamed(role, name, new_name)

        is_changed = await self._change(rename, deadline)
        is_own = client is not None and _is_own(name, client)
        if client and is_own and renamed and renamed.password.salt == client.principal.password_id:
            self._continue_as(client, new_name, renamed.password)
        return is_changed

    async def drop_user(
        self,
        name: str,
        deadline: float,
        *,
        if_exists: bool = False,
        client: ClientInfo | None = None,
    ) -> bool:
        _require_other(name, client, "drop")

        def drop(draft: _Draft) -> None:
            if name in draft.users or not if_exists:
                draft.remove_user(name)

        return await self._change(drop, deadline)

    # Roles.

    async def create_role(
        self,
        name: str,
        deadline: float,
        *,
        copy_of: str | None = None,
        if_not_exists: bool = False,
        or_replace: bool = False,
    ) -> bool:
        """Create a role. A copy of ``admin`` has its grants, but administers nothing."""
        _require_role_name(name)

        def create(draft: _Draft) -> None:
            role = UserRole(name) if copy_of is None else replace(draft.role(copy_of), name=name)
            if or_replace and name in draft.roles:
                draft.remove_role(name)
            if not (if_not_exists and name in draft.roles):
                draft.add_role(role)
                _require_room_for_roles(draft.roles.keys() - BUILT_IN_ROLES.keys())

        return await self._change(create, deadline)

    async def rename_role(
        self, name: str, new_name: str, deadline: float, *, if_exists: bool = False
    ) -> bool:
        _require_role_name(new_name)

        def rename(draft: _Draft) -> None:
            if name in draft.roles or not if_exists:
                draft.add_role(replace(draft.role(name), name=new_name))
                draft.remove_role(name, successor=new_name)
                if denying := draft.roles.pop(generated_role("token", name), None):
                    follower = generated_role("token", new_name)
                    draft.roles[follower] = replace(denying, name=follower)

        return await self._change(rename, deadline)

    async def drop_role(self, name: str, deadline: float, *, if_exists: bool = False) -> bool:
        def drop(draft: _Draft) -> None:
            if name in draft.roles or not if_exists:
                draft.remove_role(name)

        return await self._change(drop, deadline)

    async def grant_roles(
        self, roles: Sequence[str], users: Sequence[str], deadline: float
    ) -> bool:
        def grant(draft: _Draft) -> None:
            added = {draft.role(role).name for role in roles} - {PUBLIC}
            for user in map(draft.user, users):
                draft.set_roles(user, added.union(user.roles))

        return await self._change(grant, deadline)

    async def revoke_roles(
        self, roles: Sequence[str], users: Sequence[str], deadline: float
    ) -> bool:
        if PUBLIC in roles:
            raise InvalidRequest(f"Every user has the role {PUBLIC}; it cannot be revoked")

        def revoke(draft: _Draft) -> None:
            removed = {draft.role(role).name for role in roles}
            for user in map(draft.user, users):
                draft.set_roles(user, set(user.roles) - removed)

        return await self._change(revoke, deadline)

    # Privileges.

    async def change_rules(
        self,
        rules: Collection[ActionRule],
        roles: Sequence[str],
        deadline: float,
        *,
        revokes: bool = False,
    ) -> bool:
        """Add grants and denials to roles, or remove exactly these."""
        if ADMIN in roles and any(rule.action != "impersonate" for rule in rules):
            raise InvalidRequest(f"The role {ADMIN} always has every privilege")
        by_uid = {rule for rule in rules if rule.action == "impersonate" and not rule.is_denial}
        others = set(rules) - by_uid

        def edit(draft: _Draft) -> None:
            for role in map(draft.role, dict.fromkeys(roles)):
                lifted = {rule.name for rule in others.intersection(role.action_rules)}
                dropped = lifted - {"", *draft.users}  # a denial outlasts its user
                names = sorted({rule.name for rule in by_uid} - dropped)
                uids = {draft.user(name).effective_uid if name else ALL_USERS for name in names}
                held, edited = set(role.impersonates), changed(role, others, revokes=revokes)
                draft.set_targets(edited, held - uids if revokes else held | uids)

        restricts = revokes or all(rule.is_denial for rule in rules)
        return await self._change(edit, deadline, restricts=restricts)

    async def _change(
        self, edit: Callable[[_Draft], None], deadline: float, *, restricts: bool = False
    ) -> bool:
        def edited(before: Credentials) -> Accounts:
            accounts = self._table.listed_accounts
            users = {user.name: user for user in accounts.users}
            draft = _Draft(users, accounts.roles_by_name(), before.is_open)
            edit(draft)
            roles = filterfalse(_is_default, draft.roles.values())
            after = replace(accounts, users=tuple(draft.users.values()), roles=tuple(roles))
            if restricts and denials_in(accounts) <= denials_in(after):
                after = self._table.kept_dormant(accounts, after)
            if self._check is not None:
                self._check(accounts, after)
            return after

        return await self._table.change_accounts(edited, deadline)

    async def _hash(self, password: str, client: ClientInfo | None) -> PasswordHash:
        require_valid_password(password)
        hashes = {} if self._hashes is None else self._hashes
        if password not in hashes:
            salt, source = self._random.randbytes(SALT_BYTES), source_of(_host_of(client))
            hashes[password] = await self._hasher.hash(password, salt, self._cost, source)
        return hashes[password]

    def _warn(self, message: str, name: str) -> None:
        self._once_committed(partial(log.warning, message, name))

    def _continue_as(self, client: ClientInfo, name: str, password: PasswordHash) -> None:
        self._once_committed(partial(self._log_in_again, client, name, password))

    def _log_in_again(self, client: ClientInfo, name: str, password: PasswordHash) -> None:
        principal = self._table.principals(may_be_old=True).of_user(name)
        if principal is not None and principal.password_id == password.salt:
            client.principal = principal
            if client.on_login is not None:
                client.on_login(principal)


def initial_accounts(first_user: FirstUser | None) -> Accounts:
    """Return the accounts of a new cluster: the administrator given at bootstrap, if any."""
    if first_user is None:
        return Accounts()
    return Accounts(users=(User(first_user.name, first_user.password, (ADMIN,)),))


def _is_default(role: UserRole) -> bool:
    return replace(role, is_converted=False) == BUILT_IN_ROLES.get(role.name)


def _host_of(client: ClientInfo | None) -> str:
    return "" if client is None or client.address is None else client.address[0]


def _is_own(name: str, client: ClientInfo) -> bool:
    principal = client.principal
    return principal.is_user and principal.token is None and principal.name == name


def _require_other(name: str, client: ClientInfo | None, verb: str) -> None:
    if client is not None and _is_own(name, client):
        raise InvalidRequest(f"You cannot {verb} your own user")


def _require_user_name(name: str) -> None:
    if not re.fullmatch(USER_NAME_PATTERN, name):
        raise InvalidRequest(
            "A user name has 1 to 64 ASCII letters, digits, dots, hyphens, _, + or @"
        )


def _require_role_name(name: str) -> None:
    if not re.fullmatch(ROLE_NAME_PATTERN, name):
        raise InvalidRequest("A role name has 1 to 64 ASCII letters, digits, dots, hyphens or _")


def _require_room_for_roles(names: Collection[str]) -> None:
    """An upgrade may generate a role for every user, so those have room of their own."""
    custom = sum(not name.startswith(GENERATED_PREFIX) for name in names)
    _require_at_most(custom, ROLES_MAX, "custom roles")
    _require_at_most(len(names), ALL_ROLES_MAX, "custom and generated roles")


def _require_at_most(count: int, limit: int, what: str) -> None:
    if count > limit:
        raise TooLarge(f"At most {limit} {what} are allowed; drop some", limit=limit)


def _database_name(name: str) -> str:
    if not re.fullmatch(DATABASE_PATTERN, name.lower()):
        raise InvalidRequest(f"'{name[:_NAME_SHOWN_MAX]}' is not a valid database name")
    return name.lower()


def database_scope(name: str) -> str:
    """Return the stored form of a privilege's database. Raises InvalidRequest."""
    return name if name in (ALL_DATABASES, HOME_DATABASE) else _database_name(name)
