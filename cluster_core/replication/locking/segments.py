"""Segments: the intents of a transaction that is too large for one intent in each partition.

A segment is an ordinary intent whose id is its transaction's id followed by a sequence number. The
segments of one transaction never conflict with each other (``txn/segmented_prepare.py``).

A disaster recovery can cut a partition's log between two segments, or between their resolutions.
Two marks keep the partition's share of the transaction atomic even then: an id tells if further
segments follow, and the first resolution stores the outcome for the others.

A partition that lacks its last segment thus discards the others, even if the record says COMMITTED.
One that has resolved a segment resolves the others alike, even if the record is lost.
"""

from collections.abc import Iterable
from typing import Final

from cluster_core.common.types import GroupId
from cluster_core.replication.locking.intents import TRANSACTION_ID_BYTES, Intent
from cluster_core.storage import keys

__all__ = [
    "SegmentIndex",
    "is_complete",
    "is_segment",
    "outcome_key",
    "segment_id",
    "transaction_of",
]

_LAST_SEGMENT_ID_BYTES: Final = TRANSACTION_ID_BYTES + 4


def segment_id(transaction: bytes, number: int, *, is_last: bool) -> bytes:
    """Return the id of a segment. ``is_last`` if it completes its partition's share."""
    return transaction + number.to_bytes(4, "big") + (b"" if is_last else b"+")


def is_complete(share: Iterable[Intent]) -> bool:
    """Return True if a partition has all segments, given that it has resolved none."""
    return any(len(intent.transaction) == _LAST_SEGMENT_ID_BYTES for intent in share)


def outcome_key(group: GroupId, transaction: bytes) -> bytes:
    """Return the key that holds the commit timestamp, or 0, while a share is partly resolved."""
    return keys.state(group, b"outcome" + transaction)


def is_segment(intent_id: bytes) -> bool:
    return len(intent_id) > TRANSACTION_ID_BYTES


def transaction_of(intent_id: bytes) -> bytes:
    """Return the id of the transaction whose record decides this intent."""
    return intent_id[:TRANSACTION_ID_BYTES]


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
