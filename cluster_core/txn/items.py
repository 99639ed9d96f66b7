"""Operations on their way to their home partition, and the results that come of them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from cluster_core.common.types import Digest, Partition, Timestamp
from cluster_core.graph.decompose_transaction import PlacedOperation
from cluster_core.graph.operations import Operation, OperationResult, TransactionResult
from cluster_core.graph.parts import Answer, Outcome
from cluster_core.graph.read_set import ReadSet
from cluster_core.graph.unique import UniqueKey

__all__ = [
    "Item",
    "StoredResponse",
    "TransactionItem",
    "answer_of",
    "decode_outcome",
    "result_of",
]


class Item(msgspec.Struct, array_like=True, frozen=True):
    """One operation on its way to its home partition.

    ``digest`` and ``block`` come with a vertex's creation that was made here, so that it need not
    be made again.

    ``nonce`` is a creation's. ``dedupe`` is the key of the request's dedupe entry (empty: none),
    ``fingerprint`` tells its content.

    In a batch ``fingerprint`` tells the content of all of it, ``batch`` is the key of the entry
    that its operations share in a partition, and ``dedupe`` that of an answer below it. A creation
    needs none: its nonce follows from the key, so it is found by its CID.
    """

    partition: Partition
    operation: Operation
    nonce: bytes = b""
    dedupe: bytes = b""
    fingerprint: bytes = b""
    digest: Digest = b""
    block: bytes = b""
    batch: bytes = b""
    found: tuple[tuple[UniqueKey, Digest], ...] = ()
    """Unique keys that led to vertices of the operation, with these."""


class TransactionItem(msgspec.Struct, array_like=True, frozen=True):
    """Several operations that are one, on their way to ``partition``: the one that the request's
    Idempotency-Key names, or else the home of the first. Their results come in the same order.

    ``workers``: whose results to give instead, by the indexes of operations. A request that finds
    before it writes may become others at its next try, and must know the answer of this one.

    Without operations it is to be remembered as it is, unless there is an earlier answer: with the
    fields of an error as refused, else as a request whose operations go their own ways. Or it only
    ``asks`` for that answer.

    A statement has ``premises``, and an ``answer`` of its own in the place of results; that is
    empty unless it is to be remembered."""

    partition: Partition
    operations: list[PlacedOperation]
    dedupe: bytes = b""
    fingerprint: bytes = b""
    workers: list[int] = []
    refusal: dict[str, Any] = {}
    asks: bool = False
    read_set: list[tuple[Partition, ReadSet]] = []
    answer: bytes | None = None

    def __post_init__(self) -> None:
        if not self.operations and not self.dedupe:
            raise ValueError("it has no operations")

    def places(self) -> list[tuple[int, Partition]]:
        """Of each result the index of its operation, and the partition of the entity."""
        if self.answer is not None:
            return []
        partitions = {one.index: one.partition for one in self.operations}
        return [(worker, partitions[worker]) for worker in self.workers or partitions]


class StoredResponse(TransactionResult, frozen=True):
    """What a statement under an Idempotency-Key has answered before, in the place of results."""

    answer: bytes = b""


_decode_recalled = msgspec.msgpack.Decoder(StoredResponse).decode


def decode_outcome(body: bytes) -> TransactionResult:
    """What the home of a :class:`TransactionItem` answers."""
    found = _decode_recalled(body)
    return found if found.answer else TransactionResult(found.results, found.timestamp)


def answer_of(outcomes: Sequence[Outcome]) -> Answer:
    """The answer of an operation: one of its outcomes has it."""
    for outcome in outcomes:
        if outcome.answer is not None:
            return outcome.answer
    raise AssertionError("an operation without an answer")


def result_of(answer: Answer, partition: int, timestamp: Timestamp) -> OperationResult:
    return OperationResult(
        answer.digest, answer.version, partition, answer.timestamp or timestamp, answer.created
    )
