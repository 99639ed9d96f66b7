"""Parts and their locks. A part is the share of an operation that falls into one partition.

An operation is decomposed at the leader of its home partition
(:mod:`~cluster_core.graph.evaluation.decompose`), and each part is evaluated at the leader of its
own partition (:mod:`~cluster_core.graph.evaluation.evaluate`). Parts are sent between servers.
Their writes stay in write intents until the transaction is decided.

The locks prevent dangling edges without serializing writes to a hub vertex. They follow from the
part alone, so they are checked *before* evaluation. An operation that had to wait for a lock is
decomposed and evaluated again.

- A unique key is locked in the partition of its entry: EXCLUSIVE to change its owner, SHARED to
  keep it from moving after it was used to find a vertex.
- An edge is locked at both of its halves. A change to a vertex's adjacency holds the vertex SHARED,
  so the deletion of the vertex, which must know its edges, waits for it.
- A vertex with very many edges is deleted under one lock per partition: an EXCLUSIVE lock on the
  vertex, wherever it is stored, covers all of its edges there (:class:`HoldEdges`). A part that
  depends on an edge therefore also locks the vertex at the far end (:func:`guards_of`).
- Locks, like keys, use ids. Two creations with the same id are serialized, and the later one finds
  the id taken.
"""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from hashlib import sha256
from typing import Final, Literal, Protocol, get_args

import msgspec

from cluster_core.common.types import ID_BYTES, Digest, EntityId, GroupId, Name, Timestamp, id_of
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.indexes.constraints import Constraints
from cluster_core.graph.indexes.definitions import IndexDefinition, Indexes
from cluster_core.graph.indexes.unique import UniqueIndexes, UniqueKey, lock_of
from cluster_core.graph.model.records import EDGE, VERTEX, edge_ends
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = [
    "LARGE_DETACH",
    "NOT_YET",
    "PARALLEL_EDGES_MAX",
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
    "LacksKey",
    "Lock",
    "LockKind",
    "OperationName",
    "Outcome",
    "Part",
    "PutEdge",
    "PutEdgeIn",
    "PutVertex",
    "View",
    "WriteSet",
    "between_lock",
    "changed_labels",
    "decode_change",
    "encode_change",
    "encode_changes",
    "guards_of",
    "locks_of",
    "locks_of_write_sets",
]


NOT_YET: Final[Timestamp] = 0
"""Timestamp of a version written by an earlier part of the same transaction. It stands for the
commit timestamp, which is not known yet.
"""

LARGE_DETACH: Final = b"\0"
"""Held EXCLUSIVE by every chunked deletion, because two of them could share an edge. No entity id
has this length.
"""

_HOLDING: Final = b"\1"
"""Held SHARED by every intent with a read set. A writer blocked by a read set waits on this
lock.
"""

PARALLEL_EDGES_MAX: Final = 1_000
"""Maximum number of parallel edges with one label that a merge compares."""


class View(Protocol):
    """One partition as its leader sees it during evaluation, including in-flight writes.

    Keys are those of the versioned tables in ``storage/keys.py``, without a timestamp.
    """

    group: GroupId
    indexes: Indexes
    """The property indexes that writes maintain, according to this partition's log."""
    unique_indexes: UniqueIndexes
    """The unique indexes that writes enforce, according to this partition's log."""
    edge_indexes: UniqueIndexes
    """The same for edges."""
    constraints: Constraints
    """The property constraints that each record written against this view must satisfy."""

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        """Return the newest version of ``user_key``, or None. The value ``b""`` is a tombstone.

        A write of the transaction under evaluation has the timestamp NOT_YET. A tombstone older
        than the retained history counts as absent.
        """
        ...

    def owner(self, user_key: bytes) -> Digest | None:
        """Return the full digest of the entity that :meth:`newest` finds under an ENTITY key, even
        if it is deleted.
        """
        ...

    def definition(self, index: int) -> IndexDefinition | None:
        """Return an index's definition in this partition's log, even if it was dropped."""
        ...

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        """Return up to ``limit`` live OUT or IN keys with ``prefix``, in any order.

        The prefix names a vertex, and may also name a label and a neighbour.
        """
        ...


