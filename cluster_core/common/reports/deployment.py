"""Cluster state that Cypher can list or change: identity, settings, users and databases."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple, Protocol

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Principal

__all__ = [
    "COMPATIBLE_EDITION",
    "COMPATIBLE_VERSION",
    "Administration",
    "AdministrationCommands",
    "AdministrationTransaction",
    "Deployment",
    "Notice",
    "Setting",
]

COMPATIBLE_VERSION: Final = "5.26.0"
"""The Neo4j version in ``dbms.components()``, from which libraries choose their dialect."""
COMPATIBLE_EDITION: Final = "enterprise"
"""Its edition, by which libraries decide whether they may create databases and users."""

Notice = Literal["already assigned", "not assigned", "lost", "surprise"]
"""The kind of a notification about an administration command."""


class Setting(NamedTuple):
    """A setting of the server process, as ``SHOW SETTINGS`` lists it. It is never a secret."""

    name: str
    value: str | None
    default: str | None
    description: str
    is_explicit: bool
    valid_values: str
    problem_of: Callable[[str], str | None]
    """Returns why the server would not start with this value, or None if it would."""


class AdministrationCommands(Protocol):
    """Users, roles, privileges and databases, by the names that Cypher's parser gives."""

    async def execute(
        self,
        command: str,
        arguments: Mapping[str, Any],
        client: ClientInfo,
        deadline: float,
        notify: Callable[[Notice, str], None],
    ) -> bool:
        """Execute an authorized command atomically. Return False if it changed nothing."""
        ...

    async def show(
        self, subject: str, arguments: Sequence[Any], client: ClientInfo, deadline: float
    ) -> list[dict[str, Any]]:
        """Return the rows of a listing, as far as ``client`` may see them."""
        ...


class AdministrationTransaction(AdministrationCommands, Protocol):
    """Commands whose changes only its own listings show, until it commits."""

    async def commit(
        self, client: ClientInfo, deadline: float, authorize: Callable[[Principal], None]
    ) -> None:
        """Commit all changes or none. ``authorize`` checks the client's present privileges.

        Raises Conflict if a concurrent command is in the way.
        """
        ...


class Administration(AdministrationCommands, Protocol):
    """Commands that each commit by themselves."""

    def begin(self) -> AdministrationTransaction: ...


class Deployment(NamedTuple):
    database: str
    """The name of the statement's database."""
    database_id: str
    created_at: str | None
    """In RFC 3339. It is not recorded for ``neo4j``."""
    settings: Callable[[], Sequence[Setting]]
    administration: Administration
