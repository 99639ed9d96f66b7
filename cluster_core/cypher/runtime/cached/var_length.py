"""Variable-length expansion on the column cache: trails, and breadth-first reachability."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Final, Literal, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.reads.breadth_first import UNLIMITED, BreadthFirstSearch
from cluster_core.columns.reads.traversal import CHAIN_MIN, FEW_VERTICES, Hops, Traversal
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch
from cluster_core.cypher.runtime.cached.expand import HopStage, is_untraversed
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.pipeline import Batches
from cluster_core.cypher.runtime.vectors import Lists, Nodes, Numbers, Relationships

__all__ = ["CachedReach", "CachedTrails", "VarLengthStage"]

_EDGES_PER_BATCH: Final = 200_000
"""The edge numbers in one batch of trails, so that long trails come in short batches."""
_TRAILS_MIN: Final = 256
_CHAIN_STEPS_MAX: Final = 256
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


@dataclass
class VarLengthStage(HopStage):
    """Base of the stages that follow several hops, and so interleave the outputs of their rows."""

    first: int | None
    order_tag: int | None
    """A free slot, if the order of the input rows is kept."""

    @property
    def most(self) -> int:
        return UNLIMITED if self.way.most is None else self.way.most

    def accept(self, batch: Batch) -> Batches:
        rows = batch.columnar()
        return in_input_order(self.run, rows, self.order_tag, self._search, self._size_of)

    def _size_of(self, output: Batch) -> int:
        lists = None if self.way.slot is None else output.column(self.way.slot)
        return max(len(output), int(lists.sizes.sum()) if type(lists) is Lists else 0)

    def _search(self, batch: Batch) -> AsyncGenerator[Batch]:
        raise NotImplementedError

    async def allowed(
        self, rows: ColumnBatch, owners: Array, edges: Array, mask: Array | None = None
    ) -> Array:
        """Clear ``mask`` for the edges that their rows have used, or that fail a predicate."""
        view, way = self.run.graph, self.way
        mask = np.ones(len(edges), np.bool_) if mask is None else mask
        if way.others and len(mask):
            mask &= is_untraversed(view, rows.take(owners), way.others, edges)
        for slot, condition in way.each:
            if len(some := mask.nonzero()[0]):
                steps = rows.take(owners.take(some))
                steps.set(slot, Relationships(edges.take(some), view))
                mask[some] = await satisfying(self.run, condition, steps)
        return mask

    def breadth_first(
        self,
        rows: ColumnBatch,
        end: int,
        traversal: Traversal,
        paths: Literal["one", "all"] | None = None,
        **options: bool,
    ) -> BreadthFirstSearch:
        """Start a search with a tree for each row, whose root is in the slot ``end``."""
        allows = partial(self.allowed, rows) if self.way.others or self.way.each else None
        return BreadthFirstSearch(
            self.run.graph,
            [traversal],
            self.numbers(rows, end),
            self.keep,
            paths,
            allows,
            **options,
        )


@dataclass
class CachedTrails(VarLengthStage):
    """Enumerates trails depth first, a batch at a time, which bounds the memory."""

    def __post_init__(self) -> None:
        self.sizes = self.run.graph.sizes(self.first)

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch]:
        way = self.way
        rows, nears, traversal = await self.prepared(batch)
        if not len(rows) or (way.most is not None and way.most < way.least):
            return
        trails = _Trails(np.arange(len(rows)), nears, np.zeros((len(rows), 0), np.int64))
        stack: list[tuple[_Trails, Hops, Iterator[Hops]]] = []
        try:
            while True:
                trails, ends = await self._along_chains(trails, traversal)
                length = trails.edges.shape[1]
                if len(trails.owners) and length >= way.least:
                    yield self._matches(rows, trails, ends[-(length - way.least + 1) :])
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
        mask = await self.allowed(rows, owners, hops.edges, mask)
        await self.run.spend(30 + (before.size + len(mask)) // 30)
        longer = _Trails(owners, hops.fars, np.column_stack([before, hops.edges]))
        return longer if mask.all() else _Trails(*(it[mask] for it in longer))

    async def _along_chains(self, trails: _Trails, traversal: Traversal) -> tuple[_Trails, Array]:
        """Extend a few trails in a Python loop, while each has exactly one continuation.

        Also return their ends, with a row for each length from the given one to the new one.
        """
        way, (count, length) = self.way, trails.edges.shape
        if way.each or way.others or length < CHAIN_MIN or not 0 < count <= FEW_VERTICES:
            return trails, trails.ends[None]
        room = self.run.batch_rows // (count * (1 if way.slot is None else length))
        ends, edges, used = [trails.ends.tolist()], [], set[tuple[int, int]]()
        for _ in range(min(self.most - length, length, room, _CHAIN_STEPS_MAX)):
            hops = sorted(
                (owner, far, edge)
                for owner, far, edge in traversal.few_hops(ends[-1]) or ()
                if (owner, edge) not in used and edge not in trails.edges[owner]
            )
            if [owner for owner, _, _ in hops] != list(range(count)):
                break
            used.update((owner, edge) for owner, _, edge in hops)
            ends.append([far for _, far, _ in hops])
            edges.append([edge for _, _, edge in hops])
            await self.run.spend(count * (20 + length // 1_000))
        longer = _Trails(trails.owners, np.array(ends[-1]), np.column_stack([trails.edges, *edges]))
        return longer, np.array(ends)

    def _matches(self, rows: ColumnBatch, trails: _Trails, ends: Array) -> Batch:
        """Match the trails, after their prefixes if ``ends`` has several rows."""
        view, way, (count, length) = self.run.graph, self.way, trails.edges.shape
        output = rows.take(trails.owners if len(ends) == 1 else np.tile(trails.owners, len(ends)))
        if way.slot is not None:
            sizes = np.arange(length + 1 - len(ends), length + 1).repeat(count)
            edges, starts = trails.edges, np.tile(length * np.arange(count), len(ends))
            if way.backwards:
                edges, starts = edges[:, ::-1], starts + length - sizes
            output.set(way.slot, Lists(Relationships(edges.ravel(), view), starts, sizes))
        if way.closes:
            return output.where(self.numbers(output, way.far) == ends.ravel())
        output.set(way.far, Nodes(ends.ravel(), view))
        return output


@dataclass
class CachedReach(VarLengthStage):
    """Finds each reachable node once per row, as :class:`~..reach.Reach` does."""

    excludes_start: bool
    length: int | None

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch]:
        rows, _, traversal = await self.prepared(batch)
        way, begin, count = self.way, 0, 1
        revisits = way.least > 0 and not self.excludes_start and way.direction != "both"
        while begin < len(rows):
            group = rows.slice(begin, begin + count)
            search = self.breadth_first(group, way.near, traversal, revisits_roots=revisits)
            try:
                async with aclosing(self._matches(group, traversal, search)) as outputs:
                    async for output in outputs:
                        yield output
            finally:
                self.release()
            begin += count
            is_small = _GROUP_GROWTH * search.size < _VISITED_PER_GROUP
            count = count * _GROUP_GROWTH if is_small else max(count // 2, 1)

    async def _matches(
        self, rows: ColumnBatch, traversal: Traversal, search: BreadthFirstSearch
    ) -> AsyncGenerator[Batch]:
        targets = self.numbers(rows, self.way.far) if self.way.closes else None
        is_open = np.ones(len(rows), np.bool_)
        may_return = is_open.copy() if targets is None else targets == search.roots.vertices
        async with aclosing(self._reached(rows, may_return, traversal, search)) as found:
            async for owners, nodes, lengths in found:
                output = rows.take(owners)
                if self.length is not None:
                    output.set(self.length, Numbers(lengths))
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
        self, rows: ColumnBatch, may_return: Array, traversal: Traversal, search: BreadthFirstSearch
    ) -> AsyncGenerator[tuple[Array, Array, Array]]:
        """Yield new pairs of the index of a row and a node, with their depth, level by level.

        An undirected cycle takes a search of its own, so it is sought only where ``may_return``.
        """
        way, (_, owners, starts, _) = self.way, search.roots
        async with aclosing(search.levels(self.most, self.first)) as parts:
            async for part in parts:
                if part is not search.roots or not (way.least or self.excludes_start):
                    yield part.trees, part.vertices, part.depths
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
    ) -> AsyncGenerator[tuple[Array, Array]]:
        """Yield the hops that rows may take from ``nodes``, as indexes into those and far ends."""
        with_edges = bool(self.way.others or self.way.each)
        for hops in traversal.expand(nodes, sizes, with_edges=with_edges):
            await self.run.spend(30 + len(hops.fars) // 20)
            places, fars = hops.owners, hops.fars
            if with_edges:
                mask = await self.allowed(rows, owners.take(places), hops.edges)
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
