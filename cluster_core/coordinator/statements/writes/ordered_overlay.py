"""Ordered overlay: the reads of a server with ``row_order="created"``.

Tests that were written for Neo4j often rely on the order in which a fresh store returns rows. This
overlay sorts small reads into that order, as Neo4j Community 5.26 has it:

1. The elements that the transaction has created come first.
2. Scans and lookups list the stored ones oldest first.
3. Hops list them newest first, because Neo4j prepends to a node's chain of relationships.

The operators on the store preserve the order, so the engine only has to avoid the column cache and
the sorting of pages.

A read is sorted by its size alone, whatever the ``LIMIT``, so all pages cut the same order.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import aclosing
from functools import partial
from itertools import chain, count, groupby, repeat
from operator import attrgetter
from typing import Final, NamedTuple, cast

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.coordinator.statements.reads.creation_order import ReplacedNonces
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.reads.statistics import Sampler
from cluster_core.coordinator.statements.writes.elements import Elements, weight_of_all
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer
from cluster_core.coordinator.statements.writes.write_overlay import WriteOverlay
from cluster_core.cypher.store import Links, Search
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.graph.model.values import Value
from cluster_core.scan.ordering import order_key
from cluster_core.scan.plan import AllOf, Comparison, Direction, OrderBy

__all__ = ["OrderedOverlay"]


SORTED_MAX: Final = 2_000
"""A read of more elements keeps the order of the store."""
_HELD_WEIGHT_MAX: Final = 100_000
"""So does a scan whose properties take the memory of this many elements."""

_Address = tuple[EntityId, EntityId]
"""The ids of an element and of its source. A node is its own source."""


class _Hop(NamedTuple):
    near: EntityId
    far: EntityId
    edge: EntityId
    type: str
    outward: bool

    def address(self) -> _Address:
        return self.edge, self.near if self.outward else self.far


class OrderedOverlay(WriteOverlay):
    def __init__(
        self,
        snapshot_reader: SnapshotReader,
        elements: Elements,
        changes: WriteBuffer,
        sampler: Sampler,
        limits: LimitConfig,
        replaced: ReplacedNonces,
    ) -> None:
        super().__init__(snapshot_reader, elements, changes, sampler, limits)
        self._ranks = partial(snapshot_reader.ranks, replaced)

    async def scan(
        self, search: Search, first: int, order: OrderBy | None
    ) -> AsyncGenerator[Sequence[Element]]:
        held: list[Element] = []
        weight = 0
        async with aclosing(super().scan(search, SORTED_MAX, order)) as pages:
            async for page in pages:
                held += page
                weight += await weight_of_all([element.properties or {} for element in page])
                if len(held) > SORTED_MAX or weight > _HELD_WEIGHT_MAX:
                    break
            else:
                (held,) = await self._sorted([held], _address_of)
                if len(held) > 1:
                    await self._sort_as_index(held, search, order)
            if held:
                yield held
            async for page in pages:
                yield page

    async def _sort_as_index(
        self, elements: list[Element], search: Search, order: OrderBy | None
    ) -> None:
        """An index lists a range by value, and the matches of ``IN`` in the order of its list."""
        if order is None:
            if (condition := await self._indexed_condition(search)) is None:
                return
            if condition.op == "in":
                listed = dict.fromkeys(map(order_key, cast("list[Value]", condition.value)))
                places, name = dict(zip(listed, count())), condition.property
                elements.sort(key=lambda element: places.get(_key_of(element, name), 0))
                return
            order = OrderBy(condition.property)
        elements.sort(key=partial(_key_of, name=order.property), reverse=order.descending)

    async def _indexed_condition(self, search: Search) -> Comparison | None:
        """Return the condition that an index would serve, preferring the more selective kinds."""
        indexes = await self._snapshot_reader.indexes_on(search.labels)
        names = {index.property for index in indexes if index.kind in ("range", "key")}
        where = search.where
        parts = where.conditions if isinstance(where, AllOf) else (where,)
        served = (part for part in parts if isinstance(part, Comparison) and part.property in names)
        return max(served, key=lambda part: (part.op == "eq", part.op == "in"), default=None)

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        return await self._sorted(await super().seek(labels, names, wanted), _address_of)

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        return await self._sorted(
            await super().between(pairs, types), _address_of, newest_first=True
        )

    async def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        typed: bool,
        first: int,
    ) -> AsyncGenerator[Links]:
        nodes, held, size = list(nodes), list[Links](), 0
        async with aclosing(super().expand(nodes, direction, types, typed, first)) as chunks:
            async for links in chunks:
                held.append(links)
                if (size := size + len(links.edges)) > SORTED_MAX:
                    break
            else:
                held = await self._sorted_links(nodes, held, typed)
            for links in held:
                yield links
            async for links in chunks:
                yield links

    async def _sorted_links(
        self, nodes: list[EntityId], chunks: list[Links], typed: bool
    ) -> list[Links]:
        by_node: dict[EntityId, list[_Hop]] = {}
        for links in chunks:
            nears = chain.from_iterable(map(repeat, links.nodes, links.counts))
            types = links.types or repeat("")
            for hop in map(_Hop, nears, links.fars, links.edges, types, repeat(links.outward)):
                by_node.setdefault(hop.near, []).append(hop)
        lists = await self._sorted(
            list(filter(None, map(by_node.get, nodes))), _Hop.address, newest_first=True
        )
        result = []
        for outward, hops in groupby(chain.from_iterable(lists), attrgetter("outward")):
            starts, fars, edges, names, _ = map(list, zip(*hops, strict=True))
            degrees = Counter(starts)
            counts = list(degrees.values())
            result.append(
                Links(list(degrees), counts, outward, fars, edges, names if typed else ())
            )
        return result

    async def _sorted[T](
        self,
        groups: list[list[T]],
        address_of: Callable[[T], _Address],
        *,
        newest_first: bool = False,
    ) -> list[list[T]]:
        """Sort each group by creation. A list may occur several times, and is not changed."""
        unsorted = {id(group): group for group in groups if len(group) > 1}
        if not 0 < sum(map(len, unsorted.values())) <= SORTED_MAX:
            return groups
        addresses = sorted(set(map(address_of, chain.from_iterable(unsorted.values()))))
        own = [address for address in addresses if len(address[0]) != ID_BYTES]
        if stored := [address for address in addresses if len(address[0]) == ID_BYTES]:
            ids, sources = zip(*stored, strict=True)
            ranks = dict(zip(stored, await self._ranks(ids, sources), strict=True))
            stored.sort(key=ranks.__getitem__, reverse=newest_first)
        places = dict(zip(own + stored, count()))
        ordered = {
            key: sorted(group, key=lambda item: places[address_of(item)])
            for key, group in unsorted.items()
        }
        return [ordered.get(id(group), group) for group in groups]


def _address_of(element: Element) -> _Address:
    return element.id, element.source.id if isinstance(element, Relationship) else element.id


def _key_of(element: Element, name: str) -> bytes:
    return order_key((element.properties or {}).get(name))
