"""Nonce search and placement of new entities."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.types import Digest, partition_of
from cluster_core.graph.blocks import (
    NODE_NONCE,
    NONCE_BYTES,
    digest_of,
    first_edge_block,
    first_node_block,
    steer,
)
from cluster_core.graph.fingerprints import key_hash
from cluster_core.graph.operations import (
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    UpdateNode,
)

__all__ = [
    "Creation",
    "create",
    "entity_nonce",
    "home_partition",
    "keyed_partition",
    "place_among",
    "place_creation",
    "place_first",
    "renamed",
]


class Creation(msgspec.Struct, frozen=True, gc=False):
    """A creation with its nonce: what it will be called and where it belongs."""

    nonce: bytes
    block: bytes
    digest: Digest
    partition: int


def create(operation: CreateNode | CreateEdge, nonce: bytes, partition_count: int) -> Creation:
    """The creation that ``operation`` becomes with ``nonce``. An edge lives with its source."""
    if isinstance(operation, CreateNode):
        block = first_node_block(operation.labels, operation.properties, nonce)
        digest = digest_of(block)
        return Creation(nonce, block, digest, partition_of(digest, partition_count))
    source = operation.source
    block = first_edge_block(operation.label, source, operation.target, operation.properties, nonce)
    return Creation(nonce, block, digest_of(block), partition_of(source, partition_count))


def renamed(operation: CreateNode | CreateEdge, nonce: bytes, partition_count: int) -> Creation:
    """The creation to try when another entity has the id that this one would have with ``nonce``.

    It is in the same partition, and follows from ``nonce`` alone: so a retry that begins with the
    first one again comes to the same entity.
    """
    home = create(operation, nonce, partition_count).partition
    while True:
        nonce = sha256(nonce).digest()[:NONCE_BYTES]
        made = create(operation, nonce, partition_count)
        if made.partition == home:
            return made


def home_partition(operation: Operation, nonce: bytes | None, partition_count: int) -> int | None:
    """The partition whose leader evaluates ``operation``; None when all must be asked for the edge.

    ``nonce`` is that of a creation. A wrong ``source`` hint leads to a wrong partition, where the
    edge is not found.
    """
    if isinstance(operation, CreateNode):
        assert nonce is not None
        return create(operation, nonce, partition_count).partition
    if isinstance(operation, CreateEdge):
        return partition_of(operation.source, partition_count)
    if isinstance(operation, UpdateNode | DeleteNode):
        return partition_of(operation.digest, partition_count)
    return None if operation.source is None else partition_of(operation.source, partition_count)


def entity_nonce(principal: str, idempotency_key: str, index: int, attempt: int) -> bytes:
    """The nonce of a creation under an idempotency key: the same for every retry.

    ``index`` is the operation's in its request, ``attempt`` counts the tries of
    :func:`place_creation`.
    """
    seed = key_hash(principal, idempotency_key, index)
    seed.update(attempt.to_bytes(8, "big"))
    nonce: bytes = seed.digest()[:NONCE_BYTES]
    return nonce


def keyed_partition(principal: str, idempotency_key: str, index: int, partition_count: int) -> int:
    """The partition in which a vertex created under an idempotency key must live."""
    return partition_of(key_hash(principal, idempotency_key, index).digest(), partition_count)


def place_creation(
    operation: CreateNode | CreateEdge,
    principal: str,
    idempotency_key: str,
    index: int,
    partition_count: int,
    *,
    partition: int | None = None,
) -> Creation:
    """The creation that every retry under this key makes, in the partition that the key chooses
    (or in ``partition``, which must then depend on the key alone as well).

    A retry with another body must meet the dedupe record of the first one, so the partition of a
    vertex has to depend on the key alone: its nonce is the first of a fixed sequence that puts its
    digest there. That takes ``partition_count`` tries on average. The block is encoded once and the
    nonces are put into it: 1.5 µs a try, 0.1 ms with 64 partitions.
    """
    if isinstance(operation, CreateEdge):
        nonce = entity_nonce(principal, idempotency_key, index, 0)
        return create(operation, nonce, partition_count)
    seed = key_hash(principal, idempotency_key, index)
    wanted = partition_of(seed.digest(), partition_count) if partition is None else partition
    blank = first_node_block(operation.labels, operation.properties, bytes(NONCE_BYTES))
    head, tail = blank[: NODE_NONCE.start], blank[NODE_NONCE.stop :]
    attempt = 0
    while True:
        hashing = seed.copy()
        hashing.update(attempt.to_bytes(8, "big"))
        nonce = hashing.digest()[:NONCE_BYTES]
        block = head + nonce + tail
        digest = digest_of(block)
        if int.from_bytes(digest[:8], "big") % partition_count == wanted:
            return Creation(nonce, block, digest, wanted)
        attempt += 1


_TRY_BYTES: Final = 1 << 10
"""To try a nonce costs as much as to hash its block and so many bytes more."""
_SEARCH_BYTES_MAX: Final = 128 << 10
"""Some 80 µs."""


def place_among(
    operation: CreateNode, partitions: Collection[int], nonce: bytes, partition_count: int
) -> Creation:
    """The creation of a vertex in one of ``partitions``, with a nonce that begins like ``nonce``.

    Takes ``partition_count / len(partitions)`` tries on average.
    """
    block = first_node_block(operation.labels, operation.properties, nonce)
    return _search(block, partitions, partition_count)


def place_first(
    operation: CreateNode, partitions: Sequence[int], nonce: bytes, partition_count: int
) -> Creation:
    """As :func:`place_among`, in the first of ``partitions``; where to hit it would cost more than
    it saves, for the block is large or partitions are many, in one of the first few."""
    block = first_node_block(operation.labels, operation.properties, nonce)
    width = 1 + (len(block) + _TRY_BYTES) * partition_count // _SEARCH_BYTES_MAX
    return _search(block, partitions[:width], partition_count)


def _search(block: bytes, partitions: Collection[int], partition_count: int) -> Creation:
    block, digest = steer(block, partitions, partition_count)
    return Creation(block[NODE_NONCE], block, digest, partition_of(digest, partition_count))
