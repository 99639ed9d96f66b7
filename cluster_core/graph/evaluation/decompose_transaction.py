"""Decomposition of a multi-operation transaction into parts.

Each operation sees the effects of the earlier ones. For example, the parts of a vertex deletion
depend on the edges that the transaction itself creates or deletes. Decomposition runs on one
server, in three steps: :func:`wanted` lists the state that it needs, each partition's leader
returns that state with :func:`show`, and :func:`decompose_transaction` produces the parts.
"""

from collections.abc import Iterable, Iterator

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    Digest,
    GroupId,
    Partition,
    Timestamp,
    group_of,
)
from cluster_core.errors import AlreadyExists, ConstraintViolated, KotobaError
from cluster_core.graph.evaluation.decompose import decompose
from cluster_core.graph.evaluation.parts import (
    NOT_YET,
    ChangeEdge,
    ChangeKey,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    KeepKey,
    Part,
    PutEdge,
    PutEdgeIn,
    PutVertex,
    View,
)
from cluster_core.graph.indexes.constraints import Constraints
from cluster_core.graph.indexes.definitions import NO_INDEXES, IndexDefinition
from cluster_core.graph.indexes.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    UniqueKey,
    is_edge_owner,
    partition_of_key,
)
from cluster_core.graph.model.blocks import decode_block, encode_content
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    first_record,
    next_record,
    record_block,
    record_kind,
    record_labels,
)
from cluster_core.graph.requests.nonces import create
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.storage import keys

__all__ = [
    "FetchedState",
    "PlacedOperation",
    "StateRequest",
    "combine_parts",
    "decompose_each",
    "decompose_transaction",
    "show",
    "wanted",
]


class PlacedOperation(msgspec.Struct, array_like=True, frozen=True):
    """An operation with its home partition. ``index`` is its position in the request.

    ``found`` holds the (unique key, vertex) pairs by which its vertices were looked up. ``amends``
    marks an update of an entity created earlier in the transaction, whose CID has already been
    exposed and must not change.
    """

    index: int
    partition: Partition
    operation: Operation
    nonce: bytes = b""
    found: tuple[tuple[UniqueKey, Digest], ...] = ()
    amends: bool = False


class StateRequest(msgspec.Struct, array_like=True, frozen=True):
    """The state that decomposition needs from one partition.

    ``entities`` are edges to delete, entities that may have unique keys, and creations that may be
    retries. ``detached`` are vertices whose whole adjacency is needed.
    """

    group: GroupId
    entities: list[Digest]
    detached: list[Digest]
    labels: list[str] = []
    """The labels that the operations give to entities. Only the unique indexes of these and of the
    records are needed.
    """


class FetchedState(msgspec.Struct, array_like=True, frozen=True):
    """A leader's response: the newest version of each entity key, and adjacency keys.

    It may be stale immediately, in which case evaluation raises Conflict.
    """

    records: list[tuple[bytes, tuple[Timestamp, bytes] | None]] = []
    adjacency: list[bytes] = []
    unique_indexes: dict[str, tuple[tuple[int, tuple[str, ...]], ...]] = {}
    edge_indexes: dict[str, tuple[tuple[int, tuple[str, ...]], ...]] = {}


def wanted(
    operations: Iterable[PlacedOperation],
    partitions: Partitions,
    indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
    edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
    *,
    again: bool = False,
) -> list[StateRequest]:
    """List the lookups needed to decompose ``operations``. Usually there are none.

    ``indexes`` are the unique indexes known locally. The first attempt assumes that creations
    without unique keys are new. ``again`` looks up everything, because that assumption may have
    been wrong, or another partition may know an index that this one does not. An updated edge is
    looked up only for the ``edge_indexes`` known locally, so it conflicts until they are known.
    """
    by_group: dict[GroupId, StateRequest] = {}
    labels: set[str] = set()
    keyed = {name for some in edge_indexes.values() for _, names in some for name in names}

    def want(partition: int) -> StateRequest:
        group = group_of(partition)
        return by_group.setdefault(group, StateRequest(group, [], []))

    for one in operations:
        labels.update(_labels_given(one.operation))
        match one.operation:
            case DeleteEdge(digest):
                want(one.partition).entities.append(digest)
            case UpdateEdge(digest, properties) if not keyed.isdisjoint(properties):
                want(one.partition).entities.append(digest)
            case UpdateNode(digest) | DeleteNode(digest):
                if indexes or again:
                    want(one.partition).entities.append(digest)
                if isinstance(one.operation, DeleteNode) and one.operation.detach:
                    want(one.partition).detached.append(digest)
            case CreateNode() | CreateEdge() as creation:
                if again or _may_have_keys(creation, indexes, edge_indexes):
                    made = create(creation, one.nonce, partitions)
                    want(one.partition).entities.append(made.digest)
    named = sorted(labels)
    return [msgspec.structs.replace(one, labels=named) for one in by_group.values()]


