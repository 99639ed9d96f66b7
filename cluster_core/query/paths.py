"""Shortest path: bidirectional breadth-first search, or Dijkstra's algorithm with weights.

Both raise TooLarge when a budget runs out, because "no path" could then be wrong.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush, heapreplace
from itertools import accumulate
from math import isinf
from typing import Final, NamedTuple, cast

import msgspec

from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.scheduling.time_slice import TimeSlice, in_chunks
from cluster_core.common.types import ID_BYTES, EntityId, id_of
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import INT_MAX, Value
from cluster_core.scan.breadth_first import ReadBatch, Side, meet
from cluster_core.scan.plan import ShortestPath
from cluster_core.scan.results import PathRow, ResultBuilder
from cluster_core.scan.scatter_gather import (
    Entries,
    Expansion,
    Hop,
    ScatterGather,
    as_edge,
    decode_rows,
    flip,
    together,
)
from cluster_core.scan.tasks import Stored

__all__ = ["shortest_path"]

AHEAD_MAX: Final = 128
"""Vertices prefetched at a time in Dijkstra's algorithm, to avoid a round trip per vertex."""
AHEAD_ENTRIES_MAX: Final = 1_024
"""Entries prefetched per server at a time, so that a supernode is not read speculatively."""
RUN_MAX: Final = 1_024
"""Arcs sorted at once, in less than 1 ms."""
PIECE_MIN: Final = 256
"""Size of a level's first batch, about 2 ms. The other side may continue after it."""
TURN_STEPS: Final = 1_000
"""Edges and labels that Dijkstra's algorithm handles between yields, at about 2 µs each."""


class _Step(NamedTuple):
    """An edge of a path, with the source vertex that locates its record."""

    vertex: EntityId
    """The end nearer to the start of the search."""
    edge: EntityId
    source: EntityId


async def shortest_path(query: ShortestPath, gather: ScatterGather) -> ResultBuilder:
    """Return one row with a shortest path, or no row."""
    ends = [query.source, query.target]
    if not all(await gather.marks(ends, VERTEX)):
        return ResultBuilder(rows=[])
    length: float
    query = msgspec.structs.replace(query, source=id_of(query.source), target=id_of(query.target))
    if query.weight is None:
        path = await _fewest_edges(query, gather)
        length = 0 if path is None else len(path)
    else:
        try:
            path, length = await _Dijkstra(query, query.weight, gather).search()
        except _InvalidWeight as edge:
            raise await _refusal(edge, query.weight, gather) from None
    if path is None:
        return ResultBuilder(rows=[])
    return await _answer(query, path, length, gather)


async def _answer(
    query: ShortestPath, path: list[_Step], length: float, gather: ScatterGather
) -> ResultBuilder:
    """``path`` holds its steps from source to target, each with the vertex that it leaves."""
    vertices = [step.vertex for step in path] + [query.target]
    nodes = await gather.records(vertices, kind=VERTEX)
    edges = await gather.records(
        [step.edge for step in path],
        kind=EDGE,
        partitions=[gather.home(step.source) for step in path],
    )
    if len(nodes) < len(vertices) or len(edges) < len(path):
        size_max = gather.limits.query_bytes_max
        detail = f"the path is larger than {size_max} bytes"
        raise TooLarge.beyond("query_bytes_max", size_max, detail)
    if not (_all_live(nodes) and _all_live(edges)):
        return ResultBuilder(rows=[])  # an eventual read may see an edge before its ends
    row = PathRow(
        nodes=cast("list[Vertex]", await decode_rows(filter(None, nodes))),
        edges=cast("list[Edge]", await decode_rows(filter(None, edges))),
        length=length,
    )
    return ResultBuilder(rows=[row])


def _all_live(records: list[Stored | None]) -> bool:
    return all(stored is not None and stored.record for stored in records)


def _check_bounds(visited: int, gather: ScatterGather) -> None:
    visited_max, scanned_max = gather.limits.query_visited_max, gather.limits.query_scanned_max
    if visited > visited_max:
        detail = f"no path among the first {visited_max} vertices"
        raise TooLarge.beyond("query_visited_max", visited_max, detail)
    if gather.bound is not None:
        detail = f"no path among the first {scanned_max} entries"
        raise TooLarge.beyond("query_scanned_max", scanned_max, detail)
    gather.hold(visited=visited)


