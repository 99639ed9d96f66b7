"""Descriptions of running Cypher transactions and of their clients."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec

from cluster_core.common.security.principals import UNRESTRICTED, Principal
from cluster_core.common.types import IsolationLevel

__all__ = [
    "DATABASE",
    "SYSTEM_DATABASE",
    "ClientInfo",
    "RunningTransaction",
    "RunningTransactions",
    "Termination",
    "TerminationOutcome",
    "database_of_transaction",
    "transaction_id",
]

DATABASE: Final = "neo4j"
"""The name of the default database, which is that of Neo4j's drivers."""
SYSTEM_DATABASE: Final = "system"
"""The database for administration commands. It has no graph."""


@dataclass(slots=True)
class ClientInfo:
    """The client of one transaction. The default is the program that embeds the server."""

    username: str = ""
    key_id: str = ""
    is_admin: bool = True
    """An admin may see and terminate all transactions; others only those of their :attr:`owner`."""
    protocol: str = "embedded"
    address: tuple[str, int] | None = None
    connection_id: str = ""
    metadata: Mapping[str, Any] | None = None
    is_gone: bool = False
    on_gone: Callable[[], object] | None = None
    wants_notifications: bool = False
    """Fill ``CypherResult.notifications``, which may take reads beyond the statement's own."""
    principal: Principal = UNRESTRICTED
    """The executing principal, whose privileges apply."""
    on_login: Callable[[Principal], object] | None = None
    """Called when a command, such as a password change, has given the client a new login."""
    routing_table: Callable[[Mapping[str, Any], str | None], Awaitable[dict[str, Any]]] | None = (
        None
    )
    """Set for a Bolt client. It takes the driver's routing context and the name of a database."""
    on_lock_wait: Callable[[bool], object] | None = None
    """Called with True before its statement may wait for locks, and with False afterwards."""
    impersonator: Principal | None = None
    """The authenticated user, if it impersonates :attr:`principal`."""
    on_transaction_end: (
        Callable[[str, Literal["commit", "rollback"], BaseException | None], object] | None
    ) = None
    """Called with the id of its explicit transaction. A commit with an error may have happened."""

    @property
    def owner(self) -> str:
        """The user or API key that its transactions and its statement statistics belong to."""
        return self.principal.uid or self.key_id

    def leave(self) -> None:
        """Stop this client's auto-commit statement. A commit that has begun is not interrupted."""
        self.is_gone = True
        if self.on_gone is not None:
            self.on_gone()


class RunningTransaction(msgspec.Struct, frozen=True, kw_only=True):
    """A transaction as its coordinating server reports it. Long texts and values are abridged."""

    id: str
    outer_id: str | None
    """For a batch: the transaction of its statement."""
    server: str
    username: str
    """The name of the API key."""
    protocol: str
    client_address: str
    connection_id: str
    metadata: dict[str, Any]
    state: Literal["running", "idle", "committing", "terminated"]
    details: str
    """The progress of an index build that it waits for."""
    started_at: str
    elapsed_ms: int
    statement_id: str | None
    statement: str | None
    parameters: dict[str, Any]
    statement_started_at: str | None
    statement_elapsed_ms: int | None
    scanned: int
    """Stored entries read."""
    rows: int
    """Rows streamed, or input rows of batches that ended."""
    changes: int
    """Nodes and edges created, changed or deleted."""
    committed_batches: int
    blocked_by: list[str] = []
    """The transactions whose locks it or its batches wait for. One may be a JSON write."""
    lock_count: int = 0
    """Locks that it holds or waits for."""
    waited_ms: int = 0
    """Time that it and its batches have waited for locks."""
    statement_lock_count: int = 0
    """The part of `lock_count` that the current statement has added."""
    statement_waited_ms: int = 0
    """The part of `waited_ms` that the current statement has added."""
    isolation: IsolationLevel = "serializable"
    """The level in force. Only an explicit write transaction can be `read-committed`."""
    impersonator: str | None = None
    """The authenticated user, if it impersonates `username`."""

    @property
    def database(self) -> str:
        return database_of_transaction(self.id)


def transaction_id(database: str, number: int | str) -> str:
    return f"{database}-transaction-{number}"


def database_of_transaction(id: str) -> str:
    """Return the name of the database, with which the id of a transaction begins."""
    return id.rpartition("-transaction-")[0]


class RunningTransactions(msgspec.Struct, frozen=True):
    transactions: list[RunningTransaction]
    """Oldest first."""
    unreachable: list[str]
    """Servers whose transactions are missing, because they did not respond."""


TerminationOutcome = Literal["terminated", "committing", "schema_command", "not_found", "unknown"]

_MESSAGES: Final[dict[TerminationOutcome, str]] = {
    "terminated": "Transaction terminated.",
    "committing": "Transaction is committing; it is terminated only if that commit fails.",
    "schema_command": "The schema change is committing, and cannot be terminated.",
    "not_found": "Transaction not found.",
    "unknown": "Transaction not found, but not all servers responded.",
}


class Termination(msgspec.Struct, frozen=True):
    """The result of terminating a transaction. After ``terminated`` it begins no commit."""

    id: str
    username: str | None
    outcome: TerminationOutcome

    @property
    def message(self) -> str:
        return _MESSAGES[self.outcome]
