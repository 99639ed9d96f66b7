"""Explicit Cypher transactions of HTTP clients, kept between their requests.

A transaction belongs to the server and the API key or user that began it. No connection holds it,
so one that its client abandons ends at its timeout. An impersonation lasts for the whole
transaction, on whichever route it continues.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from starlette.types import Scope

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Permission
from cluster_core.errors import InvalidRequest, NotFound
from kotoba_server.gateway.access import Access, client_of, used_by
from kotoba_server.gateway.access.admission import require_still
from kotoba_server.gateway.ports import Database, Graph
from kotoba_server.gateway.problems import RateLimited
from kotoba_server.query_log import log_failure

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherTransaction

if TYPE_CHECKING:
    from kotoba_server.gateway.schemas.neo4j import Neo4jNotificationsFilter

__all__ = ["OpenTransactions"]


@dataclass(slots=True)
class _Entry:
    transaction: CypherTransaction
    client: ClientInfo
    expires_at: float
    """In seconds of wall time, for the client's information."""
    is_read_only: bool
    is_busy: bool = False
    has_idle_timeout: bool = False
    reports_client_timeout: bool = False
    notifications_filter: Neo4jNotificationsFilter | None = None
    used: set[tuple[Permission, str]] = field(default_factory=set)
    """The privileges that its statements needed."""

    def note_activity(self) -> None:
        if self.has_idle_timeout:
            self.expires_at = time.time() + self.transaction.renew()


class OpenTransactions:
    """The transactions of one server by id. Those that have ended are kept for a while, so that
    the next request learns why.
    """

    def __init__(self, database: Database, access: Access) -> None:
        self._access = access
        self._limits = database.config.limits
        self._entries: dict[str, _Entry] = {}

    def begin(
        self, database: Graph, client: ClientInfo, timeout_ms: int | None, **options: Any
    ) -> str:
        """Begin a transaction, and return its id. Raises RateLimited or Overloaded."""
        limits = self._limits
        live = {key: entry for key, entry in self._entries.items() if entry.transaction.is_open}
        if len(self._entries) - len(live) > limits.open_transactions_max:
            self._entries = live
        owner = _owner(client)[0]
        own = sum(_owner(entry.client)[0] == owner for entry in live.values())
        if owner and own >= limits.key_reads_max:
            detail = f"This API key or user already has {own} open transactions (key_reads_max)"
            raise RateLimited(detail)
        client.wants_notifications = True
        timeout_ms = timeout_ms and min(timeout_ms, limits.cypher_timeout_ms_max)
        transaction = database.begin_cypher(
            timeout_ms=timeout_ms, eager_constraints=True, client=client, **options
        )
        expires_at = time.time() + (timeout_ms or limits.open_transaction_ms) / 1000
        entry = _Entry(transaction, client, expires_at, options.get("read_only", False))
        self._entries[transaction.id] = entry
        return transaction.id

    def entry(self, id: str) -> _Entry:
        return self._entries[id]

    def holds(self, id: str) -> bool:
        return id in self._entries

    def any_open(self) -> bool:
        return any(entry.transaction.is_open for entry in self._entries.values())

    @contextmanager
    def using(self, id: str, scope: Scope) -> Iterator[CypherTransaction]:
        """Lend a transaction to one request, and roll it back if that fails.

        Raises NotFound, Forbidden if the privileges of an earlier request were revoked, or
        InvalidRequest if another request uses the transaction.
        """
        entry, client = self._entries.get(id), client_of(scope)
        if entry is None or _owner(entry.client) != _owner(client):
            raise NotFound(
                "This server has no such transaction. All requests of a transaction must reach "
                "the server that began it"
            )
        if (logged := scope["state"].get("logged")) is not None:
            logged.transaction_id, logged.metadata = id, entry.client.metadata
        if entry.is_busy:
            raise InvalidRequest("This transaction is still running another request")
        entry.is_busy = True
        try:
            if entry.client.impersonator is not None:
                target = entry.client.principal
                with self._access.audit.noting_refusals(scope):
                    self._access.impersonate(scope, target.name, target.uid)
                client = client_of(scope)
            require_still(client.principal, entry.used)
            entry.client.principal, entry.client.is_admin = client.principal, client.is_admin
            entry.note_activity()
            yield entry.transaction
            entry.note_activity()
            entry.used.update(used_by(scope))
        except BaseException as error:
            log_failure(scope, error)
            entry.transaction.rollback()
            raise
        finally:
            entry.is_busy = False


def _owner(client: ClientInfo) -> tuple[str, bytes]:
    """A user loses its transactions with its password, also to a successor of the same name."""
    if (caller := client.impersonator) is not None:
        return caller.uid, caller.password_id
    return client.owner, client.principal.password_id
