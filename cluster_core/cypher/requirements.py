"""Requirements of a statement: the database that it names, and the privileges that it needs.

The privileges follow from the text, so a statement is authorized before it runs. One that needs
none on a database, not even ``access``, uses no graph: only such a statement works on ``system``.
"""

from collections.abc import Collection
from typing import Final, NamedTuple, TypeAlias

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.security.actions import (
    ACTIONS,
    ADMINISTRATION,
    DESCENDANTS,
    SCHEMA_CHANGES,
    SCHEMA_LISTINGS,
)
from cluster_core.common.security.principals import GENERATED_PREFIX, Permission, Principal
from cluster_core.cypher.errors import COMPILE_TIME, CypherError
from cluster_core.errors import Forbidden, PasswordChangeRequired

__all__ = ["ADMIN", "OWN_PASSWORD", "Called", "Requirements"]

ADMIN: Final = "admin"
OWN_PASSWORD: Final = "ALTER CURRENT USER"

Called: TypeAlias = tuple[str, str]
"""The action that executes a procedure or a user-defined function, and the name of that."""

_FIRST: Final = ("access", "match", "read", "change", "write")
_WORDS: Final = {
    **{action: f"{spec.words} ON {spec.target}" for action, spec in ACTIONS.items()},
    **{
        action: f"{spec.words} or {ACTIONS[spec.parent].words} ON DATABASE"
        for action, spec in ACTIONS.items()
        if action in SCHEMA_CHANGES
    },
    **dict.fromkeys(("match", "read"), "MATCH {*} ON GRAPH"),
    "change": "WRITE ON GRAPH",
    "load": "LOAD ON ALL DATA or WRITE ON GRAPH",
}
_KEY_ROLES: Final = {
    **dict.fromkeys(("access", "match", "read", *SCHEMA_LISTINGS), "reader"),
    **dict.fromkeys(("change", "write", "load", *DESCENDANTS["token"]), "writer"),
}


class Requirements(NamedTuple):
    privileges: tuple[Permission, ...] = ("access",)
    """In the order in which they are checked, so that a lack of access is reported first."""
    use: str | None = None
    """The database in a leading ``USE``."""
    inner_use: str | None = None
    """The database in the ``USE`` of a subquery or a later branch. It selects nothing."""
    command: str = ""
    """The name of an administration command."""
    name_parameters: tuple[str, ...] = ()
    """The parameters that name its users, roles and databases. None of them is a password."""
    calls: tuple[Called, ...] = ()

    @classmethod
    def of(cls, privileges: Collection[Permission], calls: Collection[Called] = ()) -> Requirements:
        """``match`` does not suffice beside an unlimited privilege."""
        needed = set(privileges)
        if "match" in needed and not needed.isdisjoint(("read", "write")):
            needed = needed - {"match"} | {"read"}
        ordered = *(name for name in _FIRST if name in needed), *sorted(needed.difference(_FIRST))
        return cls(ordered, calls=tuple(sorted(calls)))

    @property
    def administers(self) -> bool:
        return ADMIN in self.privileges or not ADMINISTRATION.isdisjoint(self.privileges)

    @property
    def uses_graph(self) -> bool:
        return "access" in self.privileges

    def database_in(self, session: str) -> str:
        """Return the statement's database in a session on ``session``. Raises CypherError."""
        database = self.use or session
        if self.inner_use not in (None, database):
            raise _semantic_error("a statement can use only one database: begin it with its USE")
        if database == SYSTEM_DATABASE and self.uses_graph:
            raise _semantic_error(
                "Not a recognised system command or procedure. This Cypher command can only be "
                "executed in a user database"
            )
        return database

    def require_transaction_on(self, database: str, session: str | None = None) -> None:
        """Raise CypherError if it needs another graph than that of its transaction."""
        if self.database_in(session or database) != database and self.uses_graph:
            raise _semantic_error(f"a transaction can use only one database, here `{database}`")

    def authorize(self, principal: Principal, database: str) -> None:
        """Raise Forbidden unless ``principal`` may run the statement on ``database``."""
        if principal.must_change_password and self.command != OWN_PASSWORD:
            raise PasswordChangeRequired(may_be_first_user="admin" in principal.roles)
        for privilege in self.privileges:
            if not principal.may(privilege, database):
                raise Forbidden(_refusal(principal, privilege, database))
        for action, name in self.calls:
            if not principal.may_call(action, name):
                raise Forbidden(
                    f"Permission denied: this statement requires {ACTIONS[action].words} {name} "
                    "ON DBMS, which your user lacks"
                )


def _needed(principal: Principal, privilege: Permission, database: str) -> str:
    if privilege in ADMINISTRATION and principal.is_user:
        return f"the role admin or {_WORDS[privilege]}"
    if privilege == ADMIN or privilege in ADMINISTRATION:
        return "the role admin"
    if principal.is_user:
        return f"{_WORDS[privilege]} `{database}`"
    return f"the role {_KEY_ROLES.get(privilege, ADMIN)} for the database `{database}`"


def _denied(action: str, database: str) -> str:
    words, target = ACTIONS[action].words, ACTIONS[action].target
    return f"{words} ON {target} `{database}`" if target in ("DATABASE", "GRAPH") else words


def _refusal(principal: Principal, privilege: Permission, database: str) -> str:
    holder = "user" if principal.is_user else "API key"
    reason = f"requires {_needed(principal, privilege, database)}, which your {holder} lacks"
    if principal.is_denied(action := "write" if privilege == "change" else privilege, database):
        reason = f"requires {_denied(action, database)}, which is denied to your user"
        if generated := [role for role in principal.roles if role.startswith(GENERATED_PREFIX)]:
            reason += (
                ". An upgrade has denied you the grants that had no effect before it. Once all "
                f"servers are upgraded, an administrator lifts that with DROP ROLE `{generated[0]}`"
            )
    elif privilege == "write" and principal.write_policy_on(database):
        reason += " without limits: it may change only a part of the graph"
    elif privilege in (*_FIRST, *SCHEMA_CHANGES) and principal.policy_on(database):
        reason += f". It may read only a part of `{database}`"
    refusal = f"Permission denied: this statement {reason}"
    if privilege in SCHEMA_CHANGES and principal.is_user:
        refusal += f". Schema operation not allowed for user '{principal.name}'"  # Neo4j's words
    if privilege == "access" and principal.home not in (None, database):
        refusal += f". For your home database, name it: kotoba --database {principal.home}"
    return refusal


def _semantic_error(message: str) -> CypherError:
    return CypherError("SemanticError", "WrongDatabase", message, phase=COMPILE_TIME)
