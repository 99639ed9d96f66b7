"""Write set evaluation: the leader checks the assumptions of writes that a statement computed.

It runs under the write set's locks, with one batched lookup for each kind of assumption. The leader
adds only the writes that depend on state which the statement has not read: the owners of unique
keys, and the records of deleted edges.

- If the partition maintains other indexes for the labels, the commit is repeated with operations.
- If a new unique key is taken, or a record violates a constraint, the statement fails.
- The statement runs again if a changed entity has a version above the snapshot, an end of a new
  edge or a deleted edge is gone, a deleted vertex has further edges, a new id is in use, or an
  edge's unique key has another owner than in the snapshot.

The search for newer versions is skipped if the partition has had no write since the snapshot. The
end of a restore or of standby operation counts as a write.
"""

from typing import Protocol

from cluster_core.common.types import Timestamp
from cluster_core.errors import NameTaken, Outdated
from cluster_core.graph.evaluation.conflict_causes import changed, title_of
from cluster_core.graph.evaluation.key_ownership import evaluate_ownership
from cluster_core.graph.evaluation.parts import Change, View, WriteSet
from cluster_core.graph.evaluation.write_set_builder import index_ids
from cluster_core.graph.indexes.constraints import check_record
from cluster_core.graph.indexes.definitions import IndexState, entry_keys, indexed_names
from cluster_core.graph.indexes.unique import indexes_of, is_edge_owner
from cluster_core.graph.model.records import EDGE, record_entity, record_labels, record_properties
from cluster_core.storage import keys

__all__ = ["LeaderView", "Writes", "delete_edge_record", "evaluate_write_set"]

Writes = list[tuple[bytes, bytes]]


class LeaderView(View, Protocol):
    """A View of a whole partition, with the lookups that write sets need."""

    def newest_each(self, user_keys: list[bytes]) -> dict[bytes, tuple[Timestamp, bytes]]:
        """Return the result of :meth:`newest` for each key that has one."""
        ...

    def is_written_after(self, timestamp: Timestamp) -> bool:
        """Return False only if no key has a version above ``timestamp``."""
        ...


def evaluate_write_set(part: WriteSet, view: LeaderView) -> tuple[Writes, list[Change]]:
    """Return all writes and changes of ``part``.

    Raises NameTaken, AlreadyExists, ConstraintViolated or Outdated. With ``has_other_indexes``,
    Outdated means that the statement's result may stand, but its operations must be decomposed by
    the leaders.
    """
    _require_same_indexes(part, view)
    if view.is_written_after(part.since):
        _require_unchanged(part, view)
        _require_degrees(part, view)
    _require_free(part, view)
    _check_constraints(part, view)
    writes, changes = _delete_edges(part, view) if part.deleted_edges else ([], [])
    writes += part.writes
    if part.key_changes:
        writes += _change_keys(part, view)
    return writes, changes + part.changes


def _require_same_indexes(part: WriteSet, view: LeaderView) -> None:
    for label, assumed in part.indexes.items():
        if assumed != index_ids(label, view.indexes, view.unique_indexes, view.edge_indexes):
            error = Outdated("an index is being created or dropped")
            error.has_other_indexes = True
            raise error


def _require_unchanged(part: WriteSet, view: LeaderView) -> None:
    found = view.newest_each(part.unchanged + part.live)
    for key in part.unchanged:
        if key not in found or found[key][0] > part.since:
            record = found[key][1] if key in found else b""
            raise changed(f"{'changed' if record else 'deleted'} {title_of(record)}")
    for key in part.live:
        if key not in found or not found[key][1]:
            raise changed("deleted an end of a new relationship")


def _require_degrees(part: WriteSet, view: LeaderView) -> None:
    """Equal counts mean equal edges, because each deleted edge is also checked to exist."""
    for vertex, degree in part.degrees:
        out = view.edges(keys.out_prefix(view.group, vertex), degree + 1)
        into = view.edges(keys.in_prefix(view.group, vertex), degree + 1)
        if len(out) + len(into) != degree:
            raise changed("changed the relationships of a deleted node")


def _require_free(part: WriteSet, view: LeaderView) -> None:
    if part.free and view.newest_each(part.free):
        raise NameTaken("another entity has this id; try another nonce")


def _check_constraints(part: WriteSet, view: LeaderView) -> None:
    """``part.indexes`` has every label of the records that ``part`` writes."""
    if view.constraints and not view.constraints.keys().isdisjoint(part.indexes):
        for key, record in part.writes:
            if record and keys.is_entity(key):
                check_record(view.constraints, keys.entity_id(key), record)


def _delete_edges(part: WriteSet, view: LeaderView) -> tuple[Writes, list[Change]]:
    writes: Writes = []
    changes: list[Change] = []
    found = view.newest_each(part.deleted_edges)
    for key in part.deleted_edges:
        if key not in found or not (record := found[key][1]):
            raise changed("deleted a relationship")
        tombstones, change = delete_edge_record(key, record, view)
        writes += tombstones
        changes.append(change)
    return writes, changes


def delete_edge_record(key: bytes, record: bytes, view: View) -> tuple[Writes, Change]:
    """Return the tombstones for an edge's ENTITY ``key`` and index entries, and its change."""
    name, labels, indexes = keys.entity_id(key), record_labels(record), view.indexes
    properties = (
        record_properties(record, indexed_names(labels, indexes)) if labels[0] in indexes else {}
    )
    entries = entry_keys(view.group, EDGE, name, labels, properties, indexes)
    writes = [(one, b"") for one in (key, *entries)]
    return writes, Change("delete_edge", record_entity(name, record), None, labels, labels)


def _change_keys(part: WriteSet, view: LeaderView) -> Writes:
    """Handle plain claims and releases in ready indexes here, and other changes one by one."""
    prefix = keys.unique(view.group, b"")
    entries = [prefix + one.key for one in part.key_changes]
    used = view.newest_each(entries)
    indexes = map(view.definition, indexes_of([one.key for one in part.key_changes]))
    are_ready = all(index and index.state is IndexState.READY for index in indexes)
    writes: Writes = []
    for entry, one in zip(entries, part.key_changes, strict=True):
        owner = used[entry][1] if entry in used else b""
        if are_ready and (owner in one.givers if owner else one.taker):
            writes.append((entry, one.taker))
        elif one.taker and is_edge_owner(owner) and owner not in (one.taker, *one.givers):
            raise changed("took a unique key")  # the statement has seen another owner
        else:
            writes += evaluate_ownership(one, view).writes
    return writes
