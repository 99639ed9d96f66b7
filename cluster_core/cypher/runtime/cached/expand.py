"""Single-hop operators on the column cache: expand, expand-into, degree, and relationship ends."""

from collections.abc import Iterator
from contextlib import aclosing
from dataclasses import dataclass

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, spread
from cluster_core.columns.reads.traversal import SIDES, Hops, Traversal
from cluster_core.columns.reads.view import GraphView
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch
from cluster_core.cypher.runtime.context import BATCH
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.expressions.vectorized import satisfying
from cluster_core.cypher.runtime.operators.expand import Ends
from cluster_core.cypher.runtime.operators.hops import (
    HopSpec,
    key_of,
    node_numbers,
)
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage
from cluster_core.cypher.runtime.vectors import (
    Lists,
    Nodes,
    Numbers,
    Relationships,
    Vector,
)

__all__ = [
    "CachedConnect",
    "CachedDegree",
    "CachedEnds",
    "CachedExpand",
    "HopStage",
    "is_untraversed",
]


def is_untraversed(
    view: GraphView, batch: ColumnBatch, slots: tuple[int, ...], edges: Array
) -> Array:
    """Relationship uniqueness: return a mask of the rows whose edge is in none of ``slots``."""
    mask = np.ones(len(edges), np.bool_)
    for other in map(batch.column, slots):
        if type(other) is Relationships:
            mask &= other.codes != edges
        elif type(other) is Lists and type(other.items) is Relationships:
            owners, places = spread(other.starts, other.sizes)
            mask[owners[other.items.codes.take(places) == edges.take(owners)]] = False
        else:
            pairs = zip(Relationships(edges, view).values(), other.values(), strict=True)
            mask &= [
                key_of(edge) not in map(key_of, walked if type(walked) is list else [walked])
                for edge, walked in pairs
            ]
    return mask


@dataclass
class HopStage(BatchStage):
    """A stage that follows ``way`` from the nodes of each batch."""

    way: HopSpec

    async def prepared(self, batch: Batch) -> tuple[ColumnBatch, Array, Traversal]:
        """Drop the rows with a null end. Return the others, their near ends, and the traversal."""
        view, way, rows = self.run.graph, self.way, batch.columnar()
        for slot in (way.near, way.far) if way.closes else (way.near,):
            if len(rows):
                numbers = node_numbers(view, column := rows.column(slot))
                if type(column) is not Nodes:
                    rows.set(slot, Nodes(numbers, view))
                    await self.run.spend(len(rows))
                rows = rows if numbers.all() else rows.take(numbers.nonzero()[0])
        with_edges = way.slot is not None or bool(way.others or way.each)
        traversal = await Traversal.of(view, way.direction, way.types, with_edges=with_edges)
        return rows, self.numbers(rows, way.near), traversal

    def numbers(self, rows: ColumnBatch, slot: int) -> Array:
        return node_numbers(self.run.graph, rows.column(slot)) if len(rows) else EMPTY

    def followed(self, rows: ColumnBatch, hops: Hops) -> Batch:
        """Return one row for each hop that repeats no relationship of its row."""
        view, way, output = self.run.graph, self.way, rows.take(hops.owners)
        if not way.closes:
            output.set(way.far, Nodes(hops.fars, view))
        if way.slot is not None:
            output.set(way.slot, Relationships(hops.edges, view))
        if not way.others or not len(output):
            return output
        return output.where(is_untraversed(view, output, way.others, hops.edges))


@dataclass
class CachedExpand(HopStage):
    first: int | None
    """The size of the first batch, if the consumer may stop early."""
    in_order: bool
    """The order of the input rows is kept."""

    def __post_init__(self) -> None:
        self.sizes = self.run.graph.sizes(self.first)

    async def accept(self, batch: Batch) -> Batches:
        rows, nears, traversal = await self.prepared(batch)
        with_edges = self.way.slot is not None or bool(self.way.others)
        for hops in traversal.expand(
            nears, self.sizes, with_edges=with_edges, in_order=self.in_order
        ):
            yield self.followed(rows, hops)


