"""Read committed isolation, for programs that never retry.

Each statement reads a new snapshot, beneath the transaction's own changes. It then locks what it
has changed. If its reads are no longer current by then, it is undone and runs again, and the client
sees only the last run. So ``SET n.x = n.x + 1`` loses no update, and no statement is ever replayed.

Locks are only in memory, and safety must not rest on them. The commit therefore checks:

1. **Bases.** Each changed element still has the record on which its change is based, no deleted
   node has got a relationship, and no new one has lost an end (``store/statement_snapshots.py``).
2. **Guards.** What ``MERGE`` has searched without a match, and what ``apoc.lock.read`` covers, has
   not changed. The leaders confirm that it has stayed reserved until the last snapshot, or else it
   is validated from its own. From the last snapshot on, it is in the commit's read set.
3. **Locks.** A lock may protect other data: a client locks a list, reads its tail, and appends. So
   each partition checks as it prepares that the locks have been held throughout
   (``txn/claims/write_check.py``). Under ``hold``, a lost lock fails the commit. Under ``yield``,
   all reads since the first lock are validated instead, each from its own snapshot, so the
   transaction fails only if the loss has mattered.
"""

import asyncio
from typing import Final, NamedTuple

from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import GroupId, Timestamp, group_of
from cluster_core.coordinator.statements.execution.isolation.base import Isolation, TransactionScope
from cluster_core.coordinator.statements.execution.isolation.statement_locks import StatementLocks
from cluster_core.coordinator.statements.execution.locking.write_locks import ATTEMPTS_MAX
from cluster_core.coordinator.statements.execution.retry import RetryLoop, conflict
from cluster_core.coordinator.statements.execution.write_sets import commit_item
from cluster_core.coordinator.statements.reads.read_tracker import (
    LISTED_MAX,
    ReadTracker,
)
from cluster_core.cypher.statements import CypherResult, Statement
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    ConstraintViolated,
    NameTaken,
    NoLeader,
    Outdated,
)
from cluster_core.graph.evaluation.conflict_causes import changed
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.replication.router import RETRY_DELAY_S

__all__ = ["ReadCommitted"]

RECHECKED_MAX: Final = 1_000
"""After a loss of claims, so many changes are checked before each statement, and more only once."""
STATEMENTS_PER_ROUND: Final = 16
"""A leader validates its share of a round in one turn."""
STATEMENT_BYTES: Final = 2_048
KEY_BYTES: Final = 100
"""The memory of the reads of one statement, and of each key among them."""


class _Reads(NamedTuple):
    """Reads of one statement, which the commit may have to validate."""

    tracker: ReadTracker
    since: Timestamp
    usage: NodeUsage | None


