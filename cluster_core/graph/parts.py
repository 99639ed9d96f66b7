"""Parts: what an operation means for one partition, and what its evaluation yields.

An operation is decomposed at its home partition's leader (:mod:`~cluster_core.graph.decompose`) and
each part is evaluated at the leader of its own partition (:mod:`~cluster_core.graph.evaluate`).
Parts travel between nodes, what they write rests in intents until their transaction is decided.

Locks (rule: no edge dangles, hubs are not serialised) follow from a part alone, so that they can be
checked *before* it is evaluated: whoever has to wait for a lock decomposes and evaluates anew.
A unique key is locked where its entry is: EXCLUSIVE by who moves it, SHARED by who was led to a
vertex by it, so that it does not pass to another one meanwhile.

An edge's lock is taken at both of its halves; whoever changes the adjacency of a vertex holds the
vertex SHARED, so the deletion of the vertex, which must know its edges, waits for them.

A vertex with very many edges is deleted under one lock in each partition: the vertex itself, held
EXCLUSIVE there whether it lives there or not, stands for all of its edges (:class:`HoldEdges`).
That is why whoever depends on an edge also holds the vertex at its far end (:func:`guards_of`).

A lock is on an id, as keys are: two entities that want the same one wait for each other, and the
later finds it taken.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from hashlib import sha256
from typing import Final, Literal, Protocol, get_args

import msgspec

from cluster_core.common.types import ID_BYTES, Digest, EntityId, GroupId, Name, Timestamp, id_of
from cluster_core.graph.indexes import IndexDefinition, Indexes
from cluster_core.graph.read_set import ReadSet
from cluster_core.graph.records import edge_ends
from cluster_core.graph.unique import UniqueIndexes, UniqueKey, lock_of
from cluster_core.graph.values import Value
from cluster_core.storage import keys

__all__ = [
    "ALIKE_MAX",
    "LARGE_DETACH",
    "NOT_YET",
    "Answer",
    "Change",
    "ChangeEdge",
    "ChangeKey",
    "ChangeVertex",
    "DropEdge",
    "DropEdgeIn",
    "DropVertex",
    "HoldEdges",
    "KeepKey",
    "KeepVertex",
    "Lock",
    "LockKind",
    "OperationName",
    "Outcome",
    "Part",
    "PutEdge",
    "PutEdgeIn",
    "PutVertex",
    "View",
    "decode_change",
    "encode_change",
    "guards_of",
    "locks_of",
]


NOT_YET: Final[Timestamp] = 0
"""The timestamp of a version that an earlier part of the same transaction writes: it will be the
transaction's commit timestamp, which nobody knows yet."""

LARGE_DETACH: Final = b"\0"
"""Held EXCLUSIVE by every deletion in chunks: two at a time could have an edge in common. No entity
has an id of this length."""

_HOLDING: Final = b"\1"
"""Held SHARED by all who hold premises: who finds these in the way waits for its release."""

ALIKE_MAX: Final = 1_000
"""Edges of one label between two vertices that may be compared with one that is merged."""


class View(Protocol):
    """What an evaluation may see: one partition as its leader knows it, writes in flight included.

    Keys are those of ``storage/keys.py`` without a timestamp, of versioned tables.
    """

    group: GroupId
    indexes: Indexes
    """The property indexes that writes maintain here, as of this partition's own log."""
    unique_indexes: UniqueIndexes
    """The same of unique indexes."""

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        """The newest version of ``user_key`` (value ``b""``: a tombstone), None if it has none.

        Its timestamp is NOT_YET for what is written by the transaction that is being evaluated.
        A tombstone that is no longer part of the history is none."""
        ...

    def owner(self, user_key: bytes) -> Digest | None:
        """Whose the ENTITY key ``user_key`` is: of what :meth:`newest` finds, also where that is a
        tombstone."""
        ...

    def definition(self, index: int) -> IndexDefinition | None:
        """What this partition's log knows of an index, also of one that was dropped."""
        ...

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        """Up to ``limit`` live OUT or IN keys of a vertex, which begin with ``prefix``, in any
        order. ``prefix`` may name a label and a far end as well."""
        ...


class LockKind(IntEnum):
    """What a lock on an entity says; the greater includes the smaller."""

    SHARED = 1
    """The vertex must go on existing."""
    WRITE = 2
    """The entity's record changes."""
    EXCLUSIVE = 3
    """The entity appears or goes away."""


Lock = tuple[EntityId, LockKind]

# An edge takes seven locks, and to look up a member of an enum takes as long as to make one.
_SHARED: Final = LockKind.SHARED
_WRITE: Final = LockKind.WRITE
_EXCLUSIVE: Final = LockKind.EXCLUSIVE


class PutVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=1):
    """Write a new vertex, unless this very one was written before.

    ``moves``, here and below: the unique keys that the vertex gains and loses by it, sorted, as the
    decomposition saw them; for each there is a :class:`ChangeKey`."""

    digest: Digest
    labels: tuple[str, ...]
    block: bytes
    moves: tuple[UniqueKey, ...] = ()


class ChangeVertex(msgspec.Struct, array_like=True, frozen=True, tag=2):
    """Merge ``properties`` (null removes), replace the labels when given. ``amends``, here and
    below: the transaction itself creates it, and its first version will never have been seen."""

    digest: Digest
    properties: dict[str, Value]
    labels: tuple[str, ...] | None = None
    if_version: Digest | None = None
    moves: tuple[UniqueKey, ...] = ()
    added: tuple[str, ...] = ()
    amends: bool = False


class DropVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=3):
    """Delete a vertex. It must have no edge, or, when ``adjacency`` is given, exactly those whose
    :func:`~cluster_core.graph.decompose.adjacency_digest` this is; other parts delete them. With
    ``chunked`` it may have any: they are deleted once this is committed (``txn/detach.py``)."""

    digest: Digest
    if_version: Digest | None = None
    adjacency: bytes | None = None
    chunked: bool = False
    moves: tuple[UniqueKey, ...] = ()


class PutEdge(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=4):
    """The source's half of a new edge: its record and the OUT entry.

    The edge may have been created before, which this half decides for both: each partition forgets
    deleted edges at its own time. ``known``: the decomposition saw that it was, so there is no
    other half.
    """

    digest: Digest
    label: str
    source: Digest
    target: Digest
    block: bytes
    known: bool = False
    only: bool = False
    """There must be no edge like it, see :class:`~cluster_core.graph.operations.CreateEdge`."""
    like: tuple[str, ...] = ()


class PutEdgeIn(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=5):
    """The target's half of a new edge: the IN entry."""

    digest: Digest
    label: str
    source: Digest
    target: Digest


class ChangeEdge(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """Merge ``properties`` (null removes) of the edge, if it is still one with the values
    ``having``."""

    digest: Digest
    properties: dict[str, Value]
    if_version: Digest | None = None
    having: dict[str, Value] = {}
    amends: bool = False


class DropEdge(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=7):
    """The source's half of an edge's deletion: its record and the OUT entry.

    ``label``, ``source`` and ``target`` are what the decomposition saw; all are empty when it saw
    no such edge. ``detached``: the edge goes because one of its vertices does, whose adjacency
    knows it and its ends by their ids.
    """

    digest: Name
    label: str = ""
    source: Name = b""
    target: Name = b""
    if_version: Digest | None = None
    detached: bool = False


class DropEdgeIn(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=8):
    """The target's half of an edge's deletion: the IN entry."""

    digest: Name
    label: str
    source: Name
    target: Name


class HoldEdges(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=9):
    """No edge of the vertex ``digest`` may come, change or go in this partition: they are deleted
    with it, should its transaction commit."""

    digest: Digest


class ChangeKey(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=10):
    """A unique key passes from one of ``givers`` to ``taker``, or to nobody. Who does not own it
    gives nothing away."""

    key: UniqueKey
    givers: tuple[Digest, ...] = ()
    taker: Digest = b""


class KeepKey(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=11):
    """``owner`` must have this unique key, by which the operation found it."""

    key: UniqueKey
    owner: Digest


class KeepVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=12):
    """The vertex must still have this version."""

    digest: Digest
    version: Digest


Part = (
    PutVertex
    | ChangeVertex
    | DropVertex
    | PutEdge
    | PutEdgeIn
    | ChangeEdge
    | DropEdge
    | DropEdgeIn
    | HoldEdges
    | ChangeKey
    | KeepKey
    | KeepVertex
    | ReadSet
)


def locks_of(part: Part) -> list[Lock]:
    """The locks that ``part`` needs in its partition."""
    if isinstance(part, PutEdge):
        return [
            (part.digest[:ID_BYTES], _EXCLUSIVE),
            (part.source[:ID_BYTES], _SHARED),
            (_between(part), _EXCLUSIVE if part.only else _SHARED),
        ]
    if isinstance(part, (PutEdgeIn, DropEdgeIn)):
        return [(part.digest[:ID_BYTES], _EXCLUSIVE), (part.target[:ID_BYTES], _SHARED)]
    if isinstance(part, ChangeKey):
        return [(lock_of(part.key), _EXCLUSIVE)]
    if isinstance(part, (KeepKey, ReadSet)):
        return [(lock_of(part.key) if isinstance(part, KeepKey) else _HOLDING, _SHARED)]
    entity = id_of(part.digest)
    match part:
        case DropVertex(chunked=True) | HoldEdges():
            return [(LARGE_DETACH, _EXCLUSIVE), (entity, _EXCLUSIVE)]
        case PutVertex() | DropVertex():
            return [(entity, _EXCLUSIVE)]
        case ChangeVertex() | ChangeEdge() | KeepVertex():
            return [(entity, _WRITE)]
        case DropEdge():
            edge = (entity, _EXCLUSIVE)
            return [edge, (id_of(part.source), _SHARED)] if part.source else [edge]