# Fewest edges


class _EdgeBatch:
    """A batch of followed edges, at 16 bytes each.

    A path uses few of them, so searching the batches at the end is much cheaper than recording a
    predecessor for every vertex.
    """

    def __init__(self, entries: Entries) -> None:
        self.count = len(entries.entries.fars)
        self._counts = entries.entries.counts
        self._vertices = entries.vertices[: len(self._counts)]
        self._outward = entries.outward
        self._fars = b"".join(entries.entries.fars)
        self._edges = b"".join(entries.entries.edges)

    def steps_to(self, far: EntityId) -> Iterator[_Step]:
        ends = list(accumulate(self._counts))
        at = -1
        while (at := self._fars.find(far, at + 1)) >= 0:
            if at % ID_BYTES == 0:  # otherwise the match straddles two ids
                vertex = self._vertices[bisect_right(ends, at // ID_BYTES)]
                yield _Step(
                    vertex, self._edges[at : at + ID_BYTES], vertex if self._outward else far
                )


class _Search:
    """One side of the bidirectional search, with the edges that it has followed."""

    def __init__(self, start: EntityId, hop: Hop, gather: ScatterGather) -> None:
        self.side = Side(start, self._expand, gather.spend)
        self._gather = gather
        self._hop = hop
        self._levels: list[list[_EdgeBatch]] = []

    def _expand(self, frontier: list[EntityId]) -> ReadBatch:
        self._levels.append([])
        return Expansion(self._gather, frontier, self._hop, self._consume, PIECE_MIN).read

    def _consume(self, entries: Entries) -> None:
        self.side.reach(entries.entries.fars, len(entries.entries.edges))
        self._levels[-1].append(_EdgeBatch(entries))

    async def trail(self, vertex: EntityId) -> list[tuple[EntityId, _Step]]:
        """Return the steps back to the start, each with the vertex that it reaches.

        Each step is the smallest edge of the first level that leads to that vertex.
        """
        trail = []
        while vertex != self.side.start:
            step = await self._step_to(vertex)
            trail.append((vertex, step))
            vertex = step.vertex
        return trail

    async def _step_to(self, vertex: EntityId) -> _Step:
        best: _Step | None = None
        for level in self._levels:
            for followed in level:
                for step in followed.steps_to(vertex):
                    if best is None or step.edge < best.edge:
                        best = step
                await self._gather.spend(followed.count)
            if best is not None:
                break
        assert best is not None, "an edge has led to each vertex that was seen"
        return best


async def _fewest_edges(query: ShortestPath, gather: ScatterGather) -> list[_Step] | None:
    """Return the shortest path through the smallest vertex at which the two sides meet."""
    near = _Search(query.source, Hop(direction=query.direction, labels=query.edge_labels), gather)
    back = Hop(direction=flip(query.direction), labels=query.edge_labels)
    far = _Search(query.target, back, gather)

    def check() -> None:
        _check_bounds(near.side.visited + far.side.visited, gather)

    middles = await meet(near.side, far.side, query.max_depth, check)
    return await _join(min(middles), near, far) if middles else None


async def _join(meeting: EntityId, near: _Search, far: _Search) -> list[_Step]:
    path = [step for _, step in reversed(await near.trail(meeting))]
    # The far side searched from the target, so its steps are reversed.
    path += [_Step(vertex, step.edge, step.source) for vertex, step in await far.trail(meeting)]
    return path


# Least weight


class _Arc(NamedTuple):
    """A traversable edge. Tuples sort by weight, which is the order within a run."""

    weight: float
    far: EntityId
    edge: EntityId
    source: EntityId


class _Label(NamedTuple):
    """A path to a vertex. Tuples sort by weight, then hops, which is the queue's order."""

    weight: float
    hops: int
    vertex: EntityId
    edge: EntityId
    parent: int
    """Index of the predecessor among the expanded labels."""
    run: Sequence[_Arc]
    """The run that has its last arc at ``place``. The run's next arc replaces it in the queue."""
    place: int


class _Dijkstra:
    """Dijkstra's algorithm with a hop limit.

    A vertex is expanded again if a heavier path reaches it in fewer hops, since that path may get
    further within the limit.

    A vertex's arcs are stored once, in sorted runs, and only the lightest remaining arc of each run
    is queued. An expansion thus costs one label and one queue entry per run, even for a supernode
    that is expanded repeatedly.
    """

    def __init__(self, query: ShortestPath, weight: str, gather: ScatterGather) -> None:
        self._query = query
        self._gather = gather
        hop = Hop(direction=query.direction, labels=query.edge_labels, weight=weight)
        self._arcs = _Arcs(hop, gather)
        self._expanded: list[_Label] = []
        self._fewest: dict[EntityId, int] = {}
        """For each expanded vertex, the fewest hops with which it was reached."""
        self._queue: list[_Label] = []
        self._time_slice = TimeSlice(TURN_STEPS)

    async def search(self) -> tuple[list[_Step] | None, float]:
        """Return the steps of a lightest path and its total weight."""
        source, target = self._query.source, self._query.target
        label = _Label(0, 0, source, b"", -1, (), 0)
        while label.vertex != target:
            if self._fewest.get(label.vertex, self._query.max_depth) > label.hops:
                await self._expand(label)
            if not self._queue:
                return None, 0
            label = self._pop()
            await self._time_slice.spend(1)
        return self._retrace(label), _length_of(label.weight)

    async def _expand(self, label: _Label) -> None:
        self._fewest[label.vertex] = label.hops
        _check_bounds(len(self._fewest), self._gather)
        if label.vertex not in self._arcs.runs:
            await self._read(label.vertex)
        number = len(self._expanded)
        self._expanded.append(label)
        for run in self._arcs.runs[label.vertex]:
            first = self._following(number, run, 0)
            if first is not None:
                heappush(self._queue, first)
            await self._time_slice.spend(len(run) if first is None else first.place + 1)
        _check_held(self._held, self._gather)

    @property
    def _held(self) -> int:
        return self._arcs.held + len(self._queue) + len(self._expanded)

    async def _read(self, vertex: EntityId) -> None:
        """Read the arcs of ``vertex``, and prefetch others while half of each budget remains."""
        limits = self._gather.limits
        reads = [self._arcs.read(vertex)]
        if 2 * self._gather.scanned < limits.query_scanned_max and (
            2 * self._held < limits.query_held_max
        ):
            reads.append(self._arcs.read_ahead(self._coming(vertex)))
        await together(reads)

    def _coming(self, vertex: EntityId) -> list[EntityId]:
        """Estimate the vertices that will be expanded after ``vertex``."""
        front = self._queue[:AHEAD_MAX]
        share = AHEAD_MAX // max(1, len(front))
        fars = [
            arc.far
            for label in front
            if label.hops < self._query.max_depth
            for arc in label.run[label.place : label.place + share]
        ]
        return [far for far in dict.fromkeys(fars) if far not in (vertex, self._query.target)]

    def _pop(self) -> _Label:
        """Pop the first label, and queue the next arc of its run."""
        label = self._queue[0]
        following = self._following(label.parent, label.run, label.place + 1)
        if following is None:
            return heappop(self._queue)
        return heapreplace(self._queue, following)

    def _following(self, parent: int, run: Sequence[_Arc], place: int) -> _Label | None:
        """Return the label of the first arc, from ``place`` on, whose target has not been expanded
        with as few hops.
        """
        near = self._expanded[parent]
        hops = near.hops + 1
        for at in range(place, len(run)):
            arc = run[at]
            if self._fewest.get(arc.far, hops + 1) > hops:
                return _Label(near.weight + arc.weight, hops, arc.far, arc.edge, parent, run, at)
        return None

    def _retrace(self, label: _Label) -> list[_Step]:
        path = []
        while label.parent >= 0:
            near = self._expanded[label.parent]
            path.append(_Step(near.vertex, label.edge, label.run[label.place].source))
            label = near
        return path[::-1]


def _length_of(total: float) -> float:
    """Keep an integer total if it fits in 64 bits, like any value; otherwise use a float."""
    if isinf(total):
        why = "the weights of the lightest path add up to more than the largest float"
        raise InvalidRequest(why, errors=[{"where": "weight", "why": why}])
    return total if isinstance(total, float) or total <= INT_MAX else float(total)


def _check_held(held: int, gather: ScatterGather) -> None:
    held_max = gather.limits.query_held_max
    if held > held_max:
        detail = f"no path among the first {held_max} edges and partial paths"
        raise TooLarge.beyond("query_held_max", held_max, detail)
    gather.hold(paths=held)


class _Arcs:
    """Loads and caches the arcs of vertices. Of parallel edges it keeps only the lightest."""

    def __init__(self, hop: Hop, gather: ScatterGather) -> None:
        self.runs: dict[EntityId, list[list[_Arc]]] = {}
        """The sorted runs of arcs of each completely read vertex."""
        self.held = 0
        """Total number of arcs in the runs."""
        self._hop = hop
        self._gather = gather
        self._tried: set[EntityId] = set()
        """Vertices for which a prefetch was tried. It is never repeated."""

    async def read(self, vertex: EntityId) -> None:
        """Read all arcs of ``vertex``. Raises TooLarge if a budget runs out first."""
        arcs: dict[EntityId, _Arc] = {}

        def consume(entries: Entries) -> None:
            self._collect({vertex: arcs}, entries)
            _check_held(self.held + len(arcs), self._gather)

        await self._gather.expand([vertex], self._hop, consume)
        _check_bounds(0, self._gather)
        await self._keep(vertex, arcs)

    async def read_ahead(self, vertices: Iterable[EntityId]) -> None:
        """Prefetch one batch per server, and keep the vertices that it covers completely."""
        fresh = [
            vertex for vertex in vertices if vertex not in self.runs and vertex not in self._tried
        ]
        for ones, result in await self._gather.prefetch_edges(fresh, self._hop, AHEAD_ENTRIES_MAX):
            whole = ones if result.next is None else ones[: result.next]
            self._tried.update(ones[: len(whole) + 1])
            arcs: dict[EntityId, dict[EntityId, _Arc]] = {vertex: {} for vertex in ones}
            try:
                self._collect(arcs, Entries(ones, False, result.ins))
                self._collect(arcs, Entries(ones, True, result.outs))
            except _InvalidWeight:
                continue  # reported if the search reaches that edge
            for vertex in whole:
                await self._keep(vertex, arcs[vertex])

    async def _keep(self, vertex: EntityId, arcs: Mapping[EntityId, _Arc]) -> None:
        runs = self.runs.setdefault(vertex, [])
        for chunk in in_chunks(arcs.values(), RUN_MAX):
            chunk.sort()
            runs.append(chunk)
            self.held += len(chunk)
            await give_way()

    def _collect(self, arcs: Mapping[EntityId, dict[EntityId, _Arc]], entries: Entries) -> None:
        columns = entries.entries
        at = 0
        for vertex, number in zip(entries.vertices, columns.counts, strict=False):
            lightest = arcs[vertex]
            for place in range(at, at + number):
                far, edge = columns.fars[place], columns.edges[place]
                source = vertex if entries.outward else far
                weight = _weight_of(columns.weights[place], edge, source)
                known = lightest.get(far)
                if known is None or (weight, edge) < (known.weight, known.edge):
                    lightest[far] = _Arc(weight, far, edge, source)
            at += number


class _InvalidWeight(Exception):
    """An edge's weight is negative or not a number."""

    def __init__(self, edge: EntityId, source: EntityId) -> None:
        super().__init__(edge.hex())
        self.edge = edge
        self.source = source


def _weight_of(value: Value, edge: EntityId, source: EntityId) -> float:
    if value is None:
        return 1
    if isinstance(value, bool) or not isinstance(value, int | float) or not value >= 0:
        raise _InvalidWeight(edge, source)
    return value


async def _refusal(found: _InvalidWeight, name: str, gather: ScatterGather) -> InvalidRequest:
    places = [gather.home(found.source)]
    (stored,) = await gather.records([found.edge], kind=EDGE, partitions=places)
    edge = cid_text(as_edge(stored).digest) if stored and stored.record else "that is gone"
    why = f"edge {edge} has a {name} that is negative or not a number"
    return InvalidRequest(why, errors=[{"where": "weight", "why": why}])
