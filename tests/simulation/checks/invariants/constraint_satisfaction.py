"""Invariant: no replica holds an entity that violates a constraint while it is in force.

Checked at quiescence, over the retained history since each constraint became READY:

- On every replica, each version satisfies the existence, type and key constraints.
- Under a uniqueness constraint on relationships, each edge is the owner of its key's entry.
"""

from collections.abc import Iterator
from typing import Any, Final

from cluster_core.common.types import Timestamp, group_of
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, decode_definition
from cluster_core.graph.indexes.unique import partition_of_key, unique_key
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.records import edge_ends, record_block
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["ConstraintSatisfaction"]

_TYPES: Final = {"INTEGER": int, "STRING": str}
"""The property types that simulated constraints use."""


class ConstraintSatisfaction:
    def check(self, replicas: list[ReplicaView]) -> None:
        partitions = {view.group: view for view in replicas if view.group}
        of_edges: dict[int, list[IndexDefinition]] = {}
        for view in (view for view in replicas if view.group):
            for one in (decode_definition(value) for _, value in view.table(keys.INDEX)):
                if one.state is not IndexState.READY:
                    continue
                if one.kind in ("exists", "type", "key"):
                    _check_rule(view, one)
                if one.unique and one.for_relationships and view is partitions[view.group]:
                    of_edges.setdefault(one.id, []).append(one)
        for ready in of_edges.values():
            if len(ready) == len(partitions):
                _check_edge_keys(partitions, ready[0], max(one.since for one in ready))


def _check_rule(view: ReplicaView, constraint: IndexDefinition) -> None:
    for at in _times([view], constraint.since):
        for name, _, properties in _entities(view, constraint, at):
            values = [properties.get(it) for it in constraint.unique or [constraint.property]]
            if constraint.kind == "type":
                holds = values[0] is None or type(values[0]) is _TYPES[constraint.property_type]
            else:
                holds = None not in values
            assert holds, f"at {at} {name.hex()} with {properties} violates {constraint}"


def _check_edge_keys(
    partitions: dict[int, ReplicaView], index: IndexDefinition, since: Timestamp
) -> None:
    views = list(partitions.values())
    for at in _times(views, since):
        for name, record, properties in (it for one in views for it in _entities(one, index, at)):
            if key := unique_key(index.id, map(properties.get, index.unique)):
                home = partitions[group_of(partition_of_key(key, views[0].partitions))]
                entry = mvcc.read_at(home.engine, keys.unique(home.group, key), at)
                is_owner = entry is not None and entry[1] == name + edge_ends(record)[0][:8]
                assert is_owner, f"at {at} edge {name.hex()} does not own its key {properties}"


def _times(views: list[ReplicaView], since: Timestamp) -> list[Timestamp]:
    """Return the first retained time from ``since`` on, and each later time of a write."""
    since = max(since, *(view.replica.kept_since for view in views))
    written = {keys.split_version(key)[1] for view in views for key, _ in view.table(keys.ENTITY)}
    return [since, *sorted(at for at in written if at > since)]


def _entities(
    view: ReplicaView, constraint: IndexDefinition, at: Timestamp
) -> Iterator[tuple[bytes, bytes, dict[str, Any]]]:
    """Yield the id, record and properties of each entity to which ``constraint`` applies."""
    prefix = keys.table_prefix(view.group, keys.ENTITY)
    for user_key, _, record in mvcc.scan_at(view.engine, prefix, keys.after(prefix), at):
        content = decode_block(record_block(record))
        labels = [content.get("label")] if constraint.for_relationships else content.get("labels")
        if constraint.label in (labels or ()):
            yield user_key[3:], record, content["properties"]
