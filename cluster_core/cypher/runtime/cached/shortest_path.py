"""Shortest paths on the column cache: a bidirectional search that expands frontiers as arrays."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.dense_ids import DenseIds
from cluster_core.columns.traversal import Hops, Traversal
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import ColumnBatch
from cluster_core.cypher.runtime.cached.var_length import restrict
from cluster_core.cypher.runtime.context import ExecutionContext, Keep, Row
from cluster_core.cypher.runtime.operators.hops import OPPOSITE
from cluster_core.cypher.runtime.paths.shortest_path import Found, Shortest, Tree
from cluster_core.cypher.runtime.vectors import Relationships

__all__ = ["CachedShortest"]

_FIRST_HOPS: Final = 1_000
"""The first batch is short, because the sides often meet early in their last level."""
_NODE, _SIDE, _PARENT, _EDGE = range(4)


class _Visited:
    """The nodes that either side has reached, by consecutive ids. The two ends are 0 and 1."""

    def __init__(self, ends: Array, keep: Keep) -> None:
        self._keep = keep
        self._ids = DenseIds()
        self._ids.assign(ends)
        self.entries: Array = np.zeros((4, 2), np.int32)
        """By id: the node, its side, and the id and the edge from which it was reached."""
        self.entries[_NODE], self.entries[_SIDE] = ends, (0, 1)

    @property
    def count(self) -> int:
        return self._ids.count

    async def add(
        self, run: ExecutionContext, side: int, frontier: int, hops: Hops
    ) -> list[int] | None:
        """Visit the far ends of hops from a frontier that begins at the id ``frontier``.

        If one belongs to the other side, return the edges of a path from end 0 to end 1.
        """
        before = self.count
        ids, new = await self._ids.assign_growing(run, hops.fars, self._keep)
        known = (ids < before).nonzero()[0]
        if len(met := known[self.entries[_SIDE].take(ids.take(known)) != side]):
            own, other = frontier + int(hops.owners[met[0]]), int(ids[met[0]])
            path = [*self._way_back(own)[::-1], int(hops.edges[met[0]]), *self._way_back(other)]
            return path[::-1] if side else path
        if self.count > self.entries.shape[1]:
            self._keep(4 * self.entries.itemsize * 2 * self.count - self.entries.nbytes)
            entries = np.zeros((4, 2 * self.count), np.int32)
            entries[:, :before], self.entries = self.entries[:, :before], entries
        added = self.entries[:, before : self.count]
        added[_NODE], added[_SIDE] = hops.fars.take(new), side
        added[_PARENT], added[_EDGE] = frontier + hops.owners.take(new), hops.edges.take(new)
        return None

    def _way_back(self, at: int) -> list[int]:
        edges = []
        while at > 1:
            at, edge = self.entries[_PARENT:, at].tolist()
            edges.append(edge)
        return edges


@dataclass
class CachedShortest(Shortest):
    """Searches on arrays where any one shortest path between two distinct ends is the answer."""

    async def _meet(
        self,
        row: Row,
        start: EntityId,
        most: int | None,
        walked: set[bytes],
        shared: Tree | None = None,
    ) -> Found | None:
        ends = self.run.graph.generation.numbers_of(
            row[it].id for it in (self.way.near, self.way.far)
        )
        if self.takes_any and shared is None and ends.all() and ends[0] != ends[1]:
            kept_bytes = self.kept_bytes
            try:
                # Predicates also see the edges to visited nodes here, for which they must not fail.
                with suppress(CypherError):
                    return await self._search(ColumnBatch.filled(row, 1), ends, most)
            finally:
                self.keep(kept_bytes - self.kept_bytes)
        return await super()._meet(row, start, most, walked, shared)

    async def _search(self, row: ColumnBatch, ends: Array, most: int | None) -> Found | None:
        """Expand the smaller frontier by a level. The first node that both sides reach decides."""
        run, view, way = self.run, self.run.graph, self.way
        directions = way.direction, OPPOSITE[way.direction]
        traversals = {
            it: await Traversal.of(view, it, way.types) for it in dict.fromkeys(directions)
        }
        visited, frontiers, length = _Visited(ends, self.keep), [range(1), range(1, 2)], 0
        while all(frontiers) and length != most:
            side = int(len(frontiers[1]) < len(frontiers[0]))
            frontier, before, length = frontiers[side], visited.count, length + 1
            traversal, sizes = traversals[directions[side]], view.sizes(_FIRST_HOPS)
            for begin in frontier[:: (step := view.batch_rows)]:
                nodes = visited.entries[_NODE, begin : min(begin + step, frontier.stop)]
                for found in traversal.expand(nodes.astype(np.int64), sizes, with_edges=True):
                    hops = await self._allowed(row, found)
                    if len(hops.fars) and (path := await visited.add(run, side, begin, hops)):
                        return length, iter([Relationships(np.array(path), view).values()])
                await run.spend(30 + len(nodes) // 20)
            frontiers[side] = range(before, visited.count)
        return None

    async def _allowed(self, row: ColumnBatch, hops: Hops) -> Hops:
        await self.run.spend(30 + len(hops.fars) // 20)
        if not (self.way.others or self.way.each):
            return hops
        mask = np.ones(len(hops.fars), np.bool_)
        await restrict(mask, self.run, self.way, row, np.zeros(len(mask), np.int64), hops.edges)
        return hops.take(mask.nonzero()[0])
