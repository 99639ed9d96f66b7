"""Path selector operator: keeps the shortest matches of a pattern for each pair of end nodes."""

from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, closing
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from typing import Final

from cluster_core.columns.reads.read_log import Lists
from cluster_core.columns.reads.traversal import Traversal
from cluster_core.common.scheduling.large_heaps import finish_later
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.parser.expressions import PathMode, Selector
from cluster_core.cypher.runtime.context import BATCH, Row, Rows
from cluster_core.cypher.runtime.operators.hops import with_nodes
from cluster_core.cypher.runtime.paths.distances import Distances
from cluster_core.cypher.runtime.paths.path_search import (
    SEARCHES,
    Segment,
    StateGraph,
    Suffix,
)
from cluster_core.cypher.runtime.paths.repeat import Edge, relationships_of
from cluster_core.cypher.runtime.pipeline import (
    FREED_AT_ONCE_BYTES,
    Batches,
    Pipeline,
    Stage,
    flow,
)
from cluster_core.cypher.values import kind_of

__all__ = ["SelectPaths"]

_PRUNED_WIDTH_MIN: Final = 8
_PRUNED_LENGTHS: Final = 8
_PRUNED_ROWS_MAX: Final = 8
"""Further rows with the same near end are served better by the state graph that they share."""
_PATHS_AT_A_TIME: Final = 32
_BATCH_HOPS: Final = 2 * BATCH
"""A batch of output ends when its paths have so many nodes."""


@dataclass(slots=True)
class _Partition:
    """The progress of the selection for one far end."""

    end: int
    wanted: int
    """The number of paths or groups that are still missing."""
    searched: float = -1
    """The paths up to this length have been considered."""
    patience: int = 1
    """The next attempt waits until the search radius has grown by this much."""


