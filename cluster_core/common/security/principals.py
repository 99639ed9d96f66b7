"""Principal: the user or API key on whose behalf a request runs, and its privileges."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias, get_args

from cluster_core.common.security.action_policy import EXECUTES_ALL, ActionPolicy
from cluster_core.common.security.actions import (
    ACTIONS,
    ADMINISTRATION,
    DESCENDANTS,
    SCHEMA_LISTINGS,
)
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.security.write_policy import WritePolicy

__all__ = [
    "ALL_DATABASES",
    "DEFAULT_HOME",
    "GENERATED_PREFIX",
    "OIDC_PREFIX",
    "PRIVILEGES",
    "UNRESTRICTED",
    "USER_PREFIX",
    "Permission",
    "Principal",
    "Privilege",
    "TokenRoles",
    "with_implied",
]

Privilege = Literal["access", "read", "write", "index", "constraint"]
PRIVILEGES: Final[tuple[Privilege, ...]] = get_args(Privilege)
Permission: TypeAlias = str
"""An action without a qualifier (``actions.py``), or one of these:

- ``read`` and ``write`` are unlimited in their database.
- ``match`` follows from ``read`` or a read policy, and ``change`` from ``write`` or a write policy.
- ``admin`` is the administration that no grant gives: keys, members, backups and settings.
"""

ALL_DATABASES: Final = "*"
DEFAULT_HOME: Final = "neo4j"
"""The database of a principal without a home database of its own."""
USER_PREFIX: Final = "user:"
OIDC_PREFIX: Final = "oidc:"
GENERATED_PREFIX: Final = "dormant-"
"""Begins the name of a role that denies what was dormant (``dormant_grants.py``)."""

_IMPLIED: Final = {
    action: {name for name in included - SCHEMA_LISTINGS if not ACTIONS[name].qualifier}
    for action, included in DESCENDANTS.items()
} | {"read": {*SCHEMA_LISTINGS}, "write": {"load", *DESCENDANTS["token"]}}


def with_implied(granted: Collection[Permission]) -> frozenset[Permission]:
    """Return ``granted``, and the permissions that follow from them."""
    return frozenset(granted).union(*(_IMPLIED[permission] for permission in granted))


@dataclass(frozen=True, slots=True, eq=False)
class TokenRoles:
    """The roles that one single sign-on token claims. Its identity is that token's cache key."""

    names: tuple[str, ...]
    must_exist: bool
    """True if an operator's mapping names them. A missing role may then have held a denial."""
    omits_groups: bool = False
    """True if the provider left the groups out, as Entra ID does when there are too many."""
    possible: frozenset[str] | None = None
    """The roles that omitted groups could give. None stands for all."""


@dataclass(frozen=True, slots=True)
class Principal:
    """The result of authentication, as of one version of the credential table."""

    name: str
    id: str
    """A key's id, ``user:<name>`` or ``oidc:<provider>:<sub>``; empty without authentication."""
    roles: tuple[str, ...] = ()
    privileges: Mapping[str, frozenset[Permission]] = field(default_factory=dict)
    """The effective privileges by database. ``ALL_DATABASES`` stands for those not listed."""
    is_admin: bool = False
    """May administer the cluster, which includes its users and keys."""
    is_user: bool = False
    home: str | None = None
    must_change_password: bool = False
    """If true, the principal has no privileges and is no admin."""
    password_id: bytes = field(default=b"", repr=False)
    """Differs for each password that a user has had, so that a login ends with its password."""
    uid: str = ""
    """Identifies a user as an owner. It survives renaming, and no later user of the name has it."""
    policies: Mapping[str, ReadPolicy | None] = field(default_factory=dict)
    """By database, like ``privileges``. Where it has a policy, it lacks ``read``: every check
    for ``read`` then refuses it, and only code that applies the policy asks for ``match``.
    """
    token: TokenRoles | None = None
    """Set for the user of an identity provider, who is unrelated to any native user of its name."""
    write_policies: Mapping[str, WritePolicy | None] = field(default_factory=dict)
    """Like ``policies``, with ``write`` and ``change``."""
    actions: ActionPolicy = EXECUTES_ALL
    home_target: str = DEFAULT_HOME
    """The database for which ``home`` stands, which may be an alias or None."""
    tenant: str = field(init=False)
    """Its name in shared limits."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "tenant", self.name if self.token is None else self.id)

    @property
    def idempotency_scope(self) -> str:
        """A key's name, so that a retry survives key rotation. No such name has a user's colon."""
        return (self.uid or self.id) if self.is_user else self.name

    def may(self, privilege: Permission, database: str) -> bool:
        """Return True if the principal has ``privilege`` on ``database``, a lower-case name."""
        held = self.privileges.get(database)
        if held is None:
            held = self.privileges.get(ALL_DATABASES, frozenset())
        if privilege in held:
            return True
        if privilege == "match":
            return "read" in held or self.policy_on(database) is not None
        if privilege == "change":
            return "write" in held or self.write_policy_on(database) is not None
        return self.is_admin and (privilege == "admin" or privilege in ADMINISTRATION)

    def may_call(self, action: str, name: str) -> bool:
        """``action`` is ``execute_procedure`` or ``execute_function``."""
        return self.is_admin or self.actions.executes_all or self.actions.allows(action, name)

    def is_denied(self, action: str, database: str) -> bool:
        return not self.is_admin and self.actions.denies(action, database=database)

    @property
    def administers(self) -> bool:
        """True for an administrator, and for a *delegate*: a user with a part of its privileges."""
        held = self.privileges.get(ALL_DATABASES, ())
        return self.is_admin or not ADMINISTRATION.isdisjoint(held)

    def policy_on(self, database: str) -> ReadPolicy | None:
        """Return None unless the principal may read only a part of ``database``."""
        return self.policies.get(database, self.policies.get(ALL_DATABASES))

    def write_policy_on(self, database: str) -> WritePolicy | None:
        """Return None if the principal has ``write`` on ``database``, or may change nothing."""
        return self.write_policies.get(database, self.write_policies.get(ALL_DATABASES))

    def lists(self, database: str) -> bool:
        """Return True if its listings have ``database``. Whoever manages databases gets all."""
        managing = DESCENDANTS["database_management"] - {"database_management"}
        return self.sees(database) or any(self.may(action, database) for action in managing)

    def sees(self, database: str) -> bool:
        """Return True if the principal may learn that ``database`` exists, and how it fares."""
        return self.is_admin or self.may("access", database)

    @property
    def sees_all(self) -> bool:
        return all(map(self.sees, (ALL_DATABASES, *self.privileges)))


UNRESTRICTED: Final = Principal(
    "", "", ("admin",), {ALL_DATABASES: with_implied(PRIVILEGES)}, is_admin=True
)
"""Every client of an open cluster, and the program that embeds a server."""
