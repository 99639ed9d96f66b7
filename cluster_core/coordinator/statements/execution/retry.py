"""Optimistic retry loop: runs a statement, commits it, and runs it again after a conflict."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, TypeVar

from msgspec.structs import replace

from cluster_core.common.deadlines import in_ms
from cluster_core.common.tenants import Owner
from cluster_core.common.time_slice import in_slices
from cluster_core.common.versions import VALIDATION_ROUNDS
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.write_locks import WriteLocks
from cluster_core.coordinator.statements.execution.write_sets import as_operations, commit_item
from cluster_core.coordinator.statements.results import (
    decode_stored_result,
    elements_in,
    encode_stored_result,
    stamp,
)
from cluster_core.coordinator.statements.writes.uniqueness import name_duplicate
from cluster_core.coordinator.write.delivery import unknown
from cluster_core.cypher.engine import prepare
from cluster_core.cypher.errors import CypherError, StatementTimedOut
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.sizes import limiting_values
from cluster_core.cypher.statements import CypherResult, Statement, Table
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    HistoryCollected,
    KotobaError,
    NameTaken,
    NoLeader,
    OutcomeUnknown,
    Outdated,
    RequestError,
    RetryError,
    Terminated,
)
from cluster_core.graph.requests.operations import TransactionResult
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.scan.host import ReadAgain
from cluster_core.scan.scatter_gather import CHUNK
from cluster_core.txn.atomic import UNLOCKED_ATTEMPTS
from cluster_core.txn.items import StoredResponse, TransactionItem
from cluster_core.txn.segmentation import needs_segments, segmented

__all__ = [
    "RetryLoop",
    "committed",
    "conflict",
    "execute",
    "prepare_statement",
    "result_of",
    "run_once",
    "writable",
]

T = TypeVar("T")
U = TypeVar("U")

PAUSE_S: Final = 0.002
"""The longest backoff after the first conflict. It doubles with each further conflict."""
PAUSE_S_MAX: Final = 0.05
"""A backoff much longer than an attempt would let newly arrived statements starve this one."""
CACHED_ATTEMPTS: Final = 3
"""After so many failed validations in a row, one attempt reads the store. The cache's read set may
be the wider one, and must not starve a statement whose own reads stay valid.
"""


def conflict(cause: KotobaError | None = None) -> Conflict:
    """Return the client's error for a failed validation. It names a limit that was the cause."""
    if isinstance(cause, Outdated) and "limit" in cause.extra:
        return Conflict(cause.detail, **cause.extra)
    return Conflict("a concurrent transaction changed data that this one had read; try again")


async def prepare_statement(
    context: StatementContext,
    text: str,
    parameters: Mapping[str, Datum] | None,
    database: str,
    *,
    integer_ids: bool,
) -> Statement:
    """Parse and bind ``text``. Errors carry their position in it."""
    try:
        program = await prepare(text, context.limits, database)
    except CypherError as error:
        raise error.locate(text) from None
    now_ms = context.clock.time_of_day_ms()
    return Statement(text, program, parameters or {}, now_ms, integer_ids)


async def run_once(
    context: StatementContext, statement: Statement, store: SnapshotStore
) -> CypherResult:
    """Run the statement without committing. The result has the timestamp of its snapshot."""
    begin_s = context.reads.steady_s()
    table = await execute(context, statement, store)
    return await result_of(context, statement, store, table, begin_s)


async def execute(
    context: StatementContext, statement: Statement, store: SnapshotStore, *, stream: bool = False
) -> Table:
    functions = FunctionContext(
        statement.now_ms, context.random, store.digest_of, statement.integer_ids, context.database
    )
    table: Table | None = None
    usage = store.snapshot_reader.usage = None if store.activity is None else store.activity.usage
    if usage is not None:
        usage.begin_attempt()
    try:
        with limiting_values(context.limits):
            table = await statement.program.run(
                store, statement.parameters, functions, context.governor, stream=stream
            )
    except CypherError as error:
        raise error.locate(statement.text) from None
    finally:
        if table is None and usage is not None:
            usage.scanned = store.scanned
        if table is None or not table.has_more:
            store.snapshot_reader.release_memory()
    return table


