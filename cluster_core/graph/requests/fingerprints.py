"""Request fingerprints and the names of idempotency records.

A *name* is derived from the principal and the Idempotency-Key, and locates the idempotency record
(``txn/idempotency.py``). A *fingerprint* is a hash of the request's content, and distinguishes a
retry from a different request under the same key. Both are stored, so neither may change.
"""

from collections.abc import Iterable
from functools import lru_cache
from hashlib import sha256
from typing import Any, Final

from cluster_core.common.types import Digest
from cluster_core.graph.model.blocks import (
    NONCE_BYTES,
    encode_content,
    encode_label,
    encode_labels,
    encode_properties,
)
from cluster_core.graph.requests.operations import (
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
    "fingerprint_of_batch",
    "fingerprint_with_refs",
    "key_hash",
    "request_name",
    "transaction_fingerprint",
]

OWNER_BYTES: Final = 4
_BATCH: Final = (1 << 64) - 1
"""Used in place of an operation index to name a whole batch."""


# Fingerprints


def fingerprint(operation: Operation) -> bytes:
    """Return a 16-byte hash of the operation's content.

    It ignores the order of properties and labels, and an edge's source hint.
    """
    return sha256(_content(operation)).digest()[:16]


def fingerprint_with_refs(one: BatchOperation) -> bytes:
    """Fingerprint one operation of a batch or transaction, including its refs."""
    is_plain = one.ref is None and not one.refs
    names = _NO_NAMES if is_plain else encode_content([one.ref, dict(one.refs)])
    return fingerprint(one.operation) + names


_NO_NAMES: Final = encode_content([None, {}])


def transaction_fingerprint(each: Iterable[bytes]) -> bytes:
    """Combine the fingerprints of a transaction's operations into 16 bytes.

    The result differs from the fingerprint of any single operation.
    """
    return sha256(b"transaction" + b"".join(each)).digest()[:16]


def fingerprint_of_batch(several: bytes, *, packed: bool = False) -> bytes:
    """Derive a batch's fingerprint from that of a transaction with the same operations.

    ``packed`` means that the new vertices share partitions and therefore have different CIDs.
    """
    return sha256((b"packed batch" if packed else b"batch") + several).digest()[:16]


def _content(operation: Operation) -> bytes:
    """Encode the operation as a canonical list. A creation is concatenated, like its block."""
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
    """Return the name of a request's idempotency record.

    All names of one principal begin with the same ``OWNER_BYTES`` bytes.
    """
    return _record_name(principal, idempotency_key, 0)


def batch_name(principal: str, idempotency_key: str) -> bytes:
    """Like :func:`request_name`, for a batch."""
    return _record_name(principal, idempotency_key, _BATCH)


def answer_name(batch: bytes, index: int) -> bytes:
    """Return the name of the stored response for one operation of a batch."""
    return batch + index.to_bytes(4, "big")


def _record_name(principal: str, idempotency_key: str, index: int) -> bytes:
    of_request: bytes = key_hash(principal, idempotency_key, index).digest()
    return (_owner(principal) + of_request)[:NONCE_BYTES]


@lru_cache
def _owner(principal: str) -> bytes:
    return sha256(principal.encode()).digest()[:OWNER_BYTES]


def key_hash(principal: str, idempotency_key: str, index: int) -> Any:
    """Return a SHA-256 object over the three length-prefixed arguments, ready for more input."""
    return sha256(_seed_head(principal, idempotency_key) + index.to_bytes(8, "big"))


@lru_cache(maxsize=16)
def _seed_head(principal: str, idempotency_key: str) -> bytes:
    """Return the hash input that all operations of a request share: everything before the index."""
    parts = (principal.encode(), idempotency_key.encode(), bytes(8))
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)[:-8]
