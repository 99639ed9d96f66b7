"""Vector space: the vectors of one index that have the same number of dimensions.

Every vector has a slot in a single-precision matrix, from which all scores are computed. A large
space also has an HNSW graph, which proposes candidates. A vector is *pending* until it is in the
graph or is known as a copy of one that is (``vector_copies.py``). Pending vectors are always
candidates.

A slot is reused only after its row was removed, when no search sees that row. The row that takes
its place is newer than every running search, so searches need no lock on the matrix.
"""

from collections.abc import Sequence
from pathlib import Path
from threading import Lock
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.primitives.matrix import Matrix
from cluster_core.search.vector_copies import CopyGroups
from cluster_core.search.vector_graph import Graph, GraphOptions
from cluster_core.search.workers import Spend

__all__ = ["SEARCH_WIDTH", "VectorSpace"]

SEARCH_WIDTH: Final = 64
"""The least number of neighbours that a search of the graph keeps (HNSW's ``ef``)."""
_SEARCH_WIDTH_MAX: Final = 4_096
"""A wider search would keep other searches waiting. An exact one takes its place."""
_SPARE_CANDIDATES: Final = 10
_GRAPH_FROM_US: Final = 300
"""A space gets a graph once an exact search takes longer than this."""
_SCATTERED_COST: Final = 4
"""Scoring a vector takes this many times as long if it must be gathered from the matrix."""
_STEPS_AT_A_TIME: Final = 25
_BUSY_US: Final = 5_000
_FREE: Final = np.iinfo(np.int64).max
"""The row of an unused slot. It is beyond every mask."""


def _exact_cost(count: int, dimensions: int) -> int:
    """Estimate the microseconds that scoring ``count`` vectors takes."""
    return count * (dimensions + 128) // 6_000


