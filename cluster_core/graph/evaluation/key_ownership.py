"""Unique constraint enforcement: decomposition and evaluation of unique key ownership.

Decomposition reads which keys a vertex gains and loses, and emits a :class:`ChangeKey` for each.
The vertex's own part lists the same keys. Its evaluation checks that list against the locked record
and against the indexes in its partition's log, so a vertex never changes without its keys.
"""

from collections.abc import Collection, Mapping
from typing import Any

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import Digest, id_of
from cluster_core.errors import AlreadyExists, Conflict, KeyMoved
from cluster_core.graph.evaluation.edge_keys import require_lacks_key
from cluster_core.graph.evaluation.parts import (
    ChangeKey,
    ChangeVertex,
    DropVertex,
    KeepKey,
    KeepVertex,
    LacksKey,
    Outcome,
    Part,
    PutVertex,
    View,
)
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, is_enforced
from cluster_core.graph.indexes.unique import (
    DROPPED,
    UniqueKey,
    index_of,
    is_edge_owner,
    partition_of_key,
    unique_keys,
)
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import (
    VERTEX,
    is_named,
    record_block,
    record_kind,
    record_labels,
    record_properties,
    record_version,
)
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = [
    "changes_of_keys",
    "check_moves",
    "evaluate_ownership",
    "is_dropped",
    "key_taken",
    "keys_after",
    "keys_of",
    "keys_of_block",
    "keys_of_content",
    "keys_of_record",
    "owner_of",
]


# Decomposition


def keys_of(view: View, vertex: Digest) -> set[UniqueKey]:
    """Return the current unique keys of a vertex."""
    return keys_after(view, vertex, {}, None)


def keys_after(
    view: View,
    vertex: Digest,
    properties: Mapping[str, Value],
    labels: Collection[str] | None,
    added: Collection[str] = (),
) -> set[UniqueKey]:
    """Return the unique keys that a vertex will have after these changes.

    The set is empty if the vertex does not exist; evaluation reports that error.
    """
    if not view.unique_indexes:
        return set()
    found = view.newest(keys.entity(view.group, vertex))
    if found is None or not is_named(vertex, found[1]) or record_kind(found[1]) != VERTEX:
        return set()
    labels = {*(record_labels(found[1]) if labels is None else labels), *added}
    if view.unique_indexes.keys().isdisjoint(labels):
        return set()
    return unique_keys(view.unique_indexes, labels, {**record_properties(found[1]), **properties})


def changes_of_keys(
    owner: bytes, before: set[UniqueKey], after: set[UniqueKey], partitions: Partitions
) -> list[tuple[int, Part]]:
    """Return a (partition, part) pair for each key that ``owner`` loses or gains."""
    given = [ChangeKey(key, (owner,)) for key in sorted(before - after)]
    taken = [ChangeKey(key, (), owner) for key in sorted(after - before)]
    return [(partition_of_key(part.key, partitions), part) for part in given + taken]


# Evaluation


def check_moves(part: PutVertex | ChangeVertex | DropVertex, moves: set[UniqueKey]) -> None:
    """Raise Conflict unless decomposition saw exactly the key changes ``moves``."""
    if part.moves != tuple(sorted(moves)):
        cid = cid_text(part.digest)
        raise Conflict(f"the unique keys of node {cid} changed concurrently")


def keys_of_content(view: View, content: dict[str, Any]) -> set[UniqueKey]:
    """Return the unique keys of a vertex with this decoded block."""
    indexes = view.unique_indexes
    return unique_keys(indexes, content["labels"], content["properties"]) if indexes else set()


def keys_of_block(view: View, labels: tuple[str, ...], block: bytes) -> set[UniqueKey]:
    """Return the unique keys in a block, which is decoded only if an index needs it."""
    if view.unique_indexes.keys().isdisjoint(labels):
        return set()
    return keys_of_content(view, decode_block(block))


def keys_of_record(view: View, record: bytes) -> set[UniqueKey]:
    if not view.unique_indexes:
        return set()
    return keys_of_block(view, record_labels(record), record_block(record))


def evaluate_ownership(part: ChangeKey | KeepKey | KeepVertex | LacksKey, view: View) -> Outcome:
    """Evaluate an ownership part. Raises AlreadyExists (with the owner), ConstraintViolated,
    KeyMoved or Conflict.
    """
    match part:
        case ChangeKey():
            return _change_key(part, view)
        case LacksKey():
            require_lacks_key(part, view)
        case KeepKey(key, owner):
            if is_dropped(view, key):
                raise KeyMoved(DROPPED)
            if owner_of(view, key) != owner:
                raise KeyMoved("the key now belongs to a different node; try again")
        case KeepVertex(digest, version):
            found = view.newest(keys.entity(view.group, digest))
            record = b"" if found is None else found[1]
            if not is_named(digest, record) or record_version(id_of(digest), record) != version:
                raise Conflict("the node changed meanwhile")
    return Outcome()


def _change_key(part: ChangeKey, view: View) -> Outcome:
    index = view.definition(index_of(part.key))
    if index is not None and not is_enforced(index):
        return Outcome()
    entry, owner = keys.unique(view.group, part.key), owner_of(view, part.key)
    is_given = owner in part.givers
    if not part.taker:
        # A key without an owner is not backfilled yet. Its tombstone stops a stale bulk claim.
        return Outcome(writes=[(entry, b"")] if is_given or not owner else [])
    if owner == part.taker:
        return Outcome()
    if owner and not is_given:
        if is_edge_owner(owner):  # the entry may be stale, which only that edge's leader can tell
            raise Conflict("another edge owns the unique key; try again")
        if index is not None and index.still_enforced:  # the owner's partition may have lifted it
            raise Conflict("the uniqueness constraint on this key is being dropped; try again")
        raise key_taken(owner, index)
    return Outcome(writes=[(entry, part.taker)])


def key_taken(owner: Digest, index: IndexDefinition | None) -> AlreadyExists:
    """Build the constraint violation error. It names the index if this partition knows it."""
    cid = cid_text(owner)
    if index is None:
        return AlreadyExists(f"node {cid} has the same unique values", existing=cid)
    names = list(index.unique)
    detail = f"node {cid}, a {index.label}, has the same {' and '.join(names)}"
    return AlreadyExists(detail, existing=cid, label=index.label, properties=names)


def is_dropped(view: View, key: UniqueKey) -> bool:
    """Return True if this partition refuses lookups of ``key``, whose entry may become stale."""
    index = view.definition(index_of(key))
    return index is not None and index.state >= IndexState.DROPPING


def owner_of(view: View, key: UniqueKey) -> Digest:
    """Return the vertex that owns ``key``, or ``b""`` if the key is free."""
    found = view.newest(keys.unique(view.group, key))
    return b"" if found is None else found[1]
