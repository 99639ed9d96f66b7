"""Identity map of a statement's nodes and relationships.

A read-only statement creates a new object each time, which is freed with its row. A writing
statement keeps one object per entity, so that every reference sees its changes.
"""

from collections.abc import Iterable, Mapping
from itertools import chain, filterfalse
from typing import Final, Literal, cast

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice, in_slices
from cluster_core.common.types import ID_BYTES, Digest, EntityId, id_of
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.coordinator.statements.results import load_record
from cluster_core.coordinator.statements.writes.write_memory import ELEMENT_BYTES, MemoryAccount
from cluster_core.cypher.semantics.property_values import are_short
from cluster_core.cypher.semantics.sizes import property_text_bytes
from cluster_core.cypher.values import Element, Node, Relationship, identity_of
from cluster_core.errors import TooLarge
from cluster_core.graph.model.entities import Entity, Vertex
from cluster_core.graph.model.float_lists import is_vector
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.scan.scatter_gather import CHUNK

__all__ = ["Elements", "is_new", "weight_of_all", "weight_of_short"]

_DEFAULT_HELD_MAX: Final = LimitConfig().query_held_max
"""``query_held_max`` applies to write transactions only if it is configured."""

_WEIGHT_OF_WORK: Final = 8
"""Ten values, 40 floats or 4 kB of text, take about as much memory as this many empty elements."""
_WEIGHT_PER_TURN: Final = 10_000
"""Weighing so much takes about 2 ms."""


def weight_of(properties: dict[str, Value] | None) -> int:
    """Estimate the memory of ``properties``, in units of one empty element."""
    if not properties:
        return 0
    if are_short(properties.values()):
        return weight_of_short(properties)
    return _measured(properties)[0]


