"""Explicit Cypher transactions of several statements, with optimistic concurrency control.

The statements see one snapshot and their own writes. No lock is held between statements, and the
commit works like that of a single statement. If the read set is outdated by then, a small
transaction is *replayed* on a new snapshot. If every statement returns the same result as before,
the client would have sent the same statements, so the replay is committed instead.

Streamed results may stay open while other read-only statements run. Before a statement that writes
they are read to the end, because a statement must not see the changes of a later one.

The first statement may call a procedure that commits batches, because drivers put every query in a
transaction. Those batches are no part of it: the transaction takes its snapshot after them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import cache
from typing import Final

from msgspec.structs import replace

from cluster_core.common.activity import ClientInfo
from cluster_core.common.deadlines import in_ms
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.activity.registry import Statement
from cluster_core.coordinator.statements.execution.batches import Batches
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.notifier import Notifier
from cluster_core.coordinator.statements.execution.retry import (
    RetryLoop,
    conflict,
    prepare_statement,
    run_once,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import (
    CLIENT_WAIT_S_MAX,
    SuspendedStatement,
    run_streaming,
)
from cluster_core.coordinator.statements.execution.write_sets import commit_item
from cluster_core.coordinator.statements.results import encode_observed
from cluster_core.cypher.errors import NeedsImplicitTransaction
from cluster_core.cypher.statements import CypherResult
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    InvalidRequest,
    NameTaken,
    Outdated,
    RequestError,
    TooLarge,
)
from cluster_core.graph.model.values import encode_message
from cluster_core.txn.items import TransactionItem

__all__ = ["OpenTransaction"]

REPLAYED_BYTES_MAX: Final = 256 << 10
"""Limit on the statements, parameters and results that are kept for a replay."""


class OpenTransaction:
    """An explicit transaction; implements ``cypher.statements.CypherTransaction``."""

    def __init__(
        self,
        context: StatementContext,
        admission: Admission,
        notifier: Notifier,
        freshness: Freshness,
        *,
        read_only: bool,
        timeout_ms: int | None,
        eager_constraints: bool,
        integer_ids: bool,
        stream: bool,
        client: ClientInfo,
    ) -> None:
        """Begin the transaction. Raises Overloaded.

        Without ``timeout_ms``, the transaction has ``open_transaction_ms`` and each statement
        has the default one. Up to ``CLIENT_WAIT_S_MAX`` in which a streamed result is open do not
        count against the transaction's timeout.
        """
        admission.open()
        self._context = context
        self._admission = admission
        self._notifier = notifier
        self._is_read_only = read_only
        self._integer_ids = integer_ids
        self._session = freshness.session or 0
        self._origin = cache(context.origin)
        snapshot_reader = context.snapshot_reader(
            freshness if read_only else Freshness(), track_reads=not read_only, lasting=True
        )
        self._store: SnapshotStore | None = SnapshotStore(
            context, snapshot_reader, self._origin, eager_constraints=eager_constraints
        )
        """None once the transaction has ended."""
        self._history: list[tuple[Statement, bytes]] | None = None if read_only else []
        """Each statement with its encoded result, or None if a replay is not possible."""
        self._history_bytes = 0
        self._whole_ms = timeout_ms or context.limits.open_transaction_ms
        self._step_ms = timeout_ms or context.limits.cypher_timeout_ms
        self._deadline = in_ms(self._whole_ms)
        self._timer = asyncio.get_running_loop().call_at(self._deadline, self._expire)
        self._has_expired = False
        self._has_run = False
        self._streams = stream
        self._suspended: list[SuspendedStatement] = []
        self._grace_s: float = CLIENT_WAIT_S_MAX
        """The remaining grace period for open streamed results."""
        self._suspended_at = 0.0
        self._activity = context.activity.local.begin(client)
        self._store.report_to(self._activity)
        self._activity.on_terminate = self.rollback

    @property
    def id(self) -> str:
        return self._activity.id

    @property
    def is_open(self) -> bool:
        return self._store is not None

    async def run(
        self, statement: str, parameters: Mapping[str, Datum] | None = None
    ) -> CypherResult:
        store = self._require_open()
        try:
            prepared = await prepare_statement(
                self._context, statement, parameters, integer_ids=self._integer_ids
            )
            self._require_allowed(prepared)
            self._has_run = True
            if prepared.program.in_transactions:
                return await self._run_batches(prepared, store)
            while self._suspended and prepared.program.access != "read":
                await self._suspended[0].buffer()
            result = await self._execute(prepared, store)
            if self._activity.client.wants_notifications:
                has_changes = bool(store.changes.touched)
                result = await self._notifier.annotated(prepared, result, has_changes=has_changes)
        except BaseException:
            self.rollback()
            raise
        finally:
            if not self.is_open:  # the statement may have taken memory since the rollback
                store.account.close()
        if isinstance(result.rest, SuspendedStatement):
            self._adopt(result.rest)
        if store.has_read_files:  # a replay could commit other content with the same result
            self._history = None
        self._keep(prepared, result)
        return replace(result, asked_session=self._session)

    async def _execute(self, statement: Statement, store: SnapshotStore) -> CypherResult:
        store.snapshot_reader.begin(self._step())
        self._activity.begin_statement(statement)
        try:
            with self._admission.statement():
                async with self._activity.in_time(store.snapshot_reader.deadline):
                    if self._streams:
                        result = await run_streaming(
                            self._context, self._admission, statement, store
                        )
                    else:
                        result = await run_once(self._context, statement, store)
        except BaseException as error:
            self._activity.end_statement(statement, error)
            raise
        if result.rest is None:
            self._activity.end_statement(statement, None)
        return result

    async def _run_batches(self, statement: Statement, store: SnapshotStore) -> CypherResult:
        """Each batch has a statement's timeout. That of the transaction starts again afterwards."""
        self._timer.cancel()
        self._activity.begin_statement(statement)
        try:
            with self._admission.statement():
                result = await Batches(self._context, self._step_ms, self._activity).run(statement)
        except BaseException as error:
            self._activity.end_statement(statement, error)
            raise
        self._activity.end_statement(statement, None)
        self._activity.require_alive()
        self._require_open()
        store.report_to(self._activity)
        self._activity.on_terminate = self.rollback
        self._move_deadline(in_ms(self._whole_ms) - self._deadline)
        self._session = max(self._session, result.timestamp)
        return replace(result, asked_session=self._session)

    async def commit(self) -> Timestamp:
        store, history = self._require_open(), self._history
        self._close()  # the transaction ends whatever the outcome
        try:
            return await self._commit(store, history)
        finally:
            store.account.close()
            self._activity.end()

    async def _commit(
        self, store: SnapshotStore, history: list[tuple[Statement, bytes]] | None
    ) -> Timestamp:
        if not store.changes.touched:
            return max(store.snapshot_reader.timestamp, self._session) or self._context.clock.latest
        attempts = RetryLoop(self._context, self._step(), self._activity)
        store.snapshot_reader.begin(attempts.deadline)  # a write set may look up unique keys

        async def end(store: SnapshotStore, _: None, item: TransactionItem | None) -> Timestamp:
            if item is None:
                return store.snapshot_reader.timestamp or self._context.clock.latest
            return (await attempts.commit(store, item)).timestamp

        with self._admission.statement():
            try:
                with store.account:
                    return await end(store, None, await commit_item(self._context, store))
            except (Outdated, NameTaken) as error:
                if history is None or isinstance(error, NameTaken):
                    raise conflict(error) from None
                await attempts.pause(error)
            return await attempts.until_done(
                self._replay_store, lambda new: self._replay(history, new), end
            )

    def rollback(self) -> None:
        if self._store is not None:
            self._store.account.close()
            self._close()
            self._activity.end()

    def _close(self) -> None:
        self._store = self._history = None
        self._timer.cancel()
        self._admission.close()
        for one in self._suspended.copy():
            one.close(self._end_error())

    def _expire(self) -> None:
        self._has_expired = True
        self.rollback()

    def _step(self) -> float:
        return min(self._deadline, in_ms(self._step_ms))

    def _require_open(self) -> SnapshotStore:
        if self._store is None:
            raise self._end_error()
        return self._store

    def _end_error(self) -> RequestError:
        if self._activity.reason is not None:
            return self._activity.error()
        if self._has_expired:
            detail = (
                f"the transaction was open for {self._whole_ms} ms, and is rolled back; raise the "
                "server's cypher_timeout_ms, or begin it with a longer timeout"
            )
            return TooLarge.beyond("timeout_ms", self._whole_ms, detail)
        return InvalidRequest("this transaction has ended")

    def _require_allowed(self, statement: Statement) -> None:
        if self._is_read_only and statement.program.access != "read":
            raise InvalidRequest("a read-only transaction cannot write")
        is_autonomous = statement.program.is_autonomous and not self._has_run
        if statement.program.in_transactions and not is_autonomous:
            raise NeedsImplicitTransaction

    # Streamed results.

    def _adopt(self, statement: SuspendedStatement) -> None:
        if self._store is None:
            statement.close(self._end_error())
            return
        if not self._suspended:
            self._suspended_at = asyncio.get_running_loop().time()
            self._move_deadline(self._grace_s)
        self._suspended.append(statement)
        self._history = None
        statement.on_end = self._release

    def _release(self, statement: SuspendedStatement, has_failed: bool) -> None:
        self._suspended.remove(statement)
        if has_failed:
            self.rollback()
        elif self._store is not None and not self._suspended:
            used_s = asyncio.get_running_loop().time() - self._suspended_at
            self._grace_s = max(0.0, self._grace_s - used_s)
            self._move_deadline(-self._grace_s)

    def _move_deadline(self, seconds: float) -> None:
        self._deadline += seconds
        self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(self._deadline, self._expire)

    # Replaying.

    def _keep(self, statement: Statement, result: CypherResult) -> None:
        if self._history is None or statement.program.access == "schema":
            return
        answer = encode_observed(result)
        self._history_bytes += len(
            encode_message([statement.text, dict(statement.parameters), answer])
        )
        if answer is None or self._history_bytes > REPLAYED_BYTES_MAX:
            self._history = None
        else:
            self._history.append((statement, answer))

    def _replay_store(self) -> SnapshotStore:
        return SnapshotStore(
            self._context, self._context.snapshot_reader(track_reads=True), self._origin
        )

    async def _replay(self, history: list[tuple[Statement, bytes]], store: SnapshotStore) -> None:
        """Run the statements again. Raises Conflict if any result differs."""
        store.activity = None  # TERMINATE must not run twice
        for statement, answer in history:
            store.snapshot_reader.begin(store.snapshot_reader.deadline)
            try:
                result = await run_once(self._context, statement, store)
            except RequestError:
                raise conflict() from None
            if encode_observed(result) != answer:
                raise conflict()