async def result_of(
    context: StatementContext,
    statement: Statement,
    store: SnapshotStore,
    table: Table,
    begin_s: float,
) -> CypherResult:
    """Load the elements of ``table``, and add the statement's counters."""
    try:
        counters = await store.finish()
        rows = await store.presented(table.rows)
    except CypherError as error:
        raise error.locate(statement.text) from None
    is_remote = store.activity is not None and store.activity.client.protocol != "embedded"
    if (memory := table.memory if is_remote else None) is not None:
        memory.owner = Owner(memory.owner.tenant)  # ending the transaction does not free the rows
    scanned, notifications = store.scanned, table.notifications
    if store.warning is not None:
        notifications, store.warning = [*notifications, store.warning], None
    if (usage := store.snapshot_reader.usage) is not None:
        usage.scanned, usage.rows = scanned, usage.rows + len(rows)
    return CypherResult(
        columns=table.columns,
        rows=rows,
        access=statement.program.access,
        timestamp=store.snapshot_reader.timestamp or context.clock.latest,
        effects=counters.effects,
        operations=counters.operations,
        system_updates=table.system_updates,
        bound=table.bound,
        memory=memory,
        size_bytes=table.size_bytes,
        notifications=notifications,
        plan=table.plan,
        explained_access=table.explained_access,
        scanned=scanned,
        elapsed_ms=(context.reads.steady_s() - begin_s) * 1000,
        consistency=store.snapshot_reader.consistency,
    )


class RetryLoop:
    """The attempts of one transaction, with backoff, until ``deadline``."""

    def __init__(self, context: StatementContext, deadline: float, activity: Activity) -> None:
        self._context = context
        self.cluster_version = context.router.cluster_version
        self.activity: Final = activity
        self.deadline = deadline
        self._locks = WriteLocks(context, activity.number)
        self._pause_s = PAUSE_S
        self._conflict: Conflict | None = None
        self._outdated = 0
        """The number of commits that failed validation."""
        self._is_in_doubt = False
        """True if a commit under an Idempotency-Key got no response and may still take effect."""

    async def until_done(
        self,
        make_store: Callable[[], SnapshotStore],
        work: Callable[[SnapshotStore], Awaitable[T]],
        end: Callable[[SnapshotStore, T, TransactionItem | None], Awaitable[U]],
        *,
        is_present: bool = True,
    ) -> U:
        """Run ``work`` on a new store and pass its commit item to ``end``, until an attempt
        succeeds.

        No result or error is returned from an unconfirmed snapshot. A commit needs no confirmation,
        because its read set is validated against the current state.
        """
        try:
            while True:
                store = make_store()
                with store.account:
                    done = await self._try(store, work, is_present)
                    if done is None:
                        continue
                    try:
                        outcome = await end(store, *done)
                    except RequestError as error:
                        self._locks.release()
                        if _may_be_stale(error, store):
                            continue
                        if not isinstance(error, Outdated | NameTaken):
                            raise
                        await self.pause(error)
                    else:
                        if done[1] is not None:
                            self._locks.committed()
                        return outcome
        except RetryError as error:
            raise self.client_error(error) from None
        finally:
            self._locks.release()

    def client_error(self, error: RetryError) -> KotobaError:
        """Return the error for the client, which is OutcomeUnknown if an earlier attempt is in
        doubt.
        """
        return unknown() if self._is_in_doubt else error

    async def _try(
        self, store: SnapshotStore, work: Callable[[SnapshotStore], Awaitable[T]], is_present: bool
    ) -> tuple[T, TransactionItem | None] | None:
        store.snapshot_reader.begin(self.deadline)
        store.snapshot_reader.oldest = self._locks.newest
        store.may_cache_prefix = self._outdated % (CACHED_ATTEMPTS + 1) < CACHED_ATTEMPTS
        snapshot_due = in_ms(self._context.limits.timeout_ms)
        store.report_to(self.activity)
        try:
            async with self.activity.in_time(self.deadline):
                outcome = await work(store)
                if store.changes.touched and not await self._queue(store):
                    return None
                item = await commit_item(self._context, store)
        except ReadAgain as again:
            self._context.clock.merge(again.timestamp)
        except (NoLeader, HistoryCollected) as error:
            # A replica has moved, or the snapshot has fallen below the GC threshold.
            is_final = isinstance(error, HistoryCollected) and not is_present
            # Without any snapshot the cluster is unavailable, which must not take long to report.
            until = self.deadline if store.snapshot_reader.timestamp else snapshot_due
            if is_final or not self._context.router.may_try_again(min(until, self.deadline)):
                raise
            await asyncio.sleep(RETRY_DELAY_S)
        except OutcomeUnknown as error:
            if self._conflict is not None:
                raise self._conflict from None
            # A schema command takes effect as it runs. Its store has no read tracker.
            if store.snapshot_reader.read_tracker is None or self._is_in_doubt:
                raise
            raise StatementTimedOut(error.detail, **error.extra) from None
        except Terminated:
            raise
        except KotobaError:
            if await store.snapshot_reader.stands():
                raise
        else:
            if item is not None or await store.snapshot_reader.stands():
                return outcome, item
        return None

    async def _queue(self, store: SnapshotStore) -> bool:
        """Wait behind the other writers of the changed entities. Return False if one has written.

        A first attempt by key locks only hot ones. Concurrent searches often find the same entity,
        such as the next job of a queue, however old it is.
        """
        tracker = store.snapshot_reader.read_tracker
        is_contended = self._conflict is not None or (tracker is not None and tracker.has_searched)
        if await self._locks.take(store, self.deadline, only_hot=not is_contended):
            return True
        self._conflict = conflict()
        return False

    async def pause(self, cause: KotobaError) -> None:
        """Back off after a conflict. Raises Conflict if there is no time for another attempt."""
        self._conflict = conflict(cause)
        await asyncio.sleep(self._context.random.uniform(0, self._pause_s))
        self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
        if not self._context.router.may_try_again(self.deadline):
            raise self._conflict

    async def commit(
        self,
        store: SnapshotStore,
        item: TransactionItem | None,
        keyed: TransactionItem | None = None,
    ) -> TransactionResult:
        """Commit ``item``. ``keyed`` gives the home partition and the response to store
        there. Raises Outdated or Terminated.
        """
        read_tracker = store.snapshot_reader.read_tracker
        assert read_tracker is not None
        limits, since = self._context.limits, store.snapshot_reader.timestamp
        has_long_lists = False
        while True:
            sent = _under_key(item, keyed)
            if item is not None:
                changes = len(store.changes.touched) if item.write_sets else 0
                sent = replace(sent, read_set=read_tracker.read_set(since, changes))
            if sent.write_sets and (has_long_lists or needs_segments(sent, limits)):
                sent = segmented(sent, limits)
            elif self._outdated < UNLOCKED_ATTEMPTS and self.cluster_version() >= VALIDATION_ROUNDS:
                sent = sent.with_unlocked_reads()
            self.activity.begin_commit()
            try:
                return await self._context.writes.statement(sent, self.deadline)
            except RetryError:
                self.activity.is_committing = self._is_in_doubt
                raise
            except RequestError as error:
                self._outdated += isinstance(error, Outdated)
                self._is_in_doubt, error.is_in_doubt = self._is_in_doubt or error.is_in_doubt, False
                self.activity.is_committing = self._is_in_doubt
                error.extra.pop("index", None)  # refers to an operation that the client never saw
                if isinstance(error, AlreadyExists):
                    name_duplicate(error, store.changes.touched.values())
                if not isinstance(error, Outdated):
                    raise
                has_long_lists = error.needs_wider_reads
                if error.has_other_indexes:
                    if not store.snapshot_reader.is_lasting and any(store.cids.unread_deletions()):
                        raise  # loading them could restart the statement, so run it again
                    item = await as_operations(store)
                    if store.cids.is_large:
                        raise
                elif not (has_long_lists and (sent.write_sets or read_tracker.widen())):
                    raise