def _labels_given(operation: Operation) -> Iterable[str]:
    if isinstance(operation, UpdateNode):
        return (*(operation.labels or ()), *operation.added)
    if isinstance(operation, CreateEdge):
        return (operation.label,)
    return operation.labels if isinstance(operation, CreateNode) else ()


def _may_have_keys(
    creation: CreateNode | CreateEdge, indexes: UniqueIndexes, edge_indexes: UniqueIndexes
) -> bool:
    if isinstance(creation, CreateEdge):
        return creation.label in edge_indexes
    return not indexes.keys().isdisjoint(creation.labels)


def show(want: StateRequest, view: View, limits: LimitConfig) -> FetchedState:
    """Read the requested state at the partition's leader."""
    records = [keys.entity(view.group, entity) for entity in want.entities]
    bound = min(limits.detach_edges_max, limits.transaction_detach_edges_max) + 1
    adjacency: list[bytes] = []
    for vertex in want.detached:
        adjacency += view.edges(keys.out_prefix(view.group, vertex), bound)
        adjacency += view.edges(keys.in_prefix(view.group, vertex), bound)
    found, indexes = [(key, view.newest(key)) for key in records], view.unique_indexes
    of_edges = view.edge_indexes
    if indexes or of_edges:
        stored = (label for _, it in found if it and it[1] for label in record_labels(it[1]))
        labels = (*want.labels, *stored)
        indexes = {label: indexes[label] for label in labels if label in indexes}
        of_edges = {label: of_edges[label] for label in labels if label in of_edges}
    return FetchedState(found, adjacency, dict(indexes), dict(of_edges))


class _FetchedView:
    """A View of the state fetched from one partition, overlaid with the transaction's changes."""

    def __init__(self, group: GroupId, shown: FetchedState) -> None:
        self.group = group
        self.indexes = NO_INDEXES
        self.unique_indexes: UniqueIndexes = shown.unique_indexes
        self.edge_indexes: UniqueIndexes = shown.edge_indexes
        self.constraints: Constraints = {}
        self._records = dict(shown.records)
        self._adjacency: dict[bytes, dict[bytes, None]] = {}
        for key in shown.adjacency:
            self._link(key)

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        return self._records.get(user_key)

    def owner(self, user_key: bytes) -> Digest | None:
        raise AssertionError("not available during decomposition")

    def definition(self, index: int) -> IndexDefinition | None:
        raise AssertionError("not available during decomposition")

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        return sorted(self._adjacency.get(prefix, ()))[:limit]

    def note(self, part: Part) -> None:
        """Apply ``part`` to the overlay, so that later operations see it."""
        group = self.group
        match part:
            case PutEdge(digest, label, source, target, block, known=False):
                record = first_record(EDGE, digest, block)
                self._records[keys.entity(group, digest)] = (NOT_YET, record)
                self._link(keys.out_edge(group, source, label, target, digest))
            case PutEdgeIn(digest, label, source, target):
                self._link(keys.in_edge(group, target, label, source, digest))
            case DropEdge(digest, label, source, target):
                self._records.pop(keys.entity(group, digest), None)
                if source:
                    self._unlink(keys.out_edge(group, source, label, target, digest))
            case DropEdgeIn(digest, label, source, target):
                self._unlink(keys.in_edge(group, target, label, source, digest))
            case PutVertex() | ChangeVertex() | DropVertex() if self.unique_indexes:
                self._note_vertex(part)
            case ChangeEdge() if self.edge_indexes:
                self._note_update(part)

    def _note_vertex(self, part: PutVertex | ChangeVertex | DropVertex) -> None:
        """Track a vertex's content, because a later operation may change its unique keys again."""
        digest, key = part.digest, keys.entity(self.group, part.digest)
        if isinstance(part, PutVertex):
            self._records[key] = (NOT_YET, first_record(VERTEX, digest, part.block))
        elif isinstance(part, DropVertex):
            self._records.pop(key, None)
        else:
            self._note_update(part)

    def _note_update(self, part: ChangeVertex | ChangeEdge) -> None:
        digest, key = part.digest, keys.entity(self.group, part.digest)
        kind, found = VERTEX if isinstance(part, ChangeVertex) else EDGE, self._records.get(key)
        if found is None or not found[1] or record_kind(found[1]) != kind:
            return  # evaluation reports it
        content = decode_block(record_block(found[1]))
        content["properties"] |= part.properties
        if isinstance(part, ChangeVertex):
            labels = content["labels"] if part.labels is None else part.labels
            content["labels"] = [*labels, *part.added]
        self._records[key] = (
            NOT_YET,
            next_record(kind, digest, digest, 0, encode_content(content)),
        )

    def _link(self, key: bytes) -> None:
        self._adjacency.setdefault(key[: keys.ADJACENCY_PREFIX], {})[key] = None

    def _unlink(self, key: bytes) -> None:
        self._adjacency.get(key[: keys.ADJACENCY_PREFIX], {}).pop(key, None)


