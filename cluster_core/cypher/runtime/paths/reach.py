"""Reachability: finds each end of a variable-length link once, by breadth-first search.

It replaces the enumeration of trails when duplicates do not matter. A shortest walk to another
node repeats no node, and so is a trail. The start node is reachable if a cycle leads back to it,
which must not return by the relationship that it left by. The minimum length is at most one step:
the planner enumerates the steps before that, and bars their relationships from the search.

A link is still enumerated where a shortest walk may be no trail: if a later link of its ``MATCH``
could use the same relationships, or if a repetition is longer than one relationship or two directed
ones of different types.
"""

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from itertools import chain, compress, repeat
from typing import Final, NamedTuple, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.context import READ_WORK, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.hops import ID_BYTES_IN_SET, HopSpec, relationship_of
from cluster_core.cypher.runtime.operators.scans import paired
from cluster_core.cypher.runtime.paths.repeat import EDGE_BYTES, Edge, Step, barred_edges
from cluster_core.cypher.runtime.paths.var_length import allowed
from cluster_core.cypher.runtime.pipeline import Batches, Stage, batched
from cluster_core.cypher.store import Links

__all__ = ["Reach", "RepeatReach"]

_VISITED_PER_GROUP: Final = 10_000
"""Searches from several rows run together while they visit fewer nodes than this in all."""
_GROUP_GROWTH: Final = 4


