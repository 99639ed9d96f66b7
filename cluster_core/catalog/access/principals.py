"""Principals: resolves a key or a user, with its roles, into effective privileges."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from hmac import compare_digest
from typing import Final

from cluster_core.catalog.access.effective import Effective, effective
from cluster_core.catalog.credentials import (
    ADMIN,
    ALL_USERS,
    PUBLIC,
    ApiKey,
    Credentials,
    Role,
    User,
    UserRole,
    generated_role,
    id_of,
)
from cluster_core.common.security.principals import (
    ALL_DATABASES,
    DEFAULT_HOME,
    PRIVILEGES,
    UNRESTRICTED,
    USER_PREFIX,
    Permission,
    Principal,
    Privilege,
    TokenRoles,
    with_implied,
)
from cluster_core.common.types import Digest, Timestamp

__all__ = ["UNRESTRICTED", "Principal", "Principals", "Privilege", "key_principal"]

_ROLE_SETS_MAX: Final = 2_048
"""Bounds the cache of effective privileges, since tokens may combine roles in any way."""
_TOKENS_MAX: Final = 8_192

_OF_KEY: Final[dict[Role, frozenset[Permission]]] = {
    "reader": with_implied(("access", "read")),
    "writer": with_implied(("access", "read", "write")),
    "admin": with_implied(PRIVILEGES),
}


class Principals:
    """An index of one version of the credentials. A user is resolved on first use.

    ``local_keys`` are valid at this server, although the cluster may not store them.
    """

    def __init__(self, credentials: Credentials, local_keys: Sequence[ApiKey] = ()) -> None:
        accounts = credentials.accounts
        self.credentials: Final = credentials
        self.is_open: Final = credentials.is_open and not local_keys
        self.users: Final = {user.name: user for user in accounts.users}
        self.roles: Final = accounts.roles_by_name()
        self.aliases: Final = {alias.name: alias for alias in accounts.aliases}
        self._keys = {key.id: (key, key_principal(key)) for key in (*credentials.keys, *local_keys)}
        for limited in accounts.limited_keys:
            key = limited.key
            self._keys[key.id] = key, key_principal(key, limited.databases)
        self._resolved: dict[str, Principal] = {}
        self._of_tokens: dict[TokenRoles, Principal] = {}
        self._effective: dict[tuple[tuple[str, ...], str | None], Effective] = {}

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
        if (token := principal.token) is not None:
            return self._of_tokens.get(token) or self._resolve_token(principal, token)
        if not principal.is_user:
            found = self._keys.get(principal.id)
            return None if found is None else found[1]
        user = self.of_user(principal.name)
        return user if user and user.password_id == principal.password_id else None

    def has_expired(self, principal: Principal, now: Timestamp) -> bool:
        found = self._keys.get(principal.id)
        expires_at = None if found is None else found[0].expires_at
        return expires_at is not None and expires_at <= now

    def impersonated(self, caller: Principal, name: str) -> Principal | None:
        """Return the user ``name`` if ``caller`` may impersonate it.

        Nobody may impersonate an administrator. An API key has no grants, although its role has
        the name of a user's.
        """
        actor = (
            self.current(caller) if caller.token or caller.id.startswith(USER_PREFIX) else caller
        )
        if actor is None or not actor.is_user or actor.must_change_password:
            return None
        target = self.of_user(name)
        if target is None or ADMIN in target.roles or actor.actions.denies("impersonate", name):
            return None
        if actor.actions.allows("impersonate", name):
            return target
        granted = (self.roles[role].impersonates for role in actor.roles if role in self.roles)
        return target if any(ALL_USERS in uids or target.uid in uids for uids in granted) else None

    def with_roles(
        self, name: str, id: str, roles: Sequence[str], home: str | None = None
    ) -> Principal:
        """Return a user with ``PUBLIC`` and those of ``roles`` that exist. ``id`` is its uid."""
        held = (*(role for role in roles if role != PUBLIC and role in self.roles), PUBLIC)
        user = Principal(
            name,
            id,
            held,
            is_admin=ADMIN in held,
            is_user=True,
            home=home,
            uid=id,
            home_target=self.home_database(home),
        )
        return self.effective(held, home).given_to(user)

    def effective(self, roles: tuple[str, ...], home: str | None) -> Effective:
        found = self._effective.get((roles, home))
        if found is None:
            if len(self._effective) >= _ROLE_SETS_MAX:
                self._effective.clear()
            found = self._effective[roles, home] = effective(
                (self.roles[role] for role in roles if role in self.roles),
                self.home_database(home),
                is_admin=ADMIN in roles,
            )
        return found

    def home_database(self, home: str | None) -> str:
        """Return the database for which a user's ``home`` stands."""
        return self.aliases[home].target if home in self.aliases else home or DEFAULT_HOME

    def _resolve_token(self, login: Principal, token: TokenRoles) -> Principal | None:
        if token.must_exist and any(role not in self.roles for role in token.names):
            return None
        if len(self._of_tokens) >= _TOKENS_MAX:
            self._of_tokens.clear()
        held = _with_generated(token.names)
        principal = replace(self.with_roles(login.name, login.id, held), token=token)
        if token.omits_groups:
            roles = self.roles[PUBLIC], *self._possible_denials(token)
            principal = effective(roles, DEFAULT_HOME).given_to(principal)
        self._of_tokens[token] = principal
        return principal

    def _possible_denials(self, token: TokenRoles) -> Iterator[UserRole]:
        """Yield each role that the omitted groups could give, reduced to its denials.

        A mapped role that is missing may have been renamed, so every role then counts.
        """
        possible = token.possible
        names = possible if possible is not None and possible <= {*self.roles} else {*self.roles}
        for name in self.roles.keys() & _with_generated(names):
            role = self.roles[name]
            denials = (rule for rule in role.rules + role.action_rules if rule.is_denial)
            if name != PUBLIC:  # reduced, it would regain its default grants
                yield UserRole(name).changed(denials)

    def _resolve(self, user: User) -> Principal:
        principal = self.with_roles(user.name, USER_PREFIX + user.name, user.roles, user.home)
        if user.must_change_password:
            principal = replace(principal, is_admin=False, must_change_password=True)
            # It can run nothing yet, but ``SHOW … EXECUTABLE BY`` reads its rules.
            unprivileged = self.effective((), None)._replace(
                actions=principal.actions.of_execution()
            )
            principal = unprivileged.given_to(principal)
        return replace(principal, password_id=user.password.salt, uid=user.effective_uid)


def _with_generated(claimed: Collection[str]) -> list[str]:
    """Add the names of the generated roles that bind a token with the roles ``claimed``."""
    return [*claimed, *(generated_role("token", name) for name in (*claimed, PUBLIC))]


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