class VectorSpace:
    """The caller runs only one of ``remove``, ``maintain`` and ``save`` at a time."""

    def __init__(self, dimensions: int, options: GraphOptions) -> None:
        self._dimensions = dimensions
        self._options = options
        self._matrix = Matrix(dimensions)
        self._graph: Graph | None = None
        self._groups: CopyGroups | None = None
        """Exists from before the graph does."""
        self._lock = Lock()
        """Guards changes to the fields below."""
        self._end = 0
        self._rows: Array = EMPTY
        """By slot."""
        self._free: list[int] = []
        self._pending: Array = EMPTY
        """Slots. The array is replaced, never changed."""

    def __len__(self) -> int:
        return self._end - len(self._free)

    @property
    def size_bytes(self) -> int:
        size = 4 * self._dimensions * self._end + 2 * self._rows.nbytes
        if (graph := self._graph) is not None and (groups := self._groups) is not None:
            linked = self._end - len(self._pending) - groups.copy_count
            size += graph.node_bytes * linked + groups.size_bytes
        return size

    @property
    def backlog(self) -> int:
        is_small = _exact_cost(len(self), self._dimensions) <= _GRAPH_FROM_US
        return 0 if is_small and self._graph is None else len(self._pending)

    # Changes.

    def add(self, rows: Sequence[int], vectors: Sequence[Array]) -> None:
        with self._lock:
            reused = [self._free.pop() for _ in range(min(len(rows), len(self._free)))]
            end = self._end + len(rows) - len(reused)
            slots = [*reused, *range(self._end, end)]
            for slot, vector in zip(slots, vectors, strict=True):
                self._matrix.put(slot, vector)
            if end > len(self._rows):
                self._rows = np.concatenate([self._rows, np.full(end, _FREE)])
            self._rows[slots] = rows
            self._end = end
            self._pending = np.concatenate([self._pending, slots])

    def remove(self, rows: Array) -> None:
        """Remove those of ``rows`` that are in this space."""
        slots = np.isin(self._rows[: self._end], rows).nonzero()[0]
        is_pending = np.isin(slots, self._pending)
        freed = [slots[is_pending]]
        with self._lock:
            self._rows[slots] = _FREE
            self._pending = self._pending[~np.isin(self._pending, slots)]
        if self._graph is not None and self._groups is not None:
            copies, leaders = self._groups.remove(slots[~is_pending], self._rows == _FREE)
            self._graph.remove(leaders)
            freed += copies, leaders
        with self._lock:
            self._free += np.sort(np.concatenate(freed)).tolist()

    def maintain(self) -> None:
        """Move the oldest pending vectors into the graph."""
        graph, groups = self._linked()
        slots = np.sort(self._pending[: _STEPS_AT_A_TIME * graph.step_size])
        vectors = self._matrix.take(slots)
        is_leader = groups.add(slots, vectors)
        graph.add(slots[is_leader], vectors[is_leader])
        with self._lock:
            self._pending = self._pending[len(slots) :]

    def _linked(self) -> tuple[Graph, CopyGroups]:
        """Return the graph and its groups, which the first call creates."""
        if self._graph is None or self._groups is None:
            graph = Graph(self._dimensions, self._options)
            self._groups = CopyGroups(self._dimensions, graph.resolution)
            self._graph = graph
        return self._graph, self._groups

    # Searches.

    def scored_count(self, limit: int | None) -> int:
        """Estimate the number of vectors that a search scores."""
        graph = self._graph
        if graph is None or limit is None or not self._is_faster(graph, _width(limit), len(self)):
            return len(self)
        return min(len(self._pending) + self._linked()[1].copy_count + 2 * limit, len(self))

    def cost(self, limit: int | None) -> int:
        scoring = _exact_cost(count := self.scored_count(limit), self._dimensions)
        if (graph := self._graph) is None or limit is None or count == len(self):
            return scoring
        return int(graph.cost(_width(limit))) + scoring + (_BUSY_US if graph.is_busy else 0)

    def search(
        self, vector: Array, limit: int | None, is_visible: Array, spend: Spend
    ) -> tuple[Array, Array]:
        """Return visible rows that include the best ``limit``, and their scores, in any order.

        :meth:`cost` does not know the mask, so each step is announced to ``spend`` before it runs.
        """
        slots = None if limit is None else self._candidates(vector, limit, is_visible, spend)
        if slots is None:
            rows = self._rows[: self._end]
            slots = np.append(is_visible, False).take(rows, mode="clip").nonzero()[0]
        spend(_exact_cost(len(slots), self._dimensions))
        return self._rows.take(slots), self._matrix.scores(self._options.similarity, slots, vector)

    def _candidates(
        self, vector: Array, limit: int, is_visible: Array, spend: Spend
    ) -> Array | None:
        """Search the graph, more widely if few rows are visible. None asks for an exact search."""
        # Read first: a vector that enters the graph meanwhile is found twice rather than never.
        pending, graph = self._pending, self._graph
        if graph is None:
            return None
        visible = min(int(np.count_nonzero(is_visible)), len(self))
        width, wanted = _width(limit) * len(self) // max(visible, 1), 2 * limit + _SPARE_CANDIDATES
        exact_count = min(_SCATTERED_COST * visible, len(self)) - len(pending)
        while self._is_faster(graph, width, exact_count):
            spend(graph.cost(width))
            found = self._members(graph.nearest(vector, width), wanted, is_visible)
            if found is not None:
                if len(pending):
                    return np.union1d(found, self._visible(pending, is_visible))
                return found
            width *= 4
        return None

    def _members(self, leaders: Array, wanted: int, is_visible: Array) -> Array | None:
        """Return the visible slots of the first ``wanted`` groups that have any, in order."""
        groups = self._linked()[1]
        found = self._visible(leaders, is_visible)
        if not groups.copy_count:
            return np.sort(found[:wanted]) if len(found) >= wanted else None
        visible_leaders, members = set(found.tolist()), []
        for leader in leaders.tolist():
            slots = [leader] if leader in visible_leaders else []
            if len(copies := groups.copies_of(leader)):
                slots += self._visible(copies, is_visible).tolist()
            members += slots
            if slots and not (wanted := wanted - 1):
                return np.unique(members)
        return None

    def _is_faster(self, graph: Graph, width: int, count: int) -> bool:
        """Return True if a search of the graph beats scoring ``count`` vectors."""
        exact_us = _exact_cost(count, self._dimensions)
        return 0 < width <= _SEARCH_WIDTH_MAX and graph.cost(width) < exact_us

    def _visible(self, slots: Array, is_visible: Array) -> Array:
        rows = self._rows.take(slots)
        is_known = rows < len(is_visible)
        visible: Array = slots[is_known][is_visible.take(rows[is_known])]
        return visible

    # Files.

    def save(self, stem: Path) -> None:
        """Write files whose names are ``stem`` and a suffix."""
        with self._lock:
            rows, pending = self._rows[: self._end].copy(), self._pending
        np.save(stem.with_suffix(".rows.npy"), rows)
        np.save(stem.with_suffix(".pending.npy"), pending)
        with stem.with_suffix(".vectors").open("wb") as file:
            for run in self._matrix.runs(np.arange(len(rows))):
                file.write(run.data)
        if self._graph is not None and self._groups is not None:
            self._graph.save(stem)
            self._groups.save(stem)

    def load(self, stem: Path, row_count: int) -> None:
        rows, pending = (
            np.load(stem.with_suffix(".rows.npy")),
            np.load(stem.with_suffix(".pending.npy")),
        )
        with stem.with_suffix(".vectors").open("rb") as file:
            for slot in range(len(rows)):
                vector = np.frombuffer(file.read(4 * self._dimensions), np.float32)
                self._matrix.put(slot, vector.reshape(self._dimensions))
        free = (rows == _FREE).nonzero()[0]
        if len(grouped := np.setdiff1d((rows != _FREE).nonzero()[0], pending)):
            graph, groups = self._linked()
            groups.load(stem, grouped)
            graph.load(stem, groups.leaders)
            free = np.setdiff1d(free, groups.leaders)
        self._rows, self._end, self._pending = rows, len(rows), pending
        self._free = free.tolist()
        self.remove(rows[(rows >= row_count) & (rows != _FREE)])


def _width(limit: int) -> int:
    return max(SEARCH_WIDTH, 3 * limit + _SPARE_CANDIDATES)
