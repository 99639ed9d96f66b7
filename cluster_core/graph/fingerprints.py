"""Request fingerprints and idempotency record names."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from hashlib import sha256
from typing import Any, Final

from cluster_core.common.types import Digest
from cluster_core.graph.blocks import (
    NONCE_BYTES,
    encode_content,
    encode_label,
    encode_labels,
    encode_properties,
)
from cluster_core.graph.operations import (
    DIGEST_BYTES,
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)

__all__ = [
    "OWNER_BYTES",
    "answer_name",
    "batch_name",
    "fingerprint",
    "fingerprint_among",
    "fingerprint_of_batch",
    "fingerprint_several",
    "format1_batch_name",
    "key_hash",
    "request_name",
]

OWNER_BYTES: Final = 4
_BATCH: Final = (1 << 64) - 1
"""In place of an operation's index."""


# Fingerprints


def fingerprint(operation: Operation) -> bytes:
    """16 bytes that tell one request's content from another's.

    The order of properties and labels and an edge's source hint make no difference.
    """
    return sha256(_content(operation)).digest()[:16]


def fingerprint_among(one: BatchOperation) -> bytes:
    """What tells the content of an operation from that of others, its refs included."""
    is_plain = one.ref is None and not one.refs
    names = _NO_NAMES if is_plain else encode_content([one.ref, dict(one.refs)])
    return fingerprint(one.operation) + names


_NO_NAMES: Final = encode_content([None, {}])


def fingerprint_several(each: Iterable[bytes]) -> bytes:
    """16 bytes that tell one transaction's content from another's, and from any operation's.
    ``each`` has the fingerprints of its operations."""
    return sha256(b"transaction" + b"".join(each)).digest()[:16]


def fingerprint_of_batch(several: bytes, *, packed: bool = False) -> bytes:
    """Of a batch with the same operations as the transaction whose fingerprint is ``several``.
    ``packed``: its new vertices share partitions, and so have other CIDs."""
    return sha256((b"packed batch" if packed else b"batch") + several).digest()[:16]


def _content(operation: Operation) -> bytes:
    """What the request asks for, as a canonical list: one for equal requests. That of a creation is
    joined from pieces, as its block is."""
    if isinstance(operation, CreateNode):
        labels = encode_labels(operation.labels)
        return b"\x83\x01" + labels + encode_properties(operation.properties)
    if isinstance(operation, CreateEdge):
        ends = _encode_end(operation.source) + _encode_end(operation.target)
        label = encode_label(operation.label)
        return b"\x85\x04" + label + ends + encode_properties(operation.properties)
    digest, if_version = operation.digest, operation.if_version
    if isinstance(operation, UpdateNode):
        given = None if operation.labels is None else sorted(set(operation.labels))
        return encode_content([2, digest, operation.properties, given, if_version])
    if isinstance(operation, DeleteNode):
        return encode_content([3, digest, operation.detach, if_version])
    if isinstance(operation, UpdateEdge):
        return encode_content([5, digest, operation.properties, if_version])
    return encode_content([6, digest, if_version])


def _encode_end(digest: Digest) -> bytes:
    return b"\x58\x20" + digest if len(digest) == DIGEST_BYTES else encode_content(digest)


# Names of idempotency records


def request_name(principal: str, idempotency_key: str) -> bytes:
    """Names what is remembered of a request under an idempotency key. Names of one principal
    begin with the same ``OWNER_BYTES``."""
    return _remembered_name(principal, idempotency_key, 0)


def batch_name(principal: str, idempotency_key: str) -> bytes:
    """As :func:`request_name`, for a batch."""
    return _remembered_name(principal, idempotency_key, _BATCH)


def format1_batch_name(principal: str, idempotency_key: str) -> bytes:
    """The name that :func:`batch_name` had in format 1."""
    name: bytes = key_hash(principal, idempotency_key, _BATCH).digest()[:NONCE_BYTES]
    return name


def answer_name(batch: bytes, index: int) -> bytes:
    """Names the answer of one operation of a batch."""
    return batch + index.to_bytes(4, "big")


def _remembered_name(principal: str, idempotency_key: str, index: int) -> bytes:
    of_request: bytes = key_hash(principal, idempotency_key, index).digest()
    return (_owner(principal) + of_request)[:NONCE_BYTES]


@lru_cache
def _owner(principal: str) -> bytes:
    return sha256(principal.encode()).digest()[:OWNER_BYTES]


def key_hash(principal: str, idempotency_key: str, index: int) -> Any:
    """The hash of the three, each with its length before it, open for more."""
    return sha256(_seed_head(principal, idempotency_key) + index.to_bytes(8, "big"))


@lru_cache(maxsize=16)
def _seed_head(principal: str, idempotency_key: str) -> bytes:
    """What all operations of a request share, up to the length of the index."""
    parts = (principal.encode(), idempotency_key.encode(), bytes(8))
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)[:-8]
