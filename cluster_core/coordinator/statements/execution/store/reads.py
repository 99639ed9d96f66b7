"""``cypher.store.Reads``: the snapshot, with the write buffer laid over it."""

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Any, cast

from cluster_core.columns.shard import Traffic
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Digest, EntityId, id_of
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.services.index_search import IndexSearch
from cluster_core.coordinator.statements.execution.store.base import StoreBase
from cluster_core.coordinator.statements.reads.snapshot_reader import KINDS
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.semantics.ids import integer_id
from cluster_core.cypher.store import IndexQuery, Links, Of, Search
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.graph.model.records import VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.scan.plan import Direction, OrderBy
from cluster_core.scan.scatter_gather import CHUNK

__all__ = ["StoreReads", "with_own_ends"]


class StoreReads(StoreBase):
    @property
    def is_restricted(self) -> bool:
        return self._context.policy is not None

    @property
    def scanned(self) -> int:
        return self._scanned_before + self.snapshot_reader.scanned

    def report_to(self, activity: Activity) -> None:
        """Make this the store of the current attempt of ``activity``."""
        self.activity = activity
        activity.track(
            lambda: (self.scanned, len(self.changes.touched)),
            lambda: self.snapshot_reader.is_stalled,
        )

    def scan(
        self, search: Search, *, first: int = 1_000, order: OrderBy | None = None
    ) -> AsyncGenerator[Sequence[Element]]:
        if noted := self.snapshot_reader.for_procedure():
            noted.search(KINDS[search.of], search.labels, search.where)
        return self._overlay.scan(search, first, order)

    async def count(self, search: Search) -> int:
        if noted := self.snapshot_reader.for_procedure():
            noted.count(KINDS[search.of], search.labels, search.where)
        return await self._overlay.count(search)

    async def count_by_label(self, of: Of) -> dict[str, int]:
        if noted := self.snapshot_reader.for_procedure():
            noted.count(KINDS[of], (), None)
        return await self._overlay.count_by_label(of)

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        if noted := self.snapshot_reader.for_procedure():
            noted.seek(labels, names, zip(*wanted, strict=True))
        return await self._overlay.seek(labels, names, wanted)

    async def key_owners(
        self, labels: tuple[str, ...], names: tuple[str, ...], columns: Sequence[Sequence[Value]]
    ) -> list[Node | None] | None:
        if noted := self.snapshot_reader.for_procedure():
            noted.seek(labels, names, columns)
        return await self._overlay.key_owners(labels, names, columns)

    async def by_digest(self, of: Of, digests: Sequence[Digest]) -> list[Element | None]:
        if noted := self.snapshot_reader.for_procedure():
            noted.lookup(list(map(id_of, digests)))
        named = self.cids.named
        known = {one: named[one] for one in digests if one in named}
        asked = [one for one in dict.fromkeys(digests) if one not in known]
        if of == "nodes":
            stored = await self.snapshot_reader.entities(VERTEX, asked, asked)
        else:
            stored = await self.snapshot_reader.edges(asked)
        known |= {one.digest: self._elements.of(one) for one in stored if one is not None}
        kind = Node if of == "nodes" else Relationship
        found = map(known.get, digests)
        return [one if isinstance(one, kind) and not one.deleted else None for one in found]

    async def stored_nodes(self, ids: Sequence[EntityId]) -> list[Node | None]:
        if noted := self.snapshot_reader.for_procedure():
            noted.lookup(ids)
        own = self.cids.by_integer_id  # a new node does not have its storage id yet
        found = (own.get(integer_id(name, name)) or [self.node(name)] for name in ids)
        nodes = [cast("Node", elements[0]) for elements in found]
        await self.load(nodes)
        return [None if node.deleted else node for node in nodes]

    async def by_integer_id(self, of: Of, ids: Sequence[int]) -> list[list[Element]]:
        kind = Node if of == "nodes" else Relationship
        own = [
            [one for one in self.cids.by_integer_id.get(number, ()) if type(one) is kind]
            for number in ids
        ]
        unknown = [number for number, new in zip(ids, own, strict=True) if not new]
        stored = await self.snapshot_reader.by_integer_id(KINDS[of], unknown)
        if noted := self.snapshot_reader.for_procedure():
            noted.lookup([id_of(it.digest) for matches in stored.values() for it in matches])
        found = (
            new or map(self._elements.of, stored[number])
            for number, new in zip(ids, own, strict=True)
        )
        return [[one for one in some if not one.deleted] for some in found]

    def search(
        self, query: IndexQuery, keep: Callable[[int], None], traffic: Traffic
    ) -> AsyncGenerator[list[tuple[Element, float]]]:
        search = IndexSearch(self._context, self.snapshot_reader, self._elements, self.changes)
        return search.pages(query, keep, traffic)

    def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links]:
        if noted := self.snapshot_reader.for_procedure():
            noted.expand(nodes := list(nodes), direction, types)
        return self._overlay.expand(nodes, direction, types, typed, first)

    async def degrees(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> list[int]:
        degrees, time_slice = dict.fromkeys(nodes, 0), TimeSlice(CHUNK)
        async with aclosing(self.expand(list(degrees), direction, types)) as chunks:
            async for links in chunks:
                for node, count in zip(links.nodes, links.counts, strict=False):
                    degrees[node] += count
                await time_slice.spend(len(links.counts) // 4)
        return list(map(degrees.__getitem__, nodes))

    async def prefetch_links(
        self, nodes: Iterable[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> bool:
        return await self._overlay.prefetch_links(nodes, direction, types)

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        if noted := self.snapshot_reader.for_procedure():
            stored = (pair for pair in pairs if not any(map(is_new, pair)))
            noted.between([(source.id, target.id) for source, target in stored], types)
        return await self._overlay.between(pairs, types)

    def node(self, id: EntityId) -> Node:
        return self._elements.node(id)

    def relationship(self, id: EntityId, type: str, source: Node, target: Node) -> Relationship:
        return self._elements.relationship(id, type, source, target)

    async def load(self, elements: Iterable[Element]) -> None:
        await self._elements.load(elements)

    def digest_of(self, element: Element) -> Digest:
        return self.cids.digest_of(element) if element.record is None else element.record.digest

    @contextmanager
    def without_keeping(self) -> Iterator[None]:
        """Add no elements to the identity map. Nothing may be written while they are in use."""
        keeps, self._elements.keeps = self._elements.keeps, False
        try:
            yield
        finally:
            self._elements.keeps = keeps


def with_own_ends(virtual: Element, own: Callable[[Node], Any]) -> Element:
    """Return a virtual element whose stored ends, if it has any, are replaced by ``own`` ones."""
    if not isinstance(virtual, Relationship) or virtual.record is None:
        return virtual
    copy = Relationship(virtual.id, virtual.type, own(virtual.source), own(virtual.target))
    copy.read(virtual.record)
    return copy