def decompose_transaction(
    operations: Iterable[PlacedOperation],
    shown: dict[GroupId, FetchedState],
    partitions: Partitions,
    limits: LimitConfig,
) -> list[tuple[int, int, Part]]:
    """Return ``(operation index, partition, part)`` triples in operation order.

    ``shown`` holds the state that :func:`wanted` listed. Errors carry the operation's ``index``.
    """
    each = decompose_each(operations, shown, partitions, limits)
    return combine_parts([part for parts in each for part in parts])


def decompose_each(
    operations: Iterable[PlacedOperation],
    shown: dict[GroupId, FetchedState],
    partitions: Partitions,
    limits: LimitConfig,
) -> Iterator[list[tuple[int, int, Part]]]:
    """Yield the parts one operation at a time, so that the caller can pause.

    The caller must pass their concatenation to :func:`combine_parts`.
    """
    views: dict[int, _FetchedView] = {}

    def view_of(partition: int) -> _FetchedView:
        seen = views.get(partition)
        if seen is None:
            group = group_of(partition)
            seen = views[partition] = _FetchedView(group, shown.get(group, FetchedState()))
        return seen

    for one in operations:
        parts: list[tuple[int, int, Part]] = []
        view, nonce = view_of(one.partition), one.nonce or None
        try:
            placed = decompose(
                one.operation,
                view,
                nonce,
                partitions,
                limits,
                in_transaction=True,
            )
        except KotobaError as error:
            error.extra["index"] = one.index
            raise
        if one.amends and isinstance(change := placed[0][1], ChangeVertex | ChangeEdge):
            placed[0] = (one.partition, msgspec.structs.replace(change, amends=True))
        for key, owner in one.found:
            home = partition_of_key(key, partitions)
            parts.append((one.index, home, KeepKey(key, owner)))
        for partition, part in placed:
            view_of(partition).note(part)
            parts.append((one.index, partition, part))
        yield parts


def combine_parts(parts: list[tuple[int, int, Part]]) -> list[tuple[int, int, Part]]:
    """Combine the parts of the individual operations into those of the transaction."""
    return _net_key_changes(parts)


def _net_key_changes(parts: list[tuple[int, int, Part]]) -> list[tuple[int, int, Part]]:
    """Reduce the key changes to one net ChangeKey for each unique key that changes owner.

    Two vertices may thus swap keys, and a key that is released and retaken does not change. Raises
    AlreadyExists if two vertices would end up with the same key, and ConstraintViolated for edges.
    """
    givers: dict[UniqueKey, dict[Digest, None]] = {}
    takers: dict[UniqueKey, dict[Digest, int]] = {}
    homes: dict[UniqueKey, tuple[int, int]] = {}
    others: list[tuple[int, int, Part]] = []
    for index, partition, part in parts:
        if not isinstance(part, ChangeKey):
            others.append((index, partition, part))
            continue
        homes[part.key] = (index, partition)
        giving, taking = givers.setdefault(part.key, {}), takers.setdefault(part.key, {})
        for giver in part.givers:
            if taking.pop(giver, None) is None:
                giving[giver] = None
        if part.taker and part.taker in giving:
            del giving[part.taker]
        elif part.taker:
            taking[part.taker] = index
    for key, (index, partition) in homes.items():
        if len(takers[key]) > 1:
            duplicate = max(takers[key].values())
            if any(map(is_edge_owner, takers[key])):
                sentence = "this transaction gives two edges the same values of a unique key"
                raise ConstraintViolated(sentence, index=duplicate)
            sentence = "this transaction gives two nodes the same values of a unique key"
            raise AlreadyExists(sentence, index=duplicate)
        if takers[key] or givers[key]:
            taker = next(iter(takers[key]), b"")
            others.append((index, partition, ChangeKey(key, tuple(givers[key]), taker)))
    return others
