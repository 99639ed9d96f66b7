"""Invariant: cross-partition transactions are atomic.

Checked at quiescence:

- No intent or claim is left, and no outcome of a partly resolved transaction.
- A replica's in-memory transaction records equal the stored ones. A record that is missing from
  memory would never be finished.
- An edge has its record and its adjacency entries at both source and target, or none of the three.
- Both ends of every edge exist.
"""

from cluster_core.common.types import EntityId, GroupId
from cluster_core.graph.model.records import EDGE, VERTEX, record_kind
from cluster_core.replication.locking.segments import outcome_key
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["TransactionAtomicity"]


class TransactionAtomicity:
    """Checks atomicity at quiescence, when any replica is representative of its group."""

    def check(self, replicas: list[ReplicaView]) -> None:
        groups: dict[GroupId, ReplicaView] = {}
        for view in replicas:
            if view.group:
                groups.setdefault(view.group, view)
                outcomes = outcome_key(view.group, b"")
                stored = (key for key, _ in view.table(keys.STATE))
                assert not any(key.startswith(outcomes) for key in stored), "an outcome is left"
                left = [key[3:].hex() for key, _ in view.table(keys.INTENT)]
                assert not left, f"{view.node}, group {view.group}: intents are left: {left}"
                stored = dict(view.table(keys.RECORD))
                assert view.replica.records == stored, f"{view.node}, group {view.group}: records"
            assert not view.replica.scope.claims.holders, f"{view.node}: claims are left"
        self._check_edges(list(groups.values()))

    def _check_edges(self, groups: list[ReplicaView]) -> None:
        vertices = {entity for view in groups for entity in _alive(view, VERTEX)}
        edges = {(view.group, entity) for view in groups for entity in _alive(view, EDGE)}
        outgoing, incoming = _adjacency(groups, keys.OUT), _adjacency(groups, keys.IN)
        halves = sorted(outgoing ^ incoming)
        assert not halves, f"half an edge: {[_text(*link) for link in halves]}"
        for source, target, edge in outgoing:
            missing = {source, target} - vertices
            assert not missing, f"{_text(source, target, edge)} without an end"
        listed = {(groups[0].partitions.group_of(source), edge) for source, _, edge in outgoing}
        assert listed == edges, "an edge is listed without its record, or has one and is not"


def _text(source: EntityId, target: EntityId, edge: EntityId) -> str:
    return f"{edge.hex()} from {source.hex()} to {target.hex()}"


def _bounds(group: GroupId, table: bytes) -> tuple[bytes, bytes]:
    prefix = keys.table_prefix(group, table)
    return prefix, keys.after(prefix)


def _alive(view: ReplicaView, kind: int) -> list[EntityId]:
    pairs = mvcc.scan_newest(view.engine, *_bounds(view.group, keys.ENTITY))
    return [user_key[3:] for user_key, _, record in pairs if record_kind(record) == kind]


def _adjacency(groups: list[ReplicaView], table: bytes) -> set[tuple[EntityId, EntityId, EntityId]]:
    """Return (source, target, edge) for each adjacency entry in ``table``."""
    found = set()
    for view in groups:
        for user_key, _, _ in mvcc.scan_newest(view.engine, *_bounds(view.group, table)):
            _, far, edge = keys.split_adjacency(user_key)
            near = user_key[3 : keys.ADJACENCY_PREFIX]
            found.add((near, far, edge) if table == keys.OUT else (far, near, edge))
    return found
