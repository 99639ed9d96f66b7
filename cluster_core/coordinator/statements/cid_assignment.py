"""CID assignment: turns a transaction's buffered writes into CIDs and operations.

A new element gets its CID on first use, or else at commit, so its first block usually holds all the
properties that the transaction sets. An assigned CID never changes. Later changes in the same
transaction become a second version that replaces the first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.common.config import LimitConfig
from cluster_core.common.time_slice import TimeSlice
from cluster_core.common.types import Digest, partition_of
from cluster_core.coordinator.statements.elements import identity_of, is_new
from cluster_core.coordinator.statements.write_buffer import WriteBuffer, differences
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN
from cluster_core.cypher.ids import integer_id_of
from cluster_core.cypher.values import Element, Node, NotLoaded, Relationship
from cluster_core.errors import TooLarge
from cluster_core.graph.blocks import NONCE_BYTES, digest_of, link_of, next_block
from cluster_core.graph.decompose_transaction import PlacedOperation
from cluster_core.graph.entities import Edge, Entity, Vertex
from cluster_core.graph.nonces import create, place_first
from cluster_core.graph.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.parts import NOT_YET
from cluster_core.graph.unique import UniqueIndexes, partition_of_key, unique_keys
from cluster_core.graph.validation import check_size, values_in, work_of
from cluster_core.graph.values import encode_message

__all__ = ["CidAssigner", "Origin"]

COLOCATED_MAX: Final = 256
"""New vertices co-located in one partition, at about 64 hashes each. Further ones are spread."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The inputs of CID assignment: the same changes and the same origin give the same CIDs."""

    seed: bytes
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
        partition_count: int,
    ) -> None:
        self.named: Final[dict[Digest, Element]] = {}
        """The new elements that have a CID, by digest."""
        self.by_integer_id: Final[dict[int, list[Element]]] = {}
        """The same elements by their integer ids."""
        self._changes = changes
        self._origin = origin
        self._limits = limits
        self._partition_count = partition_count
        self._first: dict[bytes, tuple[Entity, PlacedOperation]] = {}
        """The first version and the create operation of each, by element id."""

    def digest_of(self, element: Element) -> Digest:
        """Raises NotLoaded if the element, or an endpoint of a new relationship, is not loaded."""
        return self._basis(element).digest

    def _basis(self, element: Element) -> Entity:
        """Return the version on which the element's changes are based."""
        if element.record is not None:
            return element.record
        if element.id not in self._first:
            if not is_new(element):
                if element.deleted and identity_of(element) not in self._changes.touched:
                    element.current_properties()  # raises: it was deleted before it was loaded
                raise NotLoaded(element)
            self._name(element)
        return self._first[element.id][0]

    def _name(self, element: Element) -> None:
        origin, properties = self._origin(), element.properties or {}
        nonce = sha256(origin.seed + element.id).digest()[:NONCE_BYTES]
        operation: CreateNode | CreateEdge
        first: Entity
        if isinstance(element, Relationship):
            ends = self.digest_of(element.source), self.digest_of(element.target)
            operation = CreateEdge(element.type, *ends, properties)
            made = create(operation, nonce, self._partition_count)
            first = Edge(made.digest, made.digest, element.type, *ends, properties, 0, 0)
        else:
            assert isinstance(element, Node)
            operation = CreateNode(element.labels or (), properties)
            if len(self._first) < COLOCATED_MAX:
                places = self._places(operation, origin)
                made = place_first(operation, places, nonce, self._partition_count)
            else:
                made = create(operation, nonce, self._partition_count)
            first = Vertex(made.digest, made.digest, operation.labels, properties, 0, 0)
        check_size(made.block, self._limits)
        self._first[element.id] = (first, PlacedOperation(0, made.partition, operation, made.nonce))
        self.named[made.digest] = element
        self.by_integer_id.setdefault(integer_id_of(first), []).append(element)

    def _places(self, operation: CreateNode, origin: Origin) -> list[int]:
        """Return all partitions in order of preference."""
        count = self._partition_count
        wanted = unique_keys(origin.unique_indexes, operation.labels, operation.properties)
        best = partition_of_key(min(wanted), count) if wanted else origin.partition
        return [*range(best, count), *range(best)]

    def record_of(self, element: Element) -> Entity:
        """Return the element's final record, or its last if deleted. Unknown times are NOT_YET."""
        basis = self._basis(element)
        if element.deleted or identity_of(element) not in self._changes.touched:
            return basis
        if _update(element, basis) is None:
            return basis
        properties = element.properties or {}
        content: dict[str, Any]
        if isinstance(basis, Vertex):
            assert isinstance(element, Node)
            basis = replace(basis, labels=element.labels)
            content = {"kind": "node", "labels": list(basis.labels)}
        else:
            ends = {"source": link_of(basis.source), "target": link_of(basis.target)}
            content = {"kind": "edge", "label": basis.label, **ends}
        block = next_block(content | {"properties": properties}, basis.digest, basis.version)
        return replace(basis, version=digest_of(block), properties=properties, updated_at=NOT_YET)

    def unread_ends(self) -> list[Node]:
        """Return the unloaded endpoints of new relationships, whose CIDs are needed."""
        new = (one for one in self._changes.touched.values() if is_new(one))
        linking = (one for one in new if isinstance(one, Relationship))
        return [
            end for one in linking for end in (one.source, one.target) if end.properties is None
        ]

    async def operations(self) -> list[PlacedOperation]:
        """Return the operations for the net effect of all changes. Raises TooLarge."""
        placed: list[PlacedOperation] = []
        values = size = 0
        time_slice = TimeSlice(CREATIONS_PER_TURN)
        for one in self._operations():
            placed.append(replace(one, index=len(placed)))
            values += values_in(one.operation)
            size += len(encode_message(one.operation))
            self._require_small(values, size)
            await time_slice.spend(work_of(one.operation))
        return placed

    def _require_small(self, values: int, size: int) -> None:
        for name in ("transaction_values_max", "statement_values_max"):
            if values > (most := getattr(self._limits, name)):
                detail = f"a transaction may write {most} properties and items of lists"
                raise TooLarge.beyond(name, most, detail)
        if size > (most := self._limits.body_bytes_max):
            raise TooLarge.beyond("body_bytes_max", most, f"a transaction may write {most} bytes")

    def _operations(self) -> Iterator[PlacedOperation]:
        """Yield operations in order: edges are deleted before their endpoints, and created
        after.
        """
        touched, detached = self._changes.touched, self._changes.detached
        deleted = [one for one in touched.values() if one.deleted and not is_new(one)]
        for one in deleted:
            if isinstance(one, Relationship) and identity_of(one) not in detached:
                yield self._placed(one, DeleteEdge(self.digest_of(one)))
        ends = {end.id for one in detached.values() for end in (one.source, one.target)}
        for one in deleted:
            if isinstance(one, Node):
                yield self._placed(one, DeleteNode(self.digest_of(one), detach=one.id in ends))
        for one in touched.values():
            if not one.deleted:
                update = _update(one, self._basis(one))
                if is_new(one):
                    yield self._first[one.id][1]
                if update is not None:
                    yield self._placed(one, update)

    def _placed(self, element: Element, operation: Operation) -> PlacedOperation:
        basis = self._basis(element)
        home = basis.source if isinstance(basis, Edge) else basis.digest
        partition = partition_of(home, self._partition_count)
        return PlacedOperation(0, partition, operation, amends=is_new(element))


def _update(element: Element, basis: Entity) -> UpdateNode | UpdateEdge | None:
    changed = differences(basis.properties, element.properties or {})
    if isinstance(basis, Edge):
        return UpdateEdge(basis.digest, changed) if changed else None
    assert isinstance(element, Node)
    labels = None if element.labels == basis.labels else element.labels
    return UpdateNode(basis.digest, changed, labels) if changed or labels is not None else None
