"""Context of one administration command or listing: the catalog, the client and the deadline."""

from collections.abc import Callable
from typing import Any, NamedTuple, TypeAlias

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.access.users import Users
from cluster_core.catalog.aliases import Aliases
from cluster_core.catalog.database_batches import DatabaseBatches
from cluster_core.catalog.databases import Databases
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.deployment import Notice
from cluster_core.common.security.principals import ALL_DATABASES, Permission

__all__ = ["Catalog", "Request", "Row"]

Row: TypeAlias = dict[str, Any]
"""A row of a listing, by the names of its columns."""


class Catalog(NamedTuple):
    users: Users
    credentials: CredentialTable
    databases: Databases
    aliases: Aliases
    cluster_id: str
    bolt_address: Callable[[], str | None]
    is_writable: Callable[[int], bool]
    """Takes a database's id. False on a standby, on a fenced primary and during a restore."""
    has_single_sign_on: Callable[[], bool]
    batches: DatabaseBatches
    cluster_version: Callable[[], int]


class Request(NamedTuple):
    catalog: Catalog
    client: ClientInfo
    deadline: float
    notify: Callable[[Notice, str], None] = lambda _notice, _description: None
    """Adds a notification to the result of a command."""

    def may(self, *actions: Permission) -> bool:
        """Test whether the client is an administrator, or a user with these DBMS privileges."""
        principal = self.client.principal
        is_granted = all(principal.may(action, ALL_DATABASES) for action in actions)
        return self.client.is_admin or (principal.is_user and is_granted)
