"""Locks of undecided transactions, and who waits for them.

A lock is held on the id of an entity: SHARED says that a vertex must go on existing, WRITE that
the entity's record changes, EXCLUSIVE that it appears or goes away. So edges of one hub are not
serialised, and no edge dangles.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any, Final

from cluster_core.common.types import EntityId
from cluster_core.graph.parts import LockKind
from cluster_core.replication.waiters import Waiters, unheeded

__all__ = ["LockTable", "Priority"]

Lock = tuple[EntityId, LockKind]
Priority = tuple[int, bytes]
"""(begin timestamp, transaction id): the smaller is the older, and the older waits."""

_SHARED: Final = LockKind.SHARED
_NOBODY: Final[dict[bytes, tuple[LockKind, Priority]]] = {}


class LockTable:
    """The locks of one partition as its leader sees them: those in flight included.

    SHARED goes with SHARED and WRITE, WRITE with SHARED only, EXCLUSIVE with nothing. SHARED locks
    are kept apart, so that the next edge of a hub does not look at all those in the making: while a
    graph is loaded, a hub has hundreds. A transaction holds one lock of an entity, its strongest.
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
        """The first lock in the way of ``locks``, with the oldest of those that hold it."""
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
        """Done when a lock on ``entity`` is released next. Who gives up waiting need not say so."""
        future = self._waiting.setdefault(entity, Waiters()).wait()
        unheeded(future)
        return future

    def abandon(self, error: Exception) -> None:
        """This node leads no longer: nobody waits here any more."""
        for waiters in self._waiting.values():
            waiters.fail(error)
        self._waiting.clear()


def _drop(table: dict[EntityId, dict[bytes, Any]], entity: EntityId, transaction: bytes) -> bool:
    """Whether the transaction was among the holders; now it is not."""
    holders = table.get(entity)
    if holders is None or holders.pop(transaction, None) is None:
        return False
    if not holders:
        del table[entity]
    return True
