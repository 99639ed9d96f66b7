"""Uniqueness constraints on relationships: unique keys that edges own.

An edge takes a key as a vertex does (``key_ownership.py``), but need not release it: a detach
delete removes edges without reading their records. The entry of a key may therefore be *stale*, and
name an edge that no longer has the key. To take such a key, a transaction names the stale owner as
a giver, and proves with a :class:`LacksKey` part, under that edge's lock, that it lacks the key.

**Invariant.** Once an index is ready, each edge with its type and all of its properties is the
owner in the entry for those values. An entry has one owner, so no two edges have the same values.
"""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, Digest, id_of
from cluster_core.errors import Conflict, ConstraintViolated
from cluster_core.graph.evaluation.parts import ChangeEdge, ChangeKey, LacksKey, Part, PutEdge, View
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.indexes.unique import (
    UniqueKey,
    describe_key,
    edge_owner,
    index_of,
    is_edge_owner,
    unique_keys,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import (
    EDGE,
    edge_ends,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
)
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys

__all__ = [
    "check_edge_moves",
    "claimed_by_edges",
    "displace_owners",
    "duplicate_edge",
    "keys_of_edge",
    "owner_of_edge",
    "require_lacks_key",
]

_Placed = tuple[int, int, Part]
"""An operation's index, a partition and a part."""


def keys_of_edge(
    view: View, record: bytes, changes: Mapping[str, Value] | None = None
) -> set[UniqueKey]:
    """Return the keys of the edge ``record`` after ``changes``. Any other record has none."""
    if not (view.edge_indexes and record and record_kind(record) == EDGE):
        return set()
    labels = record_labels(record)
    if labels[0] not in view.edge_indexes:
        return set()
    return unique_keys(view.edge_indexes, labels, {**record_properties(record), **(changes or {})})


def owner_of_edge(name: bytes, record: bytes) -> bytes:
    return edge_owner(name, edge_ends(record)[0])


def check_edge_moves(part: PutEdge | ChangeEdge, moves: set[UniqueKey]) -> None:
    """Raise Conflict unless decomposition saw exactly the key changes ``moves``."""
    if part.moves != tuple(sorted(moves)):
        raise Conflict(f"the unique keys of edge {cid_text(part.digest)} changed concurrently")


def claimed_by_edges(parts: Iterable[_Placed]) -> list[UniqueKey]:
    """Return the keys that edges take in ``parts``."""
    return [it.key for _, _, it in parts if type(it) is ChangeKey and is_edge_owner(it.taker)]


def displace_owners(
    parts: Sequence[_Placed], owners: Mapping[UniqueKey, bytes], partitions: Partitions
) -> list[_Placed]:
    """Return ``parts``, changed to take their keys from these ``owners`` if those lack them.

    The proofs come last, so that they see the transaction's own changes of the owners.
    """
    changed: list[_Placed] = []
    proofs: list[_Placed] = []
    for index, partition, part in parts:
        owner = owners.get(part.key) if isinstance(part, ChangeKey) and part.taker else None
        if isinstance(part, ChangeKey) and owner and owner not in (part.taker, *part.givers):
            givers = (*part.givers, owner)
            changed.append((index, partition, msgspec.structs.replace(part, givers=givers)))
            home = partitions.of(owner[ID_BYTES:])
            proofs.append((index, home, LacksKey(id_of(owner), part.key)))
        else:
            changed.append((index, partition, part))
    return changed + proofs


def require_lacks_key(part: LacksKey, view: View) -> None:
    """Raise ConstraintViolated if the edge has the key."""
    found = view.newest(keys.entity(view.group, part.digest))
    if found is not None and part.key in keys_of_edge(view, found[1]):
        index = view.definition(index_of(part.key))
        assert index is not None
        raise duplicate_edge(
            record_entity(part.digest, found[1]), index, record_properties(found[1])
        )


def duplicate_edge(
    existing: Digest, index: IndexDefinition, values: Mapping[str, Value] | None
) -> ConstraintViolated:
    """Build the error for a duplicate. Programs match its first words, which are Neo4j's."""
    cid, names = cid_text(existing), list(index.unique)
    detail = (
        f"Relationship({cid}) already exists with type `{index.label}` and "
        f"{describe_key(names, values)}, which must be unique"
    )
    return ConstraintViolated(detail, existing=cid, label=index.label, properties=names)
