"""Invariant: unique constraints hold. Each key has one owner, and each vertex owns its keys.

Checked at quiescence on one replica of each partition:

- A unique index that is READY on all partitions has exactly the keys of the existing vertices, now
  and at earlier timestamps since it became READY.
- A GONE index has no entries.
- Edge merges have created at most one edge from one vertex to another.
"""

from collections import Counter
from typing import Any

from cluster_core.common.types import Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState, decode_definition
from cluster_core.graph.indexes.unique import unique_key
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.records import VERTEX, record_block, record_kind
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["ONLY", "UniqueOwnership"]

ONLY = "ONLY"
"""The label of edges that are only ever created by merges."""


class UniqueOwnership:
    """Compares unique indexes with full scans. This is expensive, so it runs only at quiescence."""

    def check(self, replicas: list[ReplicaView]) -> None:
        partitions = list({view.group: view for view in replicas if view.group}.values())
        if not partitions:
            return
        indexes: dict[int, list[IndexDefinition]] = {}
        for view in partitions:
            for _, value in view.table(keys.INDEX):
                definition = decode_definition(value)
                if definition.unique and not definition.for_relationships:
                    indexes.setdefault(definition.id, []).append(definition)
        now = min(view.clock for view in partitions)
        horizon = max(view.replica.kept_since for view in partitions)
        for found in indexes.values():
            states = {one.state for one in found}
            if len(found) == len(partitions) and states == {IndexState.READY}:
                since = max(horizon, *(one.since for one in found))
                for at in {now, max(since, (since + now) // 2), since}:
                    _same(partitions, found[0], at)
            elif states == {IndexState.GONE}:
                assert not _entries(partitions, found[0], now), "entries of an index that is gone"
        _one_edge_each(partitions, now)


def _same(partitions: list[ReplicaView], index: IndexDefinition, at: Timestamp) -> None:
    owned = _entries(partitions, index, at)
    wanted: dict[bytes, bytes] = {}
    for view in partitions:
        for entity, content in _vertices(view, at).items():
            values = [content["properties"].get(name) for name in index.unique]
            key = unique_key(index.id, values) if index.label in content["labels"] else None
            if key is None:
                continue
            twin = wanted.setdefault(key, entity)
            assert twin == entity, f"at {at} both {twin.hex()} and {entity.hex()} have {values}"
    entries = {key: owner[:8] for key, owner in owned.items()}
    missing, wrong = wanted.keys() - entries.keys(), entries.keys() - wanted.keys()
    assert not missing, f"at {at} {wanted[min(missing)].hex()} does not own its key"
    assert not wrong, f"at {at} {entries[min(wrong)].hex()} owns a key that it does not have"
    assert entries == wanted, f"at {at} a key is owned by another vertex than has it"


def _entries(
    partitions: list[ReplicaView], index: IndexDefinition, at: Timestamp
) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    for view in partitions:
        prefix = keys.unique(view.group, index.id.to_bytes(4, "big"))
        for user_key, _, owner in mvcc.scan_at(view.engine, prefix, keys.after(prefix), at):
            found[user_key[3:]] = owner
    return found


def _vertices(view: ReplicaView, at: Timestamp) -> dict[bytes, dict[str, Any]]:
    prefix = keys.table_prefix(view.group, keys.ENTITY)
    return {
        user_key[3:]: decode_block(record_block(record))
        for user_key, _, record in mvcc.scan_at(view.engine, prefix, keys.after(prefix), at)
        if record_kind(record) == VERTEX
    }


def _one_edge_each(partitions: list[ReplicaView], now: Timestamp) -> None:
    between: Counter[tuple[bytes, bytes]] = Counter()
    for view in partitions:
        prefix = keys.table_prefix(view.group, keys.OUT)
        for user_key, _, _ in mvcc.scan_at(view.engine, prefix, keys.after(prefix), now):
            label, far, _ = keys.split_adjacency(user_key)
            if label == ONLY:
                between[user_key[3 : keys.ADJACENCY_PREFIX], far] += 1
    twice = [pair for pair, count in between.items() if count > 1]
    assert not twice, f"two merged edges between {[end.hex() for end in twice[0]]}"
