"""Batched transactions: ``CALL { … } IN TRANSACTIONS``.

The clauses before the call read one snapshot, however long they take. Each batch of rows is a
transaction with its own snapshot. Committed batches stay committed, so the statement as a whole is
never retried, and after the first commit no error claims that nothing was written.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import cache, partial
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.context import StatementContext
from cluster_core.coordinator.statements.elements import is_new
from cluster_core.coordinator.statements.results import load_record, stamp
from cluster_core.coordinator.statements.retry import (
    RetryLoop,
    Statement,
    committed,
    conflict,
    in_time,
    run_once,
    writable,
)
from cluster_core.coordinator.statements.store import SnapshotStore
from cluster_core.cypher.errors import StatementTimedOut
from cluster_core.cypher.statements import CypherResult
from cluster_core.cypher.store import Store
from cluster_core.errors import (
    KotobaError,
    NameTaken,
    OutcomeUnknown,
    Outdated,
    RequestError,
    RetryError,
)
from cluster_core.graph.decompose_transaction import PlacedOperation
from cluster_core.scan.scatter_gather import CHUNK, in_chunks

__all__ = ["Batches"]

GRACE_S: Final = 0.25
"""The statement times out this much later than its current batch, so the batch's error wins."""


class Batches:
    """Runs one statement whose subquery commits in batches."""

    def __init__(self, context: StatementContext, deadline: float) -> None:
        self._context = context
        self._deadline = deadline
        self._committed = 0
        self._is_in_doubt = False
        """True while the commit of a batch has been sent and its outcome is unknown."""
        self._latest: Timestamp = 0
        snapshot_reader = context.snapshot_reader(track_reads=False, lasting=True)
        snapshot_reader.begin(deadline)
        self._store = SnapshotStore(
            context, snapshot_reader, cache(context.origin), self._run_inner
        )

    async def run(self, statement: Statement) -> CypherResult:
        try:
            return await self._run(statement)
        except KotobaError as error:
            if not self._committed:
                if isinstance(error, OutcomeUnknown) and not self._is_in_doubt:
                    raise StatementTimedOut(error.detail, **error.extra) from None
                raise
            detail = f"{error.detail}; {self._committed} of its transactions are committed"
            if self._is_in_doubt:
                detail += ", and one more may be"
            if isinstance(error, RetryError):
                raise OutcomeUnknown(detail, committed=self._committed) from None
            if isinstance(error, StatementTimedOut):  # only the last batch was rolled back
                raise OutcomeUnknown(detail, **error.extra, committed=self._committed) from None
            error.detail, error.extra["committed"] = detail, self._committed
            raise

    async def _run(self, statement: Statement) -> CypherResult:
        async with in_time(self._deadline + GRACE_S):
            result = await run_once(self._context, statement, self._store)
            operations = await self._store.cids.operations()
        attempts = RetryLoop(self._context, self._deadline)
        try:
            result = await committed(attempts, None, self._store, result, operations)
        except (Outdated, NameTaken):
            raise conflict() from None
        return replace(result, timestamp=max(result.timestamp, self._latest))

    async def _run_inner(self, work: Callable[[Store], Awaitable[Any]]) -> Any:
        attempts = RetryLoop(self._context, self._deadline)

        async def whole(store: SnapshotStore) -> Any:
            return await work(store), await store.finish()

        async def end(store: SnapshotStore, done: Any, operations: list[PlacedOperation]) -> Any:
            outcome, effects = done
            timestamp = store.snapshot_reader.timestamp
            if operations:
                timestamp = await self._commit(attempts, store, operations)
            self._latest = max(self._latest, timestamp)
            self._store.add(effects, store.scanned)
            await _attach_records(store, timestamp)
            return outcome

        return await attempts.until_done(partial(writable, self._context), whole, end)

    async def _commit(
        self, attempts: RetryLoop, store: SnapshotStore, operations: list[PlacedOperation]
    ) -> Timestamp:
        self._is_in_doubt = True
        try:
            timestamp = (await attempts.commit(store, operations)).timestamp
        except (RequestError, RetryError):
            self._is_in_doubt = False
            raise
        self._is_in_doubt = False
        self._committed += 1
        return timestamp


async def _attach_records(store: SnapshotStore, timestamp: Timestamp) -> None:
    """Attach committed records to created elements, so that other stores can identify them."""
    for some in in_chunks(filter(is_new, store.changes.touched.values()), CHUNK):
        for element in some:
            load_record(element, store.cids.record_of(element))
            stamp(element, timestamp)
        await asyncio.sleep(0)
