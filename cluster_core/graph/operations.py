"""The six operations: their shape, their checks, and where they belong.

They travel between nodes as they are (see ``encode_message``). An operation that has passed
:func:`check_operation` can only fail for what the graph holds, never for its shape.

In the properties of an update a null removes; in those of a creation it is nothing. Labels of an
update replace all of the vertex's labels when they are given.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final, Protocol

import msgspec

from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import DependencyFailed
from cluster_core.graph.values import (
    Value,
)

__all__ = [
    "CID_FIELDS",
    "DIGEST_BYTES",
    "BatchOperation",
    "CreateEdge",
    "CreateNode",
    "DeleteEdge",
    "DeleteNode",
    "Operation",
    "OperationResult",
    "Referring",
    "TransactionResult",
    "UpdateEdge",
    "UpdateNode",
    "decode_result",
    "encode_result",
    "resolve_refs",
]

DIGEST_BYTES: Final = 32

_Whole = Annotated[Digest, msgspec.Meta(min_length=32)]
"""Elsewhere an empty one stands for none."""


class CreateNode(msgspec.Struct, array_like=True, frozen=True, tag=1):
    labels: tuple[str, ...] = ()
    properties: dict[str, Value] = {}


class UpdateNode(msgspec.Struct, array_like=True, frozen=True, tag=2):
    digest: _Whole
    properties: dict[str, Value] = {}
    labels: tuple[str, ...] | None = None
    if_version: _Whole | None = None
    added: tuple[str, ...] = ()
    """Labels that the vertex has in the end, beside its own or those given."""


class DeleteNode(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """``detach`` deletes the vertex's edges with it; without it, edges are in the way."""

    digest: _Whole
    detach: bool = False
    if_version: _Whole | None = None


class CreateEdge(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """``only``: not where there is such an edge from ``source`` to ``target`` already, or one that
    also has the same values of the properties ``like``."""

    label: str
    source: _Whole
    target: _Whole
    properties: dict[str, Value] = {}
    only: bool = False
    like: tuple[str, ...] = ()


class UpdateEdge(msgspec.Struct, array_like=True, frozen=True, tag=5):
    """``source`` is a hint: it says in which partition the edge lives."""

    digest: _Whole
    properties: dict[str, Value] = {}
    source: _Whole | None = None
    if_version: _Whole | None = None
    having: dict[str, Value] = {}
    """Values that the edge must still have: by these it was found."""


class DeleteEdge(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """``source`` is a hint: it says in which partition the edge lives."""

    digest: _Whole
    source: _Whole | None = None
    if_version: _Whole | None = None


Operation = CreateNode | UpdateNode | DeleteNode | CreateEdge | UpdateEdge | DeleteEdge


class OperationResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What a successful operation answers. A deletion's ``version`` is the one that it deleted.

    ``timestamp`` is that of the version: earlier than the request where that changed nothing.
    """

    digest: Digest
    version: Digest
    partition: int
    timestamp: Timestamp
    created: bool


class TransactionResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What a transaction answers: one result for each operation, all written at ``timestamp``.

    It makes at most one new version of an entity, which all results of that entity name.
    """

    results: list[OperationResult]
    timestamp: Timestamp


class BatchOperation(msgspec.Struct, array_like=True, frozen=True):
    """One of several operations.

    ``ref`` names the entity that it creates or touches, for later ones. ``refs`` says which of its
    own fields (``cid``, ``source_cid``, ``target_cid``) stand for such a name: until that is known,
    the field holds ``b""``.
    """

    operation: Operation
    ref: str | None = None
    refs: dict[str, str] = {}


class Referring(Protocol):
    """One of several operations, as far as refs go."""

    @property
    def ref(self) -> str | None: ...
    @property
    def refs(self) -> Mapping[str, str]: ...


encode_result: Final = msgspec.msgpack.Encoder().encode
decode_result: Final = msgspec.msgpack.Decoder(OperationResult).decode


CID_FIELDS: Final = {"cid": "digest", "source_cid": "source", "target_cid": "target"}
"""The contract's names of the fields that hold CIDs, and ours."""


def resolve_refs(item: BatchOperation, known: Mapping[str, Digest | None]) -> Operation:
    """The operation with its refs replaced by what they name; None there stands for a failure.

    Raises :class:`~cluster_core.errors.DependencyFailed`.
    """
    if not item.refs:
        return item.operation
    changes: dict[str, Digest] = {}
    for field, name in item.refs.items():
        digest = known[name]
        if digest is None:
            raise DependencyFailed(f"the operation that ${name} names failed", ref=name)
        changes[CID_FIELDS[field]] = digest
    return msgspec.structs.replace(item.operation, **changes)
