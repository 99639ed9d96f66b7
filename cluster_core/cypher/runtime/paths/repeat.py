"""Repeat operator: matches a quantified path pattern by running its body again and again."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias

from cluster_core.columns.primitives.arrays import Array
from cluster_core.common.types import EntityId
from cluster_core.cypher.runtime.batches import Batch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, READ_WORK, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.pipeline import Batches, Pipeline, flow_batches
from cluster_core.cypher.runtime.vectors import Vector
from cluster_core.cypher.values import Relationship

__all__ = ["EDGE_BYTES", "Edge", "Repeat", "Step", "barred_edges", "ends_of", "relationships_of"]

Edge: TypeAlias = tuple[EntityId, str, EntityId, EntityId]
"""A relationship's id, type, source and target. Unlike an element, it never holds a record."""

EDGE_BYTES: Final = 350
"""An :data:`Edge` with the object that refers to it."""
_FIRST_TRAILS: Final = 16
_TRAILS_MAX: Final = 256


def relationships_of(run: ExecutionContext, edges: Iterable[Edge]) -> list[Relationship]:
    node, relationship = run.store.node, run.store.relationship
    return [relationship(it[0], it[1], node(it[2]), node(it[3])) for it in edges]


def _edge_of(relationship: Relationship) -> Edge:
    return relationship.id, relationship.type, relationship.source.id, relationship.target.id


def ends_of(edges: Iterable[Edge]) -> set[EntityId]:
    return {node for edge in edges for node in edge[2:]}


def barred_edges(way: HopSpec, row: Row) -> Iterator[Edge]:
    """Yield the relationships that the other links of the pattern have used."""
    for slot in way.others:
        yield from map(_edge_of, row[slot] if type(row[slot]) is list else [row[slot]])


@dataclass(frozen=True, slots=True)
class Step:
    """A subplan that matches a path of fixed length from the node in ``near``."""

    pipeline: Pipeline
    near: int
    far: int
    relationships: tuple[int, ...]
    """Their slots, in the order of traversal."""
    tag: int

    async def matches(
        self,
        run: ExecutionContext,
        starts: Iterable[tuple[Row, EntityId]],
        is_wanted: Callable[[Vector], Awaitable[Array]] | None = None,
    ) -> AsyncGenerator[list[tuple[int, EntityId, tuple[Edge, ...]]]]:
        """Yield batches of matches: the index of the start, the far node, and the edges.

        ``is_wanted`` masks the far nodes, before any object is made for a match.
        """
        far, slots, tag = self.far, self.relationships, self.tag
        rows = []
        for index, (row, node) in enumerate(starts):
            rows.append(copy := row.copy())
            copy[self.near], copy[tag] = run.store.node(node), index
        await run.spend(READ_WORK + len(rows))
        async with aclosing(flow_batches(self.pipeline, run, RowBatch(rows))) as batches:
            async for batch in batches:
                wanted = batch.where(await is_wanted(batch.column(far))) if is_wanted else batch
                for part in wanted.slices(BATCH):
                    columns = (part.column(slot).values() for slot in (tag, far, *slots))
                    found = zip(*columns, strict=True)
                    yield [(row[0], row[1].id, tuple(map(_edge_of, row[2:]))) for row in found]
                    await run.spend(len(part) * (3 + len(slots)))


class _Trail(NamedTuple):
    row: Row
    node: EntityId
    length: int = 0
    last: tuple[Edge, ...] = ()
    """The edges of the last repetition."""
    before: _Trail | None = None

    def edges(self) -> Iterator[Edge]:
        """Yield the edges, from the last to the first."""
        trail = self
        while trail.before is not None:
            yield from reversed(trail.last)
            trail = trail.before


@dataclass
class Repeat(InterleavingStage):
    """Enumerates paths depth first, in batches that bound memory and share their reads."""

    way: HopSpec
    step: Step

    def size_of(self, output: Batch) -> int:
        return self.way.size_of(output.rows())

    async def feed(self, rows: Rows) -> Batches:
        self.release()  # the trails of an abandoned attempt
        way, trail_bytes = self.way, EDGE_BYTES * len(self.step.relationships)
        waiting = [_Trail(row, row[way.near].id) for row in reversed(way.rows_with_ends(rows))]
        self.keep(trail_bytes * len(waiting))
        count = _FIRST_TRAILS
        while waiting:
            trails = waiting[: -count - 1 : -1]
            del waiting[-count:]
            self.keep(-trail_bytes * len(trails))
            yield await self._rows_of([it for it in trails if it.length >= way.least])
            if going := [it for it in trails if it.length != way.most]:
                longer = await self._longer(going, trail_bytes)
                waiting += reversed(longer)
                count = min(max(BATCH * len(going) // (len(longer) + 1), 1), _TRAILS_MAX)

    async def _longer(self, trails: list[_Trail], trail_bytes: int) -> list[_Trail]:
        longer: list[_Trail] = []
        starts = ((it.row, it.node) for it in trails)
        async with aclosing(self.step.matches(self.run, starts)) as batches:
            async for matches in batches:
                before, owner, used, visited = len(longer), None, set[Edge](), set[EntityId]()
                for index, far, edges in sorted(matches, key=lambda it: it[0]):
                    if (trail := trails[index]) is not owner and self.way.mode != "walk":
                        owner, used = trail, {*trail.edges(), *barred_edges(self.way, trail.row)}
                        if self.way.mode == "acyclic":
                            visited = {trail.node, *ends_of(trail.edges())}
                        await self.run.spend(2 + len(used) // 4)
                    if used.isdisjoint(edges) and far not in visited:
                        longer.append(
                            _Trail(trail.row, far, trail.length + len(edges), edges, trail)
                        )
                self.keep(trail_bytes * (len(longer) - before))
        return longer

    async def _rows_of(self, trails: list[_Trail]) -> Rows:
        run, way, rows = self.run, self.way, []
        for trail in trails:
            if way.closes and trail.node != trail.row[way.far].id:
                continue
            rows.append(row := trail.row.copy())
            if not way.closes:
                row[way.far] = run.store.node(trail.node)
            if way.slot is not None:
                row[way.slot] = relationships_of(run, trail.edges())[:: 1 if way.backwards else -1]
                await run.spend(2 * trail.length)
        return rows
