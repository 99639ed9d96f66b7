"""Read log: what a transaction that may write later has read from the column cache.

Most such transactions never do, so the log keeps arrays of ids, and the read set is derived from
them only at the commit. An entity is logged when its labels or properties are read, before any
filter, and an adjacency list or a search whether or not it finds anything. The log does not refer
to a generation, so an open transaction keeps none alive.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.generation import Generation
from cluster_core.columns.table import Table
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.scan.plan import Direction, Where

__all__ = ["ReadLog", "ReadRecorder"]

IDS_MAX: Final = 200_000
"""The ids that are kept for one kind of entity or of list. Beyond it, all count as read."""
SEARCHES_MAX: Final = 1_000

Lists = tuple[Direction, tuple[str, ...] | None]


class ReadLog:
    """The reads of all statements of a transaction."""

    def __init__(self) -> None:
        self.searches: list[tuple[bool, tuple[str, ...], Where | None]] = []
        """True for vertices, the labels, and the predicate."""
        self.ids: dict[int | Lists, list[Array] | None] = {}
        """The entities of each kind that were read, and the vertices whose lists were.

        An edge is a row of its id and its source's. None stands for all entities.
        """
        self._counts: dict[int | Lists, int] = {}

    def arrays_for(self, key: int | Lists, count: int) -> list[Array] | None:
        """Return the list to which ``count`` more ids are to be added, unless they are too many."""
        self._counts[key] = self._counts.get(key, 0) + count + 16
        if self._counts[key] > IDS_MAX:
            self.ids[key] = None
        return self.ids.setdefault(key, [])


class ReadRecorder:
    """Enters the reads of one view in ``log``, if there is one."""

    def __init__(self, generation: Generation, log: ReadLog | None) -> None:
        self._generation = generation
        self._log = log

    def search(self, of_vertices: bool, labels: tuple[str, ...], where: Where | None) -> None:
        if self._log is not None:
            searches = self._log.searches
            search = of_vertices, labels, where if len(searches) < SEARCHES_MAX else None
            if search[2] is not None or search not in searches[SEARCHES_MAX:]:
                searches.append(search)

    def entities(self, table: Table, numbers: Array) -> None:
        self._add(VERTEX if table is self._generation.vertices else EDGE, numbers)

    def lists(self, lists: Lists, vertices: Array) -> None:
        self._add(lists, vertices)

    def _add(self, key: int | Lists, numbers: Array) -> None:
        if self._log is None or (arrays := self._log.arrays_for(key, len(numbers))) is None:
            return
        generation, numbers = self._generation, numbers[numbers != 0]
        if key == EDGE:
            sources = generation.vertices.id.take(generation.source.take(numbers))
            arrays.append(np.stack([generation.edges.id.take(numbers), sources], axis=1))
        else:
            arrays.append(generation.vertices.id.take(numbers))
