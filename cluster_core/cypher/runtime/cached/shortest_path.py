"""Shortest paths on the column cache: between bound ends, or from one end to all that it reaches.

Rows are searched in groups, which grow while their searches are small. A group that would take too
much memory starts again with fewer rows.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Literal

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute, distinct
from cluster_core.columns.reads.breadth_first import BreadthFirstSearch, Reached, meet
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.cached.var_length import VarLengthStage
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.operators.hops import OPPOSITE
from cluster_core.cypher.runtime.pipeline import Stage
from cluster_core.cypher.runtime.vectors import Lists, Nodes, Objects, Relationships

__all__ = ["CachedShortest", "CachedShortestFrom"]

_GROUP_FACTOR: Final = 4
_STATES_PER_BATCH_ROW: Final = 4
_SHORT_BATCH_ROWS: Final = 100
_SHORT_BATCHES_MAX: Final = 16


@dataclass
class _ShortestStage(VarLengthStage):
    paths: Literal["one", "all"]
    cycles: bool
    is_list: bool
    on_objects: Callable[..., Stage]
    """Opens the :class:`~..shortest_path.Shortest` for the rows that arrays do not serve."""

    def __post_init__(self) -> None:
        self._size_max = _STATES_PER_BATCH_ROW * self.run.batch_rows
        self._group_size = 1
        self._object_stage: Stage | None = None

    def _resize_groups(self, trees: int, size: int | None) -> None:
        """Adapt to a group whose search had ``size`` states, or None for too many."""
        if size is None:
            self._group_size = max(trees // _GROUP_FACTOR, 1)
        elif _GROUP_FACTOR**3 * size < self._size_max:
            self._group_size = max(self._group_size, _GROUP_FACTOR * trees)

    def _paths_per_batch(self, lengths: Array) -> int:
        return max(self.run.batch_rows // int(lengths.max(initial=1)), 1)

    def _with_paths(self, rows: ColumnBatch, edges: Array, *, reverse: bool) -> Batch:
        """Bind a path from each row of ``edges``, without its zeros."""
        assert self.way.slot is not None
        edges = edges[:, ::-1] if reverse else edges
        items = Relationships(edges[is_edge := edges != 0].astype(np.int64), self.run.graph)
        rows.set(self.way.slot, Lists.of(items, is_edge.sum(axis=1)) if self.is_list else items)
        return rows

    async def _by_objects(self, rows: Batch) -> AsyncGenerator[Batch]:
        stage = self._object_stage = self._object_stage or self.on_objects(
            run=self.run, seed=self.seed
        )
        for part in rows.slices(BATCH):
            async with aclosing(stage.accept(part)) as outputs:
                async for output in outputs:
                    yield RowBatch(output) if isinstance(output, list) else output

    def close(self) -> None:
        super().close()
        if self._object_stage is not None:
            self._object_stage.close()


@dataclass
class CachedShortest(_ShortestStage):
    """Both ends are bound. Rows share the trees of the end that has fewer distinct nodes."""

    inputs: tuple[int, ...] | None
    """The slots that the per-relationship predicates read, or None if one of them is random."""
    _uses: Counter[tuple[int, int]] = field(default_factory=Counter, init=False)

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch]:
        rows, _, forward = await self.prepared(batch)
        if not len(rows):
            return
        outputs = self._by_objects(rows) if self._recurs(rows) else self._by_arrays(rows, forward)
        async with aclosing(outputs):
            async for output in outputs:
                yield output

    def _recurs(self, rows: ColumnBatch) -> bool:
        """Return True if many short batches have one end. Only trees of objects outlast a batch."""
        if len(rows) >= _SHORT_BATCH_ROWS or len(self._uses) > BATCH:
            self._uses.clear()
        ends = [(end, self.numbers(rows, end).item(0)) for end in (self.way.near, self.way.far)]
        self._uses.update(ends)
        return any(self._uses[end] > _SHORT_BATCHES_MAX for end in ends)

    async def _by_arrays(self, rows: ColumnBatch, forward: Traversal) -> AsyncGenerator[Batch]:
        way, backward = self.way, forward
        if way.direction != "both":
            backward = await Traversal.of(self.run.graph, OPPOSITE[way.direction], way.types)
        by_near, by_far = [await self._trees(rows, end) for end in (way.near, way.far)]
        reverse = bool(by_far[1][-1] < by_near[1][-1])
        order, trees = by_far if reverse else by_near
        sides = [(way.near, forward), (way.far, backward)][:: -1 if reverse else 1]
        while len(order):
            end = trees.searchsorted(trees[0] + self._group_size)
            group, firsts, partners = rows, rows, trees
            if len(rows) > 1:
                group, partners = rows.take(order[:end]), trees[:end] - trees[0]
                firsts = group.take(partners.searchsorted(np.arange(partners[-1] + 1)))
            self.release()
            shared = self.breadth_first(firsts, *sides[0], self.paths)
            own = self.breadth_first(group, *sides[1], self.paths)
            try:
                crossings = await meet(shared, own, partners, self.most, self._size_max)
            except CypherError:  # a predicate has failed, perhaps on an edge that no path needs
                outputs = self._by_objects(group)
            else:
                self._resize_groups(len(firsts), None if crossings is None else shared.size)
                if crossings is None:
                    continue
                outputs = self._matches(group, shared, own, crossings, reverse)
            async with aclosing(outputs):
                async for output in outputs:
                    yield output
            order, trees = order[end:], trees[end:]

    async def _trees(self, rows: ColumnBatch, end: int) -> tuple[Array, Array]:
        """Sort together the rows that may share a tree at ``end``. Return them and their trees."""
        if self.inputs is None or len(rows) == 1:
            return np.arange(len(rows)), np.arange(len(rows))
        keys = []
        for column in map(rows.column, {end, *self.inputs}):
            if (columns := column.key_columns()) is None:
                identities = map(id, column.items) if type(column) is Objects else range(len(rows))
                columns = [np.fromiter(identities, np.int64)]
            keys += columns
        order = await compute(len(keys) * len(rows), partial(np.lexsort, keys))
        await self.run.spend(30 + len(rows) // 10)
        is_first = np.any([np.diff(key.take(order)) != 0 for key in keys], axis=0)
        return order, np.concatenate([[0], is_first.cumsum()])

    async def _matches(
        self,
        rows: ColumnBatch,
        shared: BreadthFirstSearch,
        own: BreadthFirstSearch,
        crossings: Array,
        reverse: bool,
    ) -> AsyncGenerator[Batch]:
        is_short, size = crossings[1] < self.way.least, self._paths_per_batch(crossings[1])
        long = crossings[:, ~is_short]
        for begin in range(0, long.shape[1], size):
            pairs, _, shared_ids, own_ids = long[:, begin : begin + size]
            async with aclosing(shared.paths_to(shared_ids, size)) as first_halves:
                async for owners, heads in first_halves:
                    async with aclosing(own.paths_to(own_ids.take(owners), size)) as second_halves:
                        async for places, tails in second_halves:
                            edges = np.concatenate([heads[places], tails[:, ::-1]], axis=1)
                            output = rows.take(pairs.take(owners.take(places)))
                            yield self._with_paths(output, edges, reverse=reverse)
        if self.cycles and is_short.any():
            short = rows.take(distinct(crossings[0, is_short]))
            async with aclosing(self._by_objects(short)) as outputs:
                async for found in outputs:
                    yield found


@dataclass
class CachedShortestFrom(_ShortestStage):
    """Binds the far end to the nodes that satisfy ``condition``, nearest first."""

    condition: Evaluator | None

    async def _search(self, batch: Batch) -> AsyncGenerator[Batch]:
        way = self.way
        rows, _, traversal = await self.prepared(batch)
        has_cycles, is_directed = self.cycles and way.least > 0, way.direction != "both"
        begin, least = 0, np.full(len(rows), way.least)  # a restarted row skips what it has yielded
        while begin < len(rows):
            end = begin + self._group_size
            self.release()
            group = rows.slice(begin, end)
            search = self.breadth_first(
                group, way.near, traversal, self.paths, revisits_roots=has_cycles and is_directed
            )
            async with aclosing(search.levels(self.most, self.first, self._size_max)) as parts:
                async for part in parts:
                    new = part.where(part.depths >= least[begin:].take(part.trees))
                    async with aclosing(self._matches(group, search, new)) as outputs:
                        async for output in outputs:
                            yield output
            least[begin:end] = least[begin:end].clip(min=search.depth + 1)
            is_complete = not search.frontier or search.depth == self.most
            self._resize_groups(len(group), search.size if is_complete else None)
            begin = end if is_complete else begin
        if has_cycles and not is_directed:
            rows = rows.copy()
            rows.set(way.far, rows.column(way.near))
            async with aclosing(self._by_objects(rows.take(await self._passing(rows)))) as outputs:
                async for output in outputs:
                    yield output

    async def _matches(
        self, group: ColumnBatch, search: BreadthFirstSearch, part: Reached
    ) -> AsyncGenerator[Batch]:
        rows = group.take(part.trees)
        rows.set(self.way.far, Nodes(part.vertices, self.run.graph))
        passing, size = await self._passing(rows), self._paths_per_batch(part.depths)
        for begin in range(0, len(passing), size):
            chosen = passing[begin : begin + size]
            async with aclosing(search.paths_to(part.ids.take(chosen), size)) as paths:
                async for owners, edges in paths:
                    output = rows.take(chosen.take(owners))
                    yield self._with_paths(output, edges, reverse=self.way.backwards)

    async def _passing(self, rows: ColumnBatch) -> Array:
        if self.condition is None or not len(rows):
            return np.arange(len(rows))
        return (await satisfying(self.run, self.condition, rows)).nonzero()[0]
