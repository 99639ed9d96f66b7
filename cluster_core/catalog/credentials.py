"""Credentials: the stored form of API keys, users, roles and aliases, and how two sets merge."""

import re
from collections.abc import Callable, Iterable
from hashlib import sha256
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from cluster_core.common.security.passwords import USER_NAME_PATTERN, PasswordHash
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    GENERATED_PREFIX,
    PRIVILEGES,
    USER_PREFIX,
    Privilege,
)
from cluster_core.common.types import Digest, Timestamp

__all__ = [
    "ADMIN",
    "ALIASES_MAX",
    "ALIAS_PATTERN",
    "ALL_ROLES_MAX",
    "ALL_USERS",
    "BUILT_IN_ROLES",
    "DATABASE_PATTERN",
    "DBMS",
    "ELEMENTS",
    "HOME_DATABASE",
    "KEYS_MAX",
    "NO_ACCOUNTS",
    "PUBLIC",
    "ROLES_MAX",
    "ROLE_NAME_PATTERN",
    "USERS_MAX",
    "Accounts",
    "Action",
    "ActionRule",
    "Alias",
    "ApiKey",
    "Credentials",
    "Elements",
    "Grant",
    "LimitedKey",
    "Role",
    "Rule",
    "User",
    "UserRole",
    "generated_role",
    "id_of",
]


KEYS_MAX: Final = 1_000
"""The table is one value of 0.1 kB a key or user, written whole with each change."""
USERS_MAX: Final = 1_000
ROLES_MAX: Final = 1_000
ALL_ROLES_MAX: Final = 2 * ROLES_MAX + USERS_MAX
"""The custom roles, and a generated one for each of them and for each user."""
ALIASES_MAX: Final = 1_000

ALIAS_PATTERN: Final = r"^[a-z0-9]([a-z0-9._ -]{0,61}[a-z0-9])?\Z"
ROLE_NAME_PATTERN: Final = r"^[A-Za-z0-9._-]{1,64}\Z"
DATABASE_PATTERN: Final = r"^[a-z0-9][a-z0-9._-]{0,62}\Z"
"""The database of a grant, which need not exist."""

HOME_DATABASE: Final = "<home>"
"""In a grant, the home database of each user that has the role."""

DBMS: Final = "<dbms>"
"""The database of a rule that concerns the whole cluster. No copy of a database inherits it."""

ADMIN: Final = "admin"
PUBLIC: Final = "PUBLIC"
"""The role that every user has."""

Role = Literal["reader", "writer", "admin"]
"""The role of an API key."""

ALL_USERS: Final = "*"

Action = Literal["traverse", "read", "match"]
Elements = Literal["nodes", "edges"]
ELEMENTS: Final[tuple[Elements, ...]] = ("nodes", "edges")

_Name = Annotated[str, Meta(max_length=64)]


class ApiKey(msgspec.Struct, array_like=True, frozen=True):
    """A stored API key. ``name`` is the principal of its requests; keys may share a name."""

    id: str
    name: str
    role: Role
    digest: Digest
    """SHA-256 of the key."""
    created_at: Timestamp
    expires_at: Timestamp | None = None

    @property
    def is_permanent_admin(self) -> bool:
        """True for an admin key that does not expire, and so can always create other keys."""
        return self.role == "admin" and self.expires_at is None


class LimitedKey(msgspec.Struct, array_like=True, frozen=True):
    """An API key whose role holds only in ``databases``. It never administers the cluster."""

    key: ApiKey
    databases: tuple[Annotated[str, Meta(pattern=DATABASE_PATTERN)], ...]


class User(msgspec.Struct, array_like=True, frozen=True):
    name: Annotated[str, Meta(pattern=USER_NAME_PATTERN)]
    password: PasswordHash
    roles: tuple[_Name, ...] = ()
    """Sorted, and without ``PUBLIC``."""
    must_change_password: bool = False
    is_suspended: bool = False
    home: Annotated[str, Meta(pattern=DATABASE_PATTERN)] | None = None
    uid: Annotated[str, Meta(max_length=128)] = ""
    """See :attr:`Principal.uid`. If it is empty, that is ``user:<name>``."""
    is_converted: bool = False
    """False if its grants may be dormant (``access/dormant_grants.py``)."""

    @property
    def effective_uid(self) -> str:
        return self.uid or USER_PREFIX + self.name


class Grant(msgspec.Struct, array_like=True, frozen=True, order=True):
    database: _Name
    """A name, ``ALL_DATABASES`` or ``HOME_DATABASE``."""
    privilege: Privilege


