"""What a partition remembers of requests, so that a retry under the same Idempotency-Key gets the
first answer and writes nothing.

The entry of a request lives in the partition that its key names, whatever is asked, so another
request under the same key meets it. It goes into the log together with the write that it tells of,
so there is never one without the other, and is deleted when its transaction is aborted. A refusal
is remembered as well: else a try that was held up could still do what the client was told is not
done. Entries are swept away after ``dedupe_retention_ms``.

That entry only tells what was asked, and is written before anything else, where a single operation
writes to another partition: there is the one with the answer. And so it is of a batch, which has
one more in each partition that it writes to, other than by bundles or packed vertices. It
leads to the answers, one for each operation that is no creation (what was made is found by its CID,
which follows from the key). They are in a table of their own: whoever looks for entries that have
expired does not pass them. An answer takes less than the write that it tells of leaves as history,
and goes no later, so it is the entries that are counted.

A full partition refuses those who hold an equal share or more of its entries, and nobody else.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from cluster_core.common.types import GroupId, Timestamp
from cluster_core.errors import IdempotencyKeyReused, Overloaded, RefusedBefore
from cluster_core.graph.blocks import NONCE_BYTES
from cluster_core.graph.fingerprints import OWNER_BYTES
from cluster_core.graph.operations import OperationResult, TransactionResult
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.txn.items import StoredResponse

__all__ = [
    "IdempotencyRecord",
    "decode_remembered",
    "encode_remembered",
    "forget",
    "owner_of",
    "owners_refused",
    "recall",
    "remember",
    "remember_batch",
    "remembered_key",
    "require_memory",
]


class IdempotencyRecord(msgspec.Struct, array_like=True, frozen=True):
    """The first answer to a request: the results of its operations, and when they were written.
    ``transaction`` is set when that may be undecided yet; ``refusal`` has the fields of an error
    that was the answer, ``answer`` what a statement answered."""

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


encode_remembered: Final = msgspec.msgpack.Encoder().encode
decode_remembered: Final = msgspec.msgpack.Decoder(IdempotencyRecord).decode


def remembered_key(group: GroupId, dedupe: bytes) -> bytes:
    """Of an entry, or of an answer."""
    is_answer = len(dedupe) > NONCE_BYTES
    return keys.answer(group, dedupe) if is_answer else keys.dedupe(group, dedupe)


def recall(evaluation: Evaluation, dedupe: bytes, fingerprint: bytes) -> IdempotencyRecord | None:
    """What is remembered under ``dedupe``. Raises IdempotencyKeyReused when that was another
    request, RefusedBefore when the answer was an error."""
    value = evaluation.plain(remembered_key(evaluation.group, dedupe))
    if value is None:
        return None
    if evaluation.mode.name == "following":
        raise evaluation.mode.refusal()  # it may be of half a window
    entry = decode_remembered(value)
    if entry.fingerprint != fingerprint:
        raise IdempotencyKeyReused(
            "this Idempotency-Key was used for another request; take a new key"
        )
    if entry.refusal:
        raise RefusedBefore("this request was refused before", entry.refusal)
    return entry


def owner_of(dedupe: bytes) -> bytes:
    """Tells one principal from another."""
    return dedupe[:OWNER_BYTES]


def owners_refused(held: Mapping[bytes, int], most: int) -> frozenset[bytes]:
    """Who may not add to the entries of a partition that is to keep ``most``, of which each owner
    has ``held`` so many. Alone one may fill it; who comes then still finds room."""
    if sum(held.values()) < most:
        return frozenset()
    return frozenset(owner for owner, count in held.items() if count * len(held) >= most)


def require_memory(replica: Replica, dedupe: bytes) -> None:
    """Raises Overloaded where one more entry of its owner would be too many."""
    if owner_of(dedupe) in replica.dedupe_refused:
        raise Overloaded(
            "this partition remembers too many of your Idempotency-Keys (dedupe_entries_max); send "
            "more operations in one batch, which takes one entry, or try again when the oldest are "
            "forgotten, an hour after their use"
        )


def remember(replica: Replica, draft: Draft, dedupe: bytes, entry: IdempotencyRecord) -> None:
    """The answer to a request, in the command that writes what it asked for."""
    draft.put(remembered_key(replica.group, dedupe), encode_remembered(entry))
    draft.note_asked(dedupe, entry.timestamp)


def remember_batch(
    replica: Replica, draft: Draft, batch: bytes, fingerprint: bytes, timestamp: Timestamp
) -> None:
    """The entry that the operations of a batch share in a partition. Each command that writes some
    of them renews it: whoever saw it expire finds out that there is more below it now."""
    key = keys.dedupe(replica.group, batch)
    if not draft.has_put(key):
        draft.put(key, encode_remembered(IdempotencyRecord(fingerprint, [], timestamp)))
        draft.note_asked(batch, timestamp)


def forget(replica: Replica, draft: Draft, dedupe: bytes) -> None:
    """The request's transaction was aborted: a retry begins anew."""
    draft.delete(remembered_key(replica.group, dedupe))
