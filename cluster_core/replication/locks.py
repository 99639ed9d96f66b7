"""Lock table: the entity locks of undecided transactions, and their waiters.

SHARED requires a vertex to keep existing, WRITE changes an entity's record, and EXCLUSIVE creates
or deletes the entity. Edges of one hub can therefore be created concurrently, and no edge dangles.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any, Final

from cluster_core.common.types import EntityId
from cluster_core.graph.parts import LockKind
from cluster_core.replication.waiters import Waiters, ignore_outcome

__all__ = ["LockTable", "Priority"]

Lock = tuple[EntityId, LockKind]
Priority = tuple[int, bytes]
"""Begin timestamp and transaction id. The smaller is older, and only the older waits (wait-die)."""

_SHARED: Final = LockKind.SHARED
_NOBODY: Final[dict[bytes, tuple[LockKind, Priority]]] = {}


class LockTable:
    """The locks of one partition on its leader, including those in flight.

    SHARED is compatible with SHARED and WRITE, WRITE only with SHARED, and EXCLUSIVE with nothing.
    SHARED locks are stored separately, so that a new edge need not examine the hundreds that a hub
    has during a load. A transaction holds only its strongest lock on an entity.
    """

    def __init__(self) -> None:
        self._shared: dict[EntityId, dict[bytes, Priority]] = {}
        self._stronger: dict[EntityId, dict[bytes, tuple[LockKind, Priority]]] = {}
        self._waiting: dict[EntityId, Waiters[None]] = {}

    def __len__(self) -> int:
        return len(self._shared) + len(self._stronger)

    def acquire(self, locks: Iterable[Lock], priority: Priority) -> None:
        transaction, shared, stronger = priority[1], self._shared, self._stronger
        for entity, kind in locks:
            before = stronger[entity].get(transaction) if entity in stronger else None
            if kind is _SHARED:
                if before is None:
                    shared.setdefault(entity, {})[transaction] = priority
            elif before is None or before[0] < kind:
                if entity in shared:
                    _drop(shared, entity, transaction)
                stronger.setdefault(entity, {})[transaction] = (kind, priority)

    def release(self, locks: Iterable[Lock], transaction: bytes) -> None:
        shared, stronger, waiting = self._shared, self._stronger, self._waiting
        for entity, _ in locks:
            was_stronger = entity in stronger and _drop(stronger, entity, transaction)
            if (was_stronger or _drop(shared, entity, transaction)) and entity in waiting:
                waiting.pop(entity).tell(None)

    def conflict(
        self, locks: Iterable[Lock], transaction: bytes
    ) -> tuple[EntityId, Priority] | None:
        """The first entity with a conflicting lock, and the priority of its oldest holder."""
        for entity, wanted in locks:
            if entity not in self._stronger and (wanted is _SHARED or entity not in self._shared):
                continue
            against = [
                priority
                for holder, (kind, priority) in self._stronger.get(entity, _NOBODY).items()
                if holder != transaction
                and (wanted is not LockKind.SHARED or kind is LockKind.EXCLUSIVE)
            ]
            if wanted is LockKind.EXCLUSIVE:
                shared = self._shared.get(entity, {})
                against += [held for holder, held in shared.items() if holder != transaction]
            if against:
                return entity, min(against)
        return None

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


def _drop(table: dict[EntityId, dict[bytes, Any]], entity: EntityId, transaction: bytes) -> bool:
    """Remove the transaction from the holders. Returns True if it was one."""
    holders = table.get(entity)
    if holders is None or holders.pop(transaction, None) is None:
        return False
    if not holders:
        del table[entity]
    return True
