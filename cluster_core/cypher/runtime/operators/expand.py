"""Expand operators: single-hop expansion, its counting variants, and path construction."""

from collections.abc import Collection, Hashable, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field
from itertools import compress
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, spread
from cluster_core.common.types import EntityId
from cluster_core.cypher.binder.bound_tree import NamedPath
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch
from cluster_core.cypher.runtime.context import (
    BATCH,
    READ_WORK,
    BatchTooLong,
    ExecutionContext,
    Row,
    Rows,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.expressions.kernels.limits import reserve
from cluster_core.cypher.runtime.expressions.kernels.lists import chained
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.hops import (
    HOPS_AT_A_TIME,
    ID_BYTES_IN_SET,
    OPPOSITE,
    Hop,
    HopSpec,
    hops_of,
    key_of,
    relationship_of,
    with_nodes,
)
from cluster_core.cypher.runtime.operators.scans import paired
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Stage, batched
from cluster_core.cypher.runtime.vectors import Lists, Nodes, Paths, Relationships, Vector
from cluster_core.cypher.semantics.property_values import (
    are_short,
    key_bytes,
    lookup_key,
    values_key,
)
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship, kind_of
from cluster_core.scan.plan import Direction

_Pair = tuple[EntityId, EntityId]
_Candidates = Iterable[tuple[Row, list[Hop]]]
_HOPS_PER_PAIR: Final = 100
"""Looking up one pair in the store costs as much as scanning this many relationships."""
_PREFETCHED_NODES_MAX: Final = 4_096
"""After so many start nodes, a hop prefetches no more for its batch of rows."""


@dataclass
class Expand(InterleavingStage):
    way: HopSpec

    async def feed(self, rows: Rows) -> Batches:
        way = self.way
        rows = with_nodes(rows, way.near)
        nodes = dict.fromkeys(row[way.near].id for row in rows)
        parts = hops_of(
            self.run,
            nodes,
            way.direction,
            way.types,
            typed=way.slot is not None,
            at_a_time=HOPS_AT_A_TIME if len(rows) > 1 else 1,  # preserves the order of the rows
        )
        async with aclosing(parts):
            async for hops in parts:
                for batch in self._followed(await self._candidates(rows, hops)):
                    yield batch

    async def _candidates(self, rows: Rows, hops: dict[EntityId, list[Hop]]) -> _Candidates:
        near = self.way.near
        return ((row, hops[row[near].id]) for row in rows if row[near].id in hops)

    def _followed(self, candidates: _Candidates) -> Iterator[Rows]:
        run, way, node_of = self.run, self.way, self.run.store.node
        batch: Rows = []
        for row, hops in candidates:
            near = row[way.near]
            walked = way.walked(row) if way.others else None
            for hop in hops:
                if walked and hop[1] + (near.id if hop[3] else hop[0]) in walked:
                    continue
                batch.append(copy := row.copy())
                far = copy[way.far] = node_of(hop[0])
                if way.slot is not None:
                    copy[way.slot] = relationship_of(run, near, far, hop)
                if len(batch) == BATCH:
                    yield batch
                    batch = []
        yield batch


@dataclass
class ExpandJoin(Expand):
    """Expands, and hash-joins the rows with the hops on property values.

    Many rows that start at one node then cost their number plus its degree, not the product. It
    only narrows the candidates: the filter that follows still decides, and raises any error.
    """

    is_on_far_end: bool
    """The properties are those of the far node, not of the relationship."""
    names: tuple[str, ...]
    values: list[Evaluator]

    async def _candidates(self, rows: Rows, hops: dict[EntityId, list[Hop]]) -> _Candidates:
        near = self.way.near
        rows = [row for row in rows if row[near].id in hops]
        if len({row[near].id for row in rows}) == len(rows):
            return await super()._candidates(rows, hops)
        columns = [await value.outcomes(self.run, rows) for value in self.values]
        keys = [
            (row[near].id, lookup_key(values)) if are_short(values) else None
            for row, values in zip(rows, zip(*columns, strict=True), strict=True)
        ]
        joined: dict[Hashable, list[Hop]] = {key: [] for key in keys}
        for some in batched([(node, hop) for node, each in hops.items() for hop in each]):
            elements = [self._element(node, hop) for node, hop in some]
            await self.run.load(elements)
            for (node, hop), element in zip(some, elements, strict=True):
                key = node, values_key(element.properties or {}, self.names)
                if key in joined:
                    joined[key].append(hop)
                await self.run.spend(3 + key_bytes(key[1]) // ITEM_BYTES)
        return (
            (row, hops[row[near].id] if key is None else joined[key])
            for row, key in zip(rows, keys, strict=True)
        )

    def _element(self, near: EntityId, hop: Hop) -> Element:
        node_of = self.run.store.node
        far = node_of(hop[0])
        return far if self.is_on_far_end else relationship_of(self.run, node_of(near), far, hop)


@dataclass
class PrefetchLinks(Stage):
    """Precedes a hop in a prefetch plan. It passes on one row for each node that it has cached."""

    hop: HopSpec
    seen: set[EntityId] = field(default_factory=set)
    has_room: bool = True

    async def feed(self, rows: Rows) -> Batches:
        if not self.has_room or len(self.seen) >= _PREFETCHED_NODES_MAX:
            return
        hop, unseen = self.hop, {}
        for row in with_nodes(rows, hop.near):
            if (node := row[hop.near].id) not in self.seen:
                self.seen.add(node)
                unseen[node] = row
        self.has_room = await self.run.store.prefetch_links(unseen, hop.direction, hop.types)
        if self.has_room:
            yield list(unseen.values())


@dataclass
class Connect(Stage):
    """Expand-into: finds the relationships between two bound nodes."""

    way: HopSpec
    by_pairs: bool
    """Read only the pairs, since every read of a statement that writes enters its read set."""

    async def feed(self, rows: Rows) -> Batches:
        way = self.way
        assert way.slot is not None
        rows = way.rows_with_ends(rows)
        wanted = dict.fromkeys((row[way.near].id, row[way.far].id) for row in rows)
        found = None if self.by_pairs else await self._by_neighbours(wanted)
        if found is None:
            found = await self._by_pairs(wanted)

        if not found:
            return

        def joining(row: Row) -> list[Relationship]:
            between = found.get((row[way.near].id, row[way.far].id), [])
            walked = way.walked(row) if between else ()
            return [it for it in between if key_of(it) not in walked]

        for batch in paired(way.slot, ((row, joining(row)) for row in rows)):
            yield batch

    async def _by_pairs(self, wanted: Collection[_Pair]) -> dict[_Pair, list[Relationship]]:
        store, direction = self.run.store, self.way.direction
        asked = list(wanted)
        ends = [pair[::-1] for pair in asked] if direction == "in" else asked.copy()
        if direction == "both":
            asked += [pair for pair in wanted if pair[0] != pair[1]]
            ends += [pair[::-1] for pair in asked[len(ends) :]]
        node = store.node
        between = await store.between([(node(a), node(b)) for a, b in ends], self.way.types)
        found: dict[_Pair, list[Relationship]] = {}
        for pair, some in compress(zip(asked, between, strict=True), between):
            found.setdefault(pair, []).extend(some)
        return found

    async def _by_neighbours(
        self, wanted: Collection[_Pair]
    ) -> dict[_Pair, list[Relationship]] | None:
        """Expand from the side with fewer nodes. Return None if hubs make that more costly."""
        run, way = self.run, self.way
        nears, fars = (dict.fromkeys(pair[side] for pair in wanted) for side in (0, 1))
        backwards = len(fars) < len(nears)
        room = _HOPS_PER_PAIR * len(wanted)
        nodes, direction = (fars, OPPOSITE[way.direction]) if backwards else (nears, way.direction)
        found: dict[_Pair, list[Relationship]] = {}
        parts = hops_of(run, nodes, direction, way.types, typed=True, at_a_time=1, first=room + 1)
        async with aclosing(parts):
            async for part in parts:
                if (room := room - sum(map(len, part.values()))) < 0:
                    return None
                for node, hops in part.items():
                    for hop in hops:
                        if (pair := (hop[0], node) if backwards else (node, hop[0])) in wanted:
                            ends = run.store.node(node), run.store.node(hop[0])
                            found.setdefault(pair, []).append(relationship_of(run, *ends, hop))
        return found


@dataclass
class Degree(Stage):
    """The last hop of a count: sets each row's multiplicity to its number of relationships."""

    way: HopSpec
    times: int

    async def feed(self, rows: Rows) -> Batches:
        way = self.way
        rows = with_nodes(rows, way.near)
        nodes = [row[way.near].id for row in rows]
        degrees = await self.run.store.degrees(nodes, way.direction, way.types)
        for row, degree in zip(rows, degrees, strict=True):
            row[self.times] = degree - len(way.walked_at_near(row))
        yield [row for row in rows if row[self.times]]


@dataclass
class FarEnds(Stage):
    """The last hop of a distinct node count: puts the set of neighbor ids in the far slot."""

    way: HopSpec
    all_in_one: bool
    """There are no grouping keys, so one row can hold the neighbors of all rows of an input."""
    error_slot: int | None
    """Rows with a deferred error in this slot are not merged, which would lose the error."""

    async def feed(self, rows: Rows) -> Batches:
        way = self.way
        rows = with_nodes(rows, way.near)
        slot = self.error_slot
        merged = self.all_in_one and (slot is None or all(row[slot] is None for row in rows))
        parts: dict[int, Rows] = {}
        for index, row in enumerate(rows):
            owner = 0 if self.outer is None else row[self.outer.tag]
            parts.setdefault(owner if merged else index, []).append(row)
        for some in parts.values():
            if ends := await self._ends(some):
                some[0][way.far] = ends
                yield some[:1]

    async def _ends(self, rows: Rows) -> set[EntityId]:
        way, barred = self.way, self._barred(rows)
        ends: set[EntityId] = set()
        await self.run.spend(READ_WORK)
        free = [node for node, keys in barred.items() if not keys]
        async with aclosing(self.run.store.expand(free, way.direction, way.types)) as pieces:
            async for links in pieces:
                before = len(ends)
                ends.update(links.fars)
                self.keep(ID_BYTES_IN_SET * (len(ends) - before))
                await self.run.spend(len(links.fars) // 10)
        if others := [node for node, keys in barred.items() if keys]:
            parts = hops_of(self.run, others, way.direction, way.types, typed=False)
            async with aclosing(parts):
                async for part in parts:
                    for near, hops in part.items():
                        keys = barred[near]
                        ends.update(
                            it[0] for it in hops if it[1] + (near if it[3] else it[0]) not in keys
                        )
                    self.keep(ID_BYTES_IN_SET * sum(map(len, part.values())))
        self.release()
        return ends

    def _barred(self, rows: Rows) -> dict[EntityId, set[bytes]]:
        """For each node, return its relationships that all of its rows have already traversed."""
        barred: dict[EntityId, set[bytes]] = {}
        for row in rows:
            near = row[self.way.near].id
            if barred.get(near, True):
                keys = set(map(key_of, self.way.walked_at_near(row)))
                barred[near] = barred.get(near, keys) & keys
        return barred


@dataclass
class Ends(Stage):
    """Binds or checks the end nodes of a bound relationship or list of relationships."""

    way: HopSpec
    near_is_known: bool
    is_list: bool

    async def feed(self, rows: Rows) -> Batches:
        way, batch = self.way, []
        assert way.slot is not None
        for row in rows:
            chain = self._chain(row[way.slot])
            if chain is None or not self._fits(chain, row):
                continue
            chain = chain[::-1] if way.backwards else chain
            for near in self._beginnings(chain, row):
                far = _end_of(near, chain, way.direction)
                known = near if way.far == way.near else row[way.far] if way.closes else far
                if far is not None and far == known:
                    batch.append(copy := row.copy())
                    copy[way.near], copy[way.far] = near, far
            await self.run.spend(2 * len(chain))
        yield batch

    def _chain(self, value: Datum) -> list[Relationship] | None:
        if value is None:
            return None
        chain = value if self.is_list and type(value) is list else [value]
        for each in chain:
            if type(each) is not Relationship and each is not None:
                raise type_error(f"a pattern needs a relationship here, not {kind_of(each)}")
        return None if None in chain else chain

    def _fits(self, chain: list[Relationship], row: Row) -> bool:
        way, keys = self.way, set(map(key_of, chain))
        return (
            way.least <= len(chain) == len(keys)
            and (way.most is None or len(chain) <= way.most)
            and keys.isdisjoint(way.walked(row))
            and all(not it.deleted and (way.types is None or it.type in way.types) for it in chain)
        )

    def _beginnings(self, chain: list[Relationship], row: Row) -> list[Node]:
        if self.near_is_known:
            return [row[self.way.near] for row in with_nodes([row], self.way.near)]
        return list(dict.fromkeys((chain[0].source, chain[0].target)))


def _end_of(node: Node, chain: list[Relationship], direction: Direction) -> Node | None:
    for relationship in chain:
        if direction != "in" and relationship.source == node:
            node = relationship.target
        elif direction != "out" and relationship.target == node:
            node = relationship.source
        else:
            return None
    return node


@dataclass
class MakePaths(BatchStage):
    paths: list[NamedPath]

    async def accept(self, batch: Batch) -> Batches:
        if type(batch) is ColumnBatch:
            vectors = [await _path_vector(path, self.run, batch) for path in self.paths]
            if None not in vectors:
                for path, vector in zip(self.paths, vectors, strict=True):
                    assert vector is not None
                    batch.set(path.slot, vector)
                yield batch
                return
        if len(batch) > BATCH:
            raise BatchTooLong
        await make_paths(self.paths, self.run, rows := batch.rows())
        yield rows


async def _path_vector(path: NamedPath, run: ExecutionContext, batch: Batch) -> Vector | None:
    """Like :func:`make_paths`, if all elements are entities of the column cache."""
    firsts, links = batch.column(path.first), []
    if type(firsts) is not Nodes:
        return None
    for link in map(batch.column, path.links):
        lists = Lists.singletons(link) if type(link) is Relationships else link
        if type(lists) is not Lists or type(lists.items) is not Relationships:
            return None
        links.append(lists)
    if not await reserve(run, len(batch), sum(int(it.sizes.sum()) for it in links)):
        return None
    no_links = Lists.of(Relationships(EMPTY, firsts.view), np.zeros(len(batch), np.int64))
    paths = Paths(firsts, chained(links or [no_links]))
    if path.group is None:
        return paths
    position, length = path.group
    elements = paths.relationships if position % 2 else paths.nodes()
    sizes = paths.relationships.sizes // length
    owners, repetitions = spread(np.zeros(len(batch), np.int64), sizes)
    places = elements.starts.take(owners) + position // 2 + length * repetitions
    return Lists.of(elements.items.take(places), sizes)


async def make_paths(paths: list[NamedPath], run: ExecutionContext, rows: Rows) -> None:
    for path in paths:
        for row in rows:
            relationships: list[Relationship] = []
            for slot in path.links:
                relationships += row[slot] if type(row[slot]) is list else (row[slot],)
            nodes = [row[path.first]]
            for it in relationships:
                nodes.append(it.target if it.source.id == nodes[-1].id else it.source)
            if path.group is None:
                row[path.slot] = Path(nodes, relationships)
            else:
                position, length = path.group
                elements = relationships if position % 2 else nodes
                row[path.slot] = elements[position // 2 :: length][: len(relationships) // length]
            run.take(passing=16 * len(nodes))
            await run.spend(1 + len(nodes) // 4)