class LockKind(IntEnum):
    """Lock mode. A greater mode includes the lesser ones."""

    SHARED = 1
    """The vertex must continue to exist."""
    WRITE = 2
    """The entity's record changes."""
    EXCLUSIVE = 3
    """The entity is created or deleted."""


Lock = tuple[EntityId, LockKind]

# An edge takes seven locks, and looking up an enum member costs as much as building a lock.
_SHARED: Final = LockKind.SHARED
_WRITE: Final = LockKind.WRITE
_EXCLUSIVE: Final = LockKind.EXCLUSIVE


class PutVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=1):
    """Write a new vertex, unless an earlier attempt already wrote it.

    In all vertex parts, ``moves`` lists the unique keys that the vertex gains or loses, sorted, as
    decomposition saw them. There is a :class:`ChangeKey` for each.
    """

    digest: Digest
    labels: tuple[str, ...]
    block: bytes
    moves: tuple[UniqueKey, ...] = ()


class ChangeVertex(msgspec.Struct, array_like=True, frozen=True, tag=2):
    """Merge ``properties`` into a vertex (null removes), and replace its labels if given.

    ``amends`` means that this transaction also creates the entity, so its first version is never
    visible.
    """

    digest: Digest
    properties: dict[str, Value]
    labels: tuple[str, ...] | None = None
    if_version: Digest | None = None
    moves: tuple[UniqueKey, ...] = ()
    added: tuple[str, ...] = ()
    amends: bool = False


class DropVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=3):
    """Delete a vertex.

    It must have no edges or, if ``adjacency`` is given, exactly those with that
    :func:`~cluster_core.graph.evaluation.decompose.adjacency_digest`, which other parts delete.
    With ``chunked`` it may have any edges; they are deleted after the commit (``txn/detach.py``).
    """

    digest: Digest
    if_version: Digest | None = None
    adjacency: bytes | None = None
    chunked: bool = False
    moves: tuple[UniqueKey, ...] = ()


class PutEdge(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=4):
    """The source half of a new edge: its record and the OUT entry.

    This half decides for both if the edge was created before, because partitions garbage-collect
    deleted edges at different times. ``known`` means that decomposition saw the earlier creation
    and emitted no target half.
    """

    digest: Digest
    label: str
    source: Digest
    target: Digest
    block: bytes
    known: bool = False
    only: bool = False
    """Fail if a duplicate exists. See ``CreateEdge`` in ``requests/operations.py``."""
    like: tuple[str, ...] = ()
    moves: tuple[UniqueKey, ...] = ()
    """As in :class:`PutVertex`."""


class PutEdgeIn(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=5):
    """The target's half of a new edge: the IN entry."""

    digest: Digest
    label: str
    source: Digest
    target: Digest


