"""Explicit Cypher transactions of several statements, with optimistic concurrency control.

The statements see one snapshot and their own writes, and the commit works like that of a single
statement. If the read set is outdated by then, the transaction is *replayed* on a new snapshot
(``history.py``). So it is, before a statement responds, if the statement's claims show that the
snapshot is stale (``write_locks.py``). If that replay fails, the transaction keeps its snapshot,
since it may yet end without changes, but it must not act on stale data (``stale_locks.py``).

A first statement that writes may run on a closed snapshot (``speculation.py``). If another follows,
the transaction moves to a strong snapshot, and validates its reads again to keep their results.

Streamed results may stay open while other read-only statements run. Before a statement that writes
they are read to the end, because a statement must not see the changes of a later one.

The first statement may call a procedure that commits batches, because drivers put every query in a
transaction. Those batches are no part of it: the transaction takes its snapshot after them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.resources.tenants import Tenant
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.common.types import GroupId, Timestamp, group_of
from cluster_core.common.versioning.versions import CLAIMS
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.statements.activity.admission import Admission
from cluster_core.coordinator.statements.execution.batches import Batches
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.graph_catalog import undo_additions
from cluster_core.coordinator.statements.execution.history import History, ReplayDiffers
from cluster_core.coordinator.statements.execution.notifier import Notifier
from cluster_core.coordinator.statements.execution.retry import (
    RetryLoop,
    conflict,
    prepare_statement,
    run_once,
)
from cluster_core.coordinator.statements.execution.stale_locks import StaleLock
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import (
    CLIENT_WAIT_S_MAX,
    SuspendedStatement,
    run_streaming,
)
from cluster_core.coordinator.statements.execution.write_locks import ATTEMPTS_MAX, WriteLocks
from cluster_core.coordinator.statements.execution.write_sets import commit_item
from cluster_core.cypher.errors import NeedsImplicitTransaction
from cluster_core.cypher.statements import CypherResult, Effects, Statement
from cluster_core.cypher.values import Datum
from cluster_core.errors import (
    Conflict,
    InvalidRequest,
    KotobaError,
    NameTaken,
    Outdated,
    Overloaded,
    Terminated,
    TooLarge,
)
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.scan.host import ReadAgain
from cluster_core.txn.items import TransactionItem

__all__ = ["OpenTransaction"]

FINGERPRINTS_MAX: Final = 32
"""A conflict marks so many of the transaction's statements as contended."""
SEED_BYTES: Final = 32
COMMIT: Final = "COMMIT"
"""The fingerprint of the commits of transactions that have written, in the statement statistics."""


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
        self._slots = admission.transaction_slots(client, context.database)
        self._slots.acquire(Tenant(context.database, client.username))
        self._user = client.principal.uid or client.username
        self._context = context
        self._admission = admission
        self._notifier = notifier
        self._is_read_only = read_only
        self._integer_ids = integer_ids
        self._session = freshness.session or 0
        self._origin = context.lazy_origin()
        self._freshness = freshness if read_only else Freshness()
        self._eager_constraints = eager_constraints
        self._store: SnapshotStore | None = self._new_store()
        """None once the transaction has ended."""
        self._account = self._store.account  # a running statement uses it even after a rollback
        self._fingerprints: dict[str, None] = {}
        self._history = History()
        self._stale_lock: StaleLock | None = None
        self._has_summarized = False
        """True once a result depends on every match of a search."""
        self._speculated: str | None = None
        """The text of the first statement, while the store has its closed snapshot."""
        self._whole_ms = timeout_ms or context.limits.open_transaction_ms
        self._step_ms = timeout_ms or context.limits.cypher_timeout_ms
        self._deadline = in_ms(self._whole_ms)
        self._timers = context.activity.local.timers
        self._timers.set(self._expire, self._deadline)
        self._has_expired = False
        self._has_run = False
        self._streams = stream
        self._suspended: list[SuspendedStatement] = []
        self._grace_s: float = CLIENT_WAIT_S_MAX
        """The remaining grace period for open streamed results."""
        self._suspended_at = 0.0
        self._activity = context.activity.local.begin(client, context.database)
        self._store.report_to(self._activity)
        self._activity.on_terminate = self.rollback
        self._locks = WriteLocks(context, self._activity)

    def _new_store(self) -> SnapshotStore:
        reader = self._context.snapshot_reader(
            self._freshness, track_reads=not self._is_read_only, lasting=True
        )
        return SnapshotStore(
            self._context, reader, self._origin, eager_constraints=self._eager_constraints
        )

    @property
    def id(self) -> str:
        return self._activity.id

    @property
    def is_open(self) -> bool:
        return self._store is not None

    async def run(
        self, statement: str | Statement, parameters: Mapping[str, Datum] | None = None
    ) -> CypherResult:
        store = self._require_open()
        try:
            prepared = statement
            if isinstance(prepared, str):
                prepared = await prepare_statement(
                    self._context,
                    prepared,
                    parameters,
                    self._context.database,
                    integer_ids=self._integer_ids,
                )
            self._require_allowed(prepared)
            is_first, self._has_run = not self._has_run, True
            if prepared.program.in_transactions or (is_first and prepared.program.may_batch):
                return await self._run_batches(prepared, store)
            while self._suspended and prepared.program.access != "read":
                await self._suspended[0].buffer()
            if not self._is_read_only:
                prepared = prepared._replace(seed=self._context.random.randbytes(SEED_BYTES))
                if len(self._fingerprints) < FINGERPRINTS_MAX:
                    self._fingerprints[prepared.program.fingerprint] = None
            result, store = await self._execute(prepared, store, is_first=is_first)
            if isinstance(stream := result.rest, SuspendedStatement):
                self._adopt(stream)
            if self._activity.client.wants_notifications:
                has_changes = bool(store.changes.touched)
                result = await self._notifier.annotated(prepared, result, has_changes=has_changes)
            if not self._is_read_only:
                observed = await self._history.keep(prepared, result, store)
                if observed is not None and isinstance(stream, SuspendedStatement):
                    stream.on_part = observed.add
        except BaseException as error:
            self.rollback()
            await self._prepare_retry(error)
            raise
        finally:
            if not self.is_open:  # the statement may have taken memory since the rollback
                self._account.close()
                self._locks.release()
        return replace(result, asked_session=self._session)

    async def _execute(
        self, statement: Statement, store: SnapshotStore, *, is_first: bool
    ) -> tuple[CypherResult, SnapshotStore]:
        """Return the result, and the store that has it."""
        store.snapshot_reader.begin(self._step())
        store.is_repeatable, store.has_side_effects = True, False
        self._locks.begin_statement()
        timed = self._activity.begin_statement(statement).timed
        try:
            with self._admission.statement(self._activity):
                async with self._activity.in_time(store.snapshot_reader.deadline):
                    result, store = await timed(self._run(statement, store, is_first=is_first))
        except BaseException as error:
            self._activity.end_statement(statement, error)
            raise
        if (waited_s := self._locks.end_statement(self._deadline)) and self.is_open:
            self._move_deadline(waited_s)
        if result.rest is None:
            self._activity.end_statement(statement, None)
        return result, store

    async def _run(
        self, statement: Statement, store: SnapshotStore, *, is_first: bool
    ) -> tuple[CypherResult, SnapshotStore]:
        """Run the statement until what it has claimed is current."""
        if self._speculated is not None:
            store = await self._refresh(store, self._speculated)
        is_first_write = is_first and statement.program.access == "write"
        if is_first_write and self._may_speculate(statement, store):
            if (result := await self._speculate(statement, store)) is not None:
                return result, store
            store = await self._restart(store)
        result = await self._run_once(statement, store)
        for _ in range(2 * ATTEMPTS_MAX):  # lost claims must not keep it from responding
            has_read_locks = store.changes.has_read_locks
            if await self._claim(statement, store, result):
                break
            if result.rest is not None or (renewed := await self._renewed(store)) is None:
                if has_read_locks or self._has_locks(statement, store):
                    self._note_stale_lock()
                break
            store, result = renewed, await self._run_once(statement, renewed)
        if self._stale_lock is not None:
            await self._check_result(self._stale_lock, statement, result, store)
        if is_first_write:
            changes = len(store.changes.touched)
            self._context.speculation.note_size(statement.text, result.scanned, changes)
        return result, store

    async def _run_once(self, statement: Statement, store: SnapshotStore) -> CypherResult:
        if self._streams and statement.program.access != "write":
            return await run_streaming(self._context, self._admission, statement, store)
        return await run_once(self._context, statement, store)

    # Claims and snapshots.

    async def _claim(
        self, statement: Statement, store: SnapshotStore, result: CypherResult
    ) -> bool:
        """Acquire the claims of a statement that has run. Return False if ``store`` is stale."""
        writes, principal = statement.program.access == "write", self._activity.client.principal
        may_write = writes or principal.may("write", self._context.database)
        if self._is_read_only or not (self.is_open and may_write):
            return True
        deadline, is_contended = store.snapshot_reader.deadline, self._is_contended(statement)
        if statement.program.traits.summarizes and (tracker := store.snapshot_reader.read_tracker):
            self._has_summarized |= tracker.has_recent_search
        will_replay = self._history.is_intact and store.is_repeatable and not self._has_summarized
        if writes or store.changes.has_read_locks:
            return await self._locks.before_response(
                store, deadline, is_contended=is_contended, will_replay=will_replay
            )
        if is_contended and result.rest is None:
            return await self._locks.after_search(store, deadline)
        return True

    async def _renewed(self, stale: SnapshotStore) -> SnapshotStore | None:
        """Return a store for another run of the current statement, or None if there is none."""
        self._require_open()
        deadline = stale.snapshot_reader.deadline
        if self._suspended or stale.has_side_effects or not self._history.may_replay(deadline):
            return None
        await self._locks.after_failure(stale, deadline)
        try:
            return await self._restart(stale)
        except (ReplayDiffers, Overloaded):
            return None

    def _has_locks(self, statement: Statement, store: SnapshotStore) -> bool:
        """A client relies on its locks, but not on a reservation that it has not asked for."""
        has_targets = bool(store.changes.superseded or store.changes.locked)
        return statement.program.access == "write" and (has_targets or self._locks.has_locks)

    def _note_stale_lock(self) -> None:
        shadow = self._new_store()
        shadow.snapshot_reader.oldest = self._locks.floor
        self._stale_lock = self._stale_lock or StaleLock(self._context, self._history)
        self._stale_lock.move_to(shadow)

    def _forget_stale_lock(self) -> None:
        if self._stale_lock is not None:
            self._stale_lock.close()
            self._stale_lock = None

    async def _check_result(
        self,
        stale_lock: StaleLock,
        statement: Statement,
        result: CypherResult,
        store: SnapshotStore,
    ) -> None:
        try:
            await stale_lock.check_result(statement, result, store)
        except BaseException as error:
            if result.rest is not None:
                result.rest.close()
            if isinstance(error, Outdated):
                raise conflict(error, self._locks.loss) from None
            raise

    def _is_contended(self, statement: Statement) -> bool:
        return self._context.contention.has(self._user, statement.program.fingerprint)

    def _may_speculate(self, statement: Statement, store: SnapshotStore) -> bool:
        return (
            self._context.router.cluster_version() >= CLAIMS
            and not self._is_contended(statement)
            and self._context.speculation.should_try(statement.text)
            and self._context.speculate(store.snapshot_reader)
        )

    async def _speculate(self, statement: Statement, store: SnapshotStore) -> CypherResult | None:
        """Run the statement on the closed snapshot. Return None unless its reads are current.

        A search would be validated in all partitions, which costs more than a strong snapshot. A
        transaction without net changes must not conflict, which it could in :meth:`_refresh`.
        """
        reader, is_contended = store.snapshot_reader, False
        try:
            result = await run_once(self._context, statement, store)
            # The commit reads these from the same snapshot, so they must be validated too.
            await store.load(store.cids.unread_deletions())
            if not self._eager_constraints:
                await store.edge_uniqueness().check(store.changes.touched.values())
            read_set = _read_set_of(store)
            has_searched = any(reads.sieves for _, reads in read_set)
            if result.effects != Effects() and not (has_searched or store.changes.has_read_locks):
                if reader.is_speculative:
                    await self._locks.validate(store, read_set, reader.deadline)
                    self._speculated = statement.text
                reader.end_speculation()
                return result
        except Terminated:
            raise
        except (KotobaError, ReadAgain) as error:
            is_contended = isinstance(error, Conflict) and error.is_locked
            if isinstance(error, Conflict | Outdated):
                await self._locks.after_failure(store, reader.deadline)
        if not is_contended:  # otherwise this run has found the locks to wait for
            self._context.speculation.note_attempt(statement.text, has_succeeded=False)
        return None

    async def _refresh(self, store: SnapshotStore, speculated: str) -> SnapshotStore:
        """Leave the closed snapshot, because a further statement must not read stale data.

        If the earlier reads are still current after the strong snapshot, they hold in it too, which
        spares a replay. Whole records are compared, because the store keeps them.
        """
        self._speculated = None
        self._context.speculation.note_attempt(speculated, has_succeeded=False)
        read_set = _read_set_of(store)
        store.snapshot_reader.oldest = self._locks.floor
        await store.snapshot_reader.refresh()
        try:
            await self._context.validation.validate(read_set, store.snapshot_reader.deadline)
        except KotobaError:
            return await self._restart(store)
        return store

    async def _restart(self, outdated: SnapshotStore) -> SnapshotStore:
        """Replace the store by one that has replayed the earlier statements. Raises Conflict."""
        self._require_open()
        if not self._history.is_intact:
            raise conflict()
        if self._history.is_empty:  # the replay cannot fail, so make room for it
            outdated.account.close()
        deadline, store = outdated.snapshot_reader.deadline, self._new_store()
        store.snapshot_reader.oldest = self._locks.floor
        store.snapshot_reader.begin(deadline)
        try:
            await self._history.replay(self._context, store)
        except BaseException:
            store.account.close()
            raise
        outdated.account.close()
        self._forget_stale_lock()
        self._store, self._account = self._store and store, store.account
        store.snapshot_reader.begin(deadline)
        store.report_to(self._activity)
        return store

    async def _run_batches(self, statement: Statement, store: SnapshotStore) -> CypherResult:
        """Each batch has a statement's timeout. That of the transaction starts again afterwards."""
        self._timers.clear(self._expire)
        usage = self._activity.begin_statement(statement)
        try:
            with self._admission.statement(self._activity):
                batches = Batches(self._context, self._step_ms, self._activity)
                result = await usage.timed(batches.run(statement))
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

    # The end.

    async def commit(self) -> Timestamp:
        store = self._require_open()
        self._close()  # the transaction ends whatever the outcome
        steady_s, latest = self._context.reads.steady_s, self._activity.usage
        usage, began_s, has_failed = None, 0.0, True
        try:
            self._locks.begin_statement(is_commit=True)
            await self._locks.require_held(self._step())
            if not store.changes.touched:
                return await self._end_without_changes(store)
            assert latest is not None
            usage, began_s = Usage(COMMIT, latest.now_ms, steady_s), steady_s()
            timestamp = await usage.timed(self._commit(store, usage))
        except Conflict as error:
            await self._prepare_retry(error)
            raise
        else:
            has_failed = False
            return timestamp
        finally:
            if usage is not None:
                self._activity.record(usage, steady_s() - began_s, has_failed=has_failed)
            self._release_all(store)

    async def _prepare_retry(self, error: BaseException) -> None:
        if isinstance(error, Conflict):
            self._context.contention.note_conflict(self._user, self._fingerprints)
            deadline = in_ms(self._context.limits.timeout_ms)
            await undo_additions(self._context.named_graphs, self._activity, deadline)

    async def _end_without_changes(self, store: SnapshotStore) -> Timestamp:
        if self._stale_lock is not None:
            try:
                await self._stale_lock.check_no_changes(store, self._step())
            except Outdated as error:
                raise conflict(error, self._locks.loss) from None
        return self._read_at(store)

    async def _commit(self, store: SnapshotStore, usage: Usage) -> Timestamp:
        usage.attempts = 1
        attempts = RetryLoop(self._context, self._step(), self._activity, self._locks)
        store.snapshot_reader.begin(attempts.deadline)  # a write set may look up unique keys
        if self._speculated is not None:
            self._context.speculation.note_attempt(self._speculated, has_succeeded=True)

        async def end(store: SnapshotStore, _: None, item: TransactionItem | None) -> Timestamp:
            if item is None:
                return await self._end_without_changes(store)
            return (await attempts.commit(store, item)).timestamp

        with self._admission.statement(self._activity):
            with store.account:
                try:
                    return await end(store, None, await commit_item(self._context, store))
                except (Outdated, NameTaken) as error:
                    if isinstance(error, NameTaken) or not self._history.may_replay(
                        attempts.deadline
                    ):
                        raise conflict(error, self._locks.loss) from None
                    failure = conflict(error, self._locks.loss)
                    await attempts.prepare_retry(store, error)
            self._forget_stale_lock()
            replay = partial(self._history.replay, self._context)
            try:
                return await attempts.until_done(partial(self._replay_store, usage), replay, end)
            except ReplayDiffers:
                raise failure from None

    def _read_at(self, store: SnapshotStore) -> Timestamp:
        return max(store.snapshot_reader.timestamp, self._session) or self._context.clock.latest

    def _replay_store(self, usage: Usage) -> SnapshotStore:
        usage.attempts += 1
        return SnapshotStore(
            self._context, self._context.snapshot_reader(track_reads=True), self._origin
        )

    def rollback(self) -> None:
        if (store := self._store) is not None:
            self._close()
            self._release_all(store)

    def _release_all(self, store: SnapshotStore) -> None:
        self._locks.release()
        store.account.close()
        self._forget_stale_lock()
        self._history.drop()
        self._activity.end()

    def _close(self) -> None:
        self._store = None
        self._timers.clear(self._expire)
        self._slots.release(self._activity.tenant)
        for one in self._suspended.copy():
            one.close(self.end_error())

    def _expire(self) -> None:
        self._has_expired = True
        self.rollback()

    def _step(self) -> float:
        return min(self._deadline, in_ms(self._step_ms))

    def _require_open(self) -> SnapshotStore:
        if self._store is None:
            raise self.end_error()
        return self._store

    def end_error(self) -> KotobaError:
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
        statement.program.requirements.require_transaction_on(self._context.database)
        if self._is_read_only and statement.program.access != "read":
            raise InvalidRequest("a read-only transaction cannot write")
        is_autonomous = statement.program.is_autonomous and not self._has_run
        if statement.program.in_transactions and not is_autonomous:
            raise NeedsImplicitTransaction

    # Streamed results.

    def _adopt(self, statement: SuspendedStatement) -> None:
        if self._store is None:
            statement.close(self.end_error())
            return
        if not self._suspended:
            self._suspended_at = asyncio.get_running_loop().time()
            self._move_deadline(self._grace_s)
        self._suspended.append(statement)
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
        self._timers.set(self._expire, self._deadline)


def _read_set_of(store: SnapshotStore) -> list[tuple[GroupId, ReadSet]]:
    reader = store.snapshot_reader
    assert reader.read_tracker is not None
    read_set = reader.read_tracker.read_set(reader.timestamp)
    return [(group_of(partition), reads) for partition, reads in read_set]
