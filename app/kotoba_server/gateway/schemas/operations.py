"""API schemas for operations, batches and transactions, and their conversion to core types."""

from collections.abc import Callable
from typing import Annotated, Any, Final, Literal, TypeAliasType

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, WithJsonSchema

from cluster_core.common.types import Digest
from cluster_core.graph.evaluation import keyed_operations
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests import operations as core
from kotoba_server.gateway.schemas.problems import Problem
from kotoba_server.gateway.schemas.values import (
    CID_EXAMPLE,
    CID_PATTERN,
    COUNT_MAX,
    LIMITS,
    VERSION_EXAMPLE,
    CidText,
    Items,
    NameText,
    Omissible,
    Properties,
    RequestModel,
    RequestPart,
    ResponseModel,
    TimestampText,
    between,
    properties_of,
)

__all__ = [
    "BATCH",
    "BATCH_OPERATION",
    "EXAMPLES",
    "OPERATION",
    "TRANSACTION_EXAMPLES",
    "BatchAnswer",
    "BatchOperation",
    "BatchParameters",
    "BatchRequest",
    "Operation",
    "OperationAnswer",
    "TransactionAnswer",
    "TransactionParameters",
    "TransactionRequest",
    "WriteParameters",
    "read_operation",
]


_NOT_NULL: Final[dict[str, Any]] = {"not": {"type": "null"}}

KeyProperties = Annotated[
    Properties,
    Field(
        description="A non-null value for each property of a unique index on the label.",
        json_schema_extra={
            "minProperties": 1,
            "patternProperties": {"": {**_NOT_NULL, "items": _NOT_NULL}},
        },
        examples=[{"email": "ann@example.org"}],
    ),
]


class NodeKey(RequestPart):
    """Identifies a node by a unique key instead of its CID."""

    label: Annotated[NameText, Field(examples=["Person"])]
    key: KeyProperties

    def to_core(self, where: str, entity_items_max: int) -> keyed_operations.NodeKey:
        self.refuse_unknown(where)
        return keyed_operations.NodeKey(
            self.label, properties_of(self.key, f"{where}.key", entity_items_max)
        )


CidOrKey = TypeAliasType("CidOrKey", CidText | NodeKey)
"""A node reference in a request."""

ParseCid = Callable[[str | NodeKey, str], Digest]
"""Converts a node reference, given the name of its field, to a digest."""


def only_cid(written: str | NodeKey, where: str) -> Digest:
    assert isinstance(written, str), "callers that accept keys pass their own parser"
    return parse_cid(written, where)


GivenProperties = Annotated[
    Properties,
    Field(default_factory=dict, description="Null properties are not stored."),
]
ChangedProperties = Annotated[
    Properties,
    Field(
        default_factory=dict,
        description="Merged into the existing properties. Null removes a property.",
        examples=[{"age": 31, "nick": None}],
    ),
]
Labels = Annotated[Items[NameText], Field(examples=[["Person"]])]
IfVersion = Annotated[
    CidText | None,
    Field(description="Execute only if the entity has this version."),
]
SourceHint = Annotated[
    CidOrKey | None,
    Field(description="The edge's source node. Avoids searching every partition."),
]


class CreateNode(RequestPart):
    """Create a node."""

    op: Literal["create_node"]
    labels: Labels = ()
    properties: GivenProperties

    def to_core(self, entity_items_max: int, _parse: ParseCid = only_cid) -> core.Operation:
        return core.CreateNode(
            labels=self.labels,
            properties=properties_of(self.properties, "properties", entity_items_max),
        )


class UpdateNode(RequestPart):
    """Merge properties into a node, and replace its labels if they are given."""

    op: Literal["update_node"]
    cid: CidOrKey
    properties: ChangedProperties
    labels: Labels | None = None
    if_version: IfVersion = None

    def to_core(self, entity_items_max: int, parse: ParseCid = only_cid) -> core.Operation:
        return core.UpdateNode(
            digest=parse(self.cid, "cid"),
            properties=properties_of(self.properties, "properties", entity_items_max),
            labels=self.labels,
            if_version=_version(self.if_version),
        )


class DeleteNode(RequestPart):
    """Delete a node. It must have no edges unless ``detach`` is set, which deletes them too."""

    op: Literal["delete_node"]
    cid: CidOrKey
    detach: bool = False
    if_version: IfVersion = None

    def to_core(self, _entity_items_max: int, parse: ParseCid = only_cid) -> core.Operation:
        return core.DeleteNode(
            digest=parse(self.cid, "cid"),
            detach=self.detach,
            if_version=_version(self.if_version),
        )


