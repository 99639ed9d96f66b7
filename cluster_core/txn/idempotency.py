"""Idempotency records. A retry with the same key returns the stored response and writes nothing.

A request's record is stored in the partition that its Idempotency-Key selects, whatever the request
does, so a different request under the same key is detected. The record is in the same log entry as
its write, or as its transaction's commit. Errors are recorded too; otherwise a delayed
attempt could still perform a write that the client was told had failed. The sweep deletes records
after ``dedupe_retention_ms``.

If a single operation writes to a different partition, the key's partition first gets a record with
only the fingerprint, and the response is stored with the write. A batch claims its key in the same
way, and has one more record in each partition that it writes to, except through bundles or packed
vertices. That record leads to one stored response for each operation other than a creation, which
is found by its deterministic CID. These responses have their own table, so the scan for expired
records skips them. A response is smaller than the history that its write leaves and expires no
later, so only records count against the limit.

A full partition refuses only the principals that hold an equal share of its records or more.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from cluster_core.common.types import GroupId, Timestamp
from cluster_core.errors import IdempotencyKeyReused, Overloaded, RefusedBefore
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.requests.fingerprints import OWNER_BYTES
from cluster_core.graph.requests.operations import OperationResult, TransactionResult
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.txn.items import StoredResponse

__all__ = [
    "IdempotencyRecord",
    "decode_idempotency_record",
    "encode_idempotency_record",
    "exceeds_record_quota",
    "forget",
    "idempotency_record_key",
    "owner_of",
    "owners_refused",
    "recall",
    "remember",
    "remember_batch",
    "require_record_quota",
]

_QUOTA: Final = "dedupe_entries_max"


class IdempotencyRecord(msgspec.Struct, array_like=True, frozen=True):
    """The original response to a request: the results of its operations and their timestamp.

    ``transaction`` names a staged transaction in an old store, which may still abort.
    ``refusal`` holds the fields of an error response, and ``answer`` the response of a statement.
    """

    fingerprint: bytes
    results: list[OperationResult]
    timestamp: Timestamp
    transaction: bytes = b""
    refusal: dict[str, Any] = {}
    answer: bytes = b""

    def result(self) -> TransactionResult:
        if self.answer:
            return StoredResponse([], self.timestamp, self.answer)
        return TransactionResult(self.results, self.timestamp)


encode_idempotency_record: Final = msgspec.msgpack.Encoder().encode
decode_idempotency_record: Final = msgspec.msgpack.Decoder(IdempotencyRecord).decode


def idempotency_record_key(group: GroupId, dedupe: bytes) -> bytes:
    """Return the storage key of an idempotency record, or of a response within a batch."""
    is_answer = len(dedupe) > NONCE_BYTES
    return keys.answer(group, dedupe) if is_answer else keys.dedupe(group, dedupe)


def recall(evaluation: Evaluation, dedupe: bytes, fingerprint: bytes) -> IdempotencyRecord | None:
    """Return the record named ``dedupe``, if any.

    Raises IdempotencyKeyReused if it belongs to a different request, and RefusedBefore if it holds
    an error.
    """
    value = evaluation.plain(idempotency_record_key(evaluation.group, dedupe))
    if value is None:
        return None
    if evaluation.mode.name == "following":
        raise evaluation.mode.refusal()  # a standby may have applied only part of a window
    entry = decode_idempotency_record(value)
    if entry.fingerprint != fingerprint:
        raise IdempotencyKeyReused(
            "this Idempotency-Key was used for a different request; use a new key"
        )
    if entry.refusal:
        raise RefusedBefore("an earlier attempt of this request failed", entry.refusal)
    return entry


def owner_of(dedupe: bytes) -> bytes:
    """Return the prefix of a record name that identifies its principal."""
    return dedupe[:OWNER_BYTES]


def owners_refused(held: Mapping[bytes, int], most: int) -> frozenset[bytes]:
    """Return the principals that may not add records to a partition whose limit is ``most``.

    ``held`` counts the records of each. One principal may fill the partition, but a newcomer is
    still admitted.
    """
    if sum(held.values()) < most:
        return frozenset()
    return frozenset(owner for owner, count in held.items() if count * len(held) >= most)


def require_record_quota(replica: Replica, dedupe: bytes) -> None:
    """Raise Overloaded if the principal has used up its share of idempotency records."""
    if owner_of(dedupe) in replica.dedupe_refused:
        raise Overloaded(
            f"this partition stores too many of your Idempotency-Keys ({_QUOTA}); send "
            "more operations per batch, since a batch needs one record, or try again when the "
            "oldest keys expire, by default an hour after their use",
            name=_QUOTA,
        )


def exceeds_record_quota(error: Overloaded) -> bool:
    """Return True if ``error`` is that of :func:`require_record_quota`."""
    return error.extra.get("name") == _QUOTA


def remember(replica: Replica, draft: Draft, dedupe: bytes, entry: IdempotencyRecord) -> None:
    """Add an idempotency record to the command that performs the request's write."""
    draft.put(idempotency_record_key(replica.group, dedupe), encode_idempotency_record(entry))
    draft.note_asked(dedupe, entry.timestamp)


def remember_batch(
    replica: Replica, draft: Draft, batch: bytes, fingerprint: bytes, timestamp: Timestamp
) -> None:
    """Write the record that a batch's operations share in a partition.

    Every command of the batch renews it, so a sweep that saw it expire notices the new responses.
    """
    key = keys.dedupe(replica.group, batch)
    if not draft.has_put(key):
        draft.put(key, encode_idempotency_record(IdempotencyRecord(fingerprint, [], timestamp)))
        draft.note_asked(batch, timestamp)


def forget(replica: Replica, draft: Draft, dedupe: bytes) -> None:
    """Delete the record of an aborted transaction, so that a retry executes again."""
    draft.delete(idempotency_record_key(replica.group, dedupe))
