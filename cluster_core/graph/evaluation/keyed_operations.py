"""Keyed operations: merges (upserts), and operations that identify vertices by unique key.

They are never executed directly. The server that receives one looks up its keys and turns it into a
plain operation (``coordinator/write/merges.py``). The names of the struct classes enter request
fingerprints and must not change.
"""

from collections.abc import Hashable, Mapping, Sequence
from hashlib import sha256
from typing import Any, Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest
from cluster_core.errors import DependencyFailed
from cluster_core.graph.evaluation.duplicate_edges import key_values
from cluster_core.graph.model.blocks import encode_content
from cluster_core.graph.model.non_finite import has_nan
from cluster_core.graph.model.values import Problem, Value, invalid
from cluster_core.graph.requests.operations import (
    CID_FIELDS,
    CreateEdge,
    CreateNode,
    Operation,
    OperationResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.requests.validation import check_operation

__all__ = [
    "FindingOperation",
    "MergeEdge",
    "MergeNode",
    "MergeResult",
    "NodeKey",
    "check_keyed_operation",
    "dependency_groups",
    "edge_creation",
    "edge_update",
    "keyed_operation_fingerprint",
    "node_creation",
    "node_update",
    "subject_of",
    "with_found",
    "with_refs",
]

_UNKNOWN: Final = bytes(32)
"""Placeholder for a digest that has not been looked up yet."""


class MergeResult(OperationResult, array_like=True, frozen=True, gc=False):
    """The result of a merge. ``created`` is true if no matching entity existed."""


class NodeKey(msgspec.Struct, frozen=True):
    """Identifies a vertex by the property values of a unique index on ``label``."""

    label: str
    key: dict[str, Value]

    def told(self) -> str:
        """Format the key for an error message."""
        return ", ".join(f"{name} {value!r:.80}" for name, value in self.key.items())


class MergeNode(msgspec.Struct, frozen=True, kw_only=True):
    """Upsert of a vertex: adds ``labels`` and ``properties`` to the vertex with this key.

    If there is none, it is created, and ``on_create`` takes precedence over ``properties``.
    """

    label: str
    key: dict[str, Value]
    labels: tuple[str, ...] = ()
    properties: dict[str, Value] = {}
    on_create: dict[str, Value] = {}

    @property
    def node_key(self) -> NodeKey:
        return NodeKey(self.label, self.key)


class MergeEdge(msgspec.Struct, frozen=True, kw_only=True):
    """Upsert of an edge: sets ``properties`` on the edge with this label and ends, or creates it.

    With ``key``, there may be one edge for each combination of values of those properties. If
    several edges match, see :attr:`FindingOperation.needs_one_edge`.
    """

    label: str
    source: Digest = b""
    target: Digest = b""
    properties: dict[str, Value] = {}
    key: dict[str, Value] = {}


class FindingOperation(msgspec.Struct, frozen=True):
    """A keyed operation: a merge, or an operation that identifies vertices by unique key.

    ``keys`` maps fields (``cid``, ``source_cid``, ``target_cid``) to keys. Such a field holds
    ``b""`` until its vertex is found. ``ref`` and ``refs`` are as in BatchOperation.
    """

    operation: Operation | MergeNode | MergeEdge
    keys: dict[str, NodeKey] = {}
    ref: str | None = None
    refs: dict[str, str] = {}

    @property
    def merges(self) -> bool:
        return isinstance(self.operation, MergeNode | MergeEdge)

    @property
    def needs_one_edge(self) -> bool:
        """True for an edge merge that is refused if several edges match.

        It would change only one of them, itself or through its ref. Any other returns the oldest.
        """
        merge = self.operation
        return isinstance(merge, MergeEdge) and (
            self.ref is not None or not merge.properties.keys() <= merge.key.keys()
        )

    def answer(self, result: OperationResult) -> OperationResult:
        """Return ``result`` as the caller receives it: a MergeResult for a merge."""
        fields = msgspec.structs.astuple(result)
        return MergeResult(*fields) if self.merges else result

    def node_keys(self) -> list[NodeKey]:
        own = [self.operation.node_key] if isinstance(self.operation, MergeNode) else []
        return own + [self.keys[field] for field in sorted(self.keys)]


def keyed_operation_fingerprint(asked: FindingOperation) -> bytes:
    """Fingerprint the operation as submitted, since a retry may resolve its keys differently."""
    return sha256(b"finding" + encode_content(_plain(asked))).digest()


def _plain(value: Any) -> Any:
    """Convert structs, recursively, to lists of their class name and fields."""
    if isinstance(value, msgspec.Struct):
        fields = [_plain(getattr(value, name)) for name in value.__struct_fields__]
        return [type(value).__name__, *fields]
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if isinstance(value, dict):
        return {name: _plain(item) for name, item in value.items()}
    return value


def check_keyed_operation(asked: FindingOperation, limits: LimitConfig, where: str = "") -> None:
    """Validate a keyed operation before its keys are looked up. Raises InvalidRequest."""
    operation, problems = asked.operation, list[Problem]()
    for field, node_key in asked.keys.items():
        _check_key(node_key, field, problems)
    if isinstance(operation, MergeNode):
        _check_key(operation.node_key, "key", problems)
        for name in ("properties", "on_create"):
            given: Mapping[str, Value] = getattr(operation, name)
            problems += _contradictions(given, operation.key, name)
    elif isinstance(operation, MergeEdge):
        problems += _contradictions(operation.properties, operation.key, "properties")
    if problems:
        prefix = f"{where}." if where else ""
        raise invalid([{"where": prefix + one["where"], "why": one["why"]} for one in problems])
    known = {*asked.refs, *asked.keys}
    if isinstance(operation, MergeNode):
        check_operation(node_creation(operation), limits, where)
        check_operation(node_update(operation, _UNKNOWN), limits, where)
    elif isinstance(operation, MergeEdge):
        check_operation(edge_creation(operation), limits, where, known)
    else:
        check_operation(operation, limits, where, known)


def _check_key(node_key: NodeKey, where: str, problems: list[Problem]) -> None:
    if not node_key.key:
        problems.append({"where": where, "why": "must name the properties of a unique index"})
    for name, value in node_key.key.items():
        if value is None or (isinstance(value, list) and None in value):
            problems.append({"where": f"{where}.{name}", "why": "a key must not contain null"})
        elif has_nan(value):
            problems.append({"where": f"{where}.{name}", "why": "a key must not contain NaN"})


def _contradictions(
    given: Mapping[str, Value], key: Mapping[str, Value], where: str
) -> list[Problem]:
    """Report properties that contradict the key. Repeating a key's value is allowed."""
    return [
        {"where": f"{where}.{name}", "why": "differs from its value in key"}
        for name, value in given.items()
        if name in key and encode_content(value) != encode_content(key[name])
    ]


def node_creation(merge: MergeNode) -> CreateNode:
    labels = (merge.label, *(one for one in merge.labels if one != merge.label))
    return CreateNode(labels, {**merge.properties, **merge.on_create, **merge.key})


def node_update(merge: MergeNode, found: Digest) -> UpdateNode:
    changes = {name: value for name, value in merge.properties.items() if name not in merge.key}
    return UpdateNode(found, changes, added=merge.labels)


def edge_creation(merge: MergeEdge) -> CreateEdge:
    return CreateEdge(
        merge.label,
        merge.source,
        merge.target,
        {**merge.properties, **merge.key},
        only=True,
        like=tuple(sorted(merge.key)),
    )


def edge_update(merge: MergeEdge, found: Digest) -> UpdateEdge:
    return UpdateEdge(found, merge.properties, merge.source, having=merge.key)


def dependency_groups(
    batch: Sequence[tuple[int, FindingOperation]],
) -> list[list[tuple[int, FindingOperation]]]:
    """Split (position, operation) pairs into groups that run one after the other.

    An operation that refers to a key merged earlier in the batch waits for that merge, as for a
    ref. No operation is in an earlier group than its predecessor on the same subject. Merges and
    updates of one node share a group while it keeps its key, however often they alternate.
    """
    if not any(one.keys for _, one in batch):
        return [list(batch)] if batch else []
    merged_in: dict[Hashable, int] = {}
    changed_in: dict[Hashable, int] = {}
    displaced: set[Hashable] = set()
    groups: list[list[tuple[int, FindingOperation]]] = []
    for position, one in batch:
        subject = subject_of(one)
        level = changed_in.get(subject, 0)
        if "cid" in one.keys and not _keeps_key(one):
            displaced.add(subject)
        if not (level and "cid" in one.keys and subject not in displaced):
            for key in one.keys.values() if merged_in else ():
                level = max(level, merged_in.get(_identity(key), -1) + 1)
        if subject is not None:
            changed_in[subject] = level
        if isinstance(one.operation, MergeNode):
            merged_in[subject] = level
        if level == len(groups):
            groups.append([])
        groups[level].append((position, one))
    return groups


def _keeps_key(keyed: FindingOperation) -> bool:
    update = keyed.operation
    return (
        isinstance(update, UpdateNode)
        and update.labels is None
        and update.properties.keys().isdisjoint(keyed.keys["cid"].key)
    )


def subject_of(asked: FindingOperation) -> Hashable:
    """Identify the entity that ``asked`` merges or changes. Return None for a plain creation.

    The operations of a batch that have the same subject take effect in their order.
    """
    operation, named = asked.operation, asked.keys
    if isinstance(operation, MergeNode):
        return _identity(operation.node_key)
    if isinstance(operation, MergeEdge):
        source = _identity(named["source_cid"]) if "source_cid" in named else operation.source
        target = _identity(named["target_cid"]) if "target_cid" in named else operation.target
        return _identity(NodeKey(operation.label, operation.key)), source, target
    return _identity(named["cid"]) if "cid" in named else getattr(operation, "digest", None)


def _identity(named: NodeKey) -> tuple[str | bytes, ...]:
    names = sorted(named.key)
    return named.label, *names, key_values(named.key, names)


def with_refs(asked: FindingOperation, known: Mapping[str, Digest | None]) -> FindingOperation:
    """Return ``asked`` with its refs replaced by digests. Raises DependencyFailed."""
    fields: dict[str, Digest] = {}
    for field, name in asked.refs.items():
        digest = known[name]
        if digest is None:
            raise DependencyFailed(f"the operation that ${name} names failed", ref=name)
        fields[field] = digest
    if not fields or isinstance(asked.operation, MergeNode):
        return asked
    operation = with_found(asked.operation, fields)
    return msgspec.structs.replace(asked, operation=operation, refs={})


def with_found(
    operation: Operation | MergeEdge, found: Mapping[str, Digest]
) -> Operation | MergeEdge:
    """Return ``operation`` with the digests of ``found`` in its CID fields."""
    changes = {CID_FIELDS[field]: digest for field, digest in found.items()}
    return msgspec.structs.replace(operation, **changes) if changes else operation
