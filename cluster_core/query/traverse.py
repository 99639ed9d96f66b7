"""Breadth-first traversal, one hop at a time, with each frontier grouped by server.

Adjacency entries name the neighbour, so a hop without conditions reads no records; those of the
result are read once, at the end. A hop that produces rows stops as soon as it exceeds the limit, so
only as many edges of a supernode are read as needed.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from heapq import nsmallest
from itertools import islice
from typing import Final, NamedTuple, cast

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, Digest, EntityId, Name, id_of
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.work import record_slices
from cluster_core.scan.plan import Traverse
from cluster_core.scan.predicates import encode_where
from cluster_core.scan.results import (
    CountRow,
    GraphRow,
    ResultBuilder,
    Row,
    TraversedEdge,
    TraversedVertex,
)
from cluster_core.scan.scatter_gather import (
    ENTRIES_MAX,
    Entries,
    Expansion,
    Hop,
    ScatterGather,
    as_edge,
    as_vertex,
    decode_rows,
)
from cluster_core.scan.tasks import Stored

__all__ = ["traverse"]

PIECE_MIN: Final = 256
"""Size of the first batch when few rows are needed: about 2 ms."""
SLICE: Final = 20_000
"""Ids handled between yields when each costs one set or dict operation."""

_Link = bytes
"""The unique identity of an edge: its id followed by its source's id."""


async def traverse(query: Traverse, gather: ScatterGather) -> ResultBuilder:
    """Return as many rows as the limit and the budgets allow."""
    walk = _WALKS[query.return_](query, gather)
    start = list(map(id_of, await _existing(dict.fromkeys(query.start), gather, b"")))
    await walk.begin(start)
    frontier = start
    for depth in range(1, query.max_depth + 1):
        if not frontier or walk.wanted <= 0 or gather.bound is not None:
            break
        frontier = await walk.hop(frontier, depth)
    return await walk.answer()


async def _existing(names: Iterable[Name], gather: ScatterGather, where: bytes) -> list[Name]:
    """Return the names that are existing vertices and satisfy ``where``."""
    passed: list[Name] = []
    for chunk in in_chunks(names, SLICE):
        marks = await gather.marks(chunk, VERTEX, where)
        passed += [name for name, mark in zip(chunk, marks, strict=True) if mark]
    return passed


class _Place(NamedTuple):
    """A result row whose record has not been read yet."""

    depth: int
    id: EntityId
    partition: int
    link: _Link = b""
    """The edge that reached it, if requested."""