class ChangeEdge(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """Merge ``properties`` into an edge (null removes), if it still has the values ``having``.

    ``amends`` and ``moves`` are as in :class:`ChangeVertex`.
    """

    digest: Digest
    properties: dict[str, Value]
    if_version: Digest | None = None
    having: dict[str, Value] = {}
    amends: bool = False
    moves: tuple[UniqueKey, ...] = ()


class DropEdge(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=7):
    """The source half of an edge's deletion: its record and the OUT entry.

    ``label``, ``source`` and ``target`` are as decomposition saw them, and empty if it found no
    edge. ``detached`` means that the edge is deleted with one of its vertices; the edge and its
    ends may then be given by the ids in that vertex's adjacency.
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
    """Lock all edges of the vertex ``digest`` in this partition against creation, update and
    deletion. They are deleted with the vertex if the transaction commits.
    """

    digest: Name


class ChangeKey(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=10):
    """Transfer a unique key from one of ``givers`` to ``taker``, or free it if ``taker`` is empty.

    A giver that does not own the key has no effect.
    """

    key: UniqueKey
    givers: tuple[Digest, ...] = ()
    taker: Digest = b""


class KeepKey(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=11):
    """Precondition: a lookup of the unique key would still return ``owner``, which may be empty."""

    key: UniqueKey
    owner: Digest


class KeepVertex(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=12):
    """Precondition: the vertex or edge still has this version."""

    digest: Digest
    version: Digest


class LacksKey(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=21):
    """Precondition: the edge does not exist, or does not have the unique key."""

    digest: EntityId
    key: UniqueKey


OperationName = Literal[
    "create_node", "update_node", "delete_node", "create_edge", "update_edge", "delete_edge"
]


class Change(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A change feed entry for one entity. A deletion has no ``version``."""

    op: OperationName
    entity: Digest
    version: Digest | None
    labels: tuple[str, ...]
    """The labels after the change or, for a deletion, before it."""
    before: tuple[str, ...] = ()
    """The labels before the change. Empty for a creation."""


class WriteSet(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=20):
    """Writes that a statement computed from its snapshot ``since``, with their assumptions.

    It replaces the parts of many operations (``write_set_builder.py``). A transaction with write
    sets has no other parts except read sets. Its write sets are independent: none reads or writes
    a key that another writes.
    """

    since: Timestamp
    indexes: dict[str, list[int]] = {}
    """The ids of the indexes that the partition must maintain for each label."""
    free: list[bytes] = []
    """ENTITY keys that must be unused."""
    unchanged: list[bytes] = []
    """ENTITY keys that were live in the snapshot, and must have no later version."""
    degrees: list[tuple[EntityId, int]] = []
    """The number of adjacency entries that each deleted vertex must have."""
    shared_locks: list[EntityId] = []
    write_locks: list[EntityId] = []
    exclusive_locks: list[EntityId] = []
    writes: list[tuple[bytes, bytes]] = []
    pointers: list[tuple[bytes, bytes]] = []
    changes: list[Change] = []
    key_changes: list[ChangeKey] = []
    deleted_edges: list[bytes] = []
    """ENTITY keys of edges that must be live. The leader deletes their records and entries."""
    live: list[bytes] = []
    """ENTITY keys of the stored ends of new edges, which must still exist."""

    @property
    def weight(self) -> int:
        """The number of other parts that it replaces."""
        return len(self.write_locks) + len(self.exclusive_locks)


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
    | LacksKey
    | ReadSet
    | WriteSet
)


def locks_of(part: Part) -> list[Lock]:
    """Return the locks that ``part`` needs in its partition."""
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
    if isinstance(part, WriteSet):
        return locks_of_write_sets([part])
    entity = id_of(part.digest)
    match part:
        case DropVertex(chunked=True) | HoldEdges():
            return [(LARGE_DETACH, _EXCLUSIVE), (entity, _EXCLUSIVE)]
        case PutVertex() | DropVertex():
            return [(entity, _EXCLUSIVE)]
        case ChangeVertex() | ChangeEdge() | KeepVertex() | LacksKey():
            return [(entity, _WRITE)]
        case DropEdge():
            edge = (entity, _EXCLUSIVE)
            return [edge, (id_of(part.source), _SHARED)] if part.source else [edge]


def locks_of_write_sets(parts: Sequence[WriteSet]) -> list[Lock]:
    """Return the strongest lock that ``parts`` need on each entity, including their guards."""
    strongest: dict[EntityId, LockKind] = {}
    for part in parts:
        strongest |= dict.fromkeys(part.shared_locks, _SHARED)
    for part in parts:
        strongest |= dict.fromkeys(part.write_locks, _WRITE)
    for part in parts:
        strongest |= dict.fromkeys(part.exclusive_locks, _EXCLUSIVE)
    return list(strongest.items())


def _between(part: PutEdge) -> EntityId:
    return between_lock(part.label, part.source, part.target)


def between_lock(label: str, source: Digest, target: Digest) -> EntityId:
    """Return the lock id that covers all edges with one label from one vertex to another.

    The duplicate check needs it because it cannot see the edges of undecided transactions.
    """
    return sha256(label.encode() + source + target).digest()[:ID_BYTES]


