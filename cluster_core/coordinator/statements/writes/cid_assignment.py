"""CID assignment: turns a transaction's buffered writes into CIDs and operations.

A new element gets its CID on first use, or else at commit, so its first block usually holds all the
properties that the transaction sets. An assigned CID never changes. Later changes in the same
transaction become a second version that replaces the first.

A nonce begins with the temporary id, from which ``reads/creation_order.py`` recovers the order.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from itertools import chain, repeat
from typing import Final, cast

from msgspec.structs import replace

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import ID_BYTES, Digest
from cluster_core.coordinator.statements.reads.creation_order import ReplacedNonces
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.coordinator.statements.writes.size_advice import too_large
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer, differences
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.semantics.ids import integer_id_of
from cluster_core.cypher.semantics.property_values import are_short
from cluster_core.cypher.values import Element, Node, NotLoaded, Relationship, identity_of
from cluster_core.graph.evaluation.decompose_transaction import PlacedOperation
from cluster_core.graph.evaluation.parts import NOT_YET
from cluster_core.graph.indexes.unique import UniqueIndexes, partition_of_key, unique_keys
from cluster_core.graph.model.blocks import (
    NONCE_BYTES,
    digest_of,
    first_edge_block,
    first_node_block,
    next_edge_block,
    next_node_block,
)
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.values import Value, encode_message
from cluster_core.graph.requests.nonces import place_first
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.requests.validation import check_size, count_values, values_in, work_of

__all__ = ["CidAssigner", "Origin", "require_small"]

COLOCATED_MAX: Final = 256
"""New vertices co-located in one partition, at about 64 hashes each. Further ones are spread."""
COLOCATING_CHANGES_MAX: Final = 512
"""A larger transaction writes to most partitions anyway, so none of its vertices is co-located."""
KEYED_CHANGES_MAX: Final = 32
"""The same for vertices with unique keys, whose keys are spread over the partitions."""
OPERATIONS_PER_TURN: Final = 500
"""Operations built between yields without a nonce search, at about 10 µs each."""
_COLUMN_VALUES_MAX: Final = 4_000

# Operations travel in one request, and a partition evaluates its share in one event-loop turn.
OPERATIONS_MAX: Final = 10_000
DETACHED_MAX: Final = 20_000
OPERATION_VALUES_MAX: Final = 200_000
OPERATION_BYTES_MAX: Final = 16 << 20


@dataclass(frozen=True, slots=True)
class Origin:
    """The inputs of CID assignment: the same changes and the same origin give the same CIDs."""

    seed: bytes
    """Random bytes, as many as a nonce has."""
    partition: int
    """The preferred partition of new vertices. A vertex with a unique key goes to that key's
    partition instead, so that both fit in one log entry.
    """
    unique_indexes: UniqueIndexes


class CidAssigner:
    """Assigns CIDs to the new elements of one transaction. ``origin`` is called only on demand."""

    def __init__(
        self,
        changes: WriteBuffer,
        origin: Callable[[], Origin],
        limits: LimitConfig,
        partitions: Partitions,
        replaced: ReplacedNonces,
    ) -> None:
        self.named: Final[dict[Digest, Element]] = {}
        """The new elements that have a CID, by digest."""
        self._by_integer_id: dict[int, list[Element]] = {}
        self._unnumbered: list[Element] = []
        self.is_large = False
        """True if :meth:`operations` returned too much to be sent in that form."""
        self._changes = changes
        self._origin = origin
        self._limits = limits
        self._partitions = partitions
        self._replaced = replaced
        self._first: dict[bytes, tuple[Entity, bytes, bytes]] = {}
        """The first version, the nonce and the block of each, by element id."""
        changes.account.owns(self._first.values())

    @property
    def by_integer_id(self) -> dict[int, list[Element]]:
        """The new elements that have a CID, by their integer ids."""
        for element in self._unnumbered:
            self._by_integer_id.setdefault(integer_id_of(self._basis(element)), []).append(element)
        self._unnumbered.clear()
        return self._by_integer_id

    def keep_first(self, count: int) -> None:
        """Take back all but the first ``count`` CIDs, because their statement is undone."""
        while len(self.named) > count:
            del self._first[self.named.popitem()[1].id]
        self._by_integer_id, self._unnumbered = {}, list(self.named.values())

    def digest_of(self, element: Element) -> Digest:
        """Raises NotLoaded if the element, or an endpoint of a new relationship, is not loaded."""
        return (element.record or self._basis(element)).digest

    def _basis(self, element: Element) -> Entity:
        """Return the version on which the element's changes are based."""
        if element.record is not None:
            return element.record
        if element.id not in self._first:
            if not is_new(element):
                if element.deleted and identity_of(element) not in self._changes.touched:
                    element.current_properties()  # raises: it was deleted before it was loaded
                raise NotLoaded(element)
            return self._name(element)
        return self._first[element.id][0]

    def _name(self, element: Element) -> Entity:
        """Build and keep the first version of a new element."""
        origin, properties = self._origin(), element.properties or {}
        nonce = (element.id + origin.seed)[:NONCE_BYTES]  # a nonce search varies only the end
        first: Entity
        if isinstance(element, Relationship):
            source, target = self._digests_of([element.source, element.target])
            block = first_edge_block(element.type, source, target, properties, nonce)
            digest = digest_of(block)
            first = Edge(digest, digest, element.type, source, target, properties, 0, 0)
        else:
            assert isinstance(element, Node)
            labels = element.labels or ()
            if self.may_search and (places := self._places(labels, properties, origin)):
                operation = CreateNode(labels, properties)
                made = place_first(operation, places, nonce, self._partitions)
                nonce, block, digest = made.nonce, made.block, made.digest
            else:
                digest = digest_of(block := first_node_block(labels, properties, nonce))
            first = Vertex(digest, digest, labels, properties, 0, 0)
        check_size(block, self._limits)
        self._first[element.id] = (first, nonce, block)
        self.named[digest] = element
        self._unnumbered.append(element)
        return first

    def _digests_of(self, nodes: list[Node]) -> list[Digest]:
        known = self._changes.digests.get
        return [known(it.id) or (it.record or self._basis(it)).digest for it in nodes]

    @property
    def may_search(self) -> bool:
        """True if naming a new vertex may take a nonce search."""
        return len(self._changes.touched) <= COLOCATING_CHANGES_MAX

    def _places(
        self, labels: tuple[str, ...], properties: dict[str, Value], origin: Origin
    ) -> list[int]:
        """Return all partitions in order of preference, or none if a nonce search would not pay."""
        partitions, changes = self._partitions, len(self._changes.touched)
        if len(self._first) >= COLOCATED_MAX:
            return []
        wanted = unique_keys(origin.unique_indexes, labels, properties)
        if wanted and changes > KEYED_CHANGES_MAX:
            return []
        best = partition_of_key(min(wanted), partitions) if wanted else origin.partition
        first = partitions.first
        return [*range(best, first + partitions.count), *range(first, best)]

    def record_of(self, element: Element) -> Entity:
        """Return the element's final record, or its last if deleted. Unknown times are NOT_YET."""
        if element.deleted or identity_of(element) not in self._changes.touched:
            return self._basis(element)
        final = self.final_version(element)[0]
        return replace(final, version=final.digest) if self._changes.is_masked else final

    def final_version(self, element: Element) -> tuple[Entity, bytes, int]:
        """Return a live element's final version, its block unless it is stored already, and the
        number of values that the transaction writes to it.
        """
        if element.record is None and element.id not in self._first and is_new(element):
            first = self._name(element)
            return first, self._first[element.id][2], count_values(first.properties)
        basis = element.record or self._basis(element)
        values = count_values(basis.properties) if element.record is None else 0
        if (update := _update(element, basis) or self._rewrite(element)) is None:
            return basis, self._first[element.id][2] if element.record is None else b"", values
        if element.record is None:
            self._note_replaced(element)
        properties, digest, created_at = element.properties or {}, basis.digest, basis.created_at
        final: Entity
        if isinstance(basis, Vertex):
            assert isinstance(element, Node)
            labels = element.labels or ()
            block = next_node_block(labels, properties, digest, basis.version)
            final = Vertex(digest, digest_of(block), labels, properties, created_at, NOT_YET)
        else:
            ends = basis.label, basis.source, basis.target
            block = next_edge_block(*ends, properties, digest, basis.version)
            final = Edge(digest, digest_of(block), *ends, properties, created_at, NOT_YET)
        return final, block, values + count_values(update.properties)

    def _rewrite(self, element: Element) -> UpdateNode | UpdateEdge | None:
        """Return an empty update, if the unchanged ``element`` needs a new version."""
        if identity_of(element) not in self._changes.rewritten:
            return None
        return (UpdateNode if type(element) is Node else UpdateEdge)(self.digest_of(element), {})

    def final_versions(
        self, elements: list[Element]
    ) -> tuple[list[Entity], list[bytes], int] | None:
        """Like :meth:`final_version` for live elements with one kind of change, from columns.

        Returns None unless all values are short. A new element is not added to :attr:`named`.
        """
        maps = [it.properties or {} for it in elements]
        values = sum(map(len, maps))
        if values > _COLUMN_VALUES_MAX or not are_short(
            chain.from_iterable(map(dict.values, maps))
        ):
            return None
        if elements[0].record is not None:
            if type(elements[0]) is not Node or self._changes.rewritten:
                return None
            return _next_vertices(cast("list[Node]", elements), maps)
        ids, zeros = [it.id for it in elements], repeat(0)
        if len(ids[0]) == ID_BYTES or not self._first.keys().isdisjoint(ids):
            return None
        seed = self._origin().seed
        nonces = [(it + seed)[:NONCE_BYTES] for it in ids]
        if type(elements[0]) is Relationship:
            links = cast("list[Relationship]", elements)
            types = [it.type for it in links]
            sources = self._digests_of([it.source for it in links])
            targets = self._digests_of([it.target for it in links])
            blocks = list(map(first_edge_block, types, sources, targets, maps, nonces))
            digests = [sha256(it).digest() for it in blocks]
            edges = map(Edge, digests, digests, types, sources, targets, maps, zeros, zeros)
            return list(edges), blocks, values
        if self.may_search:
            return None
        labels = [it.labels or () for it in cast("list[Node]", elements)]
        blocks = list(map(first_node_block, labels, maps, nonces))
        digests = [sha256(it).digest() for it in blocks]
        self._changes.digests.update(zip(ids, digests, strict=True))
        return list(map(Vertex, digests, digests, labels, maps, zeros, zeros)), blocks, values

    def unread_ends(self) -> list[Node]:
        """Return the unloaded endpoints of new relationships, whose CIDs are needed."""
        known = self._changes.digests
        return [
            end
            for one in self._changes.touched.values()
            if type(one) is Relationship
            for end in (one.source, one.target)
            if end.properties is None and end.id not in known and is_new(one)
        ]

    def unread_deletions(self) -> Iterator[Element]:
        """Yield the unloaded deleted relationships, whose CIDs :meth:`operations` needs."""
        detached = self._changes.detached
        for identity, one in self._changes.unmasked.items():
            if one.properties is None and identity not in detached:
                yield one

    async def operations(self) -> list[PlacedOperation]:
        """Return the operations for the net effect of all changes. Raises TooLarge."""
        placed: list[PlacedOperation] = []
        values = size = 0
        for turn, some in enumerate(self._in_turns()):
            if turn:
                await give_way()
            operations = [one.operation for one in some]
            values += sum(
                [values_in(one) for one in operations if getattr(one, "properties", None)]
            )
            size += len(encode_message(operations))
            require_small(values, size, self._limits)
            placed += [replace(one, index=index) for index, one in enumerate(some, len(placed))]
            self._changes.account.reserve_commit(size, len(self._changes.touched))
        detached = len(self._changes.detached)
        self.is_large = bool(placed) and (
            len(self._changes.touched) - detached > OPERATIONS_MAX
            or detached > DETACHED_MAX
            or values > OPERATION_VALUES_MAX
            or size > OPERATION_BYTES_MAX
            or bool(self._changes.deleted_hubs)
        )
        return placed

    def _in_turns(self) -> Iterator[list[PlacedOperation]]:
        """Yield the operations in lists that each take one turn of the event loop to build."""
        work, work_max = 0, CREATIONS_PER_TURN if self.may_search else OPERATIONS_PER_TURN
        some: list[PlacedOperation] = []
        for one in self._operations():
            if one is None:
                work += 1
            else:
                some.append(one)
                work += work_of(one.operation) if getattr(one.operation, "properties", None) else 1
            if work >= work_max:
                yield some
                work, some = 0, []
        yield some

    def _operations(self) -> Iterator[PlacedOperation | None]:
        """Yield operations in order: edges are deleted before their endpoints, and created after.

        An element that needs no operation yields None, so that the caller can count the work.
        """
        touched, detached = self._changes.unmasked, self._changes.detached
        deleted = [one for one in touched.values() if one.deleted and not is_new(one)]
        ends: set[bytes] = set()
        for one in deleted:
            if not isinstance(one, Relationship):
                continue
            if identity_of(one) in detached:
                ends.update((one.source.id, one.target.id))
                yield None
            else:
                yield self._placed(one, DeleteEdge(self.digest_of(one)))
        for one in deleted:
            if isinstance(one, Node):
                yield self._placed(one, DeleteNode(self.digest_of(one), detach=one.id in ends))
        for one in touched.values():
            if one.deleted:
                continue
            if not is_new(one):
                update = _update(one, self._basis(one)) or self._rewrite(one)
                yield None if update is None else self._placed(one, update)
            else:
                yield self._creation(one)
                if (update := _update(one, self._basis(one))) is not None:
                    self._note_replaced(one)
                    yield self._placed(one, update)

    def _note_replaced(self, element: Element) -> None:
        if self._limits.row_order == "created":
            first, nonce, _ = self._first[element.id]
            self._replaced.add(first.digest, nonce)

    def _creation(self, element: Element) -> PlacedOperation:
        first = self._basis(element)
        operation: Operation
        if isinstance(first, Edge):
            home = first.source
            operation = CreateEdge(first.label, home, first.target, first.properties)
        else:
            home, operation = first.digest, CreateNode(first.labels, first.properties)
        partition = self._partitions.of(home)
        return PlacedOperation(0, partition, operation, self._first[element.id][1])

    def _placed(self, element: Element, operation: Operation) -> PlacedOperation:
        basis = self._basis(element)
        home = basis.source if isinstance(basis, Edge) else basis.digest
        partition = self._partitions.of(home)
        return PlacedOperation(0, partition, operation, amends=is_new(element))


