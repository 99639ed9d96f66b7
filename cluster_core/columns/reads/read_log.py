"""Read log: what a transaction that may write has read from the column cache.

Most such transactions never do, so the log keeps arrays of ids, and the read set is derived from
them only at the commit. An entity is logged when its labels or properties are read, before any
filter, and an adjacency list or a search whether or not it finds anything. The log does not refer
to a generation, so an open transaction keeps none alive.

Ids are kept by label set or type, so that a read of too many widens only to those labels.
"""

from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.tables.table import Kind, Table
from cluster_core.common.procedure_scope import is_in_procedure
from cluster_core.common.types import Timestamp
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.scan.plan import Direction, Where

__all__ = ["EntityClass", "Lists", "ReadLog", "ReadRecorder"]

IDS_MAX: Final = 200_000
"""The ids that are kept in all. Beyond it, the class with the most counts as read entirely."""
_ARRAY_IDS: Final = 16
"""An empty array takes as much memory as so many ids."""
SEARCHED_VALUES_MAX: Final = 5_000
"""The values that are kept for the predicates of searches. Later ones keep only their labels."""
_SEARCH_VALUES: Final = 5
"""A search costs as much as so many more values."""

Lists = tuple[Direction, tuple[str, ...] | None]


class EntityClass(NamedTuple):
    """The vertices with one label set, or the edges of one type."""

    kind: int
    labels: Kind


class ReadLog:
    """The reads of all statements of a transaction."""

    def __init__(self, of_procedures: ReadLog | None = None) -> None:
        self._of_procedures = of_procedures
        self.clear()

    def recipients(self) -> tuple[ReadLog, ...]:
        """Return the logs for the current read. That of a procedure enters a second one too."""
        second = self._of_procedures
        return (self, second) if second is not None and is_in_procedure() else (self,)

    def clear(self) -> None:
        self.searches: list[tuple[EntityClass, Where]] = []
        self.ids: dict[EntityClass | Lists, list[Array] | None] = {}
        """The entities of each class that were read, and the vertices whose lists were.

        An edge is a row of its id and its source's. None stands for all entities that have at least
        the labels of the class, or for all lists.
        """
        self._counts: dict[EntityClass | Lists, int] = {}
        self._count = 0
        self._searched_values = 0

    def search(self, searched: EntityClass, where: Where | None, values: int) -> None:
        """Log a search whose predicate has so many ``values``."""
        if where is not None:
            self._searched_values += _SEARCH_VALUES + values
        if where is None or self._searched_values > SEARCHED_VALUES_MAX:
            self._widen(searched)
        else:
            self.searches.append((searched, where))

    def arrays_for(self, key: EntityClass | Lists, count: int) -> list[Array] | None:
        """Return the list to which ``count`` more ids are to be added, unless they are too many."""
        if self.ids.setdefault(key, []) is not None:
            self._counts[key] = self._counts.get(key, 0) + count + _ARRAY_IDS
            self._count += count + _ARRAY_IDS
            while self._count > IDS_MAX:
                self._widen(max(self._counts, key=self._counts.__getitem__))
        return self.ids[key]

    def _widen(self, key: EntityClass | Lists) -> None:
        self.ids[key] = None
        self._count -= self._counts.pop(key, 0)


class ReadRecorder:
    """Enters the reads of one view in ``log``, if there is one."""

    def __init__(self, generation: Generation, timestamp: Timestamp, log: ReadLog | None) -> None:
        self._generation = generation
        self._timestamp = timestamp
        self._log = log
        self._candidates: Array | None = None
        self.is_logging: Final = log is not None

    def search(
        self, of_vertices: bool, labels: tuple[str, ...], where: Where | None, values: int = 0
    ) -> None:
        for log in self._logs():
            log.search(EntityClass(VERTEX if of_vertices else EDGE, labels), where, values)

    def candidates(self, numbers: Array) -> None:
        """Exempt reads through this very array, which a logged search hands to its filter.

        The search covers the entities that satisfy its predicate. The filter drops all others,
        whatever else they contain.
        """
        if self._log is not None:
            self._candidates = numbers

    def entities(self, table: Table, numbers: Array) -> None:
        if self._log is None or numbers is self._candidates:
            return
        generation, numbers = self._generation, _stored(table := table.shared, numbers)
        kind = VERTEX if table is generation.vertices else EDGE
        codes = table.kinds_at(numbers, self._timestamp)
        for code, some in _grouped(codes, numbers):
            key = EntityClass(kind, table.kinds.names[code])
            if entries := self._arrays_for(key, len(some)):
                ids = table.id.take(some)
                if kind == EDGE:
                    sources = generation.vertices.id.take(generation.source.take(some))
                    ids = np.stack([ids, sources], axis=1)
                for arrays in entries:
                    arrays.append(ids)

    def lists(self, lists: Lists, vertices: Array) -> None:
        table = self._generation.vertices
        for arrays in self._arrays_for(lists, len(vertices)):
            arrays.append(table.id.take(_stored(table, vertices)))

    def _logs(self) -> tuple[ReadLog, ...]:
        return () if self._log is None else self._log.recipients()

    def _arrays_for(self, key: EntityClass | Lists, count: int) -> list[list[Array]]:
        entries = (log.arrays_for(key, count) for log in self._logs())
        return [arrays for arrays in entries if arrays is not None]


def _stored(table: Table, numbers: Array) -> Array:
    """Leave out null, and the entities that the transaction has created."""
    stored: Array = numbers[(numbers != 0) & (numbers < table.capacity)]
    return stored


def _grouped(codes: Array, numbers: Array) -> list[tuple[int, Array]]:
    """Split ``numbers`` by their ``codes``."""
    if not len(codes):
        return []
    if codes.min() == codes.max():
        return [(int(codes[0]), numbers)]
    order = codes.argsort()
    distinct, starts = np.unique(codes.take(order), return_index=True)
    return list(zip(distinct.tolist(), np.split(numbers.take(order), starts[1:]), strict=True))
