"""Serializable isolation, by optimistic concurrency control.

The statements see one snapshot and their own writes, and the commit works like that of a single
statement. If the read set is outdated by then, the transaction is *replayed* on a new snapshot
(``history.py``). So it is, before a statement responds, if the statement's claims show that the
snapshot is stale (``write_locks.py``). If that replay fails, the transaction keeps its snapshot,
since it may yet end without changes, but it must not act on stale data (``stale_locks.py``).

A first statement that writes may run on a closed snapshot (``speculation.py``). If another follows,
the transaction moves to a strong snapshot, and validates its reads again to keep their results.
"""

from functools import partial
from itertools import count
from typing import Final

from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.types import GroupId, Timestamp, group_of
from cluster_core.coordinator.statements.execution.isolation.base import Isolation, TransactionScope
from cluster_core.coordinator.statements.execution.isolation.history import History, ReplayDiffers
from cluster_core.coordinator.statements.execution.isolation.stale_locks import StaleLock
from cluster_core.coordinator.statements.execution.locking.write_locks import (
    ATTEMPTS_MAX,
    WriteLocks,
)
from cluster_core.coordinator.statements.execution.retry import RetryLoop, conflict, run_once
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.streaming import SuspendedStatement
from cluster_core.coordinator.statements.execution.write_sets import commit_item
from cluster_core.cypher.statements import CypherResult, Effects, Statement
from cluster_core.errors import Conflict, KotobaError, NameTaken, Outdated, Overloaded, Terminated
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.scan.host import ReadAgain
from cluster_core.txn.claims.claimant import WaitFailed
from cluster_core.txn.items import TransactionItem

__all__ = ["Serializable"]

FINGERPRINTS_MAX: Final = 32
"""A conflict marks so many of the transaction's statements as contended."""
_ADVICE: Final = (
    "If the program cannot retry, set the server's isolation, or the transaction's metadata "
    "kotoba.isolation, to read-committed"
)


