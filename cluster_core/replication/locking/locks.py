"""Lock table: the entity locks of undecided transactions, and their waiters.

SHARED requires a vertex to keep existing, WRITE changes an entity's record, and EXCLUSIVE creates
or deletes the entity. Edges of one hub can therefore be created concurrently, and no edge dangles.
"""

import asyncio
from collections.abc import Sequence
from operator import itemgetter
from typing import Any, Final

from cluster_core.common.types import EntityId
from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.replication.locking.intents import is_wide
from cluster_core.replication.locking.segments import transaction_of
from cluster_core.replication.waiters import Waiters, ignore_outcome

__all__ = ["LockTable", "Priority"]

Lock = tuple[EntityId, LockKind]
Priority = tuple[int, bytes]
"""Begin timestamp and transaction id. The smaller is older, and only the older waits (wait-die)."""

_entity_of: Final = itemgetter(0)
_EXCLUSIVE: Final = LockKind.EXCLUSIVE
_SHARED: Final = LockKind.SHARED
_NOBODY: Final[dict[bytes, tuple[LockKind, Priority]]] = {}


class LockTable:
    """The locks of one partition on its leader, including those in flight.

    SHARED is compatible with SHARED and WRITE, WRITE only with SHARED, and EXCLUSIVE with nothing.
    SHARED locks are stored separately, so that a new edge need not examine the hundreds that a hub
    has during a load. A transaction holds only its strongest lock on an entity.

    A *wide* holder is a transaction with many locks, such as a batch. Its locks stay in one
    dictionary of its own, which is built, intersected and dropped without a loop in Python.
    """

    def __init__(self) -> None:
        self._shared: dict[EntityId, dict[bytes, Priority]] = {}
        self._stronger: dict[EntityId, dict[bytes, tuple[LockKind, Priority]]] = {}
        self._wide: dict[bytes, tuple[dict[EntityId, LockKind], Priority]] = {}
        self._waiting: dict[EntityId, Waiters[None]] = {}

    def __bool__(self) -> bool:
        return bool(self._shared or self._stronger or self._wide)

    def acquire(self, locks: Sequence[Lock], priority: Priority) -> None:
        """Take all locks of a transaction, which holds none yet."""
        transaction, shared, stronger = priority[1], self._shared, self._stronger
        assert transaction not in self._wide
        if is_wide(len(locks), len(self._wide)):
            self._wide[transaction] = (_strongest(locks), priority)
            return
        for entity, kind in locks:
            before = stronger[entity].get(transaction) if entity in stronger else None
            if kind is _SHARED:
                if before is None:
                    shared.setdefault(entity, {})[transaction] = priority
            elif before is None or before[0] < kind:
                if entity in shared:
                    _drop(shared, entity, transaction)
                stronger.setdefault(entity, {})[transaction] = (kind, priority)

    def release(self, locks: Sequence[Lock], transaction: bytes) -> None:
        """Release the ``locks`` that a transaction has acquired."""
        shared, stronger, waiting = self._shared, self._stronger, self._waiting
        if (wide := self._wide.pop(transaction, None)) is not None:
            for entity in sorted(waiting.keys() & wide[0].keys()):
                waiting.pop(entity).tell(None)
            return
        for entity, _ in locks:
            was_stronger = entity in stronger and _drop(stronger, entity, transaction)
            if (was_stronger or _drop(shared, entity, transaction)) and entity in waiting:
                waiting.pop(entity).tell(None)

    def conflict(
        self, locks: Sequence[Lock], transaction: bytes
    ) -> tuple[EntityId, Priority] | None:
        """The first entity with a conflicting lock, and the priority of its oldest holder."""
        if not self:
            return None
        entities = set(map(_entity_of, locks))
        # A merely shared entity matters only to an EXCLUSIVE lock.
        locked, contended = self._shared.keys() & entities, self._stronger.keys() & entities
        for holder, (kinds, _) in self._wide.items():
            if transaction_of(holder) != transaction and (common := kinds.keys() & entities):
                locked |= common
                contended.update([entity for entity in common if kinds[entity] is not _SHARED])
        if locked or contended:
            for entity, wanted in locks:
                is_suspect = entity in contended or (wanted is _EXCLUSIVE and entity in locked)
                if is_suspect and (against := self._blockers(entity, wanted, transaction)):
                    return entity, min(against)
        return None

    def _blockers(self, entity: EntityId, wanted: LockKind, transaction: bytes) -> list[Priority]:
        held = list(self._stronger.get(entity, _NOBODY).values())
        held += [
            (kinds[entity], holder) for kinds, holder in self._wide.values() if entity in kinds
        ]
        if wanted is _EXCLUSIVE:
            held += [(_SHARED, holder) for holder in self._shared.get(entity, {}).values()]
        return [
            holder
            for kind, holder in held
            if transaction_of(holder[1]) != transaction
            and (_EXCLUSIVE in (kind, wanted) or _SHARED not in (kind, wanted))
        ]

    def released(self, entity: EntityId) -> asyncio.Future[None]:
        """A future for the next lock release on ``entity``. The caller may abandon it."""
        future = self._waiting.setdefault(entity, Waiters()).wait()
        ignore_outcome(future)
        return future

    def abandon(self, error: Exception) -> None:
        """Fail all waiters, because this server no longer leads."""
        for waiters in self._waiting.values():
            waiters.fail(error)
        self._waiting.clear()


def _strongest(locks: Sequence[Lock]) -> dict[EntityId, LockKind]:
    kinds = dict(locks)
    if len(kinds) < len(locks):
        for entity, kind in locks:
            if kinds[entity] < kind:  # noqa: PLR1730 (no call for each lock)
                kinds[entity] = kind
    return kinds


def _drop(table: dict[EntityId, dict[bytes, Any]], entity: EntityId, transaction: bytes) -> bool:
    """Remove the transaction from the holders. Returns True if it was one."""
    holders = table.get(entity)
    if holders is None or holders.pop(transaction, None) is None:
        return False
    if not holders:
        del table[entity]
    return True
