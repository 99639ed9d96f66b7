"""Transaction records, and the messages between coordinator and participants.

A record is stored under the transaction's id in its *home* partition. Every state change is a
command in the home's log, conditional on the record's current state::

    (missing) ──the coordinator, once all prepares are applied──▶ COMMITTED ──▶ (deleted)
        │
        └──recovery──▶ ABORTED

A store may also hold STAGING records, which the *parallel commits* of cluster versions below 9
created together with an intent in the home, before the prepares were applied. Such a transaction is
committed if all its participants have prepared at or below its commit timestamp. Deciding it needs
other partitions, so no migration can convert it, and recovery does (``recovery.py``).
"""

from enum import IntEnum
from typing import Annotated

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.graph.evaluation.parts import Answer, Part

__all__ = [
    "CheckRequest",
    "DecideRequest",
    "Decision",
    "PrepareItem",
    "PrepareRequest",
    "Prepared",
    "RecordState",
    "ResolveRequest",
    "TransactionRecord",
    "decode_transaction",
    "encode_transaction",
]


class RecordState(IntEnum):
    STAGING = 1
    COMMITTED = 2
    ABORTED = 3


class TransactionRecord(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The durable state of a distributed transaction.

    ``commit`` is 0 if ABORTED. ``participants`` are the groups with intents; a stored record may
    omit the home. ``dedupe`` names the idempotency record of a staged transaction, which an abort
    deletes. ``detach`` holds the concatenated ids of the vertices whose edges are deleted in chunks
    between COMMITTED and intent resolution.
    """

    state: RecordState
    begin: Timestamp
    commit: Timestamp
    participants: list[GroupId]
    dedupe: bytes = b""
    detach: bytes = b""


encode_transaction = msgspec.msgpack.Encoder().encode
decode_transaction = msgspec.msgpack.Decoder(TransactionRecord).decode


class PrepareItem(msgspec.Struct, array_like=True, frozen=True):
    """One transaction's parts for one group.

    For a multi-operation transaction, ``operations`` gives each part's operation index.
    """

    transaction: bytes
    begin: Timestamp
    home: GroupId
    group: GroupId
    parts: Annotated[list[Part], msgspec.Meta(min_length=1)]
    operations: list[int] = []
    bundle: bool = False
    """The parts are independent and need no results (``edge_batches.py``)."""
    owner: int = 0
    """The number of the transaction's claims (``claims/``), if it has any."""

    def __post_init__(self) -> None:
        if self.bundle and len(self.operations) != len(self.parts):
            raise ValueError("each part of a bundle needs an operation index")


class PrepareRequest(msgspec.Struct, array_like=True, frozen=True):
    """The prepares for one server.

    The response comes once they are applied. This release sends 0 for ``notify``. A server of 0.9.0
    whose stored cluster version is below 9 sends a request id, and awaits an empty response to it.
    """

    items: list[PrepareItem]
    notify: int
    timeout_ms: Milliseconds


class Prepared(msgspec.Struct, array_like=True, frozen=True):
    """The response for one item: the prepare timestamp and results by operation index, or the
    fields of an error.
    """

    timestamp: Timestamp
    error: dict[str, object] | None = None
    answers: list[tuple[int, Answer]] = []
    refused: list[int] = []
    """The operations that kept a bundle from being prepared. Set together with ``error``."""


class ResolveRequest(msgspec.Struct, array_like=True, frozen=True):
    """Request to resolve intents. Each item is (group, transaction, begin, commit or 0)."""

    items: list[tuple[GroupId, bytes, Timestamp, Timestamp]]
    holding: bool = False


class DecideRequest(msgspec.Struct, array_like=True, frozen=True):
    """Request that the home decide a transaction whose coordinator is silent."""

    home: GroupId
    transaction: bytes
    begin: Timestamp


class CheckRequest(msgspec.Struct, array_like=True, frozen=True):
    """Ask a participant if it prepared at or below ``commit``. If not, it never will."""

    group: GroupId
    transaction: bytes
    begin: Timestamp
    commit: Timestamp


class Decision(msgspec.Struct, array_like=True, frozen=True):
    """The outcome of a transaction. ``commit`` is 0 if it aborted."""

    commit: Timestamp