class Serializable(Isolation):
    """The default level, and that of every read-only transaction."""

    def __init__(self, scope: TransactionScope) -> None:
        super().__init__(scope)
        self.locks = WriteLocks(scope.context, scope.activity)
        client = scope.activity.client
        self._user = client.principal.uid or client.username
        self._fingerprints: dict[str, None] = {}
        self._history = History()
        self._stale_lock: StaleLock | None = None
        self._speculated: str | None = None
        """The text of the first statement, while the store has its closed snapshot."""

    def must_end_streams(self, statement: Statement) -> bool:
        """A statement must not see the changes of a later one."""
        return statement.program.access != "read"

    def note_conflict(self, error: Conflict) -> None:
        """The client will probably repeat the transaction, which should then reserve early."""
        self._context.contention.note_conflict(self._user, self._fingerprints)
        if not isinstance(error, WaitFailed):
            error.detail = f"{error.detail.removesuffix('.')}. {_ADVICE}."

    def close(self) -> None:
        super().close()
        if self._stale_lock is not None:
            self._stale_lock.close()
        self._history.drop()

    # Statements.

    async def run(self, statement: Statement, deadline: float, *, is_first: bool) -> CypherResult:
        """Run the statement until what it has claimed is current."""
        self.store.snapshot_reader.begin(deadline)
        if len(self._fingerprints) < FINGERPRINTS_MAX and not self._scope.is_read_only:
            self._fingerprints[statement.program.fingerprint] = None
        if self._speculated is not None:
            await self._refresh(self._speculated)
        is_first_write = is_first and statement.program.access == "write"
        if is_first_write and self._may_speculate(statement):
            if (result := await self._speculate(statement)) is not None:
                return result
            await self._restart()
        result = await self._run_once(statement)
        for runs in count(1):
            has_read_locks = self.store.changes.has_read_locks
            if await self._claim(statement, result):
                break
            is_last = runs > 2 * ATTEMPTS_MAX  # lost claims must not keep it from responding
            if is_last or result.rest is not None or not await self._renew():
                if has_read_locks or self._has_locks(statement):
                    self._note_stale_lock()
                break
            result = await self._run_once(statement)
        if self._stale_lock is not None:
            await self._check_result(self._stale_lock, statement, result)
        if is_first_write:
            changes = len(self.store.changes.touched)
            self._context.speculation.note_size(statement.text, result.scanned, changes)
        return result

    async def remember(self, statement: Statement, result: CypherResult) -> None:
        if not self._scope.is_read_only:
            observed = await self._history.keep(statement, result, self.store)
            if observed is not None and isinstance(result.rest, SuspendedStatement):
                result.rest.on_part = observed.add

    async def _claim(self, statement: Statement, result: CypherResult) -> bool:
        """Acquire the claims of a statement that has run. Return False if the store is stale."""
        if not self._may_lock(statement):
            return True
        store, is_contended = self.store, self._is_contended(statement)
        deadline = store.snapshot_reader.deadline
        if statement.program.traits.summarizes and (tracker := store.snapshot_reader.read_tracker):
            self.locks.has_summarized |= tracker.has_recent_search
        self.locks.is_streaming = result.rest is not None or bool(self._scope.open_streams)
        statements = partial(self._history.followed_by, statement)
        if statement.program.access == "write" or store.changes.has_read_locks:
            can_replay = self._history.is_intact and store.is_repeatable
            return await self.locks.before_response(
                store,
                deadline,
                is_contended=is_contended,
                replayed=statements if can_replay else None,
            )
        if is_contended and result.rest is None:
            return await self.locks.after_search(store, deadline)
        if self._history.is_intact and statement.program.traits.reads_graph:
            await self.locks.after_read(store, statements, deadline)
        return True

    def _is_contended(self, statement: Statement) -> bool:
        return self._context.contention.has(self._user, statement.program.fingerprint)

    # Replays.

    async def _renew(self) -> bool:
        """Prepare another run of the current statement. Return False if there can be none."""
        if self._is_closed:
            raise conflict()
        stale, deadline = self.store, self.store.snapshot_reader.deadline
        is_pinned = self._scope.open_streams or stale.has_side_effects
        if is_pinned or not self._history.may_replay(deadline):
            return False
        await self.locks.after_failure(stale, deadline)
        try:
            await self._restart()
        except ReplayDiffers, Overloaded:
            return False
        return True

    async def _restart(self) -> None:
        """Replace the store by one that has replayed the earlier statements. Raises Conflict."""
        outdated = self.store
        if not self._history.is_intact:
            raise conflict()
        if self._history.is_empty:  # the replay cannot fail, so make room for it
            outdated.account.close()
        deadline, store = outdated.snapshot_reader.deadline, self._new_store()
        store.snapshot_reader.oldest = self.locks.floor
        store.snapshot_reader.begin(deadline)
        try:
            await self._history.replay(self._context, store)
        except BaseException:
            store.account.close()
            raise
        outdated.account.close()
        self._forget_stale_lock()
        self.store = store
        store.snapshot_reader.begin(deadline)
        store.report_to(self._activity)

    # Stale locks.

    def _has_locks(self, statement: Statement) -> bool:
        """A client relies on its locks, but not on a reservation that it has not asked for."""
        has_targets = bool(self.store.changes.superseded or self.store.changes.locked)
        return statement.program.access == "write" and (has_targets or self.locks.has_locks)

    def _note_stale_lock(self) -> None:
        shadow = self._new_store()
        shadow.snapshot_reader.oldest = self.locks.floor
        self._stale_lock = self._stale_lock or StaleLock(self._context, self._history)
        self._stale_lock.move_to(shadow)

    def _forget_stale_lock(self) -> None:
        if self._stale_lock is not None:
            self._stale_lock.close()
            self._stale_lock = None

    async def _check_result(
        self, stale_lock: StaleLock, statement: Statement, result: CypherResult
    ) -> None:
        try:
            await stale_lock.check_result(statement, result, self.store)
        except BaseException as error:
            if result.rest is not None:
                result.rest.close()
            if isinstance(error, Outdated):
                raise conflict(error, self.locks.loss) from None
            raise

    # Speculation.

    def _may_speculate(self, statement: Statement) -> bool:
        return (
            not self._is_contended(statement)
            and self._context.speculation.should_try(statement.text)
            and self._context.speculate(self.store.snapshot_reader)
        )

    async def _speculate(self, statement: Statement) -> CypherResult | None:
        """Run the statement on the closed snapshot. Return None unless its reads are current.

        A search would be validated in all partitions, which costs more than a strong snapshot. A
        transaction without net changes must not conflict, which it could in :meth:`_refresh`.
        """
        store = self.store
        reader, is_contended = store.snapshot_reader, False
        try:
            result = await run_once(self._context, statement, store)
            # The commit reads these from the same snapshot, so they must be validated too.
            await store.load_deletions()
            if not self._scope.eager_constraints:
                await store.edge_uniqueness().check(store.changes.unmasked.values())
            read_set = _read_set_of(store)
            has_searched = any(reads.sieves for _, reads in read_set)
            if result.effects != Effects() and not (has_searched or store.changes.has_read_locks):
                if reader.is_speculative:
                    await self.locks.validate(store, read_set, reader.deadline)
                    self._speculated = statement.text
                reader.end_speculation()
                return result
        except Terminated:
            raise
        except (KotobaError, ReadAgain) as error:
            is_contended = isinstance(error, Conflict) and error.is_locked
            if isinstance(error, Conflict | Outdated):
                await self.locks.after_failure(store, reader.deadline)
        if not is_contended:  # otherwise this run has found the locks to wait for
            self._context.speculation.note_attempt(statement.text, has_succeeded=False)
        return None

    async def _refresh(self, speculated: str) -> None:
        """Leave the closed snapshot, because a further statement must not read stale data.

        If the earlier reads are still current after the strong snapshot, they hold in it too, which
        spares a replay. Whole records are compared, because the store keeps them.
        """
        self._speculated = None
        self._context.speculation.note_attempt(speculated, has_succeeded=False)
        reader, read_set = self.store.snapshot_reader, _read_set_of(self.store)
        reader.oldest = self.locks.floor
        await reader.refresh()
        try:
            await self._context.validation.validate(read_set, reader.deadline)
        except KotobaError:
            await self._restart()

    # The end.

    async def end_without_changes(self, deadline: float) -> Timestamp:
        if self._stale_lock is not None:
            try:
                await self._stale_lock.check_no_changes(self.store, deadline)
            except Outdated as error:
                raise conflict(error, self.locks.loss) from None
        return self.store.snapshot_reader.timestamp

    async def commit(self, deadline: float, usage: Usage) -> Timestamp:
        attempts = RetryLoop(self._context, deadline, self._activity, self.locks)
        store = self.store
        store.snapshot_reader.begin(deadline)  # a write set may look up unique keys
        if self._speculated is not None:
            self._context.speculation.note_attempt(self._speculated, has_succeeded=True)
        with store.account:
            try:
                if (item := await commit_item(self._context, store)) is None:
                    return await self.end_without_changes(deadline)
                return (await attempts.commit(store, item)).timestamp
            except (Outdated, NameTaken) as error:
                await self.locks.require_held(deadline)
                failure = conflict(error, self.locks.loss)
                if isinstance(error, NameTaken) or not self._history.may_replay(deadline):
                    raise failure from None
                await attempts.prepare_retry(store, error)
        self._forget_stale_lock()
        try:
            return await self._commit_replay(attempts, usage)
        except ReplayDiffers:
            raise failure from None

    async def _commit_replay(self, attempts: RetryLoop, usage: Usage) -> Timestamp:
        def new_store() -> SnapshotStore:
            usage.attempts += 1
            reader = self._context.snapshot_reader(track_reads=True)
            return SnapshotStore(self._context, reader, self._origin)

        async def end(store: SnapshotStore, _: None, item: TransactionItem | None) -> Timestamp:
            if item is None:
                return store.snapshot_reader.timestamp
            return (await attempts.commit(store, item)).timestamp

        replay = partial(self._history.replay, self._context)
        return await attempts.until_done(new_store, replay, end)


def _read_set_of(store: SnapshotStore) -> list[tuple[GroupId, ReadSet]]:
    reader = store.snapshot_reader
    assert reader.read_tracker is not None
    read_set = reader.read_tracker.read_set(reader.timestamp)
    return [(group_of(partition), reads) for partition, reads in read_set]
