"""Optimistic retry loop: runs a statement, commits it, and runs it again after a conflict.

Claims bound the number of attempts (``write_locks.py``).
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from random import Random
from typing import Final

from msgspec.structs import replace

from cluster_core.common.resources.tenants import Owner
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking.write_locks import (
    ATTEMPTS_MAX,
    WriteLocks,
)
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.write_sets import as_operations, commit_item
from cluster_core.coordinator.statements.results import (
    decode_stored_result,
    elements_in,
    encode_stored_result,
    stamp,
)
from cluster_core.coordinator.statements.writes.masked_buffer import MaskedBuffer
from cluster_core.coordinator.statements.writes.uniqueness import name_duplicate
from cluster_core.coordinator.write.delivery import unknown
from cluster_core.cypher.engine import prepare
from cluster_core.cypher.errors import CypherError, StatementTimedOut
from cluster_core.cypher.explain import with_zero_estimates
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.semantics.sizes import limiting_values
from cluster_core.cypher.statements import CypherResult, Statement, Streaming, Table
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
    TooLarge,
)
from cluster_core.graph.evaluation.conflict_causes import changed
from cluster_core.graph.model.values import invalid
from cluster_core.graph.requests.operations import TransactionResult
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.scan.host import ReadAgain
from cluster_core.scan.scatter_gather import CHUNK
from cluster_core.txn.atomic import UNLOCKED_ATTEMPTS
from cluster_core.txn.claims.claimant import Loss, WaitFailed
from cluster_core.txn.claims.write_check import is_blocked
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


PAUSE_S: Final = 0.002
PAUSE_S_MAX: Final = 0.05
"""The bounds of the backoff after a failure that claims do not prevent, such as a new index."""
CACHED_ATTEMPTS: Final = 3
"""After so many failed validations in a row, one attempt reads the store. The cache's read set may
be the wider one, and must not starve a statement whose own reads stay valid.
"""

_ADVICE: Final[dict[Loss | None, str]] = {
    None: "Lock a node before you read it, or read and write in one statement with a timeout that "
    "covers several attempts",
    "failover": "This transaction lost its locks when a partition's leader changed",
    "preempted": "This transaction lost its locks, because its server did not respond in time or a "
    "server has lock_waits=yield",
    "deadlock": "This transaction gave up its locks to end a deadlock. Lock in the same order "
    "everywhere, or in one statement",
}


def conflict(cause: KotobaError | None = None, loss: Loss | None = None) -> Conflict:
    """Return the client's error for a failed validation: what changed, and what to do."""
    extra = cause.extra if isinstance(cause, Outdated) else {}
    if cause is not None and "limit" in extra:
        return Conflict(cause.detail, limit=extra["limit"], name=extra["name"])
    detail = "a concurrent transaction changed data that this one had read"
    if "cause" in extra:
        detail += f": it {extra['cause']}"
    return Conflict(f"{detail}; try again. {_ADVICE[loss]}.")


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
    return Statement(text, program, {} if parameters is None else parameters, now_ms, integer_ids)


async def run_once(
    context: StatementContext, statement: Statement, store: SnapshotStore
) -> CypherResult:
    """Run the statement without committing. The result has the timestamp of its snapshot."""
    begin_s = context.reads.steady_s()
    table = await execute(context, statement, store)
    return await result_of(context, statement, store, table, begin_s)


