"""Read log: what a view has read, for a transaction that may write later.

Most such transactions never do, so the log keeps arrays of numbers, and the read set is derived
from them only at the commit. An entity is logged when its labels or properties are read, before
any filter, and an adjacency list or a search whether or not it finds anything.
"""

from __future__ import annotations

from typing import Final

from cluster_core.columns.arrays import Array
from cluster_core.columns.table import Table
from cluster_core.scan.plan import Direction, Where

__all__ = ["ReadLog"]

NUMBERS_MAX: Final = 200_000
"""The numbers that are kept for one table or one kind of list. Beyond it, all count as read."""
SEARCHES_MAX: Final = 1_000

Lists = tuple[Direction, tuple[str, ...] | None]


class ReadLog:
    """None in place of arrays stands for all entities. A log that is not ``kept`` stays empty."""

    def __init__(self, *, kept: bool) -> None:
        self._is_kept = kept
        self.searches: list[tuple[bool, tuple[str, ...], Where | None]] = []
        """True for vertices, the labels, and the predicate."""
        self.numbers: dict[Table | Lists, list[Array] | None] = {}
        """The entities that were read, and the vertices whose lists were."""
        self._counts: dict[Table | Lists, int] = {}

    def search(self, of_vertices: bool, labels: tuple[str, ...], where: Where | None) -> None:
        if self._is_kept:
            search = of_vertices, labels, where if len(self.searches) < SEARCHES_MAX else None
            if search[2] is not None or search not in self.searches[SEARCHES_MAX:]:
                self.searches.append(search)

    def entities(self, table: Table, numbers: Array) -> None:
        self._add(table, numbers)

    def lists(self, lists: Lists, vertices: Array) -> None:
        self._add(lists, vertices)

    def _add(self, key: Table | Lists, numbers: Array) -> None:
        if self._is_kept and (arrays := self.numbers.setdefault(key, [])) is not None:
            self._counts[key] = self._counts.get(key, 0) + len(numbers) + 16
            if self._counts[key] > NUMBERS_MAX:
                self.numbers[key] = None
            else:
                arrays.append(numbers)
