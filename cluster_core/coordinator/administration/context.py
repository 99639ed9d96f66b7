"""Context of one administration command or listing: the catalog, the client and the deadline."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from cluster_core.catalog.credential_table import CredentialTable
from cluster_core.catalog.users import Users
from cluster_core.common.activity import ClientInfo

__all__ = ["Catalog", "Request"]


class Catalog(NamedTuple):
    users: Users
    credentials: CredentialTable
    cluster_id: str
    bolt_address: Callable[[], str | None]
    is_writable: Callable[[], bool]
    """Returns False on a standby, on a fenced primary and during a restore."""


class Request(NamedTuple):
    catalog: Catalog
    client: ClientInfo
    deadline: float