def _may_be_stale(error: RequestError, store: SnapshotStore) -> bool:
    """A commit can be refused before its read set is validated, as for two equal unique keys."""
    return store.snapshot_reader.is_speculative and not isinstance(error, Terminated)


def _under_key(item: TransactionItem | None, keyed: TransactionItem | None) -> TransactionItem:
    if item is not None and keyed is not None:
        return replace(
            keyed, operations=item.operations, write_sets=item.write_sets, hubs=item.hubs
        )
    either = item or keyed
    assert either is not None
    return either


def writable(
    context: StatementContext, partition: int | None = None, *, speculative: bool = False
) -> SnapshotStore:
    reader = context.snapshot_reader(track_reads=True)
    if speculative:
        context.speculate(reader)
    return SnapshotStore(context, reader, context.lazy_origin(partition))


async def committed(
    attempts: RetryLoop,
    keyed: TransactionItem | None,
    store: SnapshotStore,
    result: CypherResult,
    item: TransactionItem | None,
) -> CypherResult:
    """Commit and return ``result``, or the response stored earlier under the same key."""
    if keyed is not None:
        read_at = 0 if item else result.timestamp
        answer = encode_stored_result(result, attempts.cluster_version(), read_at)
        keyed = replace(keyed, answer=answer)
    elif item is None:
        return result
    done = await attempts.commit(store, item, keyed)
    if isinstance(done, StoredResponse):
        return decode_stored_result(done.answer, done.timestamp)
    if item is None:
        return result
    async for some in in_slices(elements_in(result.rows), CHUNK):
        for element in some:
            stamp(element, done.timestamp)
    return replace(result, timestamp=done.timestamp)