@dataclass
class Reach(Stage):
    way: HopSpec
    excludes_start: bool
    length: int | None
    """The slot for the length of the shortest trail."""
    as_set: bool
    """Produce one row, with the set of all reachable ids in the far slot."""

    async def feed(self, rows: Rows) -> Batches:
        way, node_of = self.way, self.run.store.node
        for row in way.rows_with_ends(rows):
            ends: set[EntityId] = set()
            async with aclosing(self._levels(row, ends)) as levels:
                async for depth, level in levels:
                    if self.length is not None:
                        row[self.length] = depth
                    if way.closes and row[way.far].id in level:
                        yield [row]
                        break
                    if not way.closes and not self.as_set:
                        for batch in paired(way.far, [(row, map(node_of, level))]):
                            yield batch
            self.release()
            if self.as_set and ends:
                row[way.far] = ends
                yield [row]

    async def _levels(
        self, row: Row, seen: set[EntityId]
    ) -> AsyncGenerator[tuple[int, list[EntityId]]]:
        """Yield newly reached nodes in chunks, with their depth. Then ``seen`` holds all of them.

        The last hop of a count, usually the largest, runs no Python code per node.
        """
        way, start = self.way, row[self.way.near].id
        seeks_cycle = not self.excludes_start and (not way.closes or row[way.far].id == start)
        seen.add(start)
        if is_reached := seeks_cycle and way.least == 0:
            yield 0, [start]
        frontier, depth = [start], 0
        while frontier and depth != way.most:
            depth += 1
            following: list[EntityId] = []
            async with aclosing(_steps(self.run, way, row, frontier)) as pieces:
                async for _, fars, _ in pieces:
                    before = len(seen)
                    if seeks_cycle and not is_reached and way.direction != "both" and start in fars:
                        is_reached = True
                        yield depth, [start]
                    if self.as_set and depth == way.most:
                        seen.update(fars)
                    else:
                        new = [far for far in dict.fromkeys(fars) if far not in seen]
                        seen.update(new)
                        following += new
                        yield depth, new
                    self.keep(ID_BYTES_IN_SET * (len(seen) - before))
                    await self.run.spend(len(fars) // 10)
            frontier = following
        if is_reached:
            return
        if seeks_cycle and way.direction == "both":
            is_exact = self.length is not None
            if length := await _shortest_cycle(self, way, row, is_exact=is_exact):
                yield length, [start]
                return
        seen.discard(start)


class _Steps(NamedTuple):
    """Relationships, as columns of ids."""

    nears: Iterable[EntityId]
    fars: Sequence[EntityId]
    edges: Sequence[EntityId]


async def _steps(
    run: ExecutionContext, way: HopSpec, row: Row, nodes: list[EntityId]
) -> AsyncGenerator[_Steps]:
    """Yield the relationships at ``nodes`` that the search for ``row`` may follow."""
    barred = way.walked(row)
    await run.spend(READ_WORK)
    pieces = run.store.expand(nodes, way.direction, way.types, typed=bool(way.each))
    async with aclosing(pieces):
        async for links in pieces:
            nears = chain.from_iterable(map(repeat, links.nodes, links.counts))
            if not (barred or way.each):
                yield _Steps(nears, links.fars, links.edges)
                continue
            listed = list(nears)
            kept = await _passing(run, way, row, listed, links, barred)
            yield _Steps(
                *([it[index] for index in kept] for it in (listed, links.fars, links.edges))
            )


async def _passing(
    run: ExecutionContext,
    way: HopSpec,
    row: Row,
    nears: list[EntityId],
    links: Links,
    barred: set[bytes],
) -> list[int]:
    """Return the indexes of the ``links`` that are not barred, and satisfy the predicates."""
    sources, node = nears if links.outward else links.fars, run.store.node
    free = [at for at, edge in enumerate(links.edges) if edge + sources[at] not in barred]
    await run.spend(len(nears) // 4)
    if not way.each:
        return free
    kept: list[int] = []
    for indexes in batched(free):
        passing, steps = run.passing_bytes, []
        for at in indexes:
            hop = links.fars[at], links.edges[at], links.types[at], links.outward
            steps.append((row, relationship_of(run, node(nears[at]), node(hop[0]), hop)))
        await run.spend(2 * len(steps))
        kept += compress(indexes, await allowed(run, way, steps))
        run.passing_bytes = passing
    return kept


async def _shortest_cycle(stage: Stage, way: HopSpec, row: Row, *, is_exact: bool) -> int:
    """Return the length of the shortest undirected cycle through the near node, or 0 for none.

    On a cycle, two paths meet that start with different relationships. Unless ``is_exact``, the
    first cycle that is found will do, which may be longer by one.
    """
    start = row[way.near].id
    branches: dict[EntityId, tuple[bytes, int]] = {}
    frontier, depth, found = [start], 0, 0
    while frontier and not found and (way.most is None or 2 * depth < way.most):
        following = []
        async with aclosing(_steps(stage.run, way, row, frontier)) as pieces:
            async for steps in pieces:
                for near, far, edge in zip(*steps, strict=True):
                    if far == start:
                        if depth == 0:
                            return 1
                        continue  # seen from the other side at depth 0
                    branch = branches[near][0] if depth else edge + far
                    if far not in branches:
                        branches[far] = branch, depth + 1
                        following.append(far)
                    elif branches[far][0] != branch:
                        length = depth + 1 + branches[far][1]
                        if way.most is None or length <= way.most:
                            found = length
                            if length % 2 or not is_exact:
                                return found
                stage.keep(2 * ID_BYTES_IN_SET * len(steps.fars))
                await stage.run.spend(len(steps.fars))
        frontier, depth = following, depth + 1
    return found


_Visit: TypeAlias = tuple[int, EntityId]
"""The index of a row, and a node that its search has reached."""


@dataclass
class RepeatReach(InterleavingStage):
    """Reachability by a quantified path pattern, whose repetition runs as a subplan.

    Its conditions may allow an undirected relationship in one direction only, so a cycle cannot be
    sought from both sides. Instead a node is visited by up to two walks with different first
    relationships. One of those can return to the start by any given relationship.
    """

    way: HopSpec
    excludes_start: bool
    length: int | None
    """The slot for the length of the shortest trail."""
    step: Step

    async def feed(self, rows: Rows) -> Batches:
        rows, begin, count = self.way.rows_with_ends(rows), 0, 1
        while group := rows[begin : begin + count]:
            visited: dict[_Visit, list[Edge]] = {}
            try:
                async with aclosing(self._levels(group, visited)) as levels:
                    async for depth, visits in levels:
                        yield self._rows_of(group, depth, visits)
            finally:
                self.release()
            begin += count
            is_small = _GROUP_GROWTH * len(visited) < _VISITED_PER_GROUP
            count = count * _GROUP_GROWTH if is_small else max(count // 2, 1)

    def _rows_of(self, rows: Rows, depth: int, visits: list[_Visit]) -> Rows:
        way, found = self.way, []
        for index, node in visits:
            if not way.closes or rows[index][way.far].id == node:
                found.append(row := rows[index].copy())
                row[way.far] = self.run.store.node(node)
                if self.length is not None:
                    row[self.length] = depth
        return found

    async def _levels(
        self, rows: Rows, visited: dict[_Visit, list[Edge]]
    ) -> AsyncGenerator[tuple[int, list[_Visit]]]:
        """Yield new visits with their depth. ``visited`` has the first edges of their walks."""
        way = self.way
        starts = [row[way.near].id for row in rows]
        barred = [set(barred_edges(way, row)) for row in rows]
        seeks_cycle = bool(way.least) and not self.excludes_start
        walks_max = 2 if seeks_cycle and way.direction == "both" else 1
        may_return = [seeks_cycle] * len(rows)
        if not way.least and not self.excludes_start:
            yield 0, list(enumerate(starts))
        frontier: list[tuple[int, EntityId, Edge | None]]
        frontier, depth = [(index, node, None) for index, node in enumerate(starts)], 0
        while frontier and depth != way.most:
            level, frontier, depth = frontier, [], depth + len(self.step.relationships)
            for walks in batched(level):
                nears = ((rows[index], node) for index, node, _ in walks)
                async with aclosing(self.step.matches(self.run, nears)) as batches:
                    async for matches in batches:
                        before, new = len(frontier), []
                        for place, far, edges in matches:
                            index, _, first = walks[place]
                            if first in edges or not barred[index].isdisjoint(edges):
                                continue
                            if far == starts[index]:
                                new += [(index, far)] * may_return[index]
                                may_return[index] = False
                                continue
                            first, known = first or edges[0], visited.setdefault((index, far), [])
                            if len(known) < walks_max and first not in known:
                                new += [] if known else [(index, far)]
                                known.append(first)
                                frontier.append((index, far, first))
                        self.keep(EDGE_BYTES * (len(frontier) - before))
                        yield depth, new
