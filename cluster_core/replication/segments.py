"""Segments: the intents of a transaction that is too large for one intent in each partition.

A segment is an ordinary intent whose id is its transaction's id followed by a sequence number. The
segments of one transaction never conflict with each other (``txn/segmented_prepare.py``).
"""

from __future__ import annotations

from typing import Final

from cluster_core.replication.intents import Intent

__all__ = ["SegmentIndex", "is_segment", "segment_id", "transaction_of"]

_TRANSACTION_ID_BYTES: Final = 16


def segment_id(transaction: bytes, number: int) -> bytes:
    return transaction + number.to_bytes(4, "big")


def is_segment(intent_id: bytes) -> bool:
    return len(intent_id) > _TRANSACTION_ID_BYTES


def transaction_of(intent_id: bytes) -> bytes:
    """Return the id of the transaction whose record decides this intent."""
    return intent_id[:_TRANSACTION_ID_BYTES]


class SegmentIndex:
    """The unresolved segments of a partition at its leader, by transaction."""

    def __init__(self) -> None:
        self._segments: dict[bytes, dict[bytes, Intent]] = {}

    def __contains__(self, transaction: bytes) -> bool:
        return transaction in self._segments

    def add(self, segment: Intent) -> None:
        transaction = transaction_of(segment.transaction)
        self._segments.setdefault(transaction, {})[segment.transaction] = segment

    def remove(self, segment: Intent) -> None:
        transaction = transaction_of(segment.transaction)
        del self._segments[transaction][segment.transaction]
        if not self._segments[transaction]:
            del self._segments[transaction]

    def of(self, transaction: bytes) -> list[Intent]:
        return list(self._segments.get(transaction, {}).values())
