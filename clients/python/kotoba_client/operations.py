"""Write operations, for the client methods ``write``, ``transact`` and ``write_many``.

A node is identified by its CID or by :class:`ByKey`. Within a transaction, ``"$a"`` identifies the
node created by the operation whose ``ref`` is ``"a"``.
"""

from collections.abc import Mapping, Sequence
from typing import TypeAlias

from msgspec import Struct, field

from kotoba_client.array_values import named_values, property_values
from kotoba_client.foreign_types import from_tuples
from kotoba_client.values import Value

__all__ = [
    "ByKey",
    "CreateEdge",
    "CreateNode",
    "DeleteEdge",
    "DeleteNode",
    "Labels",
    "MergeEdge",
    "MergeNode",
    "NodeRef",
    "Operation",
    "Properties",
    "UpdateEdge",
    "UpdateNode",
    "place_of",
]

Properties: TypeAlias = Mapping[str, Value]
Labels: TypeAlias = str | Sequence[str]
"""A single label or a sequence of labels."""


class ByKey(Struct, frozen=True):
    """A node reference by unique key: ``ByKey("Person", {"email": "ann@example.org"})``.

    Requires a unique index on ``label`` and the key's properties.
    """

    label: str
    key: Properties


NodeRef: TypeAlias = str | ByKey


class Operation(Struct, omit_defaults=True, tag_field="op"):
    """Base class of the write operations."""

    def __post_init__(self) -> None:
        labels = getattr(self, "labels", None)
        if isinstance(labels, str):
            setattr(self, "labels", (labels,))  # noqa: B010 - not all of them have some
        if isinstance(key := getattr(self, "key", None), Mapping):
            setattr(self, "key", {name: from_tuples(value) for name, value in key.items()})  # noqa: B010
        for name in ("properties", "on_create"):
            if hasattr(self, name):
                setattr(self, name, property_values(named_values(getattr(self, name))))


class CreateNode(Operation, tag="create_node"):
    """Create a node."""

    labels: Labels = ()
    properties: Properties = {}
    ref: str | None = None


class UpdateNode(Operation, tag="update_node"):
    """Merge ``properties`` into a node and, if ``labels`` is given, replace its labels.

    A value of None removes the property. With ``if_version``, the node must have that version.
    """

    cid: NodeRef
    properties: Properties = {}
    labels: Labels | None = None
    if_version: str | None = None
    ref: str | None = None


class DeleteNode(Operation, tag="delete_node"):
    """Delete a node. A node with edges requires ``detach``, which deletes the edges too."""

    cid: NodeRef
    detach: bool = False
    if_version: str | None = None
    ref: str | None = None


class MergeNode(Operation, tag="merge_node"):
    """Find or create the node with this unique key.

    ``labels`` and ``properties`` are always applied. ``on_create`` is applied only to a new node,
    where it overrides ``properties``.
    """

    label: str
    key: Properties
    properties: Properties = {}
    labels: Labels = ()
    on_create: Properties = {}
    ref: str | None = None


class CreateEdge(Operation, tag="create_edge"):
    """Create an edge between two existing nodes."""

    label: str
    source: NodeRef = field(name="source_cid")
    target: NodeRef = field(name="target_cid")
    properties: Properties = {}
    ref: str | None = None


class UpdateEdge(Operation, tag="update_edge"):
    """Update an edge, like :class:`UpdateNode`. Without ``source``, all partitions are searched."""

    cid: str
    properties: Properties = {}
    source: NodeRef | None = field(name="source_cid", default=None)
    if_version: str | None = None
    ref: str | None = None


class DeleteEdge(Operation, tag="delete_edge"):
    """Delete an edge. Without its ``source`` node, all partitions are searched."""

    cid: str
    source: NodeRef | None = field(name="source_cid", default=None)
    if_version: str | None = None
    ref: str | None = None


class MergeEdge(Operation, tag="merge_edge"):
    """Find or create the edge with this label between two nodes, and apply ``properties``.

    With a ``key``, there can be one edge per key value.
    """

    label: str
    source: NodeRef = field(name="source_cid")
    target: NodeRef = field(name="target_cid")
    properties: Properties = {}
    key: Properties | None = None
    ref: str | None = None


def place_of(operation: Operation) -> str | None:
    """Return the CID that determines the partition of ``operation``, if there is one."""
    match operation:
        case UpdateNode(cid=str(cid)) | DeleteNode(cid=str(cid)):
            return cid
        case CreateEdge() | UpdateEdge() | DeleteEdge() | MergeEdge():
            return operation.source if isinstance(operation.source, str) else None
    return None
