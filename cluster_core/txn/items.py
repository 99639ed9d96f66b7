"""Messages that carry operations and transactions to their home partition, and their results."""

from collections.abc import Sequence
from typing import Any

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, EntityId, Partition, Timestamp
from cluster_core.graph.evaluation.decompose_transaction import PlacedOperation
from cluster_core.graph.evaluation.parts import Answer, Outcome, WriteSet
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.graph.requests.operations import Operation, OperationResult, TransactionResult

__all__ = [
    "Item",
    "StoredResponse",
    "TransactionItem",
    "answer_of",
    "decode_outcome",
    "result_of",
]


class Item(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One operation, routed to its home partition.

    ``nonce`` is set for a creation. ``digest`` and ``block`` are set if the sender has already
    built a new vertex's block. ``dedupe`` is the name of the idempotency record, or empty, and
    ``fingerprint`` identifies the request's content.

    In a batch, ``fingerprint`` covers the whole batch, ``batch`` names the record that its
    operations share in a partition, and ``dedupe`` names this operation's stored response. A
    creation needs none: its nonce follows from the key, so a retry finds it by its CID.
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
    """The (unique key, vertex) pairs by which the operation's vertices were looked up."""


class TransactionItem(msgspec.Struct, array_like=True, frozen=True):
    """A multi-operation transaction, routed to its home ``partition``.

    The home is chosen by the Idempotency-Key, or else is one that is written. Results come
    in operation order, unless ``workers`` lists the operation index for each result. That keeps the
    stored response usable when a retry resolves keyed operations differently.

    An item without operations only writes an idempotency record, unless one exists. The record
    holds the error fields in ``refusal``, or else claims the key for operations that are executed
    separately. With ``asks``, the item only reads the record.

    A statement has a ``read_set``, and its own response in ``answer`` in place of results. The
    response is empty unless it is to be stored. It may have ``write_sets`` in place of operations.
    """

    partition: Partition
    operations: list[PlacedOperation]
    dedupe: bytes = b""
    fingerprint: bytes = b""
    workers: list[int] = []
    refusal: dict[str, Any] = {}
    asks: bool = False
    read_set: list[tuple[Partition, ReadSet]] = []
    answer: bytes | None = None
    write_sets: list[tuple[Partition, WriteSet]] = []
    segmented: bool = False
    """The write sets are prepared in segments (``segmented_prepare.py``)."""
    hubs: list[EntityId] = []
    """Vertices that the write sets delete, and whose remaining edges are deleted in chunks."""
    predicates: ReadSet | None = None
    """The read set of all partitions that ``read_set`` omits. If it is set, a validation round may
    take the place of locks (``unlocked_reads.py``).
    """
    owner: int = 0
    """The number of the transaction's claims (``claims/``), if it has any."""
    known_results: list[OperationResult] = []
    """With ``asks``, the response to store if there is none."""

    def __post_init__(self) -> None:
        if not (self.operations or self.write_sets or self.segmented or self.dedupe):
            raise ValueError("the transaction has no operations")

    def operation_count(self) -> int:
        """Count the operations, or the entities that the write sets change."""
        packed = sum(len(one.changes) + len(one.deleted_edges) for _, one in self.write_sets)
        return len(self.operations) + packed

    def with_unlocked_reads(self) -> TransactionItem:
        """Set ``predicates`` if there are any, and omit the read sets that hold nothing else."""
        if not (self.read_set and (first := self.read_set[0][1]).sieves):
            return self
        listed = [
            pair for pair in self.read_set if pair[1].entries or pair[1].lists or pair[1].locks
        ]
        predicates = ReadSet(first.since, [], [], first.sieves, first.usage)
        return msgspec.structs.replace(self, read_set=listed, predicates=predicates)

    def with_locked_reads(self, partitions: Partitions) -> TransactionItem:
        """Undo :meth:`with_unlocked_reads`."""
        if self.predicates is None:
            return self
        read_set = dict.fromkeys(partitions, self.predicates) | dict(self.read_set)
        return msgspec.structs.replace(self, read_set=list(read_set.items()), predicates=None)

    def places(self, partitions: Partitions) -> list[tuple[int, int]]:
        """Return the operation index and the entity's relative partition for each result."""
        if self.answer is not None:
            return []
        relative = {one.index: one.partition - partitions.first for one in self.operations}
        return [(worker, relative[worker]) for worker in self.workers or relative]


class StoredResponse(TransactionResult, frozen=True):
    """The stored response of a statement that was retried under an Idempotency-Key."""

    answer: bytes = b""


_decode_stored_response = msgspec.msgpack.Decoder(StoredResponse).decode


def decode_outcome(body: bytes) -> TransactionResult:
    """Decode the home's response to a :class:`TransactionItem`."""
    found = _decode_stored_response(body)
    return found if found.answer else TransactionResult(found.results, found.timestamp)


def answer_of(outcomes: Sequence[Outcome]) -> Answer:
    """Return an operation's result from the one outcome that carries it."""
    for outcome in outcomes:
        if outcome.answer is not None:
            return outcome.answer
    raise AssertionError("an operation without an answer")


def result_of(answer: Answer, relative: int, timestamp: Timestamp) -> OperationResult:
    return OperationResult(
        answer.digest, answer.version, relative, answer.timestamp or timestamp, answer.created
    )
