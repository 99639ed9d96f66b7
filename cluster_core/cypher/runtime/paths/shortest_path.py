"""Shortest-path operator for two bound nodes: ``shortestPath``, ``ANY SHORTEST`` and others.

Each row is a bidirectional search (:mod:`cluster_core.scan.breadth_first`). If an end occurs in
several rows, its side is kept as a *shared tree*. Whatever the rows spend on their other sides is
credited to that tree, which therefore grows as long as growing is the cheaper choice. A few pairs
stay bidirectional, and many pairs with one end become one search.

As in Neo4j, a shortest path may use the relationships of the other patterns of its ``MATCH``.
"""

import weakref
from collections import Counter
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice
from typing import Final, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.context import BATCH, PAUSE_AFTER, READ_WORK, Row, Rows
from cluster_core.cypher.runtime.operators.hops import OPPOSITE, Hop, key_of, relationship_of
from cluster_core.cypher.runtime.operators.scans import paired
from cluster_core.cypher.runtime.paths.var_length import TrailSearch, allowed
from cluster_core.cypher.runtime.pipeline import Batches, Pipeline, batched, flow
from cluster_core.cypher.values import Relationship
from cluster_core.scan.breadth_first import ReadBatch, Side, meet

_STEP_BYTES: Final = 250
_TREE_BYTES: Final = 1_500
_PATHS_AT_A_TIME: Final = 100
_MEMORY_PER_BATCH_HOP: Final = 1_024
"""The paths in one batch of output have one relationship for so many bytes of the memory limit."""
_COUNTED_ENDS_MAX: Final = 4 * BATCH
_GROWING_MEMORY_SHARE: Final = 1 / 2
"""Shared trees get no credit while they hold this share of the statement's memory limit."""
_IDLE_MEMORY_SHARE: Final = 1 / 8
"""The share of that limit for the trees that the current row does not use."""

_Step: TypeAlias = tuple[EntityId, Hop]
"""A hop, with the node that it leaves."""
_End: TypeAlias = tuple[EntityId, bool]
"""A node, and True if it is at the far end of the pattern."""
Found: TypeAlias = tuple[int, Iterator[list[Relationship]]]
"""The least length, and the paths that have it."""