def _measured(properties: dict[str, Value]) -> tuple[int, int]:
    """Return the weight of properties that are not all short, and the bytes of their text."""
    others, values, floats = properties.copy(), len(properties), 0
    for name, value in properties.items():
        if type(value) is list:
            if is_vector(value):
                floats += len(value)
                del others[name]
            else:
                values += len(value)
    text = property_text_bytes(others)
    return _WEIGHT_OF_WORK * (values // 10 + floats // 40 + text // 4096), text


def weight_of_short(properties: dict[str, Value]) -> int:
    """Like :func:`weight_of`, but by the number of properties alone."""
    return _WEIGHT_OF_WORK * (len(properties) // 10)


async def weight_of_all(maps: list[dict[str, Value]]) -> int:
    """Return the total :func:`weight_of` of ``maps``."""
    if _have_short_values(maps):
        return sum(map(weight_of_short, maps))
    total, time_slice = 0, TimeSlice(_WEIGHT_PER_TURN)
    for weight in map(weight_of, maps):
        total += weight
        await time_slice.spend(weight)
    return total


def _have_short_values(maps: list[dict[str, Value]]) -> bool:
    return are_short(chain.from_iterable(map(dict.values, maps)))


def is_new(element: Element) -> bool:
    """Return whether the element was created by the transaction rather than read."""
    return len(element.id) != ID_BYTES


class Elements:
    """Creates and loads elements. With ``kept`` it holds them, and charges ``account``."""

    def __init__(
        self,
        snapshot_reader: SnapshotReader,
        limits: LimitConfig,
        account: MemoryAccount,
        *,
        kept: bool,
    ) -> None:
        self._snapshot_reader = snapshot_reader
        self._limits = limits
        self.keeps = kept
        self.account: Final = account
        self.deleted_hubs: Final[set[EntityId]] = set()
        """Deleted nodes whose relationships count as deleted too (``deletion.py``)."""
        self.has_adopted_relationships = False
        """True if some come from another snapshot, and may not exist in this one."""
        self.digests: Final[dict[EntityId, Digest]] = {}
        """The CIDs of nodes that need not have a record, by id."""
        self._nodes: dict[EntityId, Node] = {}
        self._relationships: dict[bytes, Relationship] = {}
        self._settled = 0, 0
        """The numbers of nodes and of relationships that the last :meth:`forget` has left."""
        self._ends: dict[EntityId, Node] = {}
        """The unchanged ones among those nodes, which changed relationships refer to."""
        self._weight = 0
        self._weighing = TimeSlice(_WEIGHT_PER_TURN)
        account.owns(self._nodes.values(), self._relationships.values())

    def node(self, id: EntityId) -> Node:
        if not self.keeps:
            return self._nodes.get(id) or Node(id)
        return self._nodes.get(id) or self.keep_node(Node(id))

    def relationship(self, id: EntityId, type: str, source: Node, target: Node) -> Relationship:
        known = self._relationships.get(id + source.id) if self._relationships else None
        if self.deleted_hubs and not known and self.deleted_hubs & {source.id, target.id}:
            known = Relationship(id, type, source, target)
            known.deleted = True
        if not self.keeps:
            return known or Relationship(id, type, source, target)
        return known or self.keep_relationship(Relationship(id, type, source, target))

    def relationships(self) -> list[Relationship]:
        return list(self._relationships.values())

    def keep_node(self, node: Node) -> Node:
        """Add a node to the map. The caller accounts for its properties."""
        self.weigh(1)
        self._nodes[node.id] = node
        return node

    def keep_relationship(self, relationship: Relationship) -> Relationship:
        self.weigh(1)
        self._relationships[identity_of(relationship)] = relationship
        return relationship

    def keep_all(self, elements: list[Element], identities: list[bytes], weight: int) -> None:
        """Add new elements of one kind, whose properties have this ``weight`` in all."""
        self.weigh(len(elements) + weight)
        kept = self._nodes if type(elements[0]) is Node else self._relationships
        kept.update(zip(identities, elements, strict=True))  # type: ignore[arg-type]

    def of_digests(self, digests: list[Digest | None]) -> list[Node | None]:
        """Return the kept node with each CID, without loading it."""
        ids = [digest and digest[:ID_BYTES] for digest in digests]
        found = dict(zip(filter(None, ids), filter(None, digests), strict=True))
        self.digests.update(found)
        if unknown := list(filterfalse(self._nodes.__contains__, found)):
            self.keep_all(list(map(Node, unknown)), unknown, 0)
        return list(map(self._nodes.get, ids))  # type: ignore[arg-type]

    async def forget(self, touched: Mapping[bytes, Element]) -> None:
        """Drop what was read from the snapshot, which is about to be replaced.

        The ``touched`` elements stay as they are. The other ends of touched relationships stay too,
        but unloaded. The work is that of the last statement, and a glance at each such end.
        """
        time_slice, ends = TimeSlice(CHUNK), self._ends
        node_count, relationship_count = self._settled
        kept: list[Relationship] = []
        while len(self._relationships) > relationship_count:
            identity, relationship = self._relationships.popitem()
            if identity in touched:
                kept.append(relationship)
                ends[relationship.source.id] = relationship.source
                ends[relationship.target.id] = relationship.target
            else:
                self._unweigh(relationship)
            await time_slice.spend(1)
        self._relationships.update((identity_of(link), link) for link in reversed(kept))
        kept_nodes: list[Node] = []
        while len(self._nodes) > node_count:
            name, node = self._nodes.popitem()
            if name in touched or name in ends:
                kept_nodes.append(node)
            else:
                self._unweigh(node)
                self.digests.pop(name, None)
            await time_slice.spend(1)
        self._nodes.update((node.id, node) for node in reversed(kept_nodes))
        loaded = [node for node in ends.values() if node.properties is not None or node.deleted]
        async for nodes in in_slices(loaded, CHUNK):
            for node in nodes:
                if node.id in touched:
                    del ends[node.id]
                else:
                    self._unload(node)
        self._settled = len(self._nodes), len(self._relationships)

    def _unweigh(self, element: Element) -> None:
        self.weigh(-1)
        if element.properties:
            self.weigh_properties(element.properties, -1)

    def _unload(self, node: Node) -> None:
        if node.record is not None:
            self.digests[node.id] = node.record.digest
            self.weigh_properties(node.record.properties, -1)
        node.record = node.labels = node.properties = None
        node.deleted = False

    @property
    def memory(self) -> tuple[int, int]:
        """Its weight and the bytes of its account, to be set again when a statement is undone."""
        return self._weight, self.account.used_bytes

    @memory.setter
    def memory(self, earlier: tuple[int, int]) -> None:
        self._weight, self.account.used_bytes = earlier

    def weigh(self, weight: int) -> None:
        """Account for more retained memory. Raises TooLarge or Overloaded."""
        self.account.add(weight * ELEMENT_BYTES)
        self._weight += weight
        if self._weight > (most := self._limits.query_held_max) and most != _DEFAULT_HELD_MAX:
            detail = (
                f"a write transaction can hold at most {most} nodes and relationships, "
                "or fewer large ones; read less, or use a read-only transaction"
            )
            raise TooLarge.beyond("query_held_max", most, detail)

    def weigh_properties(self, properties: dict[str, Value], sign: Literal[1, -1] = 1) -> None:
        """Account for retaining ``properties``, or with a ``sign`` of -1 for dropping them."""
        if are_short(properties.values()):
            weight, text_bytes = weight_of_short(properties), 0
        else:
            weight, text_bytes = _measured(properties)
        if weight:
            self.weigh(sign * weight)
            self._weighing.work += weight
            if text_bytes:  # a weight has only half of the text
                self.account.add(sign * (text_bytes // 2))

    def of(self, entity: Entity) -> Element:
        """Return the element for a record of the snapshot."""
        element: Element
        if isinstance(entity, Vertex):
            element = self.node(entity.digest[:ID_BYTES])
        else:
            source, target = self.node(id_of(entity.source)), self.node(id_of(entity.target))
            element = self.relationship(id_of(entity.digest), entity.label, source, target)
        if element.record is None:
            if self.keeps:
                self.weigh_properties(entity.properties)
            load_record(element, entity)
        return element

    async def of_each(self, entities: list[Entity]) -> list[Element]:
        """Like :meth:`of` for each entity, in time slices."""
        if not self.keeps:
            return list(map(self.of, entities))
        elements = []
        for entity in entities:
            elements.append(self.of(entity))
            if self._weighing.is_used_up:
                await self._weighing.yield_now()
        return elements

    async def of_page(self, entities: list[Entity]) -> list[Element]:
        """Like :meth:`of` for entities of one kind; faster for nodes."""
        if not (entities and isinstance(entities[0], Vertex)):
            return await self.of_each(entities)
        nodes: list[Element] = []
        known, new = self._nodes, list[dict[str, Value]]()
        for vertex in cast("list[Vertex]", entities):
            if (name := vertex.digest[:ID_BYTES]) in known:
                nodes.append(self.of(vertex))
                if self._weighing.is_used_up:
                    await self._weighing.yield_now()
                continue
            nodes.append(node := Node(name, vertex.labels, vertex.properties))
            node.record = vertex
            if self.keeps:
                known[name] = node
                new.append(vertex.properties)
        if new:
            self.weigh(len(new))
            await self.weigh_loaded(new)
        return nodes

    async def weigh_loaded(self, maps: list[dict[str, Value]]) -> None:
        """Account for the properties of kept elements."""
        if _have_short_values(maps):
            self.weigh(sum(map(weight_of_short, maps)))
            return
        for properties in maps:
            self.weigh_properties(properties)
            await self._weighing.yield_if_used_up()

    async def load(self, elements: Iterable[Element], *, unfiltered: bool = False) -> None:
        """Load the unloaded elements. A deleted element gets its last record."""
        nodes: dict[bytes, list[Element]] = {}
        relationships: dict[bytes, list[Element]] = {}
        async for some in in_slices(elements, CHUNK):
            for one in some:
                if one.properties is None:
                    if type(one) is Node:
                        nodes.setdefault(one.id, []).append(one)
                    else:
                        relationships.setdefault(identity_of(one), []).append(one)
        if nodes:
            await self._load(VERTEX, nodes, unfiltered)
        if relationships:
            await self._load(EDGE, relationships, unfiltered)

    async def _load(self, kind: int, unread: dict[bytes, list[Element]], unfiltered: bool) -> None:
        ids, sources = [one[:ID_BYTES] for one in unread], [one[-ID_BYTES:] for one in unread]
        reader = self._snapshot_reader
        read = reader.unfiltered_entities if unfiltered else reader.entities
        found = zip(unread.values(), await read(kind, ids, sources), strict=True)
        async for some in in_slices(found, CHUNK):
            loaded = []
            for same, entity in some:
                for element in same:
                    if element.properties is not None:
                        continue
                    if entity is None:
                        element.deleted = True  # it comes from an earlier snapshot
                    else:
                        element.read(entity)  # type: ignore[attr-defined]  # it is of this kind
                        loaded.append(entity.properties)
            if self.keeps:
                await self.weigh_loaded(loaded)
