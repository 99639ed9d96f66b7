"""Transaction records, and the messages between coordinator and participants.

A record is stored under the transaction's id in its *home* partition. Every state change is a
command in the home's log, conditional on the record's current state::

    (missing) ──staging, by the coordinator──▶ STAGING ──all prepared──▶ COMMITTED ──▶ (deleted)
        │                                         │
        └──recovery──▶ ABORTED ◀──a participant refused──┘

A STAGING transaction whose participants have all prepared at or below its commit timestamp is
*implicitly committed*, as in CockroachDB's parallel commits. The client gets its response then, and
the record becomes COMMITTED later. For this reason a participant's intent may be resolved only
after the record is COMMITTED, and recovery makes a participant log a durable refusal before it
aborts a staged record.

A large transaction skips STAGING. Its record is created as COMMITTED once all its segments are
applied (``segmented_prepare.py``).
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated

import msgspec

from cluster_core.common.deadlines import Milliseconds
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

    ``commit`` is 0 if ABORTED. ``participants`` are the groups other than the home. ``dedupe``
    names the idempotency record, which an abort deletes. ``detach`` is a vertex whose edges are
    deleted in chunks between COMMITTED and intent resolution. A segmented transaction may have the
    home among its participants, and the concatenated ids of several vertices in ``detach``.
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
    """The parts are independent and need no results (``edge_batches.py``). A server that ignores
    this field prepares the same intent, but does not report ``refused``.
    """

    def __post_init__(self) -> None:
        if self.bundle and len(self.operations) != len(self.parts):
            raise ValueError("each part of a bundle needs an operation index")


class PrepareRequest(msgspec.Struct, array_like=True, frozen=True):
    """The prepares for one server.

    The response reports what was proposed. A second response, to ``notify``, reports that all of it
    is applied.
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
