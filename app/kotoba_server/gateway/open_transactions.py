"""Explicit Cypher transactions of HTTP clients, kept between their requests.

A transaction belongs to the server and the API key or user that began it. No connection holds it,
so one that its client abandons ends at its timeout. An impersonation lasts for the whole
transaction, on whichever route it continues.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from cluster_core.common.reports.activity import ClientInfo, transaction_id
from cluster_core.common.security.principals import Principal
from cluster_core.errors import InvalidRequest, NotFound
from kotoba_server.gateway.executor import CypherExecutor, Transaction
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import RateLimited

__all__ = ["OpenTransactions"]


@dataclass(slots=True)
class _Entry:
    transaction: Transaction
    owner: tuple[str, bytes]
    expires_at: float
    """In seconds of wall time, for the client's information."""
    has_idle_timeout: bool
    is_busy: bool = False

    def note_activity(self) -> None:
        if self.has_idle_timeout:
            self.expires_at = time.time() + self.transaction.handle.renew()


class OpenTransactions:
    """The transactions of one server by id. Those that have ended are kept for a while, so that
    the next request learns why.
    """

    def __init__(self, database: Database) -> None:
        self._limits = database.config.limits
        self._entries: dict[str, _Entry] = {}
        self._ids: dict[str, str] = {}
        """The real id for each that begins with an alias. Neo4j's URLs have only the number."""

    def begin(self, executor: CypherExecutor) -> str:
        """Begin a transaction, and return its id. Raises RateLimited or Overloaded."""
        limits, caller, timeout_ms = self._limits, executor.caller, executor.timeout_ms
        live = {
            key: entry for key, entry in self._entries.items() if entry.transaction.handle.is_open
        }
        if len(self._entries) - len(live) > limits.open_transactions_max:
            self._entries = live
            self._ids = {given: real for given, real in self._ids.items() if real in live}
        owner = _owner(caller.identity)
        own = sum(entry.owner[0] == owner[0] for entry in live.values())
        if owner[0] and own >= limits.key_reads_max:
            detail = f"This API key or user already has {own} open transactions (key_reads_max)"
            raise RateLimited(detail)
        transaction = executor.begin(caller.database)
        expires_at = time.time() + (timeout_ms or limits.open_transaction_ms) / 1000
        renews = executor.dialect.has_idle_timeout and timeout_ms is None
        self._entries[transaction.handle.id] = _Entry(transaction, owner, expires_at, renews)
        if caller.alias is not None:
            number = transaction.handle.id.rpartition("-")[2]
            self._ids[transaction_id(caller.alias, number)] = transaction.handle.id
        return transaction.handle.id

    def expires_at(self, id: str) -> float:
        return self._entries[id].expires_at

    def holds(self, id: str) -> bool:
        return id in self._entries or id in self._ids

    def impersonated_client(self, id: str, identity: Principal) -> ClientInfo | None:
        """Return the client of a transaction in which ``identity`` impersonates another user."""
        if (entry := self._entries.get(id)) is None or entry.owner != _owner(identity):
            return None
        return entry.transaction.client if entry.transaction.client.impersonator else None

    def any_open(self) -> bool:
        return any(entry.transaction.handle.is_open for entry in self._entries.values())

    @contextmanager
    def using(self, id: str, executor: CypherExecutor) -> Iterator[Transaction]:
        """Lend a transaction to one request, and roll it back if that fails.

        Raises NotFound, Forbidden if the privileges of an earlier request were revoked, or
        InvalidRequest if another request uses the transaction.
        """
        entry, caller = self._entries.get(self._ids.get(id, id)), executor.caller
        if entry is None or entry.owner != _owner(caller.identity):
            raise NotFound("No reachable server has this transaction. It may have ended")
        if (target := entry.transaction.targets.get(caller.given_database)) is not None:
            caller.alias, caller.database = caller.given_database, target
        if (logged := caller.log_entry) is not None:
            logged.database, logged.transaction_id = caller.database, entry.transaction.handle.id
            logged.metadata = entry.transaction.options.metadata
        if entry.is_busy:
            raise InvalidRequest("This transaction is still running another request")
        entry.is_busy = True
        try:
            executor.resume(entry.transaction)
            entry.note_activity()
            yield entry.transaction
            entry.note_activity()
        except BaseException as error:
            caller.log_failure(error)
            entry.transaction.handle.rollback()
            raise
        finally:
            entry.is_busy = False


def _owner(identity: Principal) -> tuple[str, bytes]:
    """A user loses its transactions with its password, also to a successor of the same name."""
    return identity.uid or identity.id, identity.password_id
