"""Who owns which unique key: what a decomposition sees of it, and what an evaluation makes sure of.

A decomposition reads which keys a vertex gains and loses, and makes a :class:`ChangeKey` of each.
The part for the vertex names them, and its evaluation compares them with the record as it is under
its lock and with the indexes that its own log knows. So no write of a vertex leaves its keys
behind.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from cluster_core.common.types import Digest, id_of
from cluster_core.errors import AlreadyExists, Conflict, KeyMoved
from cluster_core.graph.blocks import decode_block
from cluster_core.graph.cid import cid_text
from cluster_core.graph.indexes import IndexDefinition, IndexState
from cluster_core.graph.parts import (
    ChangeKey,
    ChangeVertex,
    DropVertex,
    KeepKey,
    KeepVertex,
    Outcome,
    Part,
    PutVertex,
    View,
)
from cluster_core.graph.records import (
    VERTEX,
    is_named,
    record_block,
    record_kind,
    record_labels,
    record_properties,
    record_version,
)
from cluster_core.graph.unique import UniqueKey, index_of, partition_of_key, unique_keys
from cluster_core.graph.values import Value
from cluster_core.storage import keys

__all__ = [
    "changes_of_keys",
    "check_moves",
    "evaluate_ownership",
    "key_taken",
    "keys_after",
    "keys_of",
    "keys_of_block",
    "keys_of_content",
    "keys_of_record",
    "owner_of",
]


# What a decomposition sees


def keys_of(view: View, vertex: Digest) -> set[UniqueKey]:
    """The unique keys that a vertex has."""
    return keys_after(view, vertex, {}, None)


def keys_after(
    view: View,
    vertex: Digest,
    properties: Mapping[str, Value],
    labels: Collection[str] | None,
    added: Collection[str] = (),
) -> set[UniqueKey]:
    """Those that it will have with these changes. None where there is no such vertex: its
    evaluation says so."""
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
    vertex: Digest, before: set[UniqueKey], after: set[UniqueKey], partition_count: int
) -> list[tuple[int, Part]]:
    """What becomes of the keys that ``vertex`` loses and gains, each with its partition."""
    given = [ChangeKey(key, (vertex,)) for key in sorted(before - after)]
    taken = [ChangeKey(key, (), vertex) for key in sorted(after - before)]
    return [(partition_of_key(part.key, partition_count), part) for part in given + taken]


# What an evaluation makes sure of


def check_moves(part: PutVertex | ChangeVertex | DropVertex, moves: set[UniqueKey]) -> None:
    """Raise Conflict unless the other parts do what happens to the keys of this vertex: all is
    decomposed anew."""
    if part.moves != tuple(sorted(moves)):
        cid = cid_text(part.digest)
        raise Conflict(f"the unique keys of node {cid} are others than were seen")


def keys_of_content(view: View, content: dict[str, Any]) -> set[UniqueKey]:
    """Of a vertex with this decoded block."""
    indexes = view.unique_indexes
    return unique_keys(indexes, content["labels"], content["properties"]) if indexes else set()


def keys_of_block(view: View, labels: tuple[str, ...], block: bytes) -> set[UniqueKey]:
    """The block is read only where an index wants it, here and below."""
    if view.unique_indexes.keys().isdisjoint(labels):
        return set()
    return keys_of_content(view, decode_block(block))


def keys_of_record(view: View, record: bytes) -> set[UniqueKey]:
    if not view.unique_indexes:
        return set()
    return keys_of_block(view, record_labels(record), record_block(record))


def evaluate_ownership(part: ChangeKey | KeepKey | KeepVertex, view: View) -> Outcome:
    """Raises AlreadyExists with the CID of who has the key, KeyMoved, Conflict."""
    match part:
        case ChangeKey():
            return _change_key(part, view)
        case KeepKey(key, owner):
            if owner_of(view, key) != owner:
                raise KeyMoved("the key names another node by now; look again")
        case KeepVertex(digest, version):
            found = view.newest(keys.entity(view.group, digest))
            record = b"" if found is None else found[1]
            if not is_named(digest, record) or record_version(id_of(digest), record) != version:
                raise Conflict("the node changed meanwhile")
    return Outcome()


def _change_key(part: ChangeKey, view: View) -> Outcome:
    index = view.definition(index_of(part.key))
    if index is not None and index.state >= IndexState.DROPPING:
        return Outcome()
    entry, owner = keys.unique(view.group, part.key), owner_of(view, part.key)
    is_given = owner in part.givers
    if not part.taker:
        return Outcome(writes=[(entry, b"")] if is_given else [])
    if owner == part.taker:
        return Outcome()
    if owner and not is_given:
        raise key_taken(owner, index)
    return Outcome(writes=[(entry, part.taker)])


def key_taken(owner: Digest, index: IndexDefinition | None) -> AlreadyExists:
    """It says of which index, where this partition has heard of it."""
    cid = cid_text(owner)
    if index is None:
        return AlreadyExists(f"node {cid} has the same unique values", existing=cid)
    names = list(index.unique)
    detail = f"node {cid}, a {index.label}, has the same {' and '.join(names)}"
    return AlreadyExists(detail, existing=cid, label=index.label, properties=names)


def owner_of(view: View, key: UniqueKey) -> Digest:
    """Empty where nobody has it."""
    found = view.newest(keys.unique(view.group, key))
    return b"" if found is None else found[1]
