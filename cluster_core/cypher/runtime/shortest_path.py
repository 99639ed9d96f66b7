"""Shortest-path operator for two bound nodes: ``shortestPath``, ``ANY SHORTEST`` and others."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from itertools import chain, islice
from typing import Final, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.context import PAUSE_AFTER, Row, Rows
from cluster_core.cypher.runtime.hops import OPPOSITE, Hop, key_of, relationship_of
from cluster_core.cypher.runtime.pipeline import Batches, Pipeline, batched, flow
from cluster_core.cypher.runtime.scans import paired
from cluster_core.cypher.runtime.var_length import TrailSearch
from cluster_core.cypher.values import Relationship
from cluster_core.scan.plan import Direction

_STEP_BYTES: Final = 250
_PATHS_AT_A_TIME: Final = 100

_Found: TypeAlias = tuple[int, Iterator[list[Relationship]]]
"""The least length, and the paths that have it."""


class _Side:
    """One side of a bidirectional breadth-first search."""

    def __init__(self, end: EntityId, direction: Direction) -> None:
        self.direction = direction
        self.frontier = [end]
        self.ways_in: dict[EntityId, list[tuple[EntityId, Hop]]] = {end: []}
        """For each node reached, its predecessors on shortest paths."""

    def ways_back(self, node: EntityId) -> Iterator[list[tuple[EntityId, Hop]]]:
        """Yield each shortest path from ``node`` back to this side's start."""
        way: list[tuple[EntityId, Hop]] = []
        choices = [iter(self.ways_in[node])]
        if not self.ways_in[node]:
            yield way
        while choices:
            step = next(choices[-1], None)
            del way[len(choices) - 1 :]
            if step is None:
                choices.pop()
                continue
            way.append(step)
            if self.ways_in[step[0]]:
                choices.append(iter(self.ways_in[step[0]]))
            else:
                yield way.copy()


@dataclass
class Shortest(TrailSearch):
    """Finds shortest paths by bidirectional breadth-first search.

    If no shortest path satisfies a predicate on the whole path, it falls back to enumerating all
    trails by increasing length.
    """

    only_one: bool
    test: Pipeline
    cycles: bool
    """A path of one or more relationships may end at its start node."""
    is_list: bool
    """False for a single relationship without a quantifier."""

    async def feed(self, rows: Rows) -> Batches:
        for row in self.way.rows_with_ends(rows):
            passing, found = self.run.passing_bytes, None
            async with aclosing(self._candidates(row)) as candidates:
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

    async def _candidates(self, row: Row) -> AsyncGenerator[tuple[int, Rows], None]:
        """Yield paths by increasing length. An empty batch announces a length before its search."""
        way = self.way
        assert way.slot is not None
        start = row[way.near].id
        if start != row[way.far].id or way.least == 0:
            met = await self._meet(row, start, way.most, way.walked(row))
        else:
            met = await self._shortest_cycles(row) if self.cycles else None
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
        return 1 if self.only_one and not self.test else _PATHS_AT_A_TIME

    async def _shortest_cycles(self, row: Row) -> _Found | None:
        """For each first relationship, search for the way back that does not use it again."""
        way, start = self.way, row[self.way.near].id
        if way.most == 0:
            return None
        await self.read([start], way.direction)
        walked, most = way.walked(row), way.most
        found: list[Iterator[list[Relationship]]] = []
        for hop in self.known[way.direction, start]:
            first, passing = self._relationship(start, hop), self.run.passing_bytes
            await self.run.spend(5)
            if key_of(first) in walked or not (await self.allowed([(row, first)]))[0]:
                continue
            rest = None if most is None else most - 1
            back = await self._meet(row, hop[0], rest, walked | {key_of(first)})
            if back is None:
                self.run.passing_bytes = passing
                continue
            if back[0] != rest:
                most, found = back[0] + 1, []
            found.append(map([first].__add__, back[1]))
            if self.only_one and not self.test and len(found) > 1:
                found.pop()
                self.run.passing_bytes = passing
        return (most, chain.from_iterable(found)) if most and found else None

    async def _meet(
        self, row: Row, start: EntityId, most: int | None, walked: set[bytes]
    ) -> _Found | None:
        """Search from ``start`` to the far node, without the relationships in ``walked``."""
        way = self.way
        near = _Side(start, way.direction)
        far = _Side(row[way.far].id, OPPOSITE[way.direction])
        length, middles = 0, [node for node in near.frontier if node in far.ways_in]
        while not middles:
            if length == most or not (near.frontier and far.frontier):
                return None
            side, other = (near, far) if len(near.frontier) <= len(far.frontier) else (far, near)
            await self._advance(side, row, walked)
            length, middles = length + 1, [node for node in side.frontier if node in other.ways_in]
        return length, (
            [self._relationship(*step) for step in (*reversed(first), *second)]
            for middle in middles
            for first in near.ways_back(middle)
            for second in far.ways_back(middle)
        )

    async def _advance(self, side: _Side, row: Row, walked: set[bytes]) -> None:
        run = self.run
        reached: dict[EntityId, list[tuple[EntityId, Hop]]] = {}
        for nodes in batched(side.frontier):
            await self.read(nodes, side.direction)
            steps = []
            for node in nodes:
                for hop in self.known[side.direction, node]:
                    if hop[0] not in side.ways_in and not (
                        walked and hop[1] + (node if hop[3] else hop[0]) in walked
                    ):
                        steps.append((node, hop))
                    run.work += 1
                    if run.work > PAUSE_AFTER:
                        await run.pause()
            run.take(passing=_STEP_BYTES * len(steps))
            for some in batched(steps):
                verdicts = [True] * len(some)
                if self.way.each:
                    verdicts = await self.allowed([(row, self._relationship(*it)) for it in some])
                for step, holds in zip(some, verdicts, strict=True):
                    if holds:
                        reached.setdefault(step[1][0], []).append(step)
                await run.spend(len(some) // 2)
        side.ways_in |= reached
        side.frontier = list(reached)

    def _relationship(self, node: EntityId, hop: Hop) -> Relationship:
        store = self.run.store
        return relationship_of(self.run, store.node(node), store.node(hop[0]), hop)
