"""Write operations (create, update and delete, for vertices and edges) and their results.

Operations are sent between servers as they are (see ``encode_message``). One that has passed
``validation.py`` can fail only because of the graph's state, never because of its shape.

A null property removes the property in an update and is ignored in a creation. If an update gives
labels, they replace all labels of the vertex.
"""

from collections.abc import Mapping
from typing import Annotated, Final, Protocol

import msgspec

from cluster_core.common.types import Digest, Timestamp
from cluster_core.errors import DependencyFailed
from cluster_core.graph.model.values import (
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

_RequiredDigest = Annotated[Digest, msgspec.Meta(min_length=32)]
"""A digest that must be present. Elsewhere an empty digest means none."""


class CreateNode(msgspec.Struct, array_like=True, frozen=True, tag=1):
    labels: tuple[str, ...] = ()
    properties: dict[str, Value] = {}


class UpdateNode(msgspec.Struct, array_like=True, frozen=True, tag=2):
    digest: _RequiredDigest
    properties: dict[str, Value] = {}
    labels: tuple[str, ...] | None = None
    if_version: _RequiredDigest | None = None
    added: tuple[str, ...] = ()
    """Labels to add to the existing ones, or to ``labels`` if that is given."""


class DeleteNode(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """Delete a vertex. ``detach`` also deletes its edges; otherwise it must have none."""

    digest: _RequiredDigest
    detach: bool = False
    if_version: _RequiredDigest | None = None


class CreateEdge(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=4):
    """Create an edge.

    With ``only``, it fails if an edge with this label from ``source`` to ``target`` exists and has
    the same values for the properties in ``like``.
    """

    label: str
    source: _RequiredDigest
    target: _RequiredDigest
    properties: dict[str, Value] = {}
    only: bool = False
    like: tuple[str, ...] = ()


class UpdateEdge(msgspec.Struct, array_like=True, frozen=True, tag=5):
    """Update an edge. ``source`` is a routing hint that identifies the edge's partition."""

    digest: _RequiredDigest
    properties: dict[str, Value] = {}
    source: _RequiredDigest | None = None
    if_version: _RequiredDigest | None = None
    having: dict[str, Value] = {}
    """The values by which the edge was found, and which it must still have."""


class DeleteEdge(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """Delete an edge. ``source`` is a routing hint that identifies the edge's partition."""

    digest: _RequiredDigest
    source: _RequiredDigest | None = None
    if_version: _RequiredDigest | None = None


Operation = CreateNode | UpdateNode | DeleteNode | CreateEdge | UpdateEdge | DeleteEdge


class OperationResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The result of a successful operation. For a deletion, ``version`` is the deleted version.

    ``timestamp`` is the time of the write. It precedes the request if nothing changed.
    ``partition`` is relative to the database, since clients see it and backups store it.
    """

    digest: Digest
    version: Digest
    partition: int
    timestamp: Timestamp
    created: bool


class TransactionResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The result of a transaction: one result for each operation, all written at ``timestamp``.

    A transaction makes at most one new version of an entity, and all results for it name that one.
    """

    results: list[OperationResult]
    timestamp: Timestamp


class BatchOperation(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """One operation of a batch or transaction.

    ``ref`` names the entity that it creates or touches, for use by later operations. ``refs`` maps
    its own fields (``cid``, ``source_cid``, ``target_cid``) to such names. Those fields hold
    ``b""`` until the names are resolved.
    """

    operation: Operation
    ref: str | None = None
    refs: dict[str, str] = {}


class Referring(Protocol):
    """An operation that can define and use refs."""

    @property
    def ref(self) -> str | None: ...
    @property
    def refs(self) -> Mapping[str, str]: ...


encode_result: Final = msgspec.msgpack.Encoder().encode
decode_result: Final = msgspec.msgpack.Decoder(OperationResult).decode


CID_FIELDS: Final = {"cid": "digest", "source_cid": "source", "target_cid": "target"}
"""Maps the API's names of CID fields to the struct field names."""


def resolve_refs(item: BatchOperation, known: Mapping[str, Digest | None]) -> Operation:
    """Return the operation with its refs replaced by digests.

    None in ``known`` marks a failed operation and raises
    :class:`~cluster_core.errors.DependencyFailed`.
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
