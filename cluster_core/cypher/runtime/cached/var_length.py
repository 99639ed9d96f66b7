"""Variable-length expansion on the column cache: trails, and breadth-first reachability."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.adjacency import pair_keys
from cluster_core.columns.arrays import EMPTY, Array
from cluster_core.columns.dense_ids import DenseIds
from cluster_core.columns.traversal import Hops, Traversal
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch
from cluster_core.cypher.runtime.cached.expand import HopStage, is_untraversed
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.pipeline import Batches
from cluster_core.cypher.runtime.vectors import Lists, Nodes, Numbers, Relationships

__all__ = ["CachedReach", "CachedTrails", "restrict"]

_EDGES_PER_BATCH: Final = 200_000
"""The edge numbers in one batch of trails, so that long trails come in short batches."""
_TRAILS_MIN: Final = 256
_FRONTIER_BYTES: Final = 16
_BRANCH_BYTES: Final = 40
"""A node in the frontier of a search for cycles, and its branch."""
_NO_CYCLE: Final = 1 << 62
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
        while frontier and depth != way.most:
            level, frontier, depth = frontier, [], depth + 1
            for some, nodes in level:
                async with aclosing(self._steps(rows, traversal, some, nodes, sizes)) as steps:
                    async for places, fars in steps:
                        of_hops = some.take(places)
                        pairs = pair_keys(of_hops, fars)
                        _, new = await visited.assign_growing(self.run, pairs, self.keep)
                        if len(new):
                            self.keep(_FRONTIER_BYTES * len(new))
                            frontier.append((of_hops.take(new), fars.take(new)))
                            yield *frontier[-1], depth
        if way.least and way.direction == "both" and not self.excludes_start:
            owners = owners[may_return]
            lengths = await self._cycles(rows.take(owners), starts.take(owners), traversal)
            owners = owners[lengths > 0]
            yield owners, starts.take(owners), lengths[lengths > 0]

    async def _steps(
        self,
        rows: ColumnBatch,
        traversal: Traversal,
        owners: Array,
        nodes: Array,
        sizes: Iterator[int],
    ) -> AsyncGenerator[tuple[Array, Array], None]:
        """Yield the hops that rows may take from ``nodes``, as indexes into those and far ends."""
        with_edges = bool(self.way.others or self.way.each)
        for hops in traversal.expand(nodes, sizes, with_edges=with_edges):
            await self.run.spend(30 + len(hops.fars) // 20)
            places, fars = hops.owners, hops.fars
            if with_edges:
                mask = np.ones(len(fars), np.bool_)
                await restrict(mask, self.run, self.way, rows, owners.take(places), hops.edges)
                places, fars = places[mask], fars[mask]
            if len(fars):
                yield places, fars

    async def _cycles(self, rows: ColumnBatch, starts: Array, traversal: Traversal) -> Array:
        """Return the length of the shortest undirected cycle through each start, or 0 for none."""
        search, sizes = _CycleSearch(self, starts), self.run.graph.sizes()
        most = _NO_CYCLE - 1 if self.way.most is None else min(self.way.most, _NO_CYCLE - 1)
        while 2 * search.depth + 2 < most and (level := search.next_level()):
            for part in level:
                steps = self._steps(rows, traversal, part.owners, part.nodes, sizes)
                async with aclosing(steps):
                    async for places, fars in steps:
                        await search.visit(part, places, fars)
        return np.where(search.lengths <= most, search.lengths, 0)


class _Frontier(NamedTuple):
    owners: Array
    nodes: Array
    branches: Array


class _CycleSearch:
    """A breadth-first search for the shortest cycle through each of some nodes.

    A node belongs to the *branch* of the first relationship on the way to it. A cycle closes where
    two branches meet, so the hops from depth d find the cycles of lengths 2d + 1 and 2d + 2.
    """

    def __init__(self, stage: HopStage, starts: Array) -> None:
        self.lengths: Final = np.full(len(starts), _NO_CYCLE)
        self.depth = -1
        """That of the level that is being expanded."""
        self._stage = stage
        self._starts = starts
        self._frontier = [_Frontier(np.arange(len(starts)), starts, starts)]
        self._visited = DenseIds()
        self._known = 0
        """The lower ids are those of the present and earlier levels."""
        self._branch_of = EMPTY
        self._branch_count = 0

    def next_level(self) -> list[_Frontier]:
        """Return the nodes that the last level has reached, for the searches without a cycle."""
        level = [
            _Frontier(*(it[is_open] for it in part))
            for part in self._frontier
            if (is_open := self.lengths.take(part.owners) == _NO_CYCLE).any()
        ]
        self._frontier, self._known, self.depth = [], self._visited.count, self.depth + 1
        return level

    async def visit(self, part: _Frontier, places: Array, fars: Array) -> None:
        """Follow hops from the nodes at ``places`` of a part of the level."""
        stage, visited, owners = self._stage, self._visited, part.owners.take(places)
        is_away = fars != self._starts.take(owners)
        if self.depth:  # a hop to the start was seen from its other side at depth 0
            branches = part.branches.take(places)
        else:
            self.lengths[owners[~is_away]] = 1
            branches = self._branch_count + np.arange(len(fars))
            self._branch_count += len(fars)
        if not is_away.any():
            return
        owners, fars, branches = owners[is_away], fars[is_away], branches[is_away]
        ids, new = await visited.assign_growing(stage.run, pair_keys(owners, fars), stage.keep)
        stage.keep(_BRANCH_BYTES * len(new))
        if len(self._branch_of) < visited.count:
            self._branch_of = np.resize(self._branch_of, 2 * visited.count)
        self._branch_of[ids.take(new)] = branches.take(new)
        meets = self._branch_of.take(ids) != branches
        np.minimum.at(self.lengths, owners[meets], 2 * self.depth + 1 + (ids[meets] >= self._known))
        self._frontier.append(_Frontier(owners.take(new), fars.take(new), branches.take(new)))