def _between(part: PutEdge) -> EntityId:
    """Stands for all edges of a label from one vertex to another: what an undecided transaction
    adds to them is not seen by who asks whether there is one."""
    return id_of(sha256(part.label.encode() + part.source + part.target).digest())


def guards_of(parts: Iterable[Part], view: View) -> list[Lock]:
    """The locks that ``parts`` need beside those of :func:`locks_of`: the far ends of the edges
    that they depend on, so that a deletion in chunks of such a vertex comes before or after; and
    the edges with which a merged one is compared, which an undecided transaction may change."""
    guards: list[Name] = []
    compared: list[EntityId] = []
    for part in parts:
        if isinstance(part, PutEdge):
            guards.append(part.target)
            if part.only and part.like:
                between = keys.between(view.group, part.source, part.label, part.target)
                compared += [key[-ID_BYTES:] for key in view.edges(between, ALIKE_MAX)]
        elif isinstance(part, PutEdgeIn):
            guards.append(part.source)
        elif isinstance(part, DropEdge) and part.target:
            guards.append(part.target)
        elif isinstance(part, ChangeEdge):
            found = view.newest(keys.entity(view.group, part.digest))
            guards += edge_ends(found[1]) if found is not None else ()
        elif isinstance(part, DropVertex) and part.adjacency is None and not part.chunked:
            for prefix in (keys.out_prefix, keys.in_prefix):
                for key in view.edges(prefix(view.group, part.digest), 1):
                    guards.append(keys.split_adjacency(key)[1])
    held = [(edge, _WRITE) for edge in compared]
    return held + [(far[:ID_BYTES], _SHARED) for far in guards]


OperationName = Literal[
    "create_node", "update_node", "delete_node", "create_edge", "update_edge", "delete_edge"
]


class Change(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What the change feed tells of one entity. A deletion has no ``version``."""

    op: OperationName
    entity: Digest
    version: Digest | None
    labels: tuple[str, ...]
    """The vertex's labels after the change (before it, for a deletion), or the edge's one."""
    before: tuple[str, ...] = ()
    """The same before the change; a creation has none."""


class _StoredChange(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The key has the id."""

    op: int
    digest_rest: bytes
    labels: tuple[str, ...]
    before: tuple[str, ...] = ()
    version: Digest = b""
    """Of an update; a creation's is the entity's digest, and a deletion has none."""


_OPERATIONS: Final[tuple[OperationName, ...]] = get_args(OperationName)
_encode_stored_change: Final = msgspec.msgpack.Encoder().encode
_decode_stored_change: Final = msgspec.msgpack.Decoder(_StoredChange).decode


def encode_change(change: Change) -> bytes:
    """The value of a CHANGE key."""
    version = b"" if change.version in (None, change.entity) else change.version
    stored = _StoredChange(
        _OPERATIONS.index(change.op),
        change.entity[ID_BYTES:],
        change.labels,
        change.before,
        version or b"",
    )
    return _encode_stored_change(stored)


def decode_change(entity: EntityId, value: bytes) -> Change:
    """The change of the entity with this id that :func:`encode_change` wrote."""
    stored = _decode_stored_change(value)
    op, digest = _OPERATIONS[stored.op], entity + stored.digest_rest
    version = None if op.startswith("delete") else stored.version or digest
    return Change(op, digest, version, stored.labels, stored.before)


class Answer(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The fields of the operation's result that the evaluation knows.

    ``timestamp`` is None when the answer is about the write itself, whose timestamp is not known
    yet; an evaluation that writes nothing names that of the version it found.
    """

    digest: Digest
    version: Digest
    created: bool
    timestamp: Timestamp | None = None


class Outcome(msgspec.Struct, frozen=True, gc=False):
    """What evaluating a part yields. Nothing has happened yet: the caller proposes it.

    Without ``writes`` the part changes nothing, and its answer has seen what may not be committed
    yet: it is given like a strong read's.
    """

    writes: list[tuple[bytes, bytes]] = []
    """Keys without timestamp, of versioned tables; the value ``b""`` is a tombstone."""
    pointers: list[tuple[bytes, bytes]] = []
    """Keys and values of tables without versions."""
    change: Change | None = None
    """Comes with every write to an entity's record."""
    answer: Answer | None = None
    """Comes from exactly one of an operation's parts, that of the entity it names."""