def require_small(values: int, size_bytes: int, limits: LimitConfig) -> None:
    """Raise TooLarge if a transaction may not write so much."""
    for name in ("transaction_values_max", "statement_values_max"):
        if values > (most := getattr(limits, name)):
            raise too_large(name, most, "writes more than {:,} properties and items of lists")
    if size_bytes > (most := limits.statement_bytes_max):
        raise too_large("statement_bytes_max", most, "writes more than {:,} bytes")


def _next_vertices(
    nodes: list[Node], maps: list[dict[str, Value]]
) -> tuple[list[Entity], list[bytes], int]:
    """An unchanged node keeps its version, and has no block."""
    versions, blocks, values = list[Entity](), list[bytes](), 0
    for node, properties in zip(nodes, maps, strict=True):
        basis, labels, block = cast("Vertex", node.record), node.labels or (), b""
        if (changed := differences(basis.properties, properties)) or labels != basis.labels:
            values += len(changed)
            block = next_node_block(labels, properties, basis.digest, basis.version)
            version = sha256(block).digest()
            basis = Vertex(basis.digest, version, labels, properties, basis.created_at, NOT_YET)
        versions.append(basis)
        blocks.append(block)
    return versions, blocks, values


def _update(element: Element, basis: Entity) -> UpdateNode | UpdateEdge | None:
    before, after = basis.properties, element.properties or {}
    changed = differences(before, after) if before is not after and (before or after) else {}
    if isinstance(basis, Edge):
        return UpdateEdge(basis.digest, changed) if changed else None
    assert isinstance(element, Node)
    labels = None if element.labels == basis.labels else element.labels
    return UpdateNode(basis.digest, changed, labels) if changed or labels is not None else None