async def execute(
    context: StatementContext,
    statement: Statement,
    store: SnapshotStore,
    *,
    stream: Streaming = False,
) -> Table:
    random = Random(statement.seed) if statement.seed else context.random
    functions = FunctionContext(
        statement.now_ms,
        random,
        store.digest_of,
        statement.integer_ids,
        context.database,
        value_gate=context.router.value_gate,
    )
    store.use(statement.program.node_usage)
    if isinstance(store.changes, MaskedBuffer):
        await store.changes.mask_again()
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
    except TooLarge as error:
        if error.extra.get("name") == "query_scanned_max" and (refusal := store.build_refusal()):
            raise refusal from error
        raise
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        if statement.unsupported:
            raise invalid(list(statement.unsupported)) from error
        raise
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
    scanned, plan, notifications = store.scanned, table.plan, table.notifications
    if context.policy is not None:
        scanned, plan = 0, plan and with_zero_estimates(plan)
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
        memory=memory,
        size_bytes=table.size_bytes,
        notifications=notifications,
        plan=plan,
        explained_access=table.explained_access,
        scanned=scanned,
        elapsed_ms=(context.reads.steady_s() - begin_s) * 1000,
        consistency=store.snapshot_reader.consistency,
    )


class RetryLoop:
    """The attempts of one transaction until ``deadline``. It may already have ``locks``."""

    def __init__(
        self,
        context: StatementContext,
        deadline: float,
        activity: Activity,
        locks: WriteLocks | None = None,
    ) -> None:
        self._context = context
        self.activity: Final = activity
        self.deadline = deadline
        self.locks: Final = locks or WriteLocks(context, activity)
        self._pause = DoublingPause(PAUSE_S, PAUSE_S_MAX)
        self.cause: KotobaError | None = None
        """The error of the latest attempt that has conflicted."""
        self._is_in_doubt = False
        """True if a commit under an Idempotency-Key got no response and may still take effect."""

    async def until_done[T, U](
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
                        return await end(store, *done)
                    except RequestError as error:
                        if isinstance(error, Outdated | NameTaken):
                            await self.prepare_retry(store, error)
                        elif not _may_be_stale(error, store):
                            raise
        except RetryError as error:
            raise self.client_error(error) from None
        finally:
            self.locks.release()

    def client_error(self, error: RetryError) -> KotobaError:
        """Return the error for the client, which is OutcomeUnknown if an earlier attempt is in
        doubt.
        """
        return unknown() if self._is_in_doubt else error

    async def _try[T](
        self, store: SnapshotStore, work: Callable[[SnapshotStore], Awaitable[T]], is_present: bool
    ) -> tuple[T, TransactionItem | None] | None:
        store.snapshot_reader.begin(self.deadline)
        store.snapshot_reader.oldest = self.locks.floor
        store.may_cache_prefix = self.locks.failures % (CACHED_ATTEMPTS + 1) < CACHED_ATTEMPTS
        snapshot_due = in_ms(self._context.limits.timeout_ms)
        store.report_to(self.activity)
        try:
            async with self.activity.in_time(self.deadline):
                outcome = await work(store)
                if (store.changes.touched or store.changes.locked) and not await self._lock(store):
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
            if self.cause is not None:
                raise self.conflict() from None
            # A command commits as it runs. Its store has no read tracker.
            if store.snapshot_reader.read_tracker is None or self._is_in_doubt:
                raise
            raise StatementTimedOut(error.detail, **error.extra) from None
        except Terminated, WaitFailed:
            raise
        except KotobaError:
            if await store.snapshot_reader.stands():
                raise
        else:
            if item is not None or await store.snapshot_reader.stands():
                return outcome, item
        return None

    def conflict(self) -> Conflict:
        return conflict(self.cause, self.locks.loss)

    async def _lock(self, store: SnapshotStore) -> bool:
        """Take the locks of an attempt. If it is stale, prepare the next and return False."""
        if await self.locks.before_commit(store, self.deadline):
            return True
        self.cause = Outdated("data that the statement has locked has changed")
        await self.locks.after_failure(store, self.deadline)
        return False

    async def prepare_retry(self, store: SnapshotStore, cause: KotobaError) -> None:
        """Claim what the attempt on ``store`` has lacked, or else back off. Raises Conflict if
        there is no time for another one."""
        is_speculative = store.snapshot_reader.is_speculative
        if not is_speculative:
            self.cause = cause
        if isinstance(cause, Outdated) and not cause.has_other_indexes:
            if not self._context.router.may_try_again(self.deadline):
                raise conflict(cause, self.locks.loss)
            async with self.activity.in_time(inf):
                await self.locks.after_failure(store, self.deadline)
            if is_speculative or (self.locks.owner and self.locks.failures < ATTEMPTS_MAX):
                return
        await asyncio.sleep(self._context.random.uniform(0, self._pause.take()))
        if not self._context.router.may_try_again(self.deadline):
            raise self.conflict()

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
        has_long_lists = False
        while True:
            if item is not None and self.locks.must_prove_locks:
                await self.locks.prepare_proof(store, item, self.deadline)
            sent = self._completed(store, item, keyed, in_segments=has_long_lists)
            self.activity.begin_commit()
            try:
                result = await self._context.writes.statement(sent, self.deadline)
            except RetryError:
                self.activity.is_committing = self._is_in_doubt
                raise
            except RequestError as error:
                self._is_in_doubt, error.is_in_doubt = self._is_in_doubt or error.is_in_doubt, False
                self.activity.is_committing = self._is_in_doubt
                error.extra.pop("index", None)  # refers to an operation that the client never saw
                store.redact(error)
                if isinstance(error, AlreadyExists):
                    name_duplicate(error, store.changes.touched.values())
                if not isinstance(error, Outdated):
                    raise
                if is_blocked(error):
                    await self._wait_for_claims(store, error)
                    continue
                has_long_lists = error.needs_wider_reads
                if error.has_other_indexes:
                    if store.changes.rewritten:
                        raise  # operations skip an unchanged element, which would confirm a guess
                    if not store.snapshot_reader.is_lasting and any(store.cids.unread_deletions()):
                        raise  # loading them could restart the statement, so run it again
                    item = await as_operations(store)
                    if store.cids.is_large:
                        raise
                elif not (has_long_lists and (sent.write_sets or read_tracker.widen())):
                    raise
            else:
                if item is not None and not isinstance(result, StoredResponse):
                    self.locks.committed(sent, result.timestamp)
                return result

    def _completed(
        self,
        store: SnapshotStore,
        item: TransactionItem | None,
        keyed: TransactionItem | None,
        *,
        in_segments: bool,
    ) -> TransactionItem:
        """Return what to send for ``item``: with its key, its read set and its claims."""
        sent, reader = _under_key(item, keyed), store.snapshot_reader
        if item is None:
            return sent
        assert reader.read_tracker is not None
        if item.write_sets:
            changes, usage = len(store.changes.touched), store.node_usage
        else:  # operations do not say which versions they assume
            changes, usage = 0, None
        read_set = reader.read_tracker.read_set(reader.timestamp, changes, usage)
        has_locks = self.locks.relies_on_locks or self.locks.must_prove_locks
        if has_locks or store.changes.superseded or store.changes.locked:
            read_set = self.locks.with_locks(read_set, store, item)
        sent, limits = (
            replace(sent, read_set=read_set, owner=self.locks.owner),
            self._context.limits,
        )
        if sent.write_sets and (in_segments or needs_segments(sent, limits)):
            return segmented(sent, limits)
        if self.locks.failures < UNLOCKED_ATTEMPTS:
            return sent.with_unlocked_reads()
        return sent

    async def _wait_for_claims(self, store: SnapshotStore, error: Outdated) -> None:
        """Wait for the transactions that have blocked a commit. Raises Outdated if it is stale."""
        async with self.activity.in_time(inf):
            if not await self.locks.unblock(store, error, self.deadline):
                raise changed("held a lock on data that this one changes, and has committed")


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
    if (commands := store.commands) is not None and commands.changes_schema:  # by a procedure
        if store.changes.touched:
            commands.require_no_schema_changes()
        await commands.commit(attempts.deadline)
    if keyed is not None:
        read_at = 0 if item else result.timestamp
        answer = encode_stored_result(result, read_at)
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