@dataclass
class CachedConnect(HopStage):
    """Expand-into: finds the relationships between two bound nodes."""

    async def accept(self, batch: Batch) -> Batches:
        rows, nears, traversal = await self.prepared(batch)
        fars = self.numbers(rows, self.way.far)
        await self.run.spend(len(rows) // 50)
        for hops in await traversal.between(nears, fars, self.run.graph.sizes()):
            yield self.followed(rows, hops)


@dataclass
class CachedDegree(HopStage):
    """The last hop of a count: sets each row's multiplicity instead of listing its relationships.

    ``condition`` reads only the relationship and its far end, so a node's count is computed once,
    however many rows reach the node. A row's own relationships are then subtracted from it.
    """

    times: int
    condition: Evaluator | None
    counts: Array | None = None
    """By node number: 1 + the count, or 0 if it is not known yet."""

    async def accept(self, batch: Batch) -> Batches:
        rows, nears, traversal = await self.prepared(batch)
        if not len(rows):
            return
        others = list(map(rows.column, self.way.others))
        if not all(type(it.items if type(it) is Lists else it) is Relationships for it in others):
            counts = await self._listed(rows, nears, traversal)
        else:
            counts = await self._counts(nears, traversal)
            for edges in _edge_columns(others):
                await self._subtract(counts, nears, edges)
        rows.set(self.times, Numbers(counts))
        yield rows.where(counts > 0)

    async def _counts(self, nears: Array, traversal: Traversal) -> Array:
        if self.condition is None:
            return await traversal.degrees(nears)
        if self.counts is None:
            self.counts = np.zeros(self.run.graph.vertices.capacity, np.int32)
        if len(unknown := nears[self.counts.take(nears) == 0]):
            self.counts[unknown] = places = np.arange(len(unknown), dtype=np.int32)
            unknown = unknown[self.counts.take(unknown) == places]  # one of each
            self.counts[unknown] = 1 + await self._listed(None, unknown, traversal)
        return self.counts.take(nears).astype(np.int64) - 1

    async def _listed(self, rows: ColumnBatch | None, nears: Array, traversal: Traversal) -> Array:
        """Count by expanding. With ``rows``, their own relationships are left out."""
        view, counts = self.run.graph, np.zeros(len(nears), np.int64)
        with_edges = rows is not None or self.way.slot is not None
        for hops in traversal.expand(nears, view.sizes(), with_edges=with_edges):
            passing = await self._passing(hops.fars, hops.edges)
            if rows is not None and len(passing):
                passing = passing & is_untraversed(
                    view, rows.take(hops.owners), self.way.others, hops.edges
                )
            owners = hops.owners if passing.all() else hops.owners[passing]
            counts += np.bincount(owners, minlength=len(nears))
            await self.run.spend(len(hops.owners) // 30)
        return counts

    async def _subtract(self, counts: Array, nears: Array, edges: Array) -> None:
        view, way = self.run.graph, self.way
        sources, targets = view.generation.source.take(edges), view.generation.target.take(edges)
        is_out, is_in = sources == nears, targets == nears
        is_counted = {"out": is_out, "in": is_in, "both": is_out | is_in}[way.direction]
        chosen = is_counted.nonzero()[0]
        if way.types is not None and len(chosen):
            kinds = [view.edges.kinds.codes.get((it,), 0) for it in way.types]
            chosen = chosen[np.isin(view.edges.kind.take(edges.take(chosen)), kinds)]
        fars = np.where(is_out.take(chosen), targets.take(chosen), sources.take(chosen))
        counts[chosen] -= await self._passing(fars.astype(np.int64), edges.take(chosen))

    async def _passing(self, fars: Array, edges: Array) -> Array:
        if self.condition is None or not len(fars):
            return np.ones(len(fars), np.bool_)
        view, way = self.run.graph, self.way
        hops = ColumnBatch(len(fars), len(self.seed), {way.far: Nodes(fars, view)})
        if way.slot is not None:
            hops.set(way.slot, Relationships(edges, view))
        return await satisfying(self.run, self.condition, hops)


def _edge_columns(vectors: list[Vector]) -> Iterator[Array]:
    for vector in vectors:
        if type(vector) is Lists and type(vector.items) is Relationships:
            for position in range(vector.sizes.max()):
                edges = vector.items.codes.take(vector.starts + position, mode="clip")
                yield np.where(position < vector.sizes, edges, 0)  # edge 0 has no ends
        elif isinstance(vector, Relationships):
            yield vector.codes


@dataclass
class CachedEnds(HopStage):
    """Binds both ends of the relationships that a scan of the cache has found."""

    async def accept(self, batch: Batch) -> Batches:
        view, way, sides = self.run.graph, self.way, SIDES[self.way.direction]
        assert way.slot is not None
        if type(batch.column(way.slot)) is not Relationships:  # from an index of the store
            ends = Ends(way, False, False, run=self.run, seed=self.seed)
            for part in batch.slices(BATCH):
                async with aclosing(ends.accept(part)) as outputs:
                    async for output in outputs:
                        yield output
            return
        for part in batch.slices(max(view.batch_rows // len(sides), 1)):
            rows, is_outward = part.columnar(), np.tile(sides, len(part))
            if len(sides) > 1:
                rows = rows.take(np.arange(len(rows)).repeat(len(sides)))
            found = rows.column(way.slot)
            assert isinstance(found, Relationships)
            sources, targets = found.ends(sources=True).codes, found.ends(sources=False).codes
            rows.set(way.near, Nodes(np.where(is_outward, sources, targets), view))
            rows.set(way.far, Nodes(np.where(is_outward, targets, sources), view))
            mask = is_untraversed(view, rows, way.others, found.codes)
            if way.near == way.far:
                mask &= sources == targets
            if way.direction == "both":  # a self-loop matches once
                mask &= is_outward | (sources != targets)
            yield rows.where(mask)
