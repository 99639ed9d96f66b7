"""Invariant: label and property indexes agree with a full scan.

Checked on each replica at quiescence:

- The label index has exactly one entry for each label of each entity.
- A READY property index has exactly one entry for each entity with its label, in every snapshot
  since it became READY.
- A BUILDING index has no wrong entries, and a GONE index has no entries.
"""

from collections.abc import Mapping
from typing import Any

from cluster_core.common.ports import DATA
from cluster_core.common.types import Digest, Timestamp
from cluster_core.graph.indexes.definitions import (
    VALUE_BYTES_MAX,
    IndexDefinition,
    IndexState,
    content_labels,
    decode_definition,
    is_constraint,
    value_key,
)
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.records import record_block, record_kind
from cluster_core.graph.model.values import Value
from cluster_core.storage import keys, mvcc
from tests.simulation.checks.invariants.view import ReplicaView

__all__ = ["IndexConsistency"]

Content = dict[Digest, tuple[int, dict[str, Any]]]
"""The kind and content of each entity in a partition at one timestamp."""


class IndexConsistency:
    """Compares indexes with scans at quiescence. ``checked`` counts the READY indexes seen."""

    def __init__(self) -> None:
        self.checked = 0

    def check(self, replicas: list[ReplicaView]) -> None:
        for view in replicas:
            if not view.group:
                continue
            now = view.clock
            content = _content(view, now)
            where = f"{view.node}, group {view.group}"
            _same(where, "labels", _labels(view, now), _labels_wanted(content))
            for _, value in view.table(keys.INDEX):
                definition = decode_definition(value)
                if not is_constraint(definition):  # constraints have their own invariants
                    self._check_index(view, definition, now, content, where)

    def _check_index(
        self,
        view: ReplicaView,
        definition: IndexDefinition,
        now: Timestamp,
        content: Content,
        where: str,
    ) -> None:
        name = f"{definition.label}.{definition.property} ({definition.id})"
        prefix = keys.index_prefix(view.group, definition.id)
        if definition.state is IndexState.GONE:
            left = list(view.engine.scan(DATA, prefix, keys.after(prefix)))
            assert not left, f"{where}: {len(left)} entries of {name}, which is gone"
            return
        if definition.state is IndexState.DROPPING:
            return
        wanted = _values_wanted(content, definition)
        found = _values(view, definition, now)
        if definition.state is IndexState.BUILDING:
            wrong = found - wanted
            assert not wrong, f"{where}: {name}, being built, has wrong entries {_some(wrong)}"
            return
        self.checked += 1
        _same(where, name, found, wanted)
        horizon = view.replica.kept_since
        for at in {max(definition.since, horizon), max((definition.since + now) // 2, horizon)}:
            past = _values_wanted(_content(view, at), definition)
            _same(where, f"{name} at {at}", _values(view, definition, at), past)


def _content(view: ReplicaView, at: Timestamp) -> Content:
    prefix = keys.table_prefix(view.group, keys.ENTITY)
    return {
        user_key[3:]: (record_kind(record), decode_block(record_block(record)))
        for user_key, _, record in mvcc.scan_at(view.engine, prefix, keys.after(prefix), at)
    }


def _labels(view: ReplicaView, at: Timestamp) -> set[bytes]:
    """Return the label index entries, each as kind, label, NUL, digest."""
    prefix = keys.table_prefix(view.group, keys.LABEL)
    found = mvcc.scan_at(view.engine, prefix, keys.after(prefix), at)
    return {user_key[len(prefix) :] for user_key, _, _ in found}


def _labels_wanted(content: Content) -> set[bytes]:
    return {
        bytes((kind,)) + label.encode() + b"\0" + digest
        for digest, (kind, each) in content.items()
        for label in content_labels(each)
    }


def _values(view: ReplicaView, definition: IndexDefinition, at: Timestamp) -> set[bytes]:
    """Return the property index entries, each as kind, value, digest."""
    prefix = keys.index_prefix(view.group, definition.id)
    found = mvcc.scan_at(view.engine, prefix, keys.after(prefix), at)
    return {user_key[len(prefix) :] for user_key, _, _ in found}


def _values_wanted(content: Content, definition: IndexDefinition) -> set[bytes]:
    def key_of(properties: Mapping[str, Value]) -> bytes:
        names = definition.composite or (definition.property,)
        return b"".join(value_key(properties.get(name)) for name in names)[:VALUE_BYTES_MAX]

    return {
        bytes((kind,)) + key_of(each["properties"]) + digest
        for digest, (kind, each) in content.items()
        if definition.label in content_labels(each)
    }


def _same(where: str, what: str, found: set[bytes], wanted: set[bytes]) -> None:
    missing, wrong = wanted - found, found - wanted
    assert not missing, f"{where}: {what} lacks {_some(missing)}"
    assert not wrong, f"{where}: {what} has too much: {_some(wrong)}"


def _some(entries: set[bytes]) -> list[str]:
    return [entry.hex() for entry in sorted(entries)[:5]]
