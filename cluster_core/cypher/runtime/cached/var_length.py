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
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.grouping import DenseIds
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.paths.reach import shortest_cycle
from cluster_core.cypher.runtime.pipeline import Batches
from cluster_core.cypher.runtime.vectors import Lists, Nodes, Numbers, Relationships

__all__ = ["CachedReach", "CachedTrails", "restrict"]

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


async def restrict(
    mask: Array, run: ExecutionContext, way: HopSpec, rows: ColumnBatch, owners: Array, edges: Array
) -> None:
    """Clear ``mask`` for the edges that their rows have used, or that fail a predicate."""
    view = run.graph
    if way.others and len(mask):
        mask &= is_untraversed(view, rows.take(owners), way.others, edges)
    for slot, condition in way.each:
        if len(some := mask.nonzero()[0]):
            steps = rows.take(owners.take(some))
            steps.set(slot, Relationships(edges.take(some), view))
            mask[some] = await satisfying(run, condition, steps)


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
        return max(len(output), int(lists.sizes.sum()) if type(lists) is Lists else 0)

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
                    if way.closes and length + 1 == way.most:  # the last hop is an expand-into
                        fars = self.numbers(rows, way.far).take(trails.owners)
                        rest = await traversal.between(trails.ends, fars, sizes)
                    else:
                        rest = traversal.expand(trails.ends, sizes, with_edges=True)
                    self._push(stack, trails, rest)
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
        owners, before = trails.owners.take(hops.owners), trails.edges.take(hops.owners, axis=0)
        mask = (before != hops.edges[:, None]).all(axis=1)
        await restrict(mask, self.run, self.way, rows, owners, hops.edges)
        await self.run.spend(30 + (before.size + len(mask)) // 30)
        longer = _Trails(owners, hops.fars, np.column_stack([before, hops.edges]))
        return longer if mask.all() else _Trails(*(it[mask] for it in longer))

    def _matches(self, rows: ColumnBatch, trails: _Trails) -> Batch:
        view, way, output = self.run.graph, self.way, rows.take(trails.owners)
        if way.slot is not None:
            edges = trails.edges[:, ::-1] if way.backwards else trails.edges
            sizes = np.full(len(edges), edges.shape[1])
            output.set(way.slot, Lists.of(Relationships(edges.ravel(), view), sizes))
        if way.closes:
            return output.where(self.numbers(output, way.far) == trails.ends)
        output.set(way.far, Nodes(trails.ends, view))
        return output


@dataclass
class CachedReach(HopStage):
    """Finds each reachable node once per row, as :class:`~..reach.Reach` does."""

    excludes_start: bool
    length: int | None
    first: int | None
    order_tag: int | None

    def accept(self, batch: Batch) -> Batches:
        return in_input_order(self.run, batch.columnar(), self.order_tag, self._search)

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch, None]:
        rows, nears, traversal = await self.prepared(batch)
        begin, count = 0, 1
        while begin < len(rows):
            group, visited = rows.slice(begin, begin + count), DenseIds()
            starts = nears[begin : begin + count]
            try:
                async with aclosing(self._matches(group, starts, traversal, visited)) as outputs:
                    async for output in outputs:
                        yield output
            finally:
                self.release()
            begin += count
            is_small = _GROUP_GROWTH * visited.count < _VISITED_PER_GROUP
            count = count * _GROUP_GROWTH if is_small else max(count // 2, 1)

    async def _matches(
        self, rows: ColumnBatch, starts: Array, traversal: Traversal, visited: DenseIds
    ) -> AsyncGenerator[Batch, None]:
        targets = self.numbers(rows, self.way.far) if self.way.closes else None
        is_open = np.ones(len(rows), np.bool_)
        may_return = is_open.copy() if targets is None else targets == starts
        async with aclosing(self._reached(rows, starts, may_return, traversal, visited)) as found:
            async for owners, nodes, lengths in found:
                output = rows.take(owners)
                if self.length is not None:
                    output.set(self.length, Numbers(np.full(len(owners), lengths, np.int64)))
                if targets is None:
                    output.set(self.way.far, Nodes(nodes, self.run.graph))
                    yield output
                    continue
                is_target = nodes == targets.take(owners)
                is_open[owners[is_target]] = False
                yield output.where(is_target)
                if not is_open.any():
                    return

    async def _reached(
        self,
        rows: ColumnBatch,
        starts: Array,
        may_return: Array,
        traversal: Traversal,
        visited: DenseIds,
    ) -> AsyncGenerator[tuple[Array, Array, Array | int], None]:
        """Yield new pairs of the index of a row and a node, with their depth, level by level.

        An undirected cycle takes a search of its own, so it is sought only where ``may_return``.
        """
        way, owners = self.way, np.arange(len(starts))
        if way.least == 0 or self.excludes_start or way.direction == "both":
            # Otherwise a cycle reaches the start like any node.
            await visited.assign_growing(self.run, pair_keys(owners, starts), self.keep)
        if way.least == 0 and not self.excludes_start:
            yield owners, starts, 0
        frontier, depth, sizes = [(owners, starts)], 0, self.run.graph.sizes(self.first)
        with_edges = bool(way.others or way.each)
        while frontier and depth != way.most:
            level, frontier, depth = frontier, [], depth + 1
            for some, nodes in level:
                for hops in traversal.expand(nodes, sizes, with_edges=with_edges):
                    await self.run.spend(30 + len(hops.fars) // 20)
                    of_hops, fars = some.take(hops.owners), hops.fars
                    if with_edges:
                        mask = np.ones(len(fars), np.bool_)
                        await restrict(mask, self.run, self.way, rows, of_hops, hops.edges)
                        of_hops, fars = of_hops[mask], fars[mask]
                    if not len(fars):
                        continue
                    pairs = pair_keys(of_hops, fars)
                    _, new = await visited.assign_growing(self.run, pairs, self.keep)
                    if len(new):
                        self.keep(_FRONTIER_BYTES * len(new))
                        frontier.append((of_hops.take(new), fars.take(new)))
                        yield *frontier[-1], depth
        if way.least and way.direction == "both" and not self.excludes_start:
            owners = owners[may_return]
            lengths = await self._cycles(rows.take(owners))
            owners = owners[lengths > 0]
            yield owners, starts.take(owners), lengths[lengths > 0]

    async def _cycles(self, rows: ColumnBatch) -> Array:
        lengths, is_exact = [], self.length is not None
        for part in rows.slices(BATCH):
            for row in part.rows():
                kept_bytes = self.kept_bytes
                lengths.append(await shortest_cycle(self, self.way, row, is_exact=is_exact))
                self.keep(kept_bytes - self.kept_bytes)
        return np.array(lengths, np.int64)
