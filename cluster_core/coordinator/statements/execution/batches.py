"""Batched transactions: ``CALL { … } IN TRANSACTIONS``.

The clauses before the call read one snapshot, however long they take. Each batch of rows is a
transaction with its own snapshot. Committed batches stay committed, so the statement as a whole is
never retried, and after the first commit no error claims that nothing was written.

The timeout applies to each batch, and to each stretch in which no batch runs. A batch runs in a
task of its own and commits with a new deadline, and the statement waits for all these tasks before
it fails. Neither a timeout nor a termination therefore leaves the number of commits in doubt.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.shielding import shielded
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import Timestamp
from cluster_core.coordinator.statements.activity.registry import Activity, timed_out
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.retry import (
    RetryLoop,
    conflict,
    run_once,
    writable,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.results import load_record, stamp
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.errors import StatementTimedOut
from cluster_core.cypher.statements import CypherResult, Statement
from cluster_core.cypher.store import BatchOutcome, BatchWork
from cluster_core.errors import (
    Conflict,
    KotobaError,
    OutcomeUnknown,
    Outdated,
    Overloaded,
    RefusedBefore,
    RequestError,
    RetryError,
    Terminated,
)
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.requests.fingerprints import request_name
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.scan.scatter_gather import CHUNK
from cluster_core.txn.idempotency import exceeds_record_quota
from cluster_core.txn.items import StoredResponse, TransactionItem

__all__ = ["Batches"]

_PRINCIPAL: Final = "(batches)"
"""No API key has this name, so these records count against no client's share."""


class Batches:
    """Runs one statement whose subquery commits in batches."""

    def __init__(self, context: StatementContext, timeout_ms: int, activity: Activity) -> None:
        self._context = context
        self._timeout_ms = timeout_ms
        self._activity = activity
        self._running: dict[Activity, asyncio.Task[BatchOutcome]] = {}
        self._has_written = False
        self._in_doubt = 0
        """Commits that were sent, and whose outcome could not be learned."""
        self._latest: Timestamp = 0
        self._node_usage: NodeUsage | None = None
        snapshot_reader = context.snapshot_reader(track_reads=False, lasting=True)
        snapshot_reader.begin(in_ms(timeout_ms))
        self._store = SnapshotStore(context, snapshot_reader, context.lazy_origin(), self._start)
        self._store.report_to(activity)
        activity.on_terminate = self._terminate_batches

    async def run(self, statement: Statement) -> CypherResult:
        self._node_usage = statement.program.node_usage
        try:
            async with self._activity.in_time(self._store.snapshot_reader.deadline):
                result = await run_once(self._context, statement, self._store)
        except KotobaError as error:
            await self._drain()
            raise self._with_count(error) from None
        finally:
            self._terminate_batches()
            self._store.account.close()
        assert not self._running
        assert not self._store.changes.touched
        return replace(result, timestamp=max(result.timestamp, self._latest))

    def _terminate_batches(self) -> None:
        for batch in self._running:
            batch.terminate(self._activity.reason or "with its statement")

    async def _drain(self) -> None:
        """Roll back the running batches, and wait for those that are committing."""
        self._terminate_batches()
        if self._running:
            await asyncio.wait(self._running.values())

    def _with_count(self, error: KotobaError) -> KotobaError:
        done = self._activity.committed_batches
        detail, extra = error.detail, {**error.extra, "committed": done}
        if done or self._in_doubt:
            detail += f"; {done} of its transactions are committed"
        if self._in_doubt:
            detail += f", and {self._in_doubt} more may be"
            return OutcomeUnknown(detail, committed=done, in_doubt=self._in_doubt)
        if isinstance(error, OutcomeUnknown):
            return (OutcomeUnknown if self._has_written else StatementTimedOut)(detail, **extra)
        if isinstance(error, RetryError) and self._has_written:
            return OutcomeUnknown(detail, committed=done)
        error.detail, error.extra = detail, extra
        return error

    def _start(self, work: BatchWork, rows: int, retry_s: float) -> asyncio.Future[BatchOutcome]:
        self._activity.require_alive()
        batch = self._context.activity.local.begin(
            self._activity.client, self._activity.database, self._activity
        )
        task = self._running[batch] = spawn(self._run_batch(batch, work, rows, retry_s))
        self._restart_timeout()
        return shielded(task)

    def _restart_timeout(self) -> None:
        deadline = in_ms(self._timeout_ms)
        self._store.snapshot_reader.prolong(deadline)
        self._activity.reschedule(None if self._running else deadline)

    async def _run_batch(
        self, batch: Activity, work: BatchWork, rows: int, retry_s: float
    ) -> BatchOutcome:
        usage, runs = self._activity.usage, count()
        assert usage is not None

        async def whole(store: SnapshotStore) -> Any:
            store.snapshot_reader.usage = usage
            store.use(self._node_usage)
            usage.attempts += next(runs) > 0
            return await work(store), await store.finish()

        try:
            output = await usage.timed(self._attempts(batch, whole, in_ms(0) + retry_s))
            return BatchOutcome(batch.id, output)
        except KotobaError as error:
            self._in_doubt += batch.is_committing
            is_fatal = batch.is_committing or isinstance(error, Terminated)
            is_own = isinstance(error, RequestError | Conflict | StatementTimedOut)
            return BatchOutcome(batch.id, None, error, is_own and not is_fatal)
        finally:
            batch.end()
            del self._running[batch]
            self._activity.rows += rows
            self._restart_timeout()

    async def _attempts(
        self, batch: Activity, work: Callable[[SnapshotStore], Awaitable[Any]], retry_until: float
    ) -> Any:
        """Run a batch, and again after a transient error that has certainly rolled it back."""
        make_store = partial(writable, self._context)
        while True:
            attempts = RetryLoop(self._context, in_ms(self._timeout_ms), batch)
            end = partial(self._end_batch, attempts)
            try:
                return await attempts.until_done(make_store, work, end)
            except RetryError:
                if batch.is_committing or in_ms(0) >= retry_until:
                    raise
            await asyncio.sleep(RETRY_DELAY_S)

    async def _end_batch(
        self, attempts: RetryLoop, store: SnapshotStore, done: Any, item: TransactionItem | None
    ) -> Any:
        output, counters = done
        timestamp = store.snapshot_reader.timestamp
        if item is not None:
            deadline = in_ms(max(self._timeout_ms, self._context.limits.timeout_ms))
            commit = RetryLoop(self._context, deadline, attempts.activity, attempts.locks)
            timestamp = await _commit(self._context, commit, store, item)
            self._has_written = True
        self._activity.committed_batches += 1
        self._activity.committed_changes += len(store.changes.touched)
        self._latest = max(self._latest, timestamp)
        self._store.add(counters, store.scanned)
        await _attach_records(store, timestamp)
        return output


