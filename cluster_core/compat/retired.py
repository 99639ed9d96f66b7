"""Public names of earlier releases that the database itself no longer uses."""

from collections.abc import Callable, Collection
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.events import EventType
from cluster_core.graph.model.values import message_decoder
from cluster_core.graph.requests import nonces
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    Operation,
    TransactionResult,
)

__all__ = [
    "CLUSTER_EVENT_TYPES",
    "batch_nonce",
    "create",
    "decode_operation",
    "decode_transaction_result",
    "home_partition",
    "keyed_partition",
    "place_among",
    "place_creation",
]

CLUSTER_EVENT_TYPES: Final = tuple(kind.value for kind in EventType)

decode_operation: Final[Callable[[bytes], Operation]] = message_decoder(Operation)
decode_transaction_result: Final = msgspec.msgpack.Decoder(TransactionResult).decode


def batch_nonce(principal: str, idempotency_key: str) -> bytes:
    """Return the nonce that identified a batch under an idempotency key in format 1."""
    parts = (principal.encode(), idempotency_key.encode(), b"\xff" * 8)
    return sha256(b"".join(len(part).to_bytes(4) + part for part in parts)).digest()[:NONCE_BYTES]


# The functions of ``nonces.py`` with a partition count in place of a range.


def create(
    operation: CreateNode | CreateEdge, nonce: bytes, partition_count: int
) -> nonces.Creation:
    return nonces.create(operation, nonce, Partitions(0, partition_count))


def home_partition(operation: Operation, nonce: bytes | None, partition_count: int) -> int | None:
    return nonces.home_partition(operation, nonce, Partitions(0, partition_count))


def keyed_partition(principal: str, idempotency_key: str, index: int, partition_count: int) -> int:
    return nonces.keyed_partition(principal, idempotency_key, index, Partitions(0, partition_count))


def place_among(
    operation: CreateNode, partitions: Collection[int], nonce: bytes, partition_count: int
) -> nonces.Creation:
    return nonces.place_among(operation, partitions, nonce, Partitions(0, partition_count))


def place_creation(
    operation: CreateNode | CreateEdge,
    principal: str,
    idempotency_key: str,
    index: int,
    partition_count: int,
    *,
    partition: int | None = None,
) -> nonces.Creation:
    partitions = Partitions(0, partition_count)
    return nonces.place_creation(
        operation, principal, idempotency_key, index, partitions, partition=partition
    )
