"""Traversal of the column cache: expansion, degrees, and the edges between given vertices.

Adjacency is derived from the edge records alone. At a complete snapshot that equals the stored
adjacency entries, because a transaction writes both halves of an edge at one timestamp.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import product, repeat
from typing import Any, Final, NamedTuple

import numpy as np

from cluster_core.columns.generation import Generation
from cluster_core.columns.primitives.arrays import (
    EMPTY,
    Array,
    Postings,
    compute,
    cuts,
    gather,
    spread,
)
from cluster_core.columns.reads.read_log import Lists
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.adjacency import Adjacency, PairIndex, pair_keys
from cluster_core.scan.plan import Direction

__all__ = ["CHAIN_MIN", "FEW_VERTICES", "SIDES", "Hops", "Traversal", "edge_numbers"]


_DERIVING_BYTES: Final = 20
"""The memory for an edge while its adjacency is sorted."""
_PAIRING_BYTES: Final = 32
"""The same for a pair index, with its filters."""
FEW_VERTICES: Final = 4
_FEW_EDGES: Final = 16
"""Up to so many vertices and edges, a Python loop costs less than the calls of numpy."""
CHAIN_MIN: Final = 3
"""A search that is still narrow at this depth is taken to follow a chain."""
SIDES: Final = {"out": (True,), "in": (False,), "both": (False, True)}
"""For each direction, the lists that it reads: True for the outgoing ones."""


class Hops(NamedTuple):
    """Edges that were found for a batch of vertices."""

    owners: Array
    """The index in the batch of each edge's near end."""
    fars: Array
    edges: Array
    """Empty unless requested."""

    def take(self, chosen: Array) -> Hops:
        return Hops(*(it.take(chosen) if len(it) else it for it in self))


class _Recent:
    """The edges of the tail, with the methods of an :class:`Adjacency`."""

    def __init__(self, generation: Generation, postings: Postings, outward: bool) -> None:
        self._postings = postings
        self._has_any = generation.have_new_edges
        self._fars = generation.target if outward else generation.source

    def ranges(self, vertices: Array) -> tuple[Array, Array]:
        starts, counts = np.zeros(len(vertices), np.int64), np.zeros(len(vertices), np.int64)
        if len(chosen := self._has_any(vertices).nonzero()[0]):
            some = vertices.take(chosen)
            starts[chosen], counts[chosen] = self._postings.ranges(some, some)
        return starts, counts

    def span(self, vertex: int) -> list[int]:
        return list(self._postings.keys.searchsorted((vertex, vertex + 1)))

    def edges(self, places: Array) -> Array:
        return self._postings.items.take(places)

    def fars(self, places: Array) -> Array:
        return gather(self._fars, self.edges(places))


class _Lists(NamedTuple):
    """The adjacency lists of one kind of edge in one direction, in the base or in the tail."""

    adjacency: Adjacency | _Recent
    kind: int | None
    outward: bool
    has_invisible: bool
    """Some edges may not exist at the view's timestamp, or be hidden."""
    skips_loops: bool
    """Self-loops are left to the lists of the other direction."""
    is_filtered: bool = False
    """The edges that a policy hides have been removed."""


