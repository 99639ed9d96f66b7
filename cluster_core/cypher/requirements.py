"""Requirements of a statement: the database that it names, and the privileges that it needs.

The privileges follow from the text, so a statement is authorized before it runs. One that needs
none on a database, not even ``access``, uses no graph: only such a statement works on ``system``.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal, NamedTuple

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.security.principals import PRIVILEGES, Permission, Principal
from cluster_core.cypher.errors import COMPILE_TIME, CypherError
from cluster_core.errors import Forbidden, PasswordChangeRequired

__all__ = ["ADMIN", "OWN_PASSWORD", "Requirements"]

ADMIN: Final = "admin"
"""Cluster administration. The other privileges are those of ``Principal.may``."""
OWN_PASSWORD: Final = "ALTER CURRENT USER"

_GRANTS: Final = {
    "access": "ACCESS ON DATABASE",
    "match": "MATCH {*} ON GRAPH",
    "read": "MATCH {*} ON GRAPH",
    "write": "WRITE ON GRAPH",
    "index": "INDEX MANAGEMENT ON DATABASE",
    "constraint": "CONSTRAINT MANAGEMENT ON DATABASE",
}
_KEY_ROLES: Final = {"access": "reader", "match": "reader", "read": "reader", "write": "writer"}


class Requirements(NamedTuple):
    privileges: tuple[Permission | Literal["admin"], ...] = ("access",)
    """In the order in which they are checked, so that a lack of access is reported first."""
    use: str | None = None
    """The database in a leading ``USE``."""
    inner_use: str | None = None
    """The database in the ``USE`` of a subquery or a later branch. It selects nothing."""
    command: str = ""
    """The name of an administration command."""
    name_parameters: tuple[str, ...] = ()
    """The parameters that name its users, roles and databases. None of them is a password."""

    @classmethod
    def of(cls, privileges: Collection[str]) -> Requirements:
        """``match`` suffices only for a statement that needs nothing else of the graph."""
        if set(privileges) == {"access", "match"}:
            return cls(("access", "match"))
        needed = {"read" if name == "match" else name for name in privileges}
        ordered = tuple(name for name in PRIVILEGES if name in needed)
        return cls((*ordered, ADMIN) if ADMIN in privileges else ordered)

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
            if not (
                principal.is_admin if privilege == ADMIN else principal.may(privilege, database)
            ):
                raise Forbidden(_refusal(principal, privilege, database))


def _refusal(principal: Principal, privilege: str, database: str) -> str:
    if privilege != ADMIN and principal.policy_on(database) is not None:
        return (
            f"Permission denied: your user may read only a part of `{database}`, and so cannot "
            "write, change the schema, use PROFILE, or call a procedure that reads the whole graph"
        )
    if privilege == ADMIN:
        needed = "the role admin"
    elif principal.is_user:
        needed = f"{_GRANTS[privilege]} `{database}`"
    else:
        needed = f"the role {_KEY_ROLES.get(privilege, ADMIN)} for the database `{database}`"
    holder = "user" if principal.is_user else "API key"
    refusal = f"Permission denied: this statement requires {needed}, which your {holder} lacks"
    if privilege in ("index", "constraint") and principal.is_user:
        refusal += f". Schema operation not allowed for user '{principal.name}'"  # Neo4j's words
    if privilege == "access" and principal.home not in (None, database):
        refusal += f". For your home database, name it: kotoba --database {principal.home}"
    return refusal


def _semantic_error(message: str) -> CypherError:
    return CypherError("SemanticError", "WrongDatabase", message, phase=COMPILE_TIME)
