"""Stale locks: keeps a transaction from acting on old data under a lock that it got too late.

A transaction whose lock shows a stale snapshot moves to a new one by a replay. If that fails, it
keeps its snapshot, since it may yet end without changes, which is serializable. But its client now
believes that it sees the current state. "Check, lock, check again, send the mail" would send twice,
and a ``SET`` back to the stale value would commit without being stored.

So from then on, its statements also run in a *shadow*: a store on a new snapshot, with the same
writes. The transaction fails if a statement has other rows there, or if only the shadow has changes
to commit. Where there can be no shadow, it fails if it reads or writes again, and anything
that it has read has changed.
"""

from collections import Counter
from typing import Final

from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import group_of
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.isolation.history import ITEMS_PER_TURN, History
from cluster_core.coordinator.statements.execution.retry import run_once
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.execution.write_sets import commit_item
from cluster_core.coordinator.statements.results import encode_rows
from cluster_core.cypher.statements import CypherResult, Statement
from cluster_core.errors import Outdated, RequestError

__all__ = ["StaleLock"]

_CAUSE: Final = "changed data before this one locked it"


class StaleLock:
    """Checks a transaction that has a stale lock. Its checks raise Outdated."""

    def __init__(self, context: StatementContext, history: History) -> None:
        self._context = context
        self._history = history
        self._writes = history.writes()
        """The statements for the shadow to repeat: earlier ones with effects, and all later."""
        self._applied = 0
        self._statements = 0
        """The number of statements under the lock that write, with the one that took it."""
        self._shadow: SnapshotStore | None = None

    def move_to(self, shadow: SnapshotStore) -> None:
        """Compare with ``shadow`` from now on, a new store that is current for all locks."""
        self.close()
        self._shadow, self._applied = shadow, 0

    def close(self) -> None:
        if self._shadow is not None:
            self._shadow.account.close()

    async def check_result(
        self, statement: Statement, result: CypherResult, store: SnapshotStore
    ) -> None:
        """Check the result of a statement that is not yet in the history.

        One that has created an index or written a file is past failing, and is left to the commit.
        """
        program, deadline = statement.program, store.snapshot_reader.deadline
        if program.access == "write":
            self._writes.append(statement)
            self._statements += 1
        if not (result.columns and program.traits.reads_graph) or store.has_side_effects:
            return
        if not (self._history.is_intact and store.is_repeatable and result.rest is None):
            await self._validate(store, deadline)
            return
        current = await self._catch_up(deadline)
        if current is None or program.access != "write":
            current = await self._run(statement, deadline)
        if await _as_bag(current) != await _as_bag(result):
            raise Outdated("a read under a lock is stale", cause=_CAUSE)

    async def check_no_changes(self, store: SnapshotStore, deadline: float) -> None:
        """Check that a transaction without net changes would have none on current data either."""
        if self._history.is_intact:
            await self._catch_up(deadline)
            assert self._shadow is not None
            if await commit_item(self._context, self._shadow) is not None:
                raise Outdated("a write under a lock would be lost", cause=_CAUSE)
        elif self._statements > 1:
            await self._validate(store, deadline)
        elif store.changes.touched:
            await self._validate(store, deadline, only_assigned=True)

    async def _catch_up(self, deadline: float) -> CypherResult | None:
        """Repeat the writes that the shadow lacks, and return the result of the last."""
        result = None
        for statement in self._writes[self._applied :]:
            result = await self._run(statement, deadline)
        self._applied = len(self._writes)
        return result

    async def _run(self, statement: Statement, deadline: float) -> CypherResult:
        assert self._shadow is not None
        self._shadow.snapshot_reader.begin(deadline)
        try:
            return await run_once(self._context, statement, self._shadow)
        except RequestError:
            raise Outdated("a statement fails on current data", cause=_CAUSE) from None

    async def _validate(
        self, store: SnapshotStore, deadline: float, *, only_assigned: bool = False
    ) -> None:
        reader, usage = store.snapshot_reader, store.node_usage
        assert reader.read_tracker is not None
        if only_assigned:
            usage = store.changes.assigned
        read_set = reader.read_tracker.read_set(reader.timestamp, 0, usage)
        by_group = [(group_of(partition), reads) for partition, reads in read_set]
        await self._context.validation.validate(by_group, deadline)


async def _as_bag(result: CypherResult) -> Counter[bytes]:
    """Another snapshot may be read by another plan, which gives the rows in another order."""
    bag = Counter[bytes]()
    async for rows in in_slices(result.rows, ITEMS_PER_TURN):
        bag.update(encode_rows(rows))
    return bag
