"""Reconsideration: a read on the store that turns out to be long starts again on the column cache.

The store was chosen by an estimate, or because the cache was not ready. So the statement asks again
whenever its reads have grown by some factor, and waits in proportion to them. What it loses by a
restart is thus at most a constant factor of what the store would have cost.
"""

from collections.abc import Iterable
from typing import Final

from cluster_core.cypher.store import Store

__all__ = ["CacheIsBetter", "Reconsideration"]

SCANNED_MIN: Final = 4_000
GROWTH: Final = 3


class CacheIsBetter(Exception):
    """The cache is ready for a statement, whose ``cost`` is now better known."""

    def __init__(self, cost: float) -> None:
        self.cost: Final = cost


class Reconsideration:
    """Called between the steps of a statement that has sent no row. Raises CacheIsBetter."""

    def __init__(self, store: Store, names: Iterable[str]) -> None:
        self._store, self._names = store, names
        self._began = store.scanned
        self._due = SCANNED_MIN

    async def __call__(self) -> None:
        store = self._store
        if (scanned := store.scanned - self._began) < self._due:
            return
        self._due = cost = GROWTH * scanned
        is_wanted = store.wants_columns(cost) or store.wants_overlay(cost)
        if is_wanted and (view := await store.columns(cost, self._names, _spend_nothing)):
            view.close()
            raise CacheIsBetter(cost)


async def _spend_nothing(work: int) -> None:
    pass
