"""Variable-length expansion on the column cache: trails, and breadth-first reachability."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.adjacency import pair_keys
from cluster_core.columns.arrays import Array
from cluster_core.columns.traversal import Hops, Traversal
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch
from cluster_core.cypher.runtime.cached.expand import HopStage, is_untraversed
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.grouping import DenseIds
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.paths.var_length import is_on_cycle
from cluster_core.cypher.runtime.pipeline import Batches
from cluster_core.cypher.runtime.vectors import Nodes, RelationshipLists, Relationships

__all__ = ["CachedReach", "CachedTrails"]

_EDGES_PER_BATCH: Final = 200_000
"""The edge numbers in one batch of trails, so that long trails come in short batches."""
_TRAILS_MIN: Final = 256
_FRONTIER_BYTES: Final = 16
_VISITED_PER_GROUP: Final = 100_000
"""Searches from several rows run together while they visit fewer nodes than this in all."""
_GROUP_GROWTH: Final = 4


class _Trails(NamedTuple):
    """Trails of one length."""

    owners: Array
    """The input row of each."""
    ends: Array
    edges: Array
    """A row of edge numbers for each."""

    @property
    def size_bytes(self) -> int:
        return self.edges.nbytes + 80 * len(self.owners)


@dataclass
class CachedTrails(HopStage):
    """Enumerates trails depth first, a batch at a time, which bounds the memory."""

    first: int | None
    order_tag: int | None
    """A free slot, if the order of the input rows is kept."""

    def __post_init__(self) -> None:
        self.sizes = self.run.graph.sizes(self.first)

    def accept(self, batch: Batch) -> Batches:
        rows = batch.columnar()
        return in_input_order(self.run, rows, self.order_tag, self._search, self._size_of)

    def _size_of(self, output: Batch) -> int:
        lists = None if self.way.slot is None else output.column(self.way.slot)
        return max(len(output), lists.numbers.size if type(lists) is RelationshipLists else 0)

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch, None]:
        way = self.way
        rows, nears, traversal = await self.prepared(batch)
        if not len(rows) or (way.most is not None and way.most < way.least):
            return
        trails = _Trails(np.arange(len(rows)), nears, np.zeros((len(rows), 0), np.int64))
        stack: list[tuple[_Trails, Hops, Iterator[Hops]]] = []
        try:
            while True:
                length = trails.edges.shape[1]
                if len(trails.owners) and length >= way.least:
                    yield self._matches(rows, trails)
                if len(trails.owners) and length != way.most:
                    most = max(_EDGES_PER_BATCH // (length + 1), _TRAILS_MIN)
                    sizes = map(partial(min, most), self.sizes)
                    self._push(stack, trails, traversal.expand(trails.ends, sizes, with_edges=True))
                if not stack:
                    return
                shorter, hops, rest = stack.pop()
                self.keep(-shorter.size_bytes)
                self._push(stack, shorter, rest)
                trails = await self._longer(rows, shorter, hops)
        finally:
            self.release()

    def _push(
        self,
        stack: list[tuple[_Trails, Hops, Iterator[Hops]]],
        trails: _Trails,
        rest: Iterator[Hops],
    ) -> None:
        if (hops := next(rest, None)) is not None:
            stack.append((trails, hops, rest))
            self.keep(trails.size_bytes)

    async def _longer(self, rows: ColumnBatch, trails: _Trails, hops: Hops) -> _Trails:
        view, way = self.run.graph, self.way
        owners, before = trails.owners.take(hops.owners), trails.edges.take(hops.owners, axis=0)
        mask = (before != hops.edges[:, None]).all(axis=1)
        if way.others and len(mask):
            mask &= is_untraversed(view, rows.take(owners), way.others, hops.edges)
        for slot, condition in way.each:
            if len(some := mask.nonzero()[0]):
                steps = rows.take(owners.take(some))
                steps.set(slot, Relationships(hops.edges.take(some), view))
                mask[some] = await satisfying(self.run, condition, steps)
        await self.run.spend(30 + (before.size + len(mask)) // 30)
        longer = _Trails(owners, hops.fars, np.column_stack([before, hops.edges]))
        return longer if mask.all() else _Trails(*(it[mask] for it in longer))

    def _matches(self, rows: ColumnBatch, trails: _Trails) -> Batch:
        view, way, output = self.run.graph, self.way, rows.take(trails.owners)
        if way.slot is not None:
            edges = trails.edges[:, ::-1] if way.backwards else trails.edges
            output.set(way.slot, RelationshipLists(edges, view))
        if way.closes:
            return output.where(self.numbers(output, way.far) == trails.ends)
        output.set(way.far, Nodes(trails.ends, view))
        return output


@dataclass
class CachedReach(HopStage):
    """Finds each reachable node once per row, as :class:`~..var_length.Reach` does."""

    excludes_start: bool
    first: int | None
    in_order: bool

    async def accept(self, batch: Batch) -> Batches:
        rows, nears, traversal = await self.prepared(batch)
        targets = self.numbers(rows, self.way.far) if self.way.closes else None
        begin, count = 0, 1
        while begin < len(rows):
            group, visited = slice(begin, begin + count), DenseIds()
            is_open = np.ones(len(nears[group]), np.bool_)
            may_return = is_open.copy() if targets is None else targets[group] == nears[group]
            search = self._reached(nears[group], may_return, traversal, visited)
            async with aclosing(search) as found:
                async for owners, nodes in found:
                    output = rows.take(owners + begin)
                    if targets is None:
                        output.set(self.way.far, Nodes(nodes, self.run.graph))
                        yield output
                        continue
                    is_target = nodes == targets[group].take(owners)
                    is_open[owners[is_target]] = False
                    yield output.where(is_target)
                    if not is_open.any():
                        break
            self.release()
            begin += count
            is_small = _GROUP_GROWTH * visited.count < _VISITED_PER_GROUP and not self.in_order
            count = count * _GROUP_GROWTH if is_small else max(count // 2, 1)

    async def _reached(
        self, starts: Array, may_return: Array, traversal: Traversal, visited: DenseIds
    ) -> AsyncGenerator[tuple[Array, Array], None]:
        """Yield new pairs of the index of a start and a node, level by level.

        An undirected cycle takes a search of its own, so it is sought only where ``may_return``.
        """
        view, way, owners = self.run.graph, self.way, np.arange(len(starts))
        if way.least == 0 or self.excludes_start or way.direction == "both":
            # Otherwise a cycle reaches the start like any node.
            await visited.assign_growing(self.run, pair_keys(owners, starts), self.keep)
        if way.least == 0 and not self.excludes_start:
            yield owners, starts
        frontier, depth, sizes = [(owners, starts)], 0, view.sizes(self.first)
        while frontier and depth != way.most:
            level, frontier, depth = frontier, [], depth + 1
            for some, nodes in level:
                for hops in traversal.expand(nodes, sizes):
                    await self.run.spend(30 + len(hops.fars) // 20)
                    if not len(hops.fars):
                        continue
                    of_hops = some.take(hops.owners)
                    pairs = pair_keys(of_hops, hops.fars)
                    _, new = await visited.assign_growing(self.run, pairs, self.keep)
                    if len(new):
                        self.keep(_FRONTIER_BYTES * len(new))
                        frontier.append((of_hops.take(new), hops.fars.take(new)))
                        yield frontier[-1]
        if way.least and way.direction == "both" and not self.excludes_start:
            owners, starts = owners[may_return], starts[may_return]
            ids = view.vertices.ids(starts)
            cycles = np.array([await is_on_cycle(self, way, it) for it in ids], np.bool_)
            yield owners[cycles], starts[cycles]
