"""Statistics for the optimizer: counts by kind, and which kinds of vertices each type connects.

They are estimates, and never remove an operator from a plan. Plans hold them, so they have no
reference to a generation's arrays.
"""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from cluster_core.columns.table import Kind, Table

__all__ = ["CacheStatistics", "EdgeEnds"]


class EdgeEnds:
    """The number of edges in a base, by type, end and kind of vertex."""

    def __init__(
        self, vertices: Table, edges: Table, ends: Iterable[tuple[bool, int, int, int]]
    ) -> None:
        self._counts: dict[tuple[str, bool], list[tuple[Kind, int, int]]] = {}
        sizes = np.diff(vertices.bounds).tolist()
        for is_source, edge_kind, kind, count in ends:
            (label,) = edges.kinds.names[edge_kind]
            entry = vertices.kinds.names[kind], count, sizes[kind]
            self._counts.setdefault((label, is_source), []).append(entry)

    def share(
        self, types: Iterable[str] | None, sources: Iterable[bool], labels: Iterable[str]
    ) -> tuple[float, int] | None:
        """Return the fraction of these ends that have ``labels``, and how many vertices they
        can be at. Return None if there are no such edges."""
        names = {name for name, _ in self._counts} if types is None else types
        found = [
            it for end in sources for name in names for it in self._counts.get((name, end), ())
        ]
        wanted = set(labels)
        fitting = [it for it in found if wanted.issubset(it[0])]
        if not found:
            return None
        share = sum(count for _, count, _ in fitting) / sum(count for _, count, _ in found)
        return share, sum({kind: size for kind, _, size in fitting}.values())


class CacheStatistics:
    """The numbers of vertices and edges by the kind of their first version."""

    def __init__(self, vertices: Table, edges: Table, ends: EdgeEnds) -> None:
        self.ends = ends
        self._counts = {True: _counts_of(vertices), False: _counts_of(edges)}

    def count(self, of_vertices: bool, labels: Iterable[str]) -> int:
        wanted = set(labels)
        return sum(count for kind, count in self._counts[of_vertices] if wanted.issubset(kind))


def _counts_of(table: Table) -> list[tuple[Kind, int]]:
    names = table.kinds.names
    counts = np.bincount(table.kind.take(table.created(table.base_end)), minlength=len(names))
    counts[: len(table.bounds) - 1] += np.diff(table.bounds)
    return list(zip(names, counts.tolist(), strict=True))[1:]