class ReadCommitted(Isolation):
    """The level of write transactions that ask for it."""

    locks: StatementLocks

    def __init__(self, scope: TransactionScope) -> None:
        super().__init__(scope)
        self.locks = StatementLocks(scope.context, scope.activity)
        self._checked_losses = 0
        self._guards: list[_Reads] = []
        self._reads_under_locks: list[_Reads] | None = []
        """None if they did not fit the transaction's memory."""

    def must_end_streams(self, statement: Statement) -> bool:
        """Until the first change, each statement has a store of its own for its stream."""
        return statement.program.access != "read" or self._has_changes

    def note_conflict(self, error: Conflict) -> None:
        """A retry needs no reservation."""

    @property
    def _has_changes(self) -> bool:
        return bool(self.store.changes.touched or self.store.changes.locked)

    # Statements.

    async def run(self, statement: Statement, deadline: float, *, is_first: bool) -> CypherResult:
        if not is_first:
            await self._advance(deadline)
        self.store.set_savepoint()
        # Only the deadline bounds the runs: each earlier holder of a match may cost one.
        while True:
            self.store.snapshot_reader.begin(deadline)
            result = await self._run_checked(statement, deadline)
            try:
                if not self._may_lock(statement) or await self.locks.secure(statement, self.store):
                    return result
                if result.rest is not None or self.store.has_side_effects:
                    raise conflict()
            except BaseException:
                if result.rest is not None:
                    result.rest.close()
                raise
            if not self._context.router.may_try_again(deadline):
                raise conflict(None, self.locks.loss)
            await self.locks.after_failure(self.store, deadline)
            await self.store.undo_statement(self.locks.floor)

    async def _run_checked(self, statement: Statement, deadline: float) -> CypherResult:
        """After a loss of locks, a duplicate may be another's use of a key that this one had."""
        try:
            return await self._run_once(statement)
        except AlreadyExists, ConstraintViolated:
            await self.locks.confirm(deadline)
            if self.locks.are_intact:
                raise
            raise self._conflict(changed("may have taken a unique key of this one")) from None

    async def _advance(self, deadline: float) -> None:
        if not self._has_changes:
            if not self._scope.open_streams:
                self.store.account.close()
            self.store = self._new_store()
            self.store.snapshot_reader.oldest = self.locks.floor
            self.store.report_to(self._activity)
            return
        await self.store.advance(self.locks.floor)
        losses, is_small = self.locks.losses, len(self.store.changes.touched) <= RECHECKED_MAX
        if losses > (0 if is_small else self._checked_losses):
            self._checked_losses = losses
            self.store.snapshot_reader.begin(deadline)
            try:
                await self.store.require_same_bases()  # or the statement would see a mixture
            except Outdated as error:
                raise self._conflict(error) from None
            self.store.snapshot_reader.restart_tracking()

    async def remember(self, statement: Statement, result: CypherResult) -> None:
        store = self.store
        tracker, since = store.snapshot_reader.read_tracker, store.snapshot_reader.timestamp
        assert tracker is not None
        if not (since and self.locks.owner):
            return
        reads = _Reads(tracker, since, store.node_usage)
        if self.locks.has_reserved_reads:
            self._guards.append(reads)
        elif (merged := self.locks.merged) is not None:
            searches = ReadTracker(self._context.router.partitions)
            searches.add_searches(merged.predicates)
            self._guards.append(_Reads(searches, since, merged.usage))
        if self._reads_under_locks is not None and self.locks.has_shown_locks:
            self._reads_under_locks.append(reads)
            size_bytes = STATEMENT_BYTES + KEY_BYTES * tracker.listed_count
            store.account.add_expendable(size_bytes, self._drop_reads)

    def _drop_reads(self) -> None:
        self._reads_under_locks = None

    # The end.

    async def end_without_changes(self, deadline: float) -> Timestamp:
        return self.store.snapshot_reader.timestamp

    async def commit(self, deadline: float, usage: Usage) -> Timestamp:
        attempts = RetryLoop(self._context, deadline, self._activity, self.locks)
        while True:
            self.store.snapshot_reader.begin(deadline)
            try:
                await self._prepare_read_set(deadline)
            except Outdated as error:
                raise self._conflict(error) from None
            try:
                if (item := await commit_item(self._context, self.store)) is None:
                    # It may have assigned the very value that a rival for its lock has stored.
                    await self.locks.require_intact(deadline)
                    return self.store.snapshot_reader.timestamp
                return (await attempts.commit(self.store, item)).timestamp
            except (Outdated, NameTaken) as error:
                if isinstance(error, NameTaken) or usage.attempts == ATTEMPTS_MAX:
                    raise self._conflict(error) from None
                if isinstance(error, Outdated) and error.has_lost_lock:
                    self.locks.must_be_held = False
            usage.attempts += 1
            await self.store.advance(self.locks.floor)

    async def _prepare_read_set(self, deadline: float) -> None:
        """Leave a read set that holds at the store's snapshot. Raises Outdated.

        Reads of earlier snapshots are validated from there until now, and so hold in this one too.
        """
        store, required = self.store, self._guards
        if self.locks.owner:
            await store.snapshot_reader.point()
        await store.require_same_bases()
        since = store.snapshot_reader.timestamp
        if any(guard.since < since for guard in required):
            await self.locks.confirm(deadline)
        self.locks.must_be_held &= self.locks.are_intact
        if not self.locks.must_be_held:
            if self._reads_under_locks is None:
                raise Outdated("the reads under a lost lock are not known")
            required = [*required, *self._reads_under_locks]
            older = [reads for reads in required if reads.since < since]
            for statements in in_chunks(older, STATEMENTS_PER_ROUND):
                await self._validate(statements, deadline)
        tracker = await store.track_only_changes()
        for reads in required:
            tracker.merge(reads.tracker.exported(LISTED_MAX))
            tracker.use(reads.usage)

    async def _validate(self, required: list[_Reads], deadline: float) -> None:
        """Wait out intents and elections, which say nothing about the reads."""
        read_sets: list[tuple[GroupId, ReadSet]] = [
            (group_of(partition), read_set)
            for tracker, since, usage in required
            for partition, read_set in tracker.read_set(since, 0, usage)
        ]
        while read_sets:
            try:
                await self._context.validation.validate(read_sets, deadline)
            except Conflict, NoLeader:
                if not self._context.router.may_try_again(deadline):
                    raise
                await asyncio.sleep(RETRY_DELAY_S)
            else:
                return

    def _conflict(self, cause: Outdated | NameTaken) -> Conflict:
        has_lost = self.locks.losses or not self.locks.must_be_held
        return conflict(cause, self.locks.loss or ("failover" if has_lost else None))
