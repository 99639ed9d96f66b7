"""Procedure reads: the part of a transaction's reads that its procedures have made.

A precision lock lets a write pass if no pattern matches it, and it touches none of these reads.
They are noted above the caches of the write overlay, which hide a repeated read from the tracker.
No commit is validated against them.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from cluster_core.columns.reads.read_log import ReadLog
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.coordinator.statements.reads.cached_reads import track_log
from cluster_core.coordinator.statements.reads.read_tracker import LISTED_MAX, ReadTracker
from cluster_core.cypher.values import Datum
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.graph.model.records import VERTEX
from cluster_core.scan.plan import AllOf, Comparison, Direction, Where

__all__ = ["ProcedureReads"]

ITEMS_MAX: Final = 4_000
"""The ids and values that are noted. Beyond it, procedures may have read anything."""
_CALL_ITEMS: Final = 8
"""A read counts as at least so many."""
_NAME_LENGTH_MAX: Final = 256
_SCALARS: Final = (bool, int, float, str)


class ProcedureReads:
    """Notes reads cheaply, since most transactions never take a precision lock."""

    def __init__(self, partitions: Partitions) -> None:
        self.cached: Final = ReadLog()
        self.counts: Final[dict[tuple[int, tuple[str, ...]], PredicateRead]] = {}
        """The classes of entities that were only counted."""
        self.elements: Final[dict[EntityId, None]] = {}
        """The entities that were looked up by an id."""
        self.partitions: Final = partitions
        self._tracker = ReadTracker(partitions)
        self._pending: list[Callable[[], None]] = []
        self._room = ITEMS_MAX

    def tracker(self) -> ReadTracker | None:
        """Return the searches and the adjacency lists that were read, or None if unknown."""
        if self._room < 0:
            return None
        for track in self._pending:
            track()
        self._pending.clear()
        track_log(self.cached, self._tracker, self.partitions, LISTED_MAX)
        return self._tracker

    def give_up(self) -> None:
        self._room = -1

    def count(self, kind: int, labels: tuple[str, ...], where: Where | None) -> None:
        if where is not None:
            self.search(kind, labels, where)
        elif self._takes(1, labels):
            self.counts[kind, labels] = PredicateRead(kind, labels)

    def search(self, kind: int, labels: tuple[str, ...], where: Where | None) -> None:
        if self._takes(1, labels):
            self._pending.append(lambda: self._tracker.search(kind, labels, where))

    def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], columns: Iterable[Sequence[Datum]]
    ) -> None:
        """Note a lookup of nodes. ``columns`` has the wanted values of each of ``names``."""
        comparisons = tuple(
            Comparison(name, "in", list(values))
            for name, values in zip(names, columns if self._room >= 0 else (), strict=False)
            if self._takes(len(values), [name]) and all(type(value) in _SCALARS for value in values)
        )
        self.search(VERTEX, labels, AllOf(comparisons))

    def lookup(self, ids: Sequence[EntityId]) -> None:
        if self._takes(len(ids)):
            self.elements.update(dict.fromkeys(ids))

    def expand(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> None:
        if self._takes(len(nodes), types or ()):
            stored = [node for node in nodes if len(node) == ID_BYTES]
            self._pending.append(lambda: self._tracker.edges_of(stored, direction, types))

    def between(
        self, pairs: Sequence[tuple[EntityId, EntityId]], types: tuple[str, ...] | None
    ) -> None:
        if types is None:
            self.expand([source for source, _ in pairs], "out", None)
        elif self._takes(len(pairs), types):
            self._pending.append(lambda: self._track_pairs(pairs, types))

    def _track_pairs(
        self, pairs: Sequence[tuple[EntityId, EntityId]], types: Iterable[str]
    ) -> None:
        for label in types:
            self._tracker.edges_between(pairs, label)

    def _takes(self, items: int, names: Iterable[str] = ()) -> bool:
        """Make room for a read. Its ``names`` are unchecked, and may not fit in a message."""
        if not all(len(name) <= _NAME_LENGTH_MAX and name.isprintable() for name in names):
            self.give_up()
        self._room -= max(_CALL_ITEMS, items)
        return self._room >= 0
