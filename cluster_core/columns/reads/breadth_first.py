"""Breadth-first search on the column cache, from many roots at once.

Each root grows a *tree*, and all trees advance together. A *state* is a vertex within one tree, and
has a dense id. An *arrival* is an edge that leads to a state from the level before. Shortest paths
are read by following arrivals back to the root, whose own arrival is a loop by the null edge.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import aclosing
from functools import partial
from itertools import product
from typing import Final, Literal, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute, gather
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.reads.traversal import CHAIN_MIN, FEW_VERTICES, Hops, Traversal
from cluster_core.columns.reads.view import GraphView

__all__ = ["UNLIMITED", "BreadthFirstSearch", "Reached", "meet"]

UNLIMITED: Final = 1 << 30
"""A depth that no search reaches."""
_FIRST_HOPS: Final = 1_000
"""The first batch of a level in :func:`meet`, whose sides often meet early in their last one."""
_SCALAR_LEVELS_MAX: Final = 64
_FIRST_ARRIVALS: Final = 512
_FRONTIER_BYTES: Final = 16
_STATE, _PARENT, _EDGE, _DEPTH = range(4)


class Reached(NamedTuple):
    """A batch of states."""

    ids: Array
    trees: Array
    vertices: Array
    depths: Array

    def where(self, mask: Array) -> Reached:
        return self if mask.all() else Reached(*(column[mask] for column in self))


class BreadthFirstSearch:
    """A search that keeps one arrival for each state, all of them, or none, as ``paths`` says.

    ``keep`` accounts for memory. ``allows`` takes trees and edges, and masks those to follow. With
    ``revisits_roots``, a cycle reaches its root like any other vertex.
    """

    def __init__(
        self,
        view: GraphView,
        traversals: list[Traversal],
        roots: Array,
        keep: Callable[[int], None],
        paths: Literal["one", "all"] | None = None,
        allows: Callable[[Array, Array], Awaitable[Array]] | None = None,
        *,
        revisits_roots: bool = False,
        is_one_tree: bool = False,
    ) -> None:
        ids, zeros = np.arange(len(roots)), np.zeros(len(roots), np.int64)
        self.view: Final = view
        self.paths: Final = paths
        self.tree_count: Final = 1 if is_one_tree else len(roots)
        self.roots: Final = Reached(ids, zeros if is_one_tree else ids, roots, zeros)
        self.frontier = [self.roots]
        self.depth = 0
        self._traversals = traversals
        self._keep = keep
        self._allows = allows
        self._visited = DenseIds()
        self._arrivals: Array = np.empty((4, _FIRST_ARRIVALS), np.int32)
        """Sorted by state whenever a level is complete."""
        self._arrival_count = 0
        if paths or not revisits_roots:
            self._visited.assign(self._keys(self.roots.trees, zeros if revisits_roots else roots))
            keep(self._visited.size_bytes)
        self._record(ids, ids, zeros, zeros)

    @property
    def size(self) -> int:
        return self._visited.count

    async def next_size(self) -> int:
        """Return an upper bound of :attr:`size` after another level."""
        size = self.size
        for part, traversal in product(self.frontier, self._traversals):
            size += traversal.entry_count(part.vertices)
            await self.view.spend(10 + len(part.ids) // 50)
        return size

    def find(self, trees: Array, vertices: Array) -> Array:
        """Return the id of each state, or -1 if it has not been reached."""
        return self._visited.find(self._keys(trees, vertices))

    def depths(self, ids: Array) -> Array:
        return gather(self._arrivals[_DEPTH], self._first_arrivals(ids))

    def prune(self, is_kept: Callable[[Reached], Array]) -> None:
        parts = (part.where(is_kept(part)) for part in self.frontier)
        self.frontier = [part for part in parts if len(part.ids)]

    async def levels(
        self, most: int, first: int | None, size_max: int | None = None
    ) -> AsyncGenerator[Reached]:
        """Yield the states to depth ``most``. Several trees stop before outgrowing ``size_max``."""
        yield self.roots
        while self.frontier and self.depth < most:
            if size_max and self.tree_count > 1 and await self.next_size() > size_max:
                return
            async with aclosing(self.advance(most - self.depth, first)) as parts:
                async for part in parts:
                    yield part

    async def grow(self) -> None:
        async with aclosing(self.advance(1)) as parts:
            async for _ in parts:
                pass

    async def advance(self, levels: int, first: int | None = None) -> AsyncGenerator[Reached]:
        """Yield the states of the next level, or of up to ``levels`` while those are small."""
        depth = self.depth
        if (reached := await self._advance_scalar(levels)) is not None:
            yield reached
        if self.depth > depth:
            return
        level, self.frontier, self.depth = self.frontier, [], depth + 1
        known, recorded, sizes = self.size, self._arrival_count, self.view.sizes(first)
        with_edges = bool(self.paths or self._allows)
        for part, traversal in product(level, self._traversals):
            for hops in traversal.expand(part.vertices, sizes, with_edges=with_edges):
                if (reached := await self._visit(part, hops, known)) is not None:
                    self.frontier.append(reached)
                    if self.paths != "all":
                        yield reached
            await self.view.spend(30 + len(part.ids) // 20)
        if self.paths == "all":
            added = self._arrivals[:, recorded : self._arrival_count]
            added[:] = await compute(added.size, lambda: added[:, added[_STATE].argsort()])
            for reached in self.frontier:
                yield reached

    async def _visit(self, part: Reached, hops: Hops, known: int) -> Reached | None:
        """Follow hops from a part of a level. The ids below ``known`` are of earlier levels."""
        await self.view.spend(30 + len(hops.fars) // 20)
        if self._allows is not None:
            if self.paths:
                ids = self.find(part.trees.take(hops.owners), hops.fars)
                hops = hops.take(((ids < 0) | (ids >= known)).nonzero()[0])
            is_allowed = await self._allows(part.trees.take(hops.owners), hops.edges)
            hops = hops.take(is_allowed.nonzero()[0])
        if not len(hops.fars):
            return None
        trees = part.trees.take(hops.owners)
        ids, new = await self._assign(self._keys(trees, hops.fars))
        if self.paths:
            kept = new if self.paths == "one" else (ids >= known).nonzero()[0]
            parents = part.ids.take(hops.owners.take(kept))
            self._record(ids.take(kept), parents, hops.edges.take(kept), self.depth)
        if not len(new):
            return None
        depths = np.full(len(new), self.depth)
        return Reached(ids.take(new), trees.take(new), hops.fars.take(new), depths)

    async def _advance_scalar(self, levels: int) -> Reached | None:
        """Follow a narrow frontier in a Python loop, which at most doubles the depth."""
        (part, traversal), *others = product(self.frontier, self._traversals)
        if others or self._allows or len(part.ids) > FEW_VERTICES or self.depth < CHAIN_MIN:
            return None
        level = list(zip(*(column.tolist() for column in part), strict=True))
        states, arrivals, ids = [], [], dict[int, int]()
        for _ in range(min(levels, self.depth, _SCALAR_LEVELS_MAX)):
            if (hops := traversal.few_hops([state[2] for state in level])) is None:
                break
            parents, level, known, self.frontier = level, [], self.size + len(ids), []
            self.depth += 1
            keys = [far * self.tree_count + parents[owner][1] for owner, far, _ in hops]
            old_ids = self._visited.find(np.array(keys, np.int64)).tolist()
            for (owner, far, edge), key, old_id in zip(hops, keys, old_ids, strict=True):
                if is_new := old_id < 0 and key not in ids:
                    ids[key] = self.size + len(ids)
                    level.append((ids[key], parents[owner][1], far, self.depth))
                if is_new or (self.paths == "all" and ids.get(key, -1) >= known):
                    arrivals.append((ids[key], parents[owner][0], edge, self.depth))
            states += level
            await self.view.spend(20)
        if not states:
            return None
        await self._assign(np.fromiter(ids, np.int64))
        self._record(*np.array(sorted(arrivals)).T)
        self.frontier = [Reached(*np.array(level).T.copy())] if level else []
        return Reached(*np.array(states).T.copy())

    def _keys(self, trees: Array, vertices: Array) -> Array:
        return vertices if self.tree_count == 1 else vertices * self.tree_count + trees

    async def _assign(self, keys: Array) -> tuple[Array, Array]:
        ids, new = await self._visited.assign_growing(self.view, keys, self._keep)
        self._keep(_FRONTIER_BYTES * len(new))
        return ids, new

    def _record(self, ids: Array, parents: Array, edges: Array, depths: Array | int) -> None:
        if not self.paths:
            return
        table, begin = self._arrivals, self._arrival_count
        self._arrival_count = end = begin + len(ids)
        if end > table.shape[1]:
            self._keep(2 * end * len(table) * table.itemsize - table.nbytes)
            self._arrivals = np.empty((len(table), 2 * end), np.int32)
            self._arrivals[:, :begin] = table[:, :begin]
        added = self._arrivals[:, begin:end]
        added[_STATE], added[_PARENT], added[_EDGE], added[_DEPTH] = ids, parents, edges, depths

    def _first_arrivals(self, ids: Array) -> Array:
        if self._arrival_count == self.size:
            return ids
        return self._arrivals[_STATE, : self._arrival_count].searchsorted(ids.astype(np.int32))

    def _arrivals_at(self, ids: Array, size: int) -> Iterator[tuple[Array, Array]]:
        """Yield batches of indexes into ``ids``, and of the arrivals at those states."""
        ends = self._first_arrivals(ids + 1)
        totals = (ends - self._first_arrivals(ids)).cumsum()
        for begin in range(0, totals[-1], size):
            places = np.arange(begin, min(begin + size, totals[-1]))
            owners = totals.searchsorted(places, "right")
            yield owners, places + (ends - totals).take(owners)

    async def paths_to(self, ids: Array, size: int) -> AsyncGenerator[tuple[Array, Array]]:
        """Yield the shortest paths to at most ``size`` states, in batches of at most that size.

        A batch is indexes into ``ids``, and for each a row of edges from the root, after zeros.
        """
        parents, edges = self._arrivals[_PARENT], self._arrivals[_EDGE]
        length = max(int(self.depths(ids).max()), 1)
        if self._arrival_count == self.size:
            steps = [ids]
            for _ in range(length - 1):
                steps.append(parents.take(steps[-1]))
                await self.view.spend(2 + len(ids) // 100)
            yield np.arange(len(ids)), edges.take(steps[::-1]).T
            return
        choices, taken = [self._arrivals_at(ids, size)], list[tuple[Array, Array]]()
        while choices:  # depth first, because the paths may be exponentially many
            del taken[len(choices) - 1 :]
            if (batch := next(choices[-1], None)) is None:
                choices.pop()
                continue
            taken.append(batch)
            await self.view.spend(30 + len(batch[1]) // 10)
            if len(taken) < length:
                choices.append(self._arrivals_at(parents.take(batch[1]), size))
                continue
            places, steps = np.arange(len(batch[1])), []
            for owners, arrivals in reversed(taken):
                steps.append(arrivals.take(places))
                places = owners.take(places)
                await self.view.spend(2 + len(places) // 100)
            yield places, edges.take(steps).T


async def meet(
    shared: BreadthFirstSearch, own: BreadthFirstSearch, partners: Array, most: int, size_max: int
) -> Array | None:
    """Search from both ends of each *pair*: a tree of ``own``, and its partner in ``shared``.

    Return the places where shortest paths cross between the sides, as rows of pairs (ascending),
    lengths, shared states and own states. Return None if several shared trees outgrow ``size_max``.

    The smaller side advances, so many pairs with one end become one search from there. The
    invariant is that of :mod:`cluster_core.scan.breadth_first`. ``partners`` must be ascending.
    """
    is_open, crossings = np.ones(len(partners), np.bool_), [np.zeros((4, 0), np.int64)]
    is_single, is_symmetric = len(partners) == 1, len(partners) == shared.tree_count

    async def probe(part: Reached, other: BreadthFirstSearch) -> None:
        ids = other.find(partners.take(part.trees), part.vertices)
        await own.view.spend(10 + len(ids) // 20)
        if len(met := (ids >= 0).nonzero()[0]):
            part, ids = Reached(*(column.take(met) for column in part)), ids.take(met)
            states = (ids, part.ids) if other is shared else (part.ids, ids)
            crossings.append(np.array([part.trees, part.depths + other.depths(ids), *states]))
            is_open[part.trees] = False

    await probe(own.roots, shared)
    while np.count_nonzero(is_open) and (levels := most - shared.depth - own.depth):
        if not is_single:
            is_open[:] &= _has_frontier(shared).take(partners) & _has_frontier(own)
            own.prune(lambda part: is_open.take(part.trees))
            shared.prune(lambda part: np.isin(part.trees, partners[is_open], kind="table"))
        if not (shared.frontier and own.frontier):
            break
        sizes = [side.size if is_single else await side.next_size() for side in (shared, own)]
        if shared.tree_count > 1 and min(sizes) > size_max:
            return None
        side, other = (shared, own) if sizes[0] <= sizes[1] else (own, shared)
        async with aclosing(side.advance(levels, _FIRST_HOPS if is_single else None)) as parts:
            async for part in parts:
                if is_symmetric or side is own:
                    await probe(part, other)
                if own.paths == "one" and not np.count_nonzero(is_open):
                    break
        for part in () if is_symmetric or side is own else own.frontier:
            await probe(part, shared)
    if is_single and own.paths == "one" and not is_open[0]:
        return crossings[-1].take([crossings[-1][1].argmin()], axis=1)
    return await compute(sum(part.size for part in crossings), partial(_shortest, crossings, own))


def _has_frontier(search: BreadthFirstSearch) -> Array:
    mask = np.zeros(search.tree_count, np.bool_)
    for part in search.frontier:
        mask[part.trees] = True
    return mask


def _shortest(parts: list[Array], own: BreadthFirstSearch) -> Array:
    """Keep each pair's shortest crossings in one level, so that no path has two of them."""
    pairs, lengths, _, states = crossings = np.concatenate(parts, axis=1)
    ranks = lengths * UNLIMITED + own.depths(states)
    order = np.lexsort((ranks, pairs))
    best = order.take((pairs := pairs.take(order)).searchsorted(pairs))
    is_kept = order == best if own.paths == "one" else ranks.take(order) == ranks.take(best)
    kept: Array = crossings.take(order[is_kept], axis=1)
    return kept