class CreateEdge(RequestPart):
    """Create an edge between two nodes, which may be in different partitions."""

    op: Literal["create_edge"]
    label: Annotated[NameText, Field(examples=["KNOWS"])]
    source_cid: CidOrKey
    target_cid: CidOrKey
    properties: GivenProperties

    def to_core(self, entity_items_max: int, parse: ParseCid = only_cid) -> core.Operation:
        return core.CreateEdge(
            label=self.label,
            source=parse(self.source_cid, "source_cid"),
            target=parse(self.target_cid, "target_cid"),
            properties=properties_of(self.properties, "properties", entity_items_max),
        )


class UpdateEdge(RequestPart):
    """Merge properties into an edge."""

    op: Literal["update_edge"]
    cid: CidText
    source_cid: SourceHint = None
    properties: ChangedProperties
    if_version: IfVersion = None

    def to_core(self, entity_items_max: int, parse: ParseCid = only_cid) -> core.Operation:
        return core.UpdateEdge(
            digest=parse(self.cid, "cid"),
            source=_hint(self.source_cid, parse),
            properties=properties_of(self.properties, "properties", entity_items_max),
            if_version=_version(self.if_version),
        )


class DeleteEdge(RequestPart):
    """Delete an edge."""

    op: Literal["delete_edge"]
    cid: CidText
    source_cid: SourceHint = None
    if_version: IfVersion = None

    def to_core(self, _entity_items_max: int, parse: ParseCid = only_cid) -> core.Operation:
        return core.DeleteEdge(
            digest=parse(self.cid, "cid"),
            source=_hint(self.source_cid, parse),
            if_version=_version(self.if_version),
        )


class MergeNode(RequestPart):
    """Update the node with this key, or create it. Concurrent merges never create duplicates."""

    op: Literal["merge_node"]
    label: Annotated[NameText, Field(examples=["Person"])]
    key: KeyProperties
    labels: Annotated[
        Items[NameText], Field(description="Added to the node's labels.", examples=[["Customer"]])
    ] = ()
    properties: ChangedProperties
    on_create: Annotated[
        Properties,
        Field(
            default_factory=dict,
            description="Set only on creation, and then overrides `properties`.",
        ),
    ]

    def to_core(
        self, entity_items_max: int, _parse: ParseCid = only_cid
    ) -> keyed_operations.MergeNode:
        return keyed_operations.MergeNode(
            label=self.label,
            key=properties_of(self.key, "key", entity_items_max),
            labels=self.labels,
            properties=properties_of(self.properties, "properties", entity_items_max),
            on_create=properties_of(self.on_create, "on_create", entity_items_max),
        )


class MergeEdge(RequestPart):
    """Update the edge with this label between two nodes, or create it."""

    op: Literal["merge_edge"]
    label: Annotated[NameText, Field(examples=["KNOWS"])]
    source_cid: CidOrKey
    target_cid: CidOrKey
    properties: ChangedProperties
    key: Annotated[
        Properties,
        Field(
            default_factory=dict,
            description="Properties that distinguish parallel edges: one edge per combination of "
            "values.",
            examples=[{"role": "author"}],
        ),
    ]

    def to_core(
        self, entity_items_max: int, parse: ParseCid = only_cid
    ) -> keyed_operations.MergeEdge:
        return keyed_operations.MergeEdge(
            label=self.label,
            source=parse(self.source_cid, "source_cid"),
            target=parse(self.target_cid, "target_cid"),
            properties=properties_of(self.properties, "properties", entity_items_max),
            key=properties_of(self.key, "key", entity_items_max),
        )


def read_operation(
    written: Operation | BatchOperation,
    entity_items_max: int,
    ref: str | None = None,
    reference: Callable[[str, str], str] | None = None,
) -> core.BatchOperation | keyed_operations.FindingOperation:
    """Convert an operation, collecting the keys and references that stand for CIDs.

    ``reference`` resolves a ``$name`` in a field. Without it, references are not allowed.
    """
    refs: dict[str, str] = {}
    keys: dict[str, keyed_operations.NodeKey] = {}

    def parse(text: str | NodeKey, where: str) -> Digest:
        if isinstance(text, NodeKey):
            keys[where] = text.to_core(where, entity_items_max)
        elif reference is not None and text.startswith("$"):
            refs[where] = reference(text[1:], where)
        else:
            return parse_cid(text, where)
        return b""

    operation = written.to_core(entity_items_max, parse)
    if keys or isinstance(operation, (keyed_operations.MergeNode, keyed_operations.MergeEdge)):
        return keyed_operations.FindingOperation(operation, keys, ref, refs)
    return core.BatchOperation(operation, ref, refs)