def guards_of(parts: Iterable[Part], view: View) -> list[Lock]:
    """Return the locks that ``parts`` need in addition to those of :func:`locks_of`.

    The far end of each edge that they depend on is locked, to serialize them with a chunked
    deletion of that vertex. The edges that a merge compares are locked too, because an undecided
    transaction may change them.
    """
    guards: list[Name] = []
    compared: list[EntityId] = []
    for part in parts:
        if isinstance(part, PutEdge):
            guards.append(part.target)
            if part.only and part.like:
                between = keys.between(view.group, part.source, part.label, part.target)
                compared += [key[-ID_BYTES:] for key in view.edges(between, PARALLEL_EDGES_MAX)]
        elif isinstance(part, PutEdgeIn):
            guards.append(part.source)
        elif isinstance(part, DropEdge) and part.target:
            guards.append(part.target)
        elif isinstance(part, (ChangeEdge, LacksKey)):
            found = view.newest(keys.entity(view.group, part.digest))
            guards += edge_ends(found[1]) if found is not None else ()
        elif isinstance(part, DropVertex) and part.adjacency is None and not part.chunked:
            for prefix in (keys.out_prefix, keys.in_prefix):
                for key in view.edges(prefix(view.group, part.digest), 1):
                    guards.append(keys.split_adjacency(key)[1])
    held = [(edge, _WRITE) for edge in compared]
    return held + [(far[:ID_BYTES], _SHARED) for far in guards]


class _StoredChange(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Stored form of a :class:`Change`. The entity's id is in the key."""

    op: int
    digest_rest: bytes
    labels: tuple[str, ...]
    before: tuple[str, ...] = ()
    version: Digest = b""
    """Set only for an update. A creation's version is the entity's digest."""


_OPERATIONS: Final[tuple[OperationName, ...]] = get_args(OperationName)
_CODES: Final = {name: code for code, name in enumerate(_OPERATIONS)}
_KINDS: Final = [EDGE if name.endswith("edge") else VERTEX for name in _OPERATIONS]
_encode_stored_change: Final = msgspec.msgpack.Encoder().encode
_decode_stored_change: Final = msgspec.msgpack.Decoder(_StoredChange).decode


def encode_change(change: Change) -> bytes:
    """Encode the value of a CHANGE key."""
    return encode_changes((change,))[0][1]


def encode_changes(changes: Iterable[Change]) -> list[tuple[EntityId, bytes]]:
    """Return the id of each changed entity, with the value of its CHANGE key."""
    encoded = []
    for change in changes:
        entity, version = change.entity, change.version
        version = version if version and version != entity else b""
        stored = _CODES[change.op], entity[ID_BYTES:], change.labels, change.before, version
        encoded.append((entity[:ID_BYTES], _encode_stored_change(stored)))
    return encoded


def decode_change(entity: EntityId, value: bytes) -> Change:
    """Decode the value of a CHANGE key for the entity with this id."""
    stored = _decode_stored_change(value)
    op, digest = _OPERATIONS[stored.op], entity + stored.digest_rest
    version = None if op.startswith("delete") else stored.version or digest
    return Change(op, digest, version, stored.labels, stored.before)


def changed_labels(values: Iterable[bytes]) -> set[tuple[int, tuple[str, ...], tuple[str, ...]]]:
    """Return the distinct (kind, labels before, labels after) among values of CHANGE keys."""
    changes = map(_decode_stored_change, values)
    return {(_KINDS[change.op], change.before, change.labels) for change in changes}


class Answer(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The fields of an operation's result that are known at evaluation.

    ``timestamp`` is None for a write, whose timestamp is not assigned yet. An evaluation that
    writes nothing gives the timestamp of the version that it found.
    """

    digest: Digest
    version: Digest
    created: bool
    timestamp: Timestamp | None = None


class Outcome(msgspec.Struct, frozen=True, gc=False):
    """The effect of evaluating a part, which the caller has yet to propose.

    If there are no ``writes``, the result may depend on uncommitted state, so it must be confirmed
    like a strong read before it is returned.
    """

    writes: list[tuple[bytes, bytes]] = []
    """Writes to versioned tables, with keys without timestamps. ``b""`` is a tombstone."""
    pointers: list[tuple[bytes, bytes]] = []
    """Writes to unversioned tables."""
    change: Change | None = None
    """Set whenever an entity's record is written."""
    answer: Answer | None = None
    """Set by exactly one part of an operation: the one for the entity that it names."""
