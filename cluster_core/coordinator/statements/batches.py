"""A statement with ``CALL { … } IN TRANSACTIONS``.

What leads up to the call reads one snapshot, however long it takes. Each batch of its rows is a
transaction like a statement's, on a snapshot of its own. What is committed stays, so the whole
never runs again, and from the first commit on no error says that nothing was done.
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
from cluster_core.coordinator.statements.results import give, stamp
from cluster_core.coordinator.statements.retry import (
    RetryLoop,
    Statement,
    committed,
    in_time,
    lost,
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
"""A statement of several transactions is ended so much later than the one of them at work."""


class Batches:
    """See the module."""

    def __init__(self, context: StatementContext, deadline: float) -> None:
        self._context = context
        self._deadline = deadline
        self._committed = 0
        self._is_in_doubt = False
        """The commit of a batch was sent, and its outcome is not known."""
        self._latest: Timestamp = 0
        snapshot_reader = context.snapshot_reader(noting=False, lasting=True)
        snapshot_reader.begin(deadline)
        self._store = SnapshotStore(context, snapshot_reader, cache(context.origin), self._apart)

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
            if isinstance(error, StatementTimedOut):  # true of the last batch only
                raise OutcomeUnknown(detail, **error.extra, committed=self._committed) from None
            error.detail, error.extra["committed"] = detail, self._committed
            raise

    async def _run(self, statement: Statement) -> CypherResult:
        async with in_time(self._deadline + GRACE_S):
            result = await run_once(self._context, statement, self._store)
            operations = await self._store.naming.operations()
        tries = RetryLoop(self._context, self._deadline)
        try:
            result = await committed(tries, None, self._store, result, operations)
        except (Outdated, NameTaken):
            raise lost() from None
        return replace(result, timestamp=max(result.timestamp, self._latest))

    async def _apart(self, work: Callable[[Store], Awaitable[Any]]) -> Any:
        tries = RetryLoop(self._context, self._deadline)

        async def whole(store: SnapshotStore) -> Any:
            return await work(store), await store.finish()

        async def end(store: SnapshotStore, done: Any, operations: list[PlacedOperation]) -> Any:
            outcome, effects = done
            timestamp = store.snapshot_reader.timestamp
            if operations:
                timestamp = await self._commit(tries, store, operations)
            self._latest = max(self._latest, timestamp)
            self._store.add(effects, store.scanned)
            await _give_records(store, timestamp)
            return outcome

        return await tries.until_done(partial(writable, self._context), whole, end)

    async def _commit(
        self, tries: RetryLoop, store: SnapshotStore, operations: list[PlacedOperation]
    ) -> Timestamp:
        self._is_in_doubt = True
        try:
            timestamp = (await tries.commit(store, operations)).timestamp
        except (RequestError, RetryError):
            self._is_in_doubt = False
            raise
        self._is_in_doubt = False
        self._committed += 1
        return timestamp


async def _give_records(store: SnapshotStore, timestamp: Timestamp) -> None:
    """To what was created: by these another store knows it."""
    for some in in_chunks(filter(is_new, store.changes.touched.values()), CHUNK):
        for element in some:
            give(element, store.naming.record_of(element))
            stamp(element, timestamp)
        await asyncio.sleep(0)