class Tree:
    """One side of a search, with the shortest paths from its start to the nodes it has reached.

    References back to a tree and to its stage are weak. A cycle would keep the statement's
    generation of the column cache alive until the next garbage collection.
    """

    def __init__(self, stage: Shortest, end: _End, row: Row, avoided: bytes = b"") -> None:
        start, self.is_far = end
        self.side = Side(start, partial(Tree._expand, weakref.proxy(self)), stage.run.spend)
        self.row = row
        """The row on which the per-relationship predicates are evaluated."""
        self._avoided = avoided
        """The key of a relationship that the paths must not use: the first one of a cycle."""
        self.is_shared = False
        self.size_bytes = 0
        self.work = 0
        self._stage: Shortest = weakref.proxy(stage)
        self._direction = OPPOSITE[stage.way.direction] if self.is_far else stage.way.direction
        self._ways_in: dict[EntityId, list[_Step]] = {start: []}
        """For each node reached, its predecessors on shortest paths."""
        self._prefixes: dict[EntityId, list[Relationship]] = {}
        """For some nodes, a path that begins with the path to them."""

    def hold(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        if self.is_shared:
            self._stage.keep_for_trees(size_bytes)
        else:
            self._stage.run.take(passing=size_bytes)

    def _expand(self, frontier: list[EntityId]) -> ReadBatch:
        starts = iter(range(0, len(frontier), BATCH))

        async def read() -> bool:
            start = next(starts)
            await self._follow(frontier[start : start + BATCH])
            return start + BATCH < len(frontier)

        return read

    async def _follow(self, nodes: list[EntityId]) -> None:
        stage, run, ways_in = self._stage, self._stage.run, self._ways_in
        seen, avoided = self.side.depths, self._avoided
        await stage.read(nodes, self._direction)
        steps, edges = [], 0
        for node in nodes:
            edges += len(hops := stage.known[self._direction, node])
            for hop in hops:
                if hop[0] not in seen and not (
                    avoided and hop[1] + (node if hop[3] else hop[0]) == avoided
                ):
                    steps.append((node, hop))
                run.work += 1
                if run.work > PAUSE_AFTER:
                    await run.pause()
        self.work += READ_WORK + len(nodes) + edges
        self.side.reach((), edges)
        for some in batched(steps):
            taken = await self._allowed(some)
            if stage.takes_any:
                taken = list({it[1][0]: it for it in taken if it[1][0] not in ways_in}.values())
            self.hold(_STEP_BYTES * len(taken))
            for step in taken:
                ways_in.setdefault(step[1][0], []).append(step)
            self.side.reach([hop[0] for _, hop in taken], 0)
            await run.spend(len(some) // 2)

    async def _allowed(self, steps: list[_Step]) -> list[_Step]:
        stage = self._stage
        if not stage.way.each:
            return steps
        candidates = [(self.row, stage.relationship(*it)) for it in steps]
        verdicts = await allowed(stage.run, stage.way, candidates)
        return [step for step, holds in zip(steps, verdicts, strict=True) if holds]

    def paths_to(self, node: EntityId) -> Iterator[list[Relationship]]:
        """Yield each shortest path from the start to ``node``, as a new list."""
        way: list[_Step] = []
        choices = [iter(self._ways_in[node])]
        if not self._ways_in[node]:
            yield []
        while choices:
            step = next(choices[-1], None)
            del way[len(choices) - 1 :]
            if step is None:
                choices.pop()
                continue
            way.append(step)
            if self._ways_in[step[0]]:
                choices.append(iter(self._ways_in[step[0]]))
            else:
                yield [self._stage.relationship(*it) for it in reversed(way)]

    def all_paths_to(self, node: EntityId) -> Iterator[list[Relationship]]:
        """Like :meth:`paths_to`, but a part without alternatives is built once for many paths.

        The paths to all nodes of a chain have a quadratic total length. They share their
        relationships until :meth:`forget_paths`.
        """
        steps: list[_Step] = []
        at = node
        while at not in self._prefixes and len(ways := self._ways_in[at]) == 1:
            steps.append(ways[0])
            at = ways[0][0]
        rest = [self._stage.relationship(*it) for it in reversed(steps)]
        self._stage.run.work += 2 * len(rest)
        if at not in self._prefixes and self._ways_in[at]:
            for first in self.paths_to(at):
                self._stage.run.work += 2 * len(first)
                yield first + rest
            return
        path = self._prefixes.get(at, [])[: self.side.depths[at]] + rest
        self._prefixes.update((hop[0], path) for _, hop in steps)
        yield path.copy()

    def forget_paths(self) -> None:
        self._prefixes.clear()


@dataclass
class Shortest(TrailSearch):
    """Finds shortest paths by breadth-first search.

    If no shortest path satisfies a predicate on the whole path, it falls back to enumerating all
    trails by increasing length.
    """

    only_one: bool
    test: Pipeline
    cycles: bool
    """A path of one or more relationships may end at its start node."""
    is_list: bool
    """False for a single relationship without a quantifier."""
    inputs: tuple[int, ...] | None
    """The slots that the per-relationship predicates read, or None if one of them is random."""
    _uses: Counter[_End] = field(default_factory=Counter, init=False)
    _trees: dict[_End, Tree] = field(default_factory=dict, init=False)
    """The shared trees, least recently used first."""
    _trees_bytes: int = field(default=0, init=False)
    _with_prefixes: set[Tree] = field(default_factory=set, init=False)
    """The trees that hold paths of the batch that is being filled."""

    @property
    def takes_any(self) -> bool:
        """True if any one shortest path is the answer."""
        return self.only_one and not self.test

    async def feed(self, rows: Rows) -> Batches:
        rows = self.way.rows_with_ends(rows)
        if len(self._uses) > _COUNTED_ENDS_MAX:
            self._uses.clear()
        self._uses.update(chain.from_iterable(map(self._ends_of, rows)))
        ready: Rows = []
        hops, hops_max = 0, self._memory_max // _MEMORY_PER_BATCH_HOP
        for row in rows:
            await self.run.spend(5)
            shared = self._shared_tree(row)
            paths = None if shared is None else self._paths_within(shared, row)
            if paths is None:
                yield self._taken(ready)
                async with aclosing(self._searched(row, shared)) as batches:
                    async for batch in batches:
                        yield batch
                continue
            for path in paths:
                ready.append(self._with_path(row, path))
                hops += len(path)
                await self.run.spend(2 + len(path) // 32)
                if len(ready) == BATCH or hops >= hops_max:
                    hops = 0
                    yield self._taken(ready)
        yield self._taken(ready)

    def _with_path(self, row: Row, path: list[Relationship]) -> Row:
        assert self.way.slot is not None
        row = row.copy()
        row[self.way.slot] = path if self.is_list else path[0]
        return row

    def _taken(self, ready: Rows) -> Rows:
        """Empty ``ready`` into a batch. No tree keeps its relationships, which may get loaded."""
        batch = ready.copy()
        ready.clear()
        while self._with_prefixes:
            self._with_prefixes.pop().forget_paths()
        return batch

    # Shared trees

    def _ends_of(self, row: Row) -> tuple[_End, _End]:
        return (row[self.way.near].id, False), (row[self.way.far].id, True)

    def _is_round_trip(self, row: Row) -> bool:
        """Return True if the row needs a path of one or more relationships back to its start."""
        return self.way.least > 0 and row[self.way.near].id == row[self.way.far].id

    def _shared_tree(self, row: Row) -> Tree | None:
        """Return the tree of the row's more frequent end, or None if both ends are new."""
        near, far = self._ends_of(row)
        end = far if self._uses[far] > self._uses[near] else near
        if self._is_round_trip(row) or (self._uses[end] < 2 and end not in self._trees):
            return None
        tree = self._trees.pop(end, None)
        if tree is not None and not self._serves(tree, row):
            self.keep_for_trees(-tree.size_bytes)
            tree = None
        in_use = 0 if tree is None else tree.size_bytes
        while self._trees_bytes - in_use > _IDLE_MEMORY_SHARE * self._memory_max:
            self.keep_for_trees(-self._trees.pop(next(iter(self._trees))).size_bytes)
        if tree is None:
            tree = Tree(self, end, row)
            tree.is_shared = True
            tree.hold(_TREE_BYTES)
        self._trees[end] = tree
        return tree

    def _serves(self, tree: Tree, row: Row) -> bool:
        """Return True if ``row`` allows the same relationships as the row that began ``tree``."""
        return self.inputs is not None and all(row[slot] is tree.row[slot] for slot in self.inputs)

    @property
    def _memory_max(self) -> int:
        return self.run.limits.cypher_memory_bytes_max

    def keep_for_trees(self, size_bytes: int) -> None:
        self._trees_bytes += size_bytes
        self.keep(size_bytes)

    def _paths_within(self, tree: Tree, row: Row) -> Iterable[list[Relationship]] | None:
        """Return the row's answer if ``tree`` alone has it, and otherwise None."""
        way, side = self.way, tree.side
        other = row[way.near if tree.is_far else way.far].id
        length = side.depths.get(other)
        if length is None:
            return () if not side.frontier or side.depth == way.most else None
        if self.test or length < way.least:
            return None
        self._with_prefixes.add(tree)
        paths = tree.all_paths_to(other)
        return (path[::-1] for path in paths) if tree.is_far else paths

    # The search for one row

    async def _searched(self, row: Row, shared: Tree | None) -> Batches:
        passing, found = self.run.passing_bytes, None
        async with aclosing(self._candidates(row, shared)) as candidates:
            async for length, some in candidates:
                if found is not None and length > found:
                    break
                if passed := await self._passing(some):
                    found = length
                    yield passed[:1] if self.only_one else passed
                    if self.only_one:
                        break
        self.run.passing_bytes = passing

    async def _passing(self, rows: Rows) -> Rows:
        if not rows:
            return []
        if not self.is_list:
            assert self.way.slot is not None
            for row in rows:
                (row[self.way.slot],) = row[self.way.slot]
        async with aclosing(flow(self.test, self.run, rows)) as batches:
            return [row async for batch in batches for row in batch]

    async def _candidates(self, row: Row, shared: Tree | None) -> AsyncGenerator[tuple[int, Rows]]:
        """Yield paths by increasing length. An empty batch announces a length before its search."""
        way = self.way
        assert way.slot is not None
        start = row[way.near].id
        if self._is_round_trip(row):
            met = await self._shortest_cycles(row) if self.cycles else None
        else:
            met = await self._meet(row, start, way.most, shared)
        if met is None:
            return
        length, paths = met
        while length >= way.least and (some := list(islice(paths, self._at_a_time))):
            await self.run.spend(2 * length * len(some))
            yield length, next(paired(way.slot, [(row, some)]))
        length, any_so_long = max(length + 1, way.least), True
        while any_so_long and (way.most is None or length <= way.most):
            yield length, []
            any_so_long = False
            async with aclosing(self.trails([row], length, length)) as found:
                async for trails in found:
                    any_so_long |= bool(trails)
                    yield length, await self.rows_of(trails)
            length += 1

    @property
    def _at_a_time(self) -> int:
        return 1 if self.takes_any else _PATHS_AT_A_TIME

    async def _shortest_cycles(self, row: Row) -> Found | None:
        """For each first relationship, search for the way back that does not use it again."""
        way, start = self.way, row[self.way.near].id
        if way.most == 0:
            return None
        await self.read([start], way.direction)
        most = way.most
        found: list[Iterator[list[Relationship]]] = []
        for hop in self.known[way.direction, start]:
            first, passing = self.relationship(start, hop), self.run.passing_bytes
            await self.run.spend(5)
            if not (await allowed(self.run, self.way, [(row, first)]))[0]:
                continue
            rest = None if most is None else most - 1
            back = await self._meet(row, hop[0], rest, avoided=key_of(first))
            if back is None:
                self.run.passing_bytes = passing
                continue
            if back[0] != rest:
                most, found = back[0] + 1, []
            found.append(map([first].__add__, back[1]))
            if self.takes_any and len(found) > 1:
                found.pop()
                self.run.passing_bytes = passing
        return (most, chain.from_iterable(found)) if most and found else None

    async def _meet(
        self,
        row: Row,
        start: EntityId,
        most: int | None,
        shared: Tree | None = None,
        avoided: bytes = b"",
    ) -> Found | None:
        """Search from ``start`` to the far node, without the relationship ``avoided``."""
        ends = (start, False), (row[self.way.far].id, True)
        first = shared or Tree(self, ends[0], row, avoided)
        second = Tree(self, ends[not first.is_far], row, avoided)
        middles = await meet(first.side, second.side, most)
        has_room = self._trees_bytes < _GROWING_MEMORY_SHARE * self._memory_max
        first.side.credit = first.side.credit + second.work if has_room else 0
        if not middles:
            return None
        near, far = (second, first) if first.is_far else (first, second)
        return near.side.depths[middles[0]] + far.side.depths[middles[0]], (
            before + after[::-1]
            for middle in middles
            for before in near.paths_to(middle)
            for after in far.paths_to(middle)
        )

    def relationship(self, node: EntityId, hop: Hop) -> Relationship:
        store = self.run.store
        return relationship_of(self.run, store.node(node), store.node(hop[0]), hop)
