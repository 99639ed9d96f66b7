"""Statistics for the optimizer: counts by kind, and which kinds of vertices each type connects.

They are estimates, and never remove an operator from a plan. Plans hold them, so they have no
reference to a generation's arrays.
"""

from collections.abc import Callable, Iterable, Iterator
from weakref import WeakMethod

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.tables.table import Kind, Table

__all__ = ["CacheStatistics", "EdgeEnds"]


class EdgeEnds:
    """The number of edges in a base, by type, end and kind of vertex."""

    def __init__(
        self, vertices: Table, edges: Table, ends: Iterable[tuple[bool, int, int, int]]
    ) -> None:
        self._sizes = np.diff(vertices.bounds)
        self._kinds = vertices.kinds.names[: len(self._sizes)]
        self._types = {kind[0]: code for kind, code in edges.kinds.codes.items()}
        is_source, types, kinds, counts = np.array([*ends], np.int64).reshape(-1, 4).T
        self._entries = np.stack([2 * types + is_source, kinds, counts])
        """A *side* is twice the code of a type, plus 1 for its sources."""
        self._side_count = 2 * len(edges.kinds.names)

    def _of(self, types: Iterable[str] | None, sources: Iterable[bool]) -> Array:
        """Return the sides, kinds and counts of some ends."""
        codes = slice(None) if types is None else [self._types.get(name, 0) for name in types]
        is_wanted = np.zeros(self._side_count, np.bool_)
        for is_source in sources:
            is_wanted[is_source::2][codes] = True
        return self._entries[:, is_wanted.take(self._entries[0])]

    def _having(self, labels: Iterable[str]) -> Array:
        return np.fromiter(map(set(labels).issubset, self._kinds), np.bool_)

    def share(
        self, types: Iterable[str] | None, sources: Iterable[bool], labels: Iterable[str]
    ) -> tuple[float, int] | None:
        """Return the fraction of these ends that have ``labels``, and how many vertices they
        can be at. Return None if there are no such edges."""
        _, kinds, counts = self._of(types, sources)
        if not len(kinds):
            return None
        fitting = np.bincount(kinds, counts, len(self._sizes)) * self._having(labels)
        return float(fitting.sum() / counts.sum()), int(self._sizes[fitting > 0].sum())

    def levels(
        self,
        types: tuple[str, ...] | None,
        sources: tuple[bool, ...],
        near: Iterable[str],
        far: Iterable[str],
    ) -> Iterator[tuple[float, float]]:
        """Follow edges from vertices with the labels ``near``, until no kind has any.

        For each step, yield the factor by which it multiplies the walks, and the share of those
        that end at the labels ``far``. The two ends of a type are taken to be independent.
        """
        sides, kinds, counts = self._of(types, sources)
        far_sides, far_kinds, far_counts = self._of(types, [not end for end in sources])
        degrees, is_far = counts / self._sizes.take(kinds), self._having(far)
        shares = far_counts / np.bincount(far_sides, far_counts).take(far_sides)
        walks = self._sizes * self._having(near)
        while (steps := np.bincount(sides, walks.take(kinds) * degrees)).any():
            longer = np.bincount(far_kinds, steps.take(far_sides ^ 1) * shares, len(walks))
            yield float(steps.sum() / walks.sum()), float(longer[is_far].sum() / steps.sum())
            walks = longer


class CacheStatistics:
    """The numbers of vertices and edges by the kind of their first version."""

    def __init__(
        self, vertices: Table, edges: Table, ends: EdgeEnds, degree: Callable[..., int | None]
    ) -> None:
        self.ends = ends
        self._degree = WeakMethod(degree)
        self._counts = {True: _counts_of(vertices), False: _counts_of(edges)}

    def degree(self, *lookup: object) -> int | None:
        """Call :meth:`Generation.degree`, if the generation still exists."""
        degree = self._degree()
        return None if degree is None else degree(*lookup)

    def count(self, of_vertices: bool, labels: Iterable[str]) -> int:
        wanted = set(labels)
        return sum(count for kind, count in self._counts[of_vertices] if wanted.issubset(kind))


def _counts_of(table: Table) -> list[tuple[Kind, int]]:
    names = table.kinds.names
    counts = np.bincount(table.kind.take(table.created(table.base_end)), minlength=len(names))
    counts[: len(table.bounds) - 1] += np.diff(table.bounds)
    return list(zip(names, counts.tolist(), strict=True))[1:]
