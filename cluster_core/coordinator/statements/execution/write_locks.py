"""Write locks: a small transaction queues behind the other writers of the entities that it changes.

Which entities a statement changes is known only once it has run. So it runs, takes their advisory
locks (``replication/locking/writer_queue.py``), and runs again on a new snapshot if one of them has
been written since. The client sees only the last run, which no other queued writer can outdate
while the leases last.

The first statement of a transaction always locks, and so does an auto-commit statement that has
searched or conflicted. Others lock only hot entities. Locks are taken in key order.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from cluster_core.common.deadlines import part_way, within
from cluster_core.common.hlc import first_of_ms
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.common.versions import VALIDATION_ROUNDS
from cluster_core.coordinator.read.read_points import ELSEWHERE_S
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.speculation import CHANGES_MAX
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.statements.writes.write_buffer import differences
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import Conflict
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.replication.locking.writer_queue import LEASE_S
from cluster_core.storage import keys
from cluster_core.txn.advisory_locks import EntityKey

__all__ = ["WriteLocks"]

LOCKS_MAX: Final = 8
"""A transaction that changes more stored entities takes no locks: each may cost a round trip."""

WAIT_FRACTION: Final = 0.75
"""A statement keeps its place in a queue for this fraction of its remaining time."""
RESPONSE_FRACTION: Final = 0.85
"""If the leader has not responded by then, the statement goes on without its locks."""

HOT_AGE: Final = first_of_ms(int(1000 * LEASE_S))
"""An entity is *hot* if the version that was read is younger than this. While writers queue for an
entity, one of them commits or loses its lock in this time.
"""


class WriteLocks:
    """The advisory locks of one transaction. ``owner`` is unique in the cluster."""

    newest: Timestamp = 0
    """The newest version of a locked entity. The next snapshot must include it."""
    _held: Sequence[EntityKey] = ()
    """The locks that were requested. Some may have been refused, or have ended."""

    def __init__(self, context: StatementContext, owner: int) -> None:
        self._context = context
        self._owner = owner

    async def take(self, store: SnapshotStore, deadline: float, *, only_hot: bool) -> bool:
        """Lock the entities that ``store`` has changed. Return False if it has to run again."""
        changed, snapshot = self._changed(store), store.snapshot_reader.timestamp
        self.release(keep=changed)
        wanted = [
            entity
            for entity, written in changed.items()
            if entity not in self._held and (snapshot - written < HOT_AGE or not only_hot)
        ]
        if wanted:
            self._held = [*self._held, *wanted]
            await self._wait(wanted, deadline)
        return not wanted or self.newest <= snapshot

    async def validate(
        self, store: SnapshotStore, read_set: list[tuple[GroupId, ReadSet]], deadline: float
    ) -> None:
        """Validate the reads of ``store``, and try its locks in the same round.

        Raises as :meth:`ValidationRounds.validate` does, but without a long wait.
        """
        self._held = sorted(self._changed(store))
        await self._context.validation.validate(
            read_set,
            min(deadline, within(ELSEWHERE_S)),
            owner=self._owner,
            locks=self._held,
        )

    async def queue(self, deadline: float) -> None:
        """After a failed validation, wait for the locks that it tried, in their order."""
        wanted = sorted(self._held)
        self.release(keep=wanted[:1])
        self._held = wanted
        await self._wait(wanted, deadline)

    def release(self, keep: Collection[EntityKey] = ()) -> None:
        if self._held:
            unwanted = [entity for entity in self._held if entity not in keep]
            self._held = [entity for entity in self._held if entity in keep]
            self._context.advisory_locks.unlock(self._owner, unwanted)

    def committed(self) -> None:
        """Note that the entities are written, which has ended their locks."""
        self._held = ()

    async def _wait(self, entities: list[EntityKey], deadline: float) -> None:
        """Raises Conflict if the time runs out while others write. To go on without the locks
        would outdate the writer whose turn it is.
        """
        context, patience = self._context, part_way(deadline, WAIT_FRACTION)
        queued_at = context.clock.latest
        newest = await context.advisory_locks.lock(
            self._owner, entities, patience, part_way(deadline, RESPONSE_FRACTION)
        )
        self.newest = max(self.newest, newest)
        if newest > queued_at and not context.router.may_try_again(patience):
            self.release()
            raise Conflict("too many transactions are waiting to change the same data; try again")

    def _changed(self, store: SnapshotStore) -> dict[EntityKey, Timestamp]:
        """The stored entities that ``store`` will write, and when each was last written."""
        touched, partitions = store.changes.touched, self._context.router.partitions
        if len(touched) > CHANGES_MAX or self._context.router.cluster_version() < VALIDATION_ROUNDS:
            return {}
        changed = {}
        for element in touched.values():
            if _is_rewritten(element):
                placed_by = element.source if isinstance(element, Relationship) else element
                group = partitions.group_of(placed_by.id)
                written = 0 if element.record is None else element.record.updated_at
                changed[group, keys.entity(group, element.id)] = written
        return changed if len(changed) <= LOCKS_MAX else {}


def _is_rewritten(element: Element) -> bool:
    """True if the commit gives a stored element a new version. No other lock would end with it."""
    if is_new(element):
        return False
    if element.deleted or element.record is None:
        return element.deleted
    if isinstance(element, Node) and element.labels != element.record.labels:
        return True
    return bool(differences(element.record.properties, element.properties or {}))