@dataclass
class SelectPaths(Stage):
    """Grows the search only while some partition lacks paths."""

    selector: Selector
    mode: PathMode
    segments: list[Segment]
    test: Pipeline
    """The conditions on a whole path."""
    near: int
    far: int | None
    """The slot of the far end, if that is bound."""
    backwards: bool
    inputs: tuple[int, ...] | None
    """The slots that the segments' conditions read, or None if one of them is random."""
    backward: Lists | None
    """On the column cache: the adjacency lists that lead back along any link of the pattern."""
    _pruned_rows: int = field(default=0, init=False)
    _graph: StateGraph | None = field(default=None, init=False)
    _ready: Rows = field(default_factory=list, init=False)
    _ready_hops: int = field(default=0, init=False)

    def __post_init__(self) -> None:
        name = self.selector.count
        count = self.run.parameters[name] if isinstance(name, str) else name
        if type(count) is not int:
            raise type_error(f"the number of paths must be an integer, not {kind_of(count)}")
        if count < 1:
            raise argument_error(f"the number of paths must be positive, not {count}")
        self._count = count

    async def feed(self, rows: Rows) -> Batches:
        rows = with_nodes(rows, self.near)
        for row in rows if self.far is None else with_nodes(rows, self.far):
            search = self._search if self.far is None else self._search_to
            async with aclosing(search(self._graph_for(row), row)) as batches:
                async for batch in batches:
                    yield batch
        yield self._taken()

    def _graph_for(self, row: Row) -> StateGraph:
        """Consecutive rows that differ only in their far ends share a state graph."""
        if (graph := self._graph) is not None:
            if (
                self.far is not None
                and self.inputs is not None
                and row[self.near] == graph.row[self.near]
                and all(row[slot] is graph.row[slot] for slot in self.inputs)
            ):
                return graph
            if self.kept_bytes > FREED_AT_ONCE_BYTES:
                finish_later(graph.freeing())
            self.release()
        self._graph = StateGraph(self.run, self.keeper(), self.segments, row)
        self._graph.start(row[self.near].id)
        self._pruned_rows = 0
        return self._graph

    def freeing(self) -> Iterator[None]:
        return iter(()) if self._graph is None else self._graph.freeing()

    async def _search(self, graph: StateGraph, row: Row) -> AsyncGenerator[Rows]:
        ends: list[int] = []
        waiting: defaultdict[int, list[_Partition]] = defaultdict(list)
        while True:
            due = [_Partition(end, self._count) for end in ends]
            for radius in list(waiting) if graph.is_complete else [graph.radius]:
                due += waiting.pop(radius, ())
            for partition in due:
                async with aclosing(self._select(graph, row, partition)) as batches:
                    async for batch in batches:
                        yield batch
                if partition.wanted:
                    waiting[graph.radius + partition.patience].append(partition)
                    partition.patience *= 2
            if graph.is_complete:
                return
            yield self._taken()
            ends = await graph.grow()

    async def _search_to(self, graph: StateGraph, row: Row) -> AsyncGenerator[Rows]:
        """Like :meth:`_search`, for a bound far end."""
        assert self.far is not None
        partition, target, due = _Partition(0, self._count), row[self.far].id, 0
        async with aclosing(self._growing(graph, row, target)) as graphs:
            async for grown in graphs:
                if target in grown.ends and (grown.is_complete or grown.radius >= due):
                    partition.end = grown.ends[target]
                    async with aclosing(self._select(grown, row, partition)) as batches:
                        async for batch in batches:
                            yield batch
                    due = grown.radius + partition.patience
                    partition.patience *= 2 if grown is graph else 1
                if not partition.wanted or grown.horizon >= graph.length_max:
                    return
                yield self._taken()

    async def _growing(
        self, graph: StateGraph, row: Row, target: EntityId
    ) -> AsyncGenerator[StateGraph]:
        """Yield ``graph`` at each radius. Once it is wide, first yield a few pruned graphs."""
        backward = self.backward if self._pruned_rows < _PRUNED_ROWS_MAX else None
        yield graph
        while backward is None or graph.width < _PRUNED_WIDTH_MIN:
            await graph.grow()
            yield graph
        self._pruned_rows += 1
        run, account = self.run, partial(Stage, run=self.run, seed=self.seed)
        with closing(account()) as memory:
            distances = Distances(
                run, await Traversal.of(run.graph, *backward), target, memory.keep
            )
            for length in range(graph.radius + 1, graph.radius + 1 + _PRUNED_LENGTHS):
                with closing(account()) as states:
                    pruned = StateGraph(run, states.keep, self.segments, row)
                    pruned.restrict(distances, length)
                    pruned.start(row[self.near].id)
                    while not pruned.is_complete and states.kept_bytes < FREED_AT_ONCE_BYTES:
                        await pruned.grow()
                    if not pruned.is_complete:
                        finish_later(pruned.freeing())
                        break
                    yield pruned
        while True:
            await graph.grow()
            yield graph

    async def _select(
        self, graph: StateGraph, row: Row, partition: _Partition
    ) -> AsyncGenerator[Rows]:
        """Add the partition's paths within the horizon to the output, and yield full batches."""
        groups = self.selector.groups
        is_closed = self.mode == "acyclic" and graph.places[partition.end][0] == row[self.near].id
        with closing(SEARCHES[self.mode](graph, self.keeper(), partition.end)) as trails:
            while partition.wanted and (length := trails.bound) is not None:
                if is_closed and length:  # each of the many ways back to the start is a cycle
                    partition.wanted = 0
                    break
                has_paths = False
                while partition.wanted and trails.bound == length:
                    most = _PATHS_AT_A_TIME if groups or self.test else partition.wanted
                    found = await trails.take(length, min(most, _PATHS_AT_A_TIME))
                    if length <= partition.searched:
                        continue
                    rows = await self._passing(graph, row, found)
                    if not groups:
                        del rows[partition.wanted :]
                        partition.wanted -= len(rows)
                    has_paths |= bool(rows)
                    self._ready += rows
                    self._ready_hops += (length + 1) * len(rows)
                    if self._ready_hops >= _BATCH_HOPS or len(self._ready) > BATCH // 2:
                        yield self._taken()
                partition.wanted -= groups and has_paths
        partition.searched = max(partition.searched, graph.horizon)

    def _taken(self) -> Rows:
        batch, self._ready, self._ready_hops = self._ready, [], 0
        return batch

    async def _passing(self, graph: StateGraph, row: Row, trails: list[Suffix]) -> Rows:
        rows = []
        for trail in trails:
            rows.append(self._row_of(graph, row, trail))
            await self.run.spend(5 + 3 * trail.length)
        if not rows or not self.test:
            return rows
        async with aclosing(flow(self.test, self.run, rows)) as batches:
            return [row async for batch in batches for row in batch]

    def _row_of(self, graph: StateGraph, row: Row, trail: Suffix) -> Row:
        row, edges = row.copy(), list[Edge]()
        for part, following in pairwise(trail.parts()):
            edges += part.edges
            (node, index), (_, previous) = graph.places[following.state], graph.places[part.state]
            if index > previous:
                segment = self.segments[previous]
                found = relationships_of(self.run, reversed(edges) if self.backwards else edges)
                row[segment.slot] = found if segment.is_list else found[0]
                row[segment.far], edges = self.run.store.node(node), []
        return row
