"""Repartitioning: what a standby does if its ``neo4j`` has another partition count.

Rows need nothing, since a standby places them by its own count. Idempotency records
(``txn/idempotency.py``) do. Every request under a key leaves a record in its *home*, the partition
that the key selects, no later than its first write, and every retry looks there first. Only these
records are replicated, each to its new home:

- A record with the response still answers a retry.
- A *claim* has only the fingerprint. The responses are in the partitions that were written, which
  their records do not identify, and a batch finds its new vertices by CIDs that depend on the
  count. A retry could thus write again, so the claim becomes the error ``timeout``.

A standby never sends such a record back, since it is older than any window that it will serve. The
former primary therefore keeps its own.
"""

from typing import Final

from msgspec.structs import replace

from cluster_core.common.partitions import Partitions
from cluster_core.errors import OutcomeUnknown
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.requests.fingerprints import OWNER_BYTES
from cluster_core.jobs.archive.segments import RequestKey, Segment
from cluster_core.txn.idempotency import decode_idempotency_record, encode_idempotency_record

__all__ = ["repartitioned"]

_UNKNOWN: Final = OutcomeUnknown(
    "this Idempotency-Key was used before the partition count changed, and its request is not "
    "executed again: check what it has written, and send the rest under a new key"
).fields()


def repartitioned(page: Segment, source_count: int, count: int) -> Segment:
    """Return a segment of a primary as a standby with ``count`` partitions stores it."""
    if source_count == count:
        return page
    at_home = (
        key
        for key in page.keys
        if len(key.name) == NONCE_BYTES and key.partition == _home(key.name, source_count)
    )
    return Segment(page.rows, [_moved(key, count) for key in at_home])


def _home(name: bytes, count: int) -> int:
    """After its owner, a record's name has the hash that ``keyed_partition`` uses."""
    return Partitions(0, count).of(name[OWNER_BYTES:])


def _moved(key: RequestKey, count: int) -> RequestKey:
    record = decode_idempotency_record(key.entry)
    if not (record.results or record.answer or record.refusal):
        record = replace(record, refusal=_UNKNOWN)
    return RequestKey(_home(key.name, count), key.name, encode_idempotency_record(record))