class _Walk(ABC):
    """Base class of traversals: the visited set and the limits.

    Hooks with an empty body (B027) are optional.
    """

    def __init__(self, query: Traverse, gather: ScatterGather) -> None:
        self.query = query
        self.gather = gather
        self.seen: set[EntityId] = set()
        """The vertices reached at earlier depths."""
        self.rows: list[_Place] = []
        """Rows in result order. One row beyond the limit shows that there are more."""
        self.reached: dict[EntityId, _Link] = {}
        """The new vertices of this hop; with ``via``, each with the smallest edge that reaches
        it.
        """
        self.passed: list[EntityId] = []
        """The new vertices that satisfy ``where_node``."""
        self._fresh: list[EntityId] = []
        """The new vertices that have not been filtered yet."""
        self._where_node = encode_where(query.where_node)
        self._hop = Hop(
            direction=query.direction,
            labels=query.edge_labels,
            where=encode_where(query.where_edge),
        )

    @property
    def wanted(self) -> int:
        """The number of rows still needed."""
        return self.query.limit + 1 - len(self.rows)

    async def begin(self, start: list[EntityId]) -> None:
        """Take the rows of depth 0."""
        self.seen.update(start)
        if self.query.min_depth == 0:
            self.reached = dict.fromkeys(start, b"")
            self.passed = await self._passing(start)
            await self.take(0)

    @abstractmethod
    async def answer(self) -> ResultBuilder:
        """Build the result."""

    async def smallest(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return the smallest ``wanted`` ids in order, yielding between chunks."""
        best: list[bytes] = []
        for chunk in in_chunks(ids, SLICE):
            best = nsmallest(self.wanted, best + chunk)
            await self.gather.spend(len(chunk))
        return best

    async def records(
        self, kind: int, bytes_left: int = 0
    ) -> tuple[list[tuple[_Place, Stored]], str | None]:
        """Return the rows with their records, and the limit that truncated them."""
        places = self.rows[: self.query.limit]
        found = await self.gather.records(
            [place.id for place in places],
            kind=kind,
            partitions=[place.partition for place in places],
            bytes_left=bytes_left,
        )
        bound = "limit" if len(self.rows) > len(places) else self.gather.bound
        # An ``eventual`` read may see an edge before the vertex at its other end.
        live = [(place, one) for place, one in zip(places, found, strict=False) if _is_live(one)]
        return live, "bytes" if len(found) < len(places) else bound  # type: ignore[return-value]

    async def hop(self, frontier: list[EntityId], depth: int) -> list[EntityId]:
        """Take the rows of ``depth``, and return the next frontier."""
        for chunk in in_chunks(self.reached, SLICE):
            self.seen.update(chunk)
            await self.gather.spend(len(chunk))
        self.reached, self.passed = {}, []
        await self._expand(frontier, depth)
        if depth >= self.query.min_depth:
            await self.take(depth)
        return self.passed

    async def _expand(self, frontier: list[EntityId], depth: int) -> None:
        """Follow the edges of ``frontier``, stopping early once this depth has enough rows."""
        has_rows = depth >= self.query.min_depth
        missing = self.wanted
        piece = max(missing, PIECE_MIN) if has_rows else ENTRIES_MAX
        expansion = Expansion(self.gather, frontier, self._hop, self._reach, piece)
        more = True
        while more and not (has_rows and self.found() >= missing):
            more = await expansion.read()
            await self._filter_fresh()

    def _reach(self, entries: Entries) -> None:
        new = entries.new_fars(self.seen, self.reached)
        room = max(0, self.gather.limits.query_visited_max - len(self.seen) - len(self.reached))
        if len(new) > room:
            self.gather.bound = "visited"
            new = dict(islice(new.items(), room))
        self.reached.update(new)
        self.gather.hold(visited=len(self.seen) + len(self.reached))
        self._fresh += new
        if self.query.via and self.query.return_ == "nodes":
            self._note_links(entries)
        self.followed(entries)

    def _note_links(self, entries: Entries) -> None:
        reached = self.reached
        for far, link in zip(entries.entries.fars, _links(entries), strict=True):
            known = reached.get(far)
            if known is not None and (not known or link < known):
                reached[far] = link

    def followed(self, entries: Entries) -> None:  # noqa: B027
        """Hook for each batch of edges followed in this hop."""

    async def _filter_fresh(self) -> None:
        """Filter the newly reached vertices by ``where_node``."""
        fresh, self._fresh = self._fresh, []
        passed = await self._passing(fresh)
        self.passed += passed
        self.on_filtered(fresh, passed)

    async def _passing(self, vertices: list[EntityId]) -> list[EntityId]:
        """Return the vertices that satisfy ``where_node``."""
        if not self._where_node:
            return vertices
        return await _existing(vertices, self.gather, self._where_node)

    def on_filtered(self, fresh: list[EntityId], passed: list[EntityId]) -> None:  # noqa: B027
        """Hook after filtering: ``passed`` is the subset of ``fresh`` that qualifies."""

    @abstractmethod
    def found(self) -> int:
        """Return a lower bound on the rows of this hop."""

    @abstractmethod
    async def take(self, depth: int) -> None:
        """Add the rows of this hop."""


def _links(entries: Entries) -> Iterator[_Link]:
    columns = entries.entries
    at = 0
    for vertex, number in zip(entries.vertices, columns.counts, strict=False):
        for place in range(at, at + number):
            yield columns.edges[place] + (vertex if entries.outward else columns.fars[place])
        at += number


def _is_live(stored: Stored | None) -> bool:
    return stored is not None and bool(stored.record)


class _VertexWalk(_Walk):
    """Traversal that returns vertices, by depth and id."""

    def found(self) -> int:
        return len(self.passed)

    async def take(self, depth: int) -> None:
        home, reached = self.gather.home, self.reached
        for each in await self.smallest(self.passed):
            self.rows.append(_Place(depth, each, home(each), reached[each]))

    async def answer(self) -> ResultBuilder:
        found, bound = await self.records(VERTEX)
        via = await self._digests([place.link for place, _ in found if place.link])
        rows: list[Row] = []
        for run, work in record_slices([stored.record for _, stored in found]):
            rows += [
                TraversedVertex(node=as_vertex(stored), depth=place.depth, via=via.get(place.link))
                for place, stored in found[run]
            ]
            await self.gather.spend(work)
        return ResultBuilder(rows=rows, bound=bound)

    async def _digests(self, links: Sequence[_Link]) -> dict[_Link, Digest | None]:
        digests = await self.gather.digests(
            [link[:ID_BYTES] for link in links],
            [self.gather.home(link[ID_BYTES:]) for link in links],
        )
        return dict(zip(links, digests, strict=True))


class _CountWalk(_VertexWalk):
    """Traversal that counts vertices without loading them."""

    def __init__(self, query: Traverse, gather: ScatterGather) -> None:
        super().__init__(query, gather)
        self._count = 0

    @property
    def wanted(self) -> int:
        return self.gather.limits.query_visited_max + 1

    async def take(self, depth: int) -> None:
        self._count += len(self.passed)

    async def answer(self) -> ResultBuilder:
        return ResultBuilder(rows=[CountRow(count=self._count)], bound=self.gather.bound)


class _EdgeWalk(_Walk):
    """Traversal that returns edges, by the depth of their far ends and id."""

    def __init__(self, query: Traverse, gather: ScatterGather) -> None:
        super().__init__(query, gather)
        self._earlier_edges: set[_Link] = set()
        """The edges of earlier hops."""
        self._ends: dict[_Link, EntityId] = {}
        """The far end of each edge followed in this hop."""
        self._refused: set[EntityId] = set()
        """Vertices reached that do not satisfy ``where_node``."""
        self._fresh_fars: list[EntityId] = []
        """Far ends of the edges followed since the last filtering."""
        self._found = 0

    async def hop(self, frontier: list[EntityId], depth: int) -> list[EntityId]:
        self._ends, self._found = {}, 0
        passed = await super().hop(frontier, depth)
        for chunk in in_chunks(self._ends, SLICE):
            self._earlier_edges.update(chunk)
            await self.gather.spend(len(chunk))
        return passed

    def followed(self, entries: Entries) -> None:
        ends, told = self._ends, self._earlier_edges
        room = self.gather.limits.query_visited_max - len(told)
        for link, far in zip(_links(entries), entries.entries.fars, strict=False):
            if link not in told and link not in ends:
                if len(ends) >= room:
                    self.gather.bound = "visited"
                    return
                ends[link] = far
                self._fresh_fars.append(far)

    def on_filtered(self, fresh: list[EntityId], passed: list[EntityId]) -> None:
        if len(passed) < len(fresh):
            self._refused.update(fresh)
            self._refused.difference_update(passed)
        self._found += sum(map(self._counts, self._fresh_fars))
        self._fresh_fars = []

    def _counts(self, far: EntityId) -> bool:
        """A far end that is neither seen nor reached was dropped by the visited limit."""
        return far not in self._refused and (far in self.seen or far in self.reached)

    def found(self) -> int:
        return self._found

    async def take(self, depth: int) -> None:
        home = self.gather.home
        for link in await self.smallest(await self._counting()):
            self.rows.append(_Place(depth, link[:ID_BYTES], home(link[ID_BYTES:])))

    async def _counting(self) -> list[_Link]:
        """Return this hop's edges whose far ends qualify."""
        counting: list[_Link] = []
        for chunk in in_chunks(self._ends.items(), SLICE):
            counting += [link for link, far in chunk if self._counts(far)]
            await self.gather.spend(len(chunk))
        return counting

    async def answer(self) -> ResultBuilder:
        found, bound = await self.records(EDGE)
        rows: list[Row] = []
        for run, work in record_slices([stored.record for _, stored in found]):
            rows += [
                TraversedEdge(edge=as_edge(stored), depth=place.depth)
                for place, stored in found[run]
            ]
            await self.gather.spend(work)
        return ResultBuilder(rows=rows, bound=bound)


class _GraphWalk(_EdgeWalk):
    """Traversal that returns one subgraph: the start vertices, the edges and their ends."""

    def __init__(self, query: Traverse, gather: ScatterGather) -> None:
        super().__init__(query, gather)
        self._start: list[EntityId] = []

    async def begin(self, start: list[EntityId]) -> None:
        self._start = start
        await super().begin(start)

    async def answer(self) -> ResultBuilder:
        half = self.gather.limits.query_bytes_max // 2
        found, bound = await self.records(EDGE, half)
        edges = cast("list[Edge]", await decode_rows(stored for _, stored in found))
        ends = [id_of(end) for edge in edges for end in (edge.source, edge.target)]
        wanted = list(dict.fromkeys(self._start + ends))
        records = await self.gather.records(wanted, kind=VERTEX, bytes_left=half)
        live = [stored for stored in records if stored is not None and stored.record]
        nodes = cast("list[Vertex]", await decode_rows(live))
        there = {stored.id for stored in live}
        whole = [edge for edge in edges if {id_of(edge.source), id_of(edge.target)} <= there]
        if len(records) < len(wanted):
            bound = "bytes"
        return ResultBuilder(rows=[GraphRow(nodes=nodes, edges=whole)], bound=bound)


_WALKS: Final[dict[str, type[_Walk]]] = {
    "nodes": _VertexWalk,
    "edges": _EdgeWalk,
    "graph": _GraphWalk,
    "count": _CountWalk,
}