class Rule(msgspec.Struct, array_like=True, frozen=True, order=True):
    """A grant or denial of reading a part of a graph. An empty name or key stands for ``*``."""

    database: _Name
    """As in :class:`Grant`."""
    is_denial: bool
    action: Action
    of: Elements
    name: str = ""
    """A label or a type."""
    key: str = ""


class ActionRule(msgspec.Struct, array_like=True, frozen=True, order=True):
    """A grant or denial that neither :class:`Grant` nor :class:`Rule` can express.

    Its fields extend those of :class:`Rule`, and its actions are disjoint from :data:`Action`.
    """

    database: _Name
    """As in :class:`Grant`, or ``DBMS``."""
    is_denial: bool
    action: _Name
    of: Literal[Elements, ""] = ""
    name: str = ""
    key: str = ""


class UserRole(msgspec.Struct, array_like=True, frozen=True):
    name: Annotated[str, Meta(pattern=ROLE_NAME_PATTERN)]
    grants: tuple[Grant, ...] = ()
    rules: tuple[Rule, ...] = ()
    impersonates: tuple[str, ...] = ()
    """The uids of users, so that no later namesake is covered, or ``ALL_USERS``."""
    action_rules: tuple[ActionRule, ...] = ()
    is_converted: bool = False
    """As in :class:`User`, for the tokens that claim this role."""

    def changed(
        self, privileges: Iterable[Grant | Rule | ActionRule], *, revokes: bool = False
    ) -> UserRole:
        """Return this role with ``privileges``, or without them.

        ``MATCH {*}`` on all nodes and all relationships is stored as the grant ``read``, which
        every release knows. Either half can be granted and revoked alone.
        """
        held, given = _halved((*self.grants, *self.rules, *self.action_rules)), _halved(privileges)
        held = held - given if revokes else held | given
        for database in {privilege.database for privilege in held}:
            if (halves := _halves_of_read(database)) <= held:
                held -= halves
                held.add(Grant(database, "read"))
        grants = sorted(grant for grant in held if isinstance(grant, Grant))
        rules = sorted(rule for rule in held if isinstance(rule, Rule))
        actions = sorted(rule for rule in held if isinstance(rule, ActionRule))
        return replace(self, grants=tuple(grants), rules=tuple(rules), action_rules=tuple(actions))


def _halves_of_read(database: str) -> set[Grant | Rule | ActionRule]:
    return {Rule(database, False, "match", of) for of in ELEMENTS}


def _halved(privileges: Iterable[Grant | Rule | ActionRule]) -> set[Grant | Rule | ActionRule]:
    result: set[Grant | Rule | ActionRule] = set()
    for held in privileges:
        is_read = isinstance(held, Grant) and held.privilege == "read"
        result |= _halves_of_read(held.database) if is_read else {held}
    return result


def _everywhere(name: str, *privileges: Privilege) -> UserRole:
    return UserRole(name, tuple(sorted(Grant(ALL_DATABASES, held) for held in privileges)))


BUILT_IN_ROLES: Final = {
    role.name: role
    for role in (
        UserRole(PUBLIC, (Grant(HOME_DATABASE, "access"),)),
        _everywhere("reader", "access", "read"),
        _everywhere("editor", "access", "read", "write"),
        _everywhere("publisher", "access", "read", "write"),
        _everywhere("architect", *PRIVILEGES),
        _everywhere(ADMIN, *PRIVILEGES),
    )
}


class Alias(msgspec.Struct, array_like=True, frozen=True, order=True):
    """Another name for the database ``target`` (``aliases.py``)."""

    name: Annotated[str, Meta(pattern=ALIAS_PATTERN)]
    target: _Name
    properties: bytes
    """Encoded like those of a node."""


class Accounts(msgspec.Struct, array_like=True, frozen=True):
    """Users, roles, aliases, and the API keys that are limited to databases.

    They are stored and sent apart from the unlimited keys.
    """

    users: Annotated[tuple[User, ...], Meta(max_length=2 * USERS_MAX)] = ()
    roles: Annotated[tuple[UserRole, ...], Meta(max_length=2 * ALL_ROLES_MAX)] = ()
    """The custom and the generated roles, and the built-in ones whose grants were changed."""
    limited_keys: Annotated[tuple[LimitedKey, ...], Meta(max_length=2 * KEYS_MAX)] = ()
    aliases: Annotated[tuple[Alias, ...], Meta(max_length=2 * ALIASES_MAX)] = ()

    def user_names(self) -> dict[str, str]:
        """Return the name of each user by its uid."""
        return {user.effective_uid: user.name for user in self.users}

    def roles_by_name(self) -> dict[str, UserRole]:
        return BUILT_IN_ROLES | {role.name: role for role in self.roles}

    def without_database(self, name: str) -> Accounts:
        """Return these without the grants on a database, its aliases, and the keys limited to it.

        Denials stay, because the grants on ``*`` also cover the next database of that name.
        """
        roles = (
            replace(
                role,
                grants=tuple(grant for grant in role.grants if grant.database != name),
                rules=tuple(rule for rule in role.rules if rule.is_denial or rule.database != name),
                action_rules=tuple(
                    rule for rule in role.action_rules if rule.is_denial or rule.database != name
                ),
            )
            for role in self.roles
        )
        limited = (
            replace(key, databases=tuple(other for other in key.databases if other != name))
            for key in self.limited_keys
        )
        keys = tuple(key for key in limited if key.databases)
        aliases = tuple(alias for alias in self.aliases if alias.target != name)
        return Accounts(self.users, tuple(roles), keys, aliases)

    def by_label(self) -> dict[str, LimitedKey | User | UserRole | Alias]:
        return {
            **{_limited_label(limited): limited for limited in self.limited_keys},
            **{_user_label(user): user for user in self.users},
            **{_role_label(role): role for role in self.roles},
            **{_alias_label(alias): alias for alias in self.aliases},
        }


