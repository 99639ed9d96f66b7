"""Decomposition of a write operation into parts for the partitions that it touches.

Decomposition runs at the leader of the operation's home partition and takes no locks. Its reads may
be stale by the time the parts are evaluated under their locks. Evaluation then raises ``Conflict``,
and the operation is decomposed again.
"""

from hashlib import sha256

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, id_of, partition_of_group
from cluster_core.errors import InternalError, TooLarge
from cluster_core.graph.evaluation.duplicate_edges import require_no_duplicate
from cluster_core.graph.evaluation.edge_keys import keys_of_edge, owner_of_edge
from cluster_core.graph.evaluation.key_ownership import changes_of_keys, keys_after, keys_of
from cluster_core.graph.evaluation.parts import (
    ChangeEdge,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    HoldEdges,
    Part,
    PutEdge,
    PutEdgeIn,
    PutVertex,
    View,
)
from cluster_core.graph.indexes.unique import UniqueKey, edge_owner, unique_keys
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.records import (
    EDGE,
    edge_ends,
    record_kind,
    record_labels,
)
from cluster_core.graph.requests.nonces import Creation, create
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.requests.validation import check_size
from cluster_core.storage import keys

__all__ = [
    "Adjacency",
    "Placed",
    "adjacency_digest",
    "decompose",
    "read_adjacency",
    "too_many_edges",
]

Placed = tuple[int, Part]
"""A part and the partition whose leader evaluates it."""

Adjacency = list[bytes]
"""OUT or IN entries of one vertex: keys without timestamp."""


def decompose(
    operation: Operation,
    view: View,
    nonce: bytes | None,
    partitions: Partitions,
    limits: LimitConfig,
    *,
    in_transaction: bool = False,
) -> list[Placed]:
    """Return the parts of ``operation``. There is at least one, and the first yields the result.

    ``view`` shows the home partition. ``nonce`` is required for a creation. ``in_transaction``
    marks an operation of a multi-operation transaction, which cannot delete edges in chunks.

    Raises :class:`~cluster_core.errors.TooLarge` if a new block is too large, or if a vertex has
    too many edges to detach.
    """
    home = partition_of_group(view.group)
    match operation:
        case CreateNode():
            made = _create_at(home, operation, nonce, partitions)
            check_size(made.block, limits)
            return _create_node(operation, view, made, partitions)
        case CreateEdge():
            made = _create_at(home, operation, nonce, partitions)
            check_size(made.block, limits)
            if operation.only and not in_transaction:
                require_no_duplicate(view, operation)  # fail before any participant prepares
            return _create_edge(operation, view, made, partitions)
        case UpdateNode(digest, properties, labels, if_version, added):
            before = keys_of(view, digest)
            after = keys_after(view, digest, properties, labels, added)
            moves = tuple(sorted(before ^ after))
            change = ChangeVertex(digest, properties, labels, if_version, moves, added)
            return [(home, change), *changes_of_keys(digest, before, after, partitions)]
        case UpdateEdge():
            return _update_edge(operation, view, partitions)
        case DeleteEdge(digest, _, if_version):
            return _delete_edge(view, digest, if_version, partitions)
        case DeleteNode(digest, detach, if_version):
            before = keys_of(view, digest)
            moves = tuple(sorted(before))
            if detach:
                parts = _detach(view, operation, moves, partitions, limits, in_transaction)
            else:
                parts = [(home, DropVertex(digest, if_version, moves=moves))]
            return [*parts, *changes_of_keys(digest, before, set(), partitions)]


def _create_at(
    home: int, operation: CreateNode | CreateEdge, nonce: bytes | None, partitions: Partitions
) -> Creation:
    """Rebuild the creation from its nonce, and check that it belongs to this partition."""
    if nonce is not None and len(nonce) == NONCE_BYTES:
        made = create(operation, nonce, partitions)
        if made.partition == home:
            return made
    raise InternalError(f"a creation was routed to the wrong partition, {home}")


def _create_node(
    operation: CreateNode, view: View, made: Creation, partitions: Partitions
) -> list[Placed]:
    labels, digest, indexes = tuple(sorted(set(operation.labels))), made.digest, view.unique_indexes
    taken = unique_keys(indexes, labels, operation.properties) if indexes else set()
    if not taken or _was_created(view, digest):
        return [(made.partition, PutVertex(digest, labels, made.block))]
    put = PutVertex(digest, labels, made.block, tuple(sorted(taken)))
    return [(made.partition, put), *changes_of_keys(digest, set(), taken, partitions)]


