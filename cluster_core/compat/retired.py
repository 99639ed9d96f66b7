"""Public names of earlier releases that the database itself no longer uses."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.events import EventType
from cluster_core.graph.model.values import message_decoder
from cluster_core.graph.requests.operations import Operation, TransactionResult

__all__ = ["CLUSTER_EVENT_TYPES", "batch_nonce", "decode_operation", "decode_transaction_result"]

CLUSTER_EVENT_TYPES: Final = tuple(kind.value for kind in EventType)

decode_operation: Final[Callable[[bytes], Operation]] = message_decoder(Operation)
decode_transaction_result: Final = msgspec.msgpack.Decoder(TransactionResult).decode


def batch_nonce(principal: str, idempotency_key: str) -> bytes:
    """Return the nonce that identified a batch under an idempotency key in format 1."""
    parts = (principal.encode(), idempotency_key.encode(), b"\xff" * 8)
    return sha256(b"".join(len(part).to_bytes(4) + part for part in parts)).digest()[:NONCE_BYTES]