NO_ACCOUNTS: Final = Accounts()


class Credentials(msgspec.Struct, array_like=True, frozen=True):
    """Everything that authenticates a client of one cluster."""

    keys: tuple[ApiKey, ...] = ()
    accounts: Accounts = NO_ACCOUNTS

    @property
    def is_open(self) -> bool:
        """True if requests need no credentials. A limited key never exists alone."""
        return not (self.keys or self.accounts.users)

    @property
    def has_administrator(self) -> bool:
        """True if an active user has the role ``admin``, or a permanent admin key exists."""
        return not self.administrators().is_open

    def administrators(self) -> Credentials:
        """Return only those keys and users."""
        users = (it for it in self.accounts.users if ADMIN in it.roles and not it.is_suspended)
        keys = (key for key in self.keys if key.is_permanent_admin)
        return Credentials(tuple(keys), Accounts(tuple(users)))

    def entries(self) -> set[ApiKey | LimitedKey | User | UserRole | Alias]:
        return {*self.keys, *self.accounts.by_label().values()}

    def without(self, others: Credentials) -> Credentials:
        """Return the entries that ``others`` lacks, or has in another state."""
        theirs, accounts = others.entries(), self.accounts

        def rest[T](entries: tuple[T, ...]) -> tuple[T, ...]:
            return tuple(entry for entry in entries if entry not in theirs)

        remaining = rest(accounts.users), rest(accounts.roles), rest(accounts.limited_keys)
        return Credentials(rest(self.keys), Accounts(*remaining, rest(accounts.aliases)))

    def labels(self) -> list[str]:
        """Return a distinct word for each key, user, stored role and alias."""
        return [*map(_key_label, self.keys), *self.accounts.by_label()]

    def overlaid(self, others: Credentials, dropping: Iterable[str] = ()) -> Credentials:
        """Return these without the labels ``dropping``, plus ``others``, which win a conflict."""
        gone = set(dropping)

        def merged[T](
            own: tuple[T, ...], added: tuple[T, ...], label: Callable[[T], str]
        ) -> tuple[T, ...]:
            kept = (entry for entry in own if label(entry) not in gone)
            return tuple({label(entry): entry for entry in (*kept, *added)}.values())

        ours, theirs = self.accounts, others.accounts
        roles = merged(ours.roles, theirs.roles, _role_label)
        known = Accounts(roles=roles).roles_by_name()
        users = tuple(
            replace(user, roles=tuple(role for role in user.roles if role in known))
            for user in merged(ours.users, theirs.users, _user_label)
        )
        limited = merged(ours.limited_keys, theirs.limited_keys, _limited_label)
        keys = merged(self.keys, others.keys, _key_label)
        aliases = merged(ours.aliases, theirs.aliases, _alias_label)
        return Credentials(keys, Accounts(users, roles, limited, aliases))


def id_of(digest: Digest) -> str:
    """The id of the key with this SHA-256."""
    return digest[:8].hex()


def generated_role(kind: Literal["user", "token"], name: str) -> str:
    """Return the role that denies what was dormant for a user, or for the tokens with a role."""
    readable = re.sub("[+@]", "_", name)[:40]
    return f"{GENERATED_PREFIX}{kind}-{readable}-{sha256(name.encode()).hexdigest()[:8]}"


def _key_label(key: ApiKey) -> str:
    return key.id


def _limited_label(limited: LimitedKey) -> str:
    return limited.key.id


def _user_label(user: User) -> str:
    return f"user:{user.name}"


def _alias_label(alias: Alias) -> str:
    return f"alias:{alias.name.replace(' ', '+')}"


def _role_label(role: UserRole) -> str:
    return f"role:{role.name}"
