"""The interface between an explicit transaction and its isolation level."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final, NamedTuple

from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking.write_locks import WriteLocks
from cluster_core.coordinator.statements.execution.retry import run_once
from cluster_core.coordinator.statements.execution.staged_commands import StagedCommands
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import (
    SuspendedStatement,
    run_streaming,
)
from cluster_core.cypher.statements import CypherResult, Statement, Streaming
from cluster_core.errors import Conflict

__all__ = ["Isolation", "TransactionScope"]


class TransactionScope(NamedTuple):
    """The parts of a transaction that its isolation level uses."""

    context: StatementContext
    admission: Admission
    activity: Activity
    freshness: Freshness
    as_of: Timestamp | None
    is_read_only: bool
    eager_constraints: bool
    streams: Streaming
    open_streams: Sequence[SuspendedStatement]
    """The transaction keeps it up to date."""
    commands: StagedCommands


class Isolation(ABC):
    """The store and the locks of one explicit transaction. Any error ends the transaction."""

    locks: WriteLocks

    def __init__(self, scope: TransactionScope) -> None:
        self._scope: Final = scope
        self._context: Final = scope.context
        self._activity: Final = scope.activity
        self._origin: Final = scope.context.lazy_origin()
        self._is_closed = False
        self.store = self._new_store()
        """It has the transaction's changes. A statement may replace it."""
        self.store.report_to(scope.activity)

    @abstractmethod
    def must_end_streams(self, statement: Statement) -> bool:
        """Return True if the open streams must be read to their end before ``statement``."""

    @abstractmethod
    async def run(self, statement: Statement, deadline: float, *, is_first: bool) -> CypherResult:
        """Run a statement, and take its locks."""

    @abstractmethod
    async def remember(self, statement: Statement, result: CypherResult) -> None:
        """Note the result that the client is about to get."""

    @abstractmethod
    async def commit(self, deadline: float, usage: Usage) -> Timestamp:
        """Commit the changes. Without net changes, return as :meth:`end_without_changes` does."""

    @abstractmethod
    async def end_without_changes(self, deadline: float) -> Timestamp:
        """Return the timestamp of the latest snapshot, or 0. Raises Conflict."""

    @abstractmethod
    def note_conflict(self, error: Conflict) -> None:
        """Note that the transaction has failed, and add the level's advice to ``error``."""

    def close(self) -> None:
        """Release everything. A statement that was running must call it again when it ends."""
        self._is_closed = True
        self.locks.release()
        self.store.account.close()

    def _new_store(self) -> SnapshotStore:
        scope = self._scope
        reader = self._context.snapshot_reader(
            scope.freshness, scope.as_of, track_reads=not scope.is_read_only, lasting=True
        )
        store = SnapshotStore(
            self._context, reader, self._origin, eager_constraints=scope.eager_constraints
        )
        store.commands = scope.commands
        return store

    def _may_lock(self, statement: Statement) -> bool:
        if self._scope.is_read_only or self._is_closed:
            return False
        principal = self._activity.client.principal
        return statement.program.access == "write" or principal.may(
            "change", self._context.database
        )

    async def _run_once(self, statement: Statement) -> CypherResult:
        admission, stream = self._scope.admission, self._scope.streams
        if stream and statement.program.access != "write":
            return await run_streaming(self._context, admission, stream, statement, self.store)
        return await run_once(self._context, statement, self.store)