async def _commit(
    context: StatementContext, attempts: RetryLoop, store: SnapshotStore, item: TransactionItem
) -> Timestamp:
    """Commit one batch, with the retries that its client cannot make.

    The commit has an idempotency key of its own, so it is sent again after a lost connection. If
    that fails while the first request may still arrive, a refusal is stored under the key.
    Whichever is stored first is the outcome. After an error, ``batch.is_committing`` tells whether
    the batch may have committed.
    """
    key = context.random.randbytes(16)
    name = request_name(_PRINCIPAL, key.hex())
    keyed: TransactionItem | None
    keyed = TransactionItem(item.partition, [], name, key, answer=b"committed")
    batch, deadline = attempts.activity, attempts.deadline
    while True:
        try:
            return (await attempts.commit(store, item, keyed)).timestamp
        except RefusedBefore as before:
            batch.is_committing = False
            raise before.refusal from None
        except KotobaError as error:
            if batch.is_committing and keyed is not None:
                return await _resolve(context, batch, keyed, deadline)
            if not (isinstance(error, Overloaded) and context.router.may_try_again(deadline)):
                raise
            if exceeds_record_quota(error):
                keyed = None
        await asyncio.sleep(RETRY_DELAY_S)


async def _resolve(
    context: StatementContext, batch: Activity, keyed: TransactionItem, deadline: float
) -> Timestamp:
    """Return the timestamp of a commit in doubt, or rule it out. Then raise Outdated, or
    StatementTimedOut if there is no time to run the batch again.
    """
    refusal = replace(keyed, answer=None, refusal=conflict().fields())
    try:
        stored = await context.writes.statement(refusal, in_ms(context.limits.timeout_ms))
    except RefusedBefore:
        stored = None
    except KotobaError:
        raise OutcomeUnknown("the commit of a batch got no response") from None
    if isinstance(stored, StoredResponse):
        return stored.timestamp
    batch.is_committing = False
    if not context.router.may_try_again(deadline):
        raise timed_out(StatementTimedOut)
    raise Outdated("the batch did not commit, and runs again")


async def _attach_records(store: SnapshotStore, timestamp: Timestamp) -> None:
    """Attach committed records to created elements, so that other stores can identify them."""
    for some in in_chunks(filter(is_new, store.changes.touched.values()), CHUNK):
        for element in some:
            load_record(element, store.cids.record_of(element))
            stamp(element, timestamp)
        await give_way()
