"""Principals: resolves a key or a user, with its roles, into effective privileges.

Grants add up over a user's roles. As in Neo4j, none counts without ``access`` to the database.
``write`` also needs ``read``, because a write reveals what it matches.
"""

from __future__ import annotations

from collections.abc import Iterable
from hmac import compare_digest
from typing import Final

from cluster_core.catalog.credentials import (
    ADMIN,
    HOME_DATABASE,
    PUBLIC,
    ApiKey,
    Credentials,
    Grant,
    Role,
    User,
    id_of,
)
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    DEFAULT_HOME,
    PRIVILEGES,
    UNRESTRICTED,
    USER_PREFIX,
    Principal,
    Privilege,
)
from cluster_core.common.types import Digest, Timestamp

__all__ = ["UNRESTRICTED", "Principal", "Principals", "Privilege", "key_principal"]

_OF_KEY: Final[dict[Role, frozenset[Privilege]]] = {
    "reader": frozenset(("access", "read")),
    "writer": frozenset(("access", "read", "write")),
    "admin": frozenset(PRIVILEGES),
}


class Principals:
    """An index of one version of the credentials. A user is resolved on first use."""

    def __init__(self, credentials: Credentials) -> None:
        accounts = credentials.accounts
        self.is_open: Final = credentials.is_open
        self.users: Final = {user.name: user for user in accounts.users}
        self.roles: Final = accounts.roles_by_name()
        self._keys = {key.id: (key, key_principal(key)) for key in credentials.keys}
        for limited in accounts.limited_keys:
            key = limited.key
            self._keys[key.id] = key, key_principal(key, limited.databases)
        self._resolved: dict[str, Principal] = {}

    def of_key(self, digest: Digest) -> tuple[ApiKey, Principal] | None:
        """Return the key with this SHA-256, which may have expired, and its principal."""
        found = self._keys.get(id_of(digest))
        return found if found is not None and compare_digest(found[0].digest, digest) else None

    def of_user(self, name: str) -> Principal | None:
        """Return the principal of a user, or None if the user is unknown or suspended."""
        principal = self._resolved.get(name)
        if principal is None and (user := self.users.get(name)) and not user.is_suspended:
            principal = self._resolved[name] = self._resolve(user)
        return principal

    def current(self, principal: Principal) -> Principal | None:
        """Return the present state of a principal, or None if its credentials were revoked."""
        if not principal.is_user:
            found = self._keys.get(principal.id)
            return None if found is None else found[1]
        user = self.of_user(principal.name)
        return user if user and user.password_id == principal.password_id else None

    def has_expired(self, principal: Principal, now: Timestamp) -> bool:
        found = self._keys.get(principal.id)
        expires_at = None if found is None else found[0].expires_at
        return expires_at is not None and expires_at <= now

    def _resolve(self, user: User) -> Principal:
        roles = (*user.roles, PUBLIC)
        held = () if user.must_change_password else roles
        grants = (grant for role in held if role in self.roles for grant in self.roles[role].grants)
        return Principal(
            user.name,
            USER_PREFIX + user.name,
            roles,
            _effective(grants, user.home or DEFAULT_HOME),
            is_admin=ADMIN in held,
            is_user=True,
            home=user.home,
            must_change_password=user.must_change_password,
            password_id=user.password.salt,
            uid=user.uid or USER_PREFIX + user.name,
        )


def key_principal(key: ApiKey, databases: Iterable[str] | None = None) -> Principal:
    """Return the principal of a key, which is limited to ``databases`` if they are given."""
    scope = (ALL_DATABASES,) if databases is None else databases
    return Principal(
        key.name,
        key.id,
        (key.role,),
        dict.fromkeys(scope, _OF_KEY[key.role]),
        is_admin=key.role == "admin" and databases is None,
    )


def _effective(grants: Iterable[Grant], home: str) -> dict[str, frozenset[Privilege]]:
    granted: dict[str, set[Privilege]] = {ALL_DATABASES: set()}
    for grant in grants:
        database = home if grant.database == HOME_DATABASE else grant.database
        granted.setdefault(database, set()).add(grant.privilege)
    return {name: _usable(held | granted[ALL_DATABASES]) for name, held in granted.items()}


def _usable(granted: set[Privilege]) -> frozenset[Privilege]:
    if "access" not in granted:
        return frozenset()
    return frozenset(granted if "read" in granted else granted - {"write"})