class Traversal:
    """Follows the edges of some types in one direction, or in both. Create it with :meth:`of`."""

    def __init__(self, view: GraphView, asked: Lists, lists: list[_Lists]) -> None:
        self._view = view
        self._asked = asked
        self._lists = lists

    @classmethod
    async def of(
        cls,
        view: GraphView,
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        with_edges: bool = True,
    ) -> Traversal:
        """``with_edges`` keeps the ids and the ends of the edges resident too."""
        generation, edges, lists = view.generation, view.edges, []
        if with_edges or view.hides_edges:
            await view.hold_edges(types)
        kinds = edges.kinds.of_types(types)
        for outward in SIDES[direction]:
            for kind in kinds:
                has_loops = bool(generation.looped) if kind is None else kind in generation.looped
                skips_loops = has_loops and direction == "both" and not outward
                base = await _adjacency(view, kind, outward)
                has_invisible = bool(edges.left) if kind is None else kind in edges.left
                visible = None
                if view.hides_edges and base.count:
                    visible = await view.without_hidden(base, kind, outward)
                    base, has_invisible = visible or base, has_invisible or visible is None
                if base.count:
                    lists.append(
                        _Lists(base, kind, outward, has_invisible, skips_loops, bool(visible))
                    )
                if len((postings := generation.new_edges(kind, outward)).keys):
                    recent = _Recent(generation, postings, outward)
                    lists.append(_Lists(recent, kind, outward, True, skips_loops))
        return cls(view, (direction, types), lists)

    def side(self, outward: bool) -> Traversal:
        """Return the part of this traversal that follows outgoing, or incoming, edges."""
        return Traversal(
            self._view, self._asked, [it for it in self._lists if it.outward == outward]
        )

    def of_base(self) -> Traversal:
        """Return the part of this traversal that leaves out the edges of the tail."""
        lists = [it for it in self._lists if not isinstance(it.adjacency, _Recent)]
        return Traversal(self._view, self._asked, lists)

    def without_certain(self) -> tuple[int, Traversal | None]:
        """Count the entries of the lists that need no check. Return that, and any other lists."""
        count, rest = 0, []
        for lists in self._lists:
            if isinstance(lists.adjacency, _Recent) or lists.has_invisible or lists.skips_loops:
                rest.append(lists)
            else:
                count += lists.adjacency.count
        return count, Traversal(self._view, self._asked, rest) if rest else None

    def expand(
        self,
        vertices: Array,
        sizes: Iterator[int],
        *,
        with_edges: bool = False,
        in_order: bool = False,
    ) -> Iterator[Hops]:
        """Yield the edges of ``vertices`` in batches, which may be empty.

        With ``in_order`` they come in the order of the vertices.
        """
        self._view.reads.lists(self._asked, vertices)
        ranges = [(lists, *lists.adjacency.ranges(vertices)) for lists in self._lists]
        if len(ranges) > 1:
            ranges = [it for it in ranges if it[2].any()]
        if not ranges:
            return
        degrees = sum((counts for _, _, counts in ranges[1:]), ranges[0][2])
        for cut in cuts(degrees, sizes):
            if cut.stop - cut.start == 1:
                yield from self._of_one(vertices, cut.start, ranges, sizes, with_edges)
                continue
            found = []
            for lists, starts, counts in ranges:
                owners, places = spread(starts[cut], counts[cut])
                if cut.start:
                    owners += cut.start
                found.append(self._hops(lists, vertices, owners, places, with_edges))
            yield _joined(found, in_order)

    def _of_one(
        self,
        vertices: Array,
        owner: int,
        ranges: list[tuple[_Lists, Array, Array]],
        sizes: Iterator[int],
        with_edges: bool,
    ) -> Iterator[Hops]:
        """Expand a single vertex, which may have more edges than a batch holds."""
        found: list[Hops] = []
        room = next(sizes)
        for lists, starts, counts in ranges:
            begin = int(starts[owner])
            end = begin + int(counts[owner])
            while begin < end:
                places = np.arange(begin, begin := min(begin + room, end))
                owners = np.full(len(places), owner)
                found.append(self._hops(lists, vertices, owners, places, with_edges))
                if not (room := room - len(places)):
                    yield _joined(found, False)
                    found, room = [], next(sizes)
        if found:
            yield _joined(found, False)

    def _hops(
        self, lists: _Lists, vertices: Array, owners: Array, places: Array, with_edges: bool
    ) -> Hops:
        view, adjacency = self._view, lists.adjacency
        view.scanned += len(places)
        edges = adjacency.edges(places) if with_edges or lists.has_invisible else EMPTY
        hops = Hops(owners, adjacency.fars(places), edges if with_edges else EMPTY)
        kept = None
        if lists.has_invisible:
            kept = (view.snapshot if lists.is_filtered else view).exist(view.edges, edges)
        if lists.skips_loops:
            no_loop = hops.fars != vertices.take(owners)
            kept = no_loop if kept is None else kept & no_loop
        return hops if kept is None or kept.all() else hops.take(kept.nonzero()[0])

    def one_batch(
        self, vertices: Array, entries_max: int, *, with_edges: bool, in_order: bool
    ) -> Hops | None:
        """Like :meth:`expand`. Return None if the lists have more than ``entries_max`` entries."""
        self._view.reads.lists(self._asked, vertices)
        found, room = [], entries_max
        for lists in self._lists:
            if len(vertices) == 1:
                begin, end = lists.adjacency.span(vertices.item())
                count = end - begin
            else:
                starts, counts = lists.adjacency.ranges(vertices)
                count = sum(counts.tolist())
            if (room := room - count) < 0:
                return None
            if not count:
                continue
            if len(vertices) == 1:
                owners, places = np.zeros(count, np.int64), np.arange(begin, end)
            else:
                owners, places = spread(starts, counts)
            found.append(self._hops(lists, vertices, owners, places, with_edges))
        return _joined(found, in_order) if found else Hops(EMPTY, EMPTY, EMPTY)

    def few_hops(self, vertices: list[int]) -> list[tuple[int, int, int]] | None:
        """Like :meth:`expand`, as Python values. Return None for no vertices, or too much work."""
        if not 0 < len(vertices) <= FEW_VERTICES:
            return None
        nears, found = np.array(vertices), list[tuple[int, int, int]]()
        self._view.reads.lists(self._asked, nears)
        for lists, (owner, vertex) in product(self._lists, enumerate(vertices)):
            begin, end = lists.adjacency.span(vertex)
            if len(found) + end - begin > _FEW_EDGES:
                return None
            if begin < end:
                owners = np.array([owner] * (end - begin))
                hops = self._hops(lists, nears, owners, np.arange(begin, end), True)
                found += zip(repeat(owner), hops.fars.tolist(), hops.edges.tolist())
        return found

    def entry_count(self, vertices: Array) -> int:
        """Count the entries that :meth:`expand` would scan. This is no read of the graph."""
        return sum(int(lists.adjacency.ranges(vertices)[1].sum()) for lists in self._lists)

    async def degrees(self, vertices: Array) -> Array:
        """Count the edges of each vertex, without reading the lists that need no check."""
        view, degrees = self._view, np.zeros(len(vertices), np.int64)
        view.scanned += len(vertices)
        view.reads.lists(self._asked, vertices)
        for lists in self._lists:
            if not (lists.has_invisible or lists.skips_loops):
                degrees += lists.adjacency.ranges(vertices)[1]
                continue
            for hops in Traversal(view, self._asked, [lists]).expand(vertices, view.sizes()):
                degrees += np.bincount(hops.owners, minlength=len(vertices))
                await view.spend(len(hops.owners) // 50)
        return degrees

    async def between(self, nears: Array, fars: Array, sizes: Iterator[int]) -> Iterator[Hops]:
        """Return the edges that join each pair of vertices, in batches and in the pairs' order."""
        generation, ranges = self._view.generation, []
        self._view.scanned += len(nears)
        self._view.reads.lists(self._asked, nears)
        for lists in self._lists:
            if isinstance(lists.adjacency, _Recent):
                pairs = generation.have_new_edges(nears) & generation.have_new_edges(fars)
                chosen = pairs.nonzero()[0]
                ranges.append((lists, chosen, *lists.adjacency.ranges(nears.take(chosen))))
                continue
            index = await _pair_index(self._view, lists.kind)
            outgoing = await _adjacency(self._view, lists.kind, True)
            found = index.ranges(nears, fars) if lists.outward else index.ranges(fars, nears)
            ranges.append((lists._replace(adjacency=outgoing), *found))
        return self._between(nears, fars, ranges, sizes)

    def _between(
        self,
        nears: Array,
        fars: Array,
        ranges: list[tuple[_Lists, Array, Array, Array]],
        sizes: Iterator[int],
    ) -> Iterator[Hops]:
        view, candidates = self._view, np.zeros(len(nears), np.int64)
        is_few = sum(it[3].sum() for it in ranges) <= view.batch_rows
        for _, chosen, _, counts in () if is_few else ranges:
            candidates[chosen] += counts
        for cut in [slice(0, len(nears))] * bool(ranges) if is_few else cuts(candidates, sizes):
            found = []
            for lists, chosen, starts, counts in ranges:
                part = slice(*chosen.searchsorted([cut.start, cut.stop]).tolist())
                owners, places = spread(starts[part], counts[part])
                owners, edges = chosen[part].take(owners), lists.adjacency.edges(places)
                hops = Hops(owners, fars.take(owners), edges)
                kept = np.ones(len(edges), np.bool_)
                if isinstance(lists.adjacency, _Recent):
                    kept &= lists.adjacency.fars(places) == hops.fars
                if lists.has_invisible or view.hides_edges:  # the index of pairs has all edges
                    kept &= view.exist(view.edges, edges)
                if lists.skips_loops:
                    kept &= hops.fars != nears.take(owners)
                found.append(hops.take(kept.nonzero()[0]))
            yield _joined(found, True)


async def edge_numbers(
    view: GraphView, types: tuple[str, ...], ids: Array, sources: Array, targets: Array
) -> Array:
    """Find edges by their ids and ends. Return 0 for those that the view does not see.

    The base's edges between two vertices are searched once, however many of them are wanted. The
    tail's are looked up by id, because it has no index of pairs.
    """
    base, keys = (await Traversal.of(view, "out", types)).of_base(), ids.astype(np.uint64)
    _, pairs = np.unique(pair_keys(sources, targets), return_index=True)
    distinct, places = np.unique(keys, return_inverse=True)
    found, found_sources = np.zeros((2, len(distinct)), np.int64)
    for hops in await base.between(nears := sources.take(pairs), targets.take(pairs), view.sizes()):
        candidates = view.edges.id.take(hops.edges)
        at = distinct.searchsorted(candidates).clip(max=len(distinct) - 1)
        is_wanted = distinct.take(at) == candidates
        found[at[is_wanted]] = hops.edges[is_wanted]
        found_sources[at[is_wanted]] = nears.take(hops.owners[is_wanted])
        await view.spend(30 + len(at) // 10)
    numbers = np.where(found_sources.take(places) == sources, found.take(places), 0)
    if len(missing := (numbers == 0).nonzero()[0]):
        new = view.generation.new_edge_numbers(keys.take(missing), sources.take(missing))
        numbers[missing] = np.where(view.exist(view.edges, new), new, 0)
    return numbers


def _joined(found: list[Hops], in_order: bool) -> Hops:
    if len(found) == 1:
        return found[0]
    hops = Hops(*map(np.concatenate, zip(*found, strict=True)))
    return hops.take(hops.owners.argsort(kind="stable")) if in_order else hops


def _adjacency(view: GraphView, kind: int | None, outward: bool) -> Awaitable[Adjacency]:
    def arrays(sources: Array, targets: Array) -> list[Array]:
        ends = (sources, targets) if outward else (targets, sources)
        return Adjacency.arrays(*ends, first, is_sorted=outward and kind is not None)

    first = view.edges.base_range(kind)[0]
    key = "lists", kind, outward
    generation = view.snapshot.generation
    return view.hold(key, partial(_derived, generation, key, Adjacency, arrays, _DERIVING_BYTES))


def _pair_index(view: GraphView, kind: int | None) -> Awaitable[PairIndex]:
    generation, key = view.snapshot.generation, ("pairs", kind)
    return view.hold(
        key, partial(_derived, generation, key, PairIndex, PairIndex.arrays, _PAIRING_BYTES)
    )


async def _derived[S](
    generation: Generation,
    key: tuple[Any, ...],
    structure: Callable[[list[Array]], S],
    arrays: Callable[[Array, Array], list[Array]],
    edge_bytes: int,
) -> S:
    """Return a structure that is made from the ends of the base edges of the kind ``key[1]``."""
    begin, end = generation.edges.base_range(key[1])

    async def make() -> list[Array]:
        pages = generation.edges.topology
        with closing(await pages.pin(pages.chunks_between(begin, end))):
            generation.file.budget.make_room(edge_bytes * (end - begin))
            ends = generation.source.between(begin, end), generation.target.between(begin, end)
            return await compute(end - begin, partial(arrays, *ends))

    return structure(await generation.arrays(repr(key), make))