def _create_edge(
    operation: CreateEdge, view: View, made: Creation, partitions: Partitions
) -> list[Placed]:
    home = made.partition
    label, source, target = operation.label, operation.source, operation.target
    known = _was_created(view, made.digest)
    moves: tuple[UniqueKey, ...] = ()
    if label in view.edge_indexes and not known:
        moves = tuple(sorted(unique_keys(view.edge_indexes, (label,), operation.properties)))
    out_half = PutEdge(
        made.digest, label, source, target, made.block, known, operation.only, operation.like, moves
    )
    if known:
        return [(home, out_half)]
    in_half = PutEdgeIn(made.digest, label, source, target)
    parts: list[Placed] = [(home, out_half), (partitions.of(target), in_half)]
    if moves:
        parts += changes_of_keys(edge_owner(made.digest, source), set(), set(moves), partitions)
    return parts


def _update_edge(operation: UpdateEdge, view: View, partitions: Partitions) -> list[Placed]:
    digest, properties = operation.digest, operation.properties
    found = view.newest(keys.entity(view.group, digest)) if view.edge_indexes else None
    record = b"" if found is None else found[1]
    before, after = keys_of_edge(view, record), keys_of_edge(view, record, properties)
    moves = tuple(sorted(before ^ after))
    change = ChangeEdge(digest, properties, operation.if_version, operation.having, moves=moves)
    parts: list[Placed] = [(partition_of_group(view.group), change)]
    if moves:
        parts += changes_of_keys(owner_of_edge(digest, record), before, after, partitions)
    return parts


def _was_created(view: View, entity: Digest) -> bool:
    return view.newest(keys.entity(view.group, entity)) is not None


def _delete_edge(
    view: View, digest: Digest, if_version: Digest | None, partitions: Partitions
) -> list[Placed]:
    home = partition_of_group(view.group)
    found = view.newest(keys.entity(view.group, digest))
    if found is None or not found[1] or record_kind(found[1]) != EDGE:
        return [(home, DropEdge(digest, if_version=if_version))]
    (label,), (source, target) = record_labels(found[1]), edge_ends(found[1])
    return [
        (home, DropEdge(digest, label, source, target, if_version)),
        (partitions.of(target), DropEdgeIn(digest, label, source, target)),
        *changes_of_keys(
            edge_owner(digest, source), keys_of_edge(view, found[1]), set(), partitions
        ),
    ]


def _detach(
    view: View,
    operation: DeleteNode,
    moves: tuple[UniqueKey, ...],
    partitions: Partitions,
    limits: LimitConfig,
    in_transaction: bool,
) -> list[Placed]:
    digest, if_version = operation.digest, operation.if_version
    home = partition_of_group(view.group)
    name, bound = "detach_edges_max", limits.detach_edges_max
    step = min(bound, limits.detach_step_edges_max)
    if in_transaction and limits.transaction_detach_edges_max < bound:
        name, bound = "transaction_detach_edges_max", limits.transaction_detach_edges_max
        step = bound
    out, into = read_adjacency(view, digest, step)
    if len(out) + len(into) > step:
        if step == bound:
            raise too_many_edges(name, bound)
        return [(home, DropVertex(digest, if_version, chunked=True, moves=moves))] + [
            (partition, HoldEdges(digest)) for partition in partitions if partition != home
        ]
    adjacency = adjacency_digest(out, into)
    parts: list[Placed] = [(home, DropVertex(digest, if_version, adjacency, moves=moves))]
    for key in out:
        label, target, edge = keys.split_adjacency(key)
        parts.append((home, DropEdge(edge, label, digest, target, detached=True)))
        drop_in = DropEdgeIn(edge, label, digest, target)
        parts.append((partitions.of(target), drop_in))
    for key in into:
        label, source, edge = keys.split_adjacency(key)
        if source == id_of(digest):
            continue  # a self-loop is in both lists and was handled above
        drop = DropEdge(edge, label, source, digest, detached=True)
        parts.append((partitions.of(source), drop))
        parts.append((home, DropEdgeIn(edge, label, source, digest)))
    return parts


def too_many_edges(name: str, bound: int) -> TooLarge:
    """Build the error for a vertex that has too many edges to detach."""
    detail = f"the node has more than {bound} edges; delete some of them first"
    return TooLarge.beyond(name, bound, detail)


def read_adjacency(view: View, vertex: Digest, limit: int) -> tuple[Adjacency, Adjacency]:
    """Return the sorted OUT and IN entries of ``vertex``, at most ``limit + 1`` of each."""
    out = view.edges(keys.out_prefix(view.group, vertex), limit + 1)
    into = view.edges(keys.in_prefix(view.group, vertex), limit + 1)
    return sorted(out), sorted(into)


def adjacency_digest(out: Adjacency, into: Adjacency) -> bytes:
    """Hash a vertex's set of edges, so that evaluation can detect a change."""
    hashing = sha256()
    for entries in (out, into):
        hashing.update(len(entries).to_bytes(8, "big"))
        for key in entries:
            hashing.update(len(key).to_bytes(4, "big") + key)
    return hashing.digest()