def _version(text: str | None) -> Digest | None:
    return None if text is None else parse_cid(text, "if_version")


def _hint(text: str | NodeKey | None, parse: ParseCid) -> Digest | None:
    return None if text is None else parse(text, "source_cid")


Operation = TypeAliasType(
    "Operation",
    Annotated[
        CreateNode
        | UpdateNode
        | DeleteNode
        | CreateEdge
        | UpdateEdge
        | DeleteEdge
        | MergeNode
        | MergeEdge,
        Field(discriminator="op"),
    ],
)

OPERATION: TypeAdapter[Operation] = TypeAdapter(Operation, config={"defer_build": True})


CidOrReference = Annotated[
    str,
    WithJsonSchema(
        {
            "type": "string",
            "title": "CID or reference",
            "description": 'A CID, or `"$name"` for the entity that the operation with that `ref` '
            "created.",
            "pattern": f"^({CID_PATTERN}|\\$.+)$",
            "examples": [CID_EXAMPLE, "$a"],
        }
    ),
]

CidReferenceOrKey = TypeAliasType("CidReferenceOrKey", CidOrReference | NodeKey)


class Referable(BaseModel):
    """A batch operation that may have a name, so that later ones can use ``$name`` as its CID."""

    ref: Annotated[
        str | None,
        Field(
            min_length=1,
            max_length=256,
            description="A name for the entity that this operation creates. Later operations can "
            'use `"$name"` in place of its CID.',
            examples=["a"],
        ),
    ] = None


class BatchCreateNode(CreateNode, Referable):
    pass


class BatchUpdateNode(UpdateNode, Referable):
    cid: CidReferenceOrKey


class BatchDeleteNode(DeleteNode, Referable):
    cid: CidReferenceOrKey


class BatchCreateEdge(CreateEdge, Referable):
    source_cid: CidReferenceOrKey
    target_cid: CidReferenceOrKey


class BatchMergeNode(MergeNode, Referable):
    pass


class BatchMergeEdge(MergeEdge, Referable):
    source_cid: CidReferenceOrKey
    target_cid: CidReferenceOrKey


class BatchUpdateEdge(UpdateEdge, Referable):
    cid: CidOrReference
    source_cid: CidReferenceOrKey | None = None


class BatchDeleteEdge(DeleteEdge, Referable):
    cid: CidOrReference
    source_cid: CidReferenceOrKey | None = None


BatchOperation = TypeAliasType(
    "BatchOperation",
    Annotated[
        BatchCreateNode
        | BatchUpdateNode
        | BatchDeleteNode
        | BatchCreateEdge
        | BatchUpdateEdge
        | BatchDeleteEdge
        | BatchMergeNode
        | BatchMergeEdge,
        Field(discriminator="op"),
    ],
)


class BatchRequest(RequestModel):
    """Operations that succeed or fail independently."""

    operations: Annotated[list[BatchOperation], Field(fail_fast=True)]


class TransactionRequest(BatchRequest):
    """Operations that are executed atomically."""

    operations: Annotated[
        list[BatchOperation], Field(fail_fast=True, json_schema_extra={"minItems": 1})
    ]


BATCH: TypeAdapter[BatchRequest] = TypeAdapter(BatchRequest)
BATCH_OPERATION: TypeAdapter[BatchOperation] = TypeAdapter(
    BatchOperation, config={"defer_build": True}
)


_TIMEOUT: Final = "After this time the request fails with `timeout`."
TimeoutMs = Annotated[
    int, Field(ge=1, le=COUNT_MAX), between(1, LIMITS.timeout_ms_max, description=_TIMEOUT)
]
TimeoutParameter = Annotated[Omissible[TimeoutMs], Field(description=_TIMEOUT)]


