"""Nonce search and placement: chooses the CID, and with it the partition, of a new entity.

A vertex is stored in the partition that its digest hashes to, and the digest depends on the nonce
in its first block. Trying nonces therefore steers a vertex into a chosen partition. An edge is
stored with its source. Under an idempotency key the nonces are deterministic, so that every retry
creates the same entity.
"""

from collections.abc import Collection, Sequence
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest
from cluster_core.graph.model.blocks import (
    NODE_NONCE,
    NONCE_BYTES,
    digest_of,
    first_edge_block,
    first_node_block,
    steer,
)
from cluster_core.graph.requests.fingerprints import key_hash
from cluster_core.graph.requests.operations import (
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
    """A new entity with its nonce chosen: its first block, digest and partition."""

    nonce: bytes
    block: bytes
    digest: Digest
    partition: int


def create(operation: CreateNode | CreateEdge, nonce: bytes, partitions: Partitions) -> Creation:
    """Build the creation for ``operation`` and ``nonce``. An edge is stored with its source."""
    if isinstance(operation, CreateNode):
        block = first_node_block(operation.labels, operation.properties, nonce)
        digest = digest_of(block)
        return Creation(nonce, block, digest, partitions.of(digest))
    source = operation.source
    block = first_edge_block(operation.label, source, operation.target, operation.properties, nonce)
    return Creation(nonce, block, digest_of(block), partitions.of(source))


def renamed(operation: CreateNode | CreateEdge, nonce: bytes, partitions: Partitions) -> Creation:
    """Return the creation to try next after an id collision with ``nonce``.

    It stays in the same partition and is deterministic, so a retry that starts from the first nonce
    arrives at the same entity.
    """
    home = create(operation, nonce, partitions).partition
    while True:
        nonce = sha256(nonce).digest()[:NONCE_BYTES]
        made = create(operation, nonce, partitions)
        if made.partition == home:
            return made


def home_partition(operation: Operation, nonce: bytes | None, partitions: Partitions) -> int | None:
    """Return the partition whose leader evaluates ``operation``, or None for an unlocated edge.

    ``nonce`` is required for a new vertex. A wrong ``source`` hint leads to the wrong partition,
    where the edge is not found.
    """
    if isinstance(operation, CreateNode):
        assert nonce is not None
        return create(operation, nonce, partitions).partition
    if isinstance(operation, CreateEdge):
        return partitions.of(operation.source)
    if isinstance(operation, UpdateNode | DeleteNode):
        return partitions.of(operation.digest)
    return None if operation.source is None else partitions.of(operation.source)


def entity_nonce(principal: str, idempotency_key: str, index: int, attempt: int) -> bytes:
    """Return the deterministic nonce of a creation under an idempotency key.

    ``index`` is the operation's position in its request. ``attempt`` counts the attempts of
    :func:`place_creation`.
    """
    seed = key_hash(principal, idempotency_key, index)
    seed.update(attempt.to_bytes(8, "big"))
    nonce: bytes = seed.digest()[:NONCE_BYTES]
    return nonce


def keyed_partition(
    principal: str, idempotency_key: str, index: int, partitions: Partitions
) -> int:
    """Return the partition of a vertex created under an idempotency key."""
    return partitions.of(key_hash(principal, idempotency_key, index).digest())


def place_creation(
    operation: CreateNode | CreateEdge,
    principal: str,
    idempotency_key: str,
    index: int,
    partitions: Partitions,
    *,
    partition: int | None = None,
) -> Creation:
    """Return the creation that every retry under this key produces.

    A vertex goes to the partition that the key selects, or to ``partition``, which must also depend
    only on the key: a retry with a different body has to meet the first idempotency record. The
    nonce is the first of a fixed sequence that puts the digest there, which takes
    ``partitions.count`` attempts on average. The block is encoded once and the nonces are spliced
    in, at 1.5 µs each, or 0.1 ms with 64 partitions.
    """
    if isinstance(operation, CreateEdge):
        nonce = entity_nonce(principal, idempotency_key, index, 0)
        return create(operation, nonce, partitions)
    seed = key_hash(principal, idempotency_key, index)
    wanted = partitions.of(seed.digest()) if partition is None else partition
    blank = first_node_block(operation.labels, operation.properties, bytes(NONCE_BYTES))
    head, tail = blank[: NODE_NONCE.start], blank[NODE_NONCE.stop :]
    attempt, count, remainder = 0, partitions.count, partitions.relative(wanted)
    while True:
        hashing = seed.copy()
        hashing.update(attempt.to_bytes(8, "big"))
        nonce = hashing.digest()[:NONCE_BYTES]
        block = head + nonce + tail
        digest = digest_of(block)
        if int.from_bytes(digest[:8], "big") % count == remainder:
            return Creation(nonce, block, digest, wanted)
        attempt += 1


_TRY_BYTES: Final = 1 << 10
"""The fixed cost of trying a nonce, as a number of hashed bytes."""
_SEARCH_BYTES_MAX: Final = 128 << 10
"""The budget of :func:`place_first`: about 80 µs."""


def place_among(
    operation: CreateNode, wanted: Collection[int], nonce: bytes, partitions: Partitions
) -> Creation:
    """Place a vertex in one of the ``wanted`` partitions by varying the end of ``nonce``.

    Takes ``partitions.count / len(wanted)`` attempts on average.
    """
    block = first_node_block(operation.labels, operation.properties, nonce)
    return _search(block, wanted, partitions)


def place_first(
    operation: CreateNode, wanted: Sequence[int], nonce: bytes, partitions: Partitions
) -> Creation:
    """Like :func:`place_among`, but aim for the first of ``wanted``.

    If a large block or many partitions make that too expensive, accept any of the first few.
    """
    block = first_node_block(operation.labels, operation.properties, nonce)
    width = 1 + (len(block) + _TRY_BYTES) * partitions.count // _SEARCH_BYTES_MAX
    return _search(block, wanted[:width], partitions)


def _search(block: bytes, wanted: Collection[int], partitions: Partitions) -> Creation:
    block, digest = steer(block, wanted, partitions)
    return Creation(block[NODE_NONCE], block, digest, partitions.of(digest))
