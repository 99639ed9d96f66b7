"""Placement of single operations: turns each into the item that a partition's leader executes.

Placement assigns an operation to a partition, and gives a new entity the nonce that determines its
CID. An edge is stored with its source, so an edge that is given only by its CID is located first.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Random
from cluster_core.common.types import Digest
from cluster_core.coordinator.write.delivery import (
    Outcome,
)
from cluster_core.coordinator.write.vertex_placement import (
    StickyPlacement,
)
from cluster_core.errors import (
    KotobaError,
    NotFound,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.fingerprints import (
    answer_name,
    fingerprint,
    request_name,
)
from cluster_core.graph.requests.nonces import (
    Creation,
    entity_nonce,
    home_partition,
    place_among,
    place_creation,
)
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    Operation,
    UpdateEdge,
)
from cluster_core.graph.requests.validation import check_size
from cluster_core.txn.items import Item

__all__ = ["BatchOrigin", "ItemBuilder", "LocateEdges", "with_response_name"]

LocateEdges = Callable[[list[Digest], float], Any]


class BatchOrigin(NamedTuple):
    """The principal and Idempotency-Key of a batch.

    With a key, ``batch`` names the idempotency record and ``fingerprint`` identifies the content.
    """

    principal: str
    key: str | None = None
    batch: bytes = b""
    fingerprint: bytes = b""
    packed: frozenset[int] = frozenset()
    """The partitions that the new vertices share. Empty if the key selects one for each vertex."""


class ItemBuilder:
    """Places operations. ``locate(edges, deadline)`` finds the source of each edge that exists."""

    def __init__(
        self,
        placement: StickyPlacement,
        limits: LimitConfig,
        partitions: Partitions,
        random: Random,
        locate: LocateEdges,
    ) -> None:
        self._placement = placement
        self._limits = limits
        self._partitions = partitions
        self._random = random
        self._locate = locate

    def place(self, operation: Operation, nonce: bytes | None = None) -> Item | None:
        """Give the operation its nonce and partition. Return None if its edge must be located."""
        if isinstance(operation, CreateNode | CreateEdge):
            nonce = nonce or self._random.randbytes(16)
        partition = home_partition(operation, nonce, self._partitions)
        return None if partition is None else Item(partition, operation, nonce or b"")

    def place_alone(
        self, operation: Operation, key: str | None, principal: str, nonce: bytes | None
    ) -> Item | None:
        """Like :meth:`place`, for a single request. Only a vertex creation may have a ``key``."""
        if not isinstance(operation, CreateNode):
            return self.place(operation, nonce)
        if key is not None:
            made = place_creation(operation, principal, key, 0, self._partitions)
            check_size(made.block, self._limits)
            name, content_hash = request_name(principal, key), fingerprint(operation)
            return Item(made.partition, operation, made.nonce, name, content_hash)
        created = self._created_here(operation) if nonce is None else None
        return created or self.place(operation, nonce)

    def place_in_batch(
        self, operation: Operation, partitions: frozenset[int], origin: BatchOrigin, index: int
    ) -> Item | None:
        """Place one operation of a batch. ``partitions`` are for creations without a key."""
        principal, key, batch, fingerprint, packed = origin
        if packed and key is not None and isinstance(operation, CreateNode):
            nonce = entity_nonce(principal, key, index, 0)
            return self._created(operation, place_among(operation, packed, nonce, self._partitions))
        if key is None and isinstance(operation, CreateNode):
            made = self._placement.place_in(partitions, operation)
            if made is not None:
                return self._created(operation, made)
        if key is None or not isinstance(operation, (CreateNode, CreateEdge)):
            alone = self.place(operation)
            return None if alone is None else with_response_name(alone, origin, index)
        if isinstance(operation, CreateEdge):  # the leader builds the block
            home = self._partitions.of(operation.source)
            nonce = entity_nonce(principal, key, index, 0)
            return Item(home, operation, nonce, fingerprint=fingerprint, batch=batch)
        made = place_creation(operation, principal, key, index, self._partitions)
        item = self._created(operation, made)
        return msgspec.structs.replace(item, fingerprint=fingerprint, batch=batch)

    def edge_nonce(self, operation: CreateEdge, key: str, principal: str) -> bytes:
        """Return the nonce of an edge that is created under ``key``. Raises TooLarge."""
        made = place_creation(operation, principal, key, 0, self._partitions)
        check_size(made.block, self._limits)
        return made.nonce

    async def locate(self, operation: Operation, deadline: float) -> Item:
        outcomes: list[Outcome | None] = [None]
        found = await self.locate_all([(0, operation)], outcomes, deadline)
        if isinstance(outcomes[0], KotobaError):
            raise outcomes[0]
        return found[0][1]

    async def locate_all(
        self,
        lost: list[tuple[int, Operation]],
        outcomes: list[Outcome | None],
        deadline: float,
    ) -> list[tuple[int, Item]]:
        """Ask all partitions for the edges in ``lost``. An unknown edge fails with NotFound.

        If the lookup fails, only these operations fail, since others in the batch may have
        executed.
        """
        digests = [_edge_of(operation) for _, operation in lost]
        try:
            sources: dict[Digest, Digest] = await self._locate(digests, deadline)
        except KotobaError as error:
            for position, _ in lost:
                outcomes[position] = error
            return []
        items = []
        for (position, operation), digest in zip(lost, digests, strict=True):
            source = sources.get(digest)
            if source is None:
                cid = cid_text(digest)
                outcomes[position] = NotFound(f"there is no edge {cid}", cid=cid)
                continue
            placed = msgspec.structs.replace(operation, source=source)
            item = self.place(placed)
            assert item is not None
            items.append((position, item))
        return items

    def _created_here(self, operation: CreateNode) -> Item | None:
        made = self._placement.place(operation)
        return None if made is None else self._created(operation, made)

    def _created(self, operation: CreateNode, made: Creation) -> Item:
        check_size(made.block, self._limits)
        return Item(made.partition, operation, made.nonce, digest=made.digest, block=made.block)


def with_response_name(item: Item, origin: BatchOrigin, index: int) -> Item:
    """Under an Idempotency-Key, name the stored response of an update or deletion in a batch."""
    if not origin.batch:
        return item
    dedupe = answer_name(origin.batch, index)
    return msgspec.structs.replace(
        item, dedupe=dedupe, fingerprint=origin.fingerprint, batch=origin.batch
    )


def _edge_of(operation: Operation) -> Digest:
    assert isinstance(operation, UpdateEdge | DeleteEdge)
    return operation.digest