class TransactionParameters(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    timeout_ms: TimeoutParameter = None


WriteConsistency = TypeAliasType("WriteConsistency", Literal["strong", "eventual"])


class BatchParameters(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    consistency: Annotated[
        WriteConsistency,
        Field(description="`eventual`: durable on the leader only; the status is 202."),
    ] = "strong"
    timeout_ms: TimeoutParameter = None


class WriteParameters(BatchParameters):
    forward: Annotated[
        Omissible[bool],
        Field(
            description="Let this server forward the operation to the leader instead of "
            "redirecting the client."
        ),
    ] = None
    nonce: Annotated[
        Omissible[Annotated[str, Field(pattern="^[0-9a-fA-F]{32}$")]],
        Field(
            description="Set by a redirect, so that the leader assigns the same CID to the new "
            "entity.",
        ),
    ] = None


class OperationAnswer(ResponseModel):
    """The result of a write operation."""

    model_config = ConfigDict(json_schema_extra={"title": "OperationAnswer"})

    cid: CidText
    version: CidText
    partition: int
    timestamp: TimestampText
    created: Annotated[
        Omissible[bool], Field(description="For a merge: true if the entity was created.")
    ] = None


class FailedOperation(ResponseModel):
    """The error of one operation in a batch. The others are not affected."""

    error: Problem


BatchResult = TypeAliasType("BatchResult", OperationAnswer | FailedOperation)


class BatchAnswer(ResponseModel):
    """One result for each operation, in order."""

    results: list[BatchResult]
    succeeded: int
    failed: int


class TransactionAnswer(ResponseModel):
    """One result for each operation, in order; all were written at ``timestamp``."""

    results: list[OperationAnswer]
    timestamp: TimestampText


TRANSACTION_EXAMPLES: dict[str, Any] = {
    "create": {
        "summary": "Two nodes and an edge",
        "value": {
            "operations": [
                {"op": "create_node", "ref": "a", "labels": ["Person"]},
                {"op": "create_node", "ref": "b", "labels": ["Person"]},
                {"op": "create_edge", "label": "KNOWS", "source_cid": "$a", "target_cid": "$b"},
            ]
        },
    },
    "guarded": {
        "summary": "Update one node if another is unchanged",
        "value": {
            "operations": [
                {"op": "update_node", "cid": CID_EXAMPLE, "if_version": VERSION_EXAMPLE},
                {
                    "op": "update_node",
                    "cid": VERSION_EXAMPLE,
                    "properties": {"balance": 70},
                    "if_version": VERSION_EXAMPLE,
                },
            ]
        },
    },
}

EXAMPLES: dict[str, Any] = {
    "create_node": {
        "summary": "Create a node",
        "value": {
            "op": "create_node",
            "labels": ["Person"],
            "properties": {"name": "Alice", "age": 30},
        },
    },
    "update_node": {
        "summary": "Change a node",
        "value": {
            "op": "update_node",
            "cid": CID_EXAMPLE,
            "properties": {"age": 31, "nick": None},
            "labels": ["Person", "Admin"],
        },
    },
    "delete_node": {
        "summary": "Delete a node",
        "value": {"op": "delete_node", "cid": CID_EXAMPLE, "detach": False},
    },
    "create_edge": {
        "summary": "Create an edge",
        "value": {
            "op": "create_edge",
            "label": "KNOWS",
            "source_cid": CID_EXAMPLE,
            "target_cid": VERSION_EXAMPLE,
            "properties": {"since": 2020},
        },
    },
    "update_edge": {
        "summary": "Change an edge",
        "value": {"op": "update_edge", "cid": CID_EXAMPLE, "properties": {"since": 2021}},
    },
    "merge_node": {
        "summary": "Find a node by its unique key, or create it",
        "value": {
            "op": "merge_node",
            "label": "Person",
            "key": {"email": "ann@example.org"},
            "labels": ["Customer"],
            "properties": {"name": "Ann"},
            "on_create": {"since": 2026},
        },
    },
    "merge_edge": {
        "summary": "Find an edge between two nodes, or create it",
        "value": {
            "op": "merge_edge",
            "label": "KNOWS",
            "source_cid": {"label": "Person", "key": {"email": "ann@example.org"}},
            "target_cid": CID_EXAMPLE,
            "properties": {"since": 2020},
        },
    },
    "delete_edge": {
        "summary": "Delete an edge",
        "value": {"op": "delete_edge", "cid": CID_EXAMPLE},
    },
}
