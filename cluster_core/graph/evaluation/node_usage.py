"""Node usage: the labels and properties of stored nodes on which a transaction depends.

A newer version of a node that the transaction has only read conflicts with it if the node's
existence or one of these items differs. None in place of a usage stands for the whole record,
including its version. Relationships are always compared whole.
"""

from collections.abc import Collection
from typing import Final

import msgspec

from cluster_core.graph.model.blocks import encode_properties
from cluster_core.graph.model.records import VERTEX, record_kind, record_labels, record_properties

__all__ = ["NO_USAGE", "NodeUsage", "overlap", "union", "usage_of"]

NAMES_MAX: Final = 256
"""A transaction that uses more names uses whole records. The names enter each partition's log."""


class NodeUsage(msgspec.Struct, array_like=True, frozen=True):
    """Sorted names. ``labels`` is None if every label is used."""

    labels: tuple[str, ...] | None = ()
    properties: tuple[str, ...] = ()

    def differs(self, before: bytes, after: bytes) -> bool:
        """Return True if a reader can tell two records of one entity apart. ``b""`` is none."""
        if not (before and after) or record_kind(after) != VERTEX:
            return True
        return bool(self.differing_labels(before, after) or self.differing_names(before, after))

    def differing_labels(self, before: bytes, after: bytes) -> set[str]:
        labels = set(record_labels(before)).symmetric_difference(record_labels(after))
        return labels if self.labels is None else labels.intersection(self.labels)

    def differing_names(self, before: bytes, after: bytes) -> list[str]:
        """Values are compared as they are stored, so 1 differs from 1.0, and NaN equals NaN."""
        if not (names := self.properties):
            return []
        old, new = record_properties(before, names), record_properties(after, names)
        return [
            name
            for name in names
            if encode_properties({name: old.get(name)}) != encode_properties({name: new.get(name)})
        ]


NO_USAGE: Final = NodeUsage()


def usage_of(labels: Collection[str] | None, properties: Collection[str]) -> NodeUsage | None:
    """Return the usage with these distinct names."""
    if len(labels or ()) + len(properties) > NAMES_MAX:
        return None
    return NodeUsage(None if labels is None else tuple(sorted(labels)), tuple(sorted(properties)))


def union(first: NodeUsage | None, second: NodeUsage | None) -> NodeUsage | None:
    if first is None or second is None:
        return None
    if first is NO_USAGE or first == second:
        return second
    if second is NO_USAGE:
        return first
    properties = {*first.properties, *second.properties}
    if first.labels is None or second.labels is None:
        return usage_of(None, properties)
    return usage_of({*first.labels, *second.labels}, properties)


def overlap(first: NodeUsage | None, second: NodeUsage | None) -> bool:
    if first is None or second is None:
        return True
    if first.labels is None or second.labels is None:
        shares_label = () not in (first.labels, second.labels)
    else:
        shares_label = not set(first.labels).isdisjoint(second.labels)
    return shares_label or not set(first.properties).isdisjoint(second.properties)
