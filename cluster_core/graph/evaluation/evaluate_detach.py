"""Batched evaluation of a chunked detach delete (``txn/detach.py``).

The deleted vertex is locked in every partition, so its edges can only disappear. A half whose
adjacency entry is gone was deleted by an earlier delivery of the same chunk, and is skipped.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from cluster_core.common.types import GroupId, id_of
from cluster_core.graph.evaluation.evaluate_write_set import LeaderView, Writes, delete_edge_record
from cluster_core.graph.evaluation.parts import Change, DropEdge, DropEdgeIn
from cluster_core.storage import keys

__all__ = ["EdgeHalf", "evaluate_halves"]

EdgeHalf = DropEdge | DropEdgeIn

LOOKUP_HALVES: Final = 64
"""Halves that are looked up together. A caller that stops early wastes at most so many lookups."""


def evaluate_halves(
    halves: Sequence[EdgeHalf], view: LeaderView
) -> Iterator[tuple[Writes, Change | None]]:
    """Yield the tombstones and the change of each of the distinct ``halves``, in order."""
    group = view.group
    entities = keys.table_prefix(group, keys.ENTITY)
    for at in range(0, len(halves), LOOKUP_HALVES):
        some = halves[at : at + LOOKUP_HALVES]
        entries = [_entry_of(group, half) for half in some]
        records = [entities + id_of(half.digest) for half in some if type(half) is DropEdge]
        found = view.newest_each(entries) | view.newest_each(records)
        live = {key: value for key, (_, value) in found.items() if value}
        for half, entry in zip(some, entries, strict=True):
            if entry not in live:
                yield [], None
            elif type(half) is DropEdge and (key := entities + id_of(half.digest)) in live:
                writes, change = delete_edge_record(key, live[key], view)
                yield [*writes, (entry, b"")], change
            else:
                yield [(entry, b"")], None


def _entry_of(group: GroupId, half: EdgeHalf) -> bytes:
    if type(half) is DropEdge:
        return keys.out_edge(group, half.source, half.label, half.target, half.digest)
    return keys.in_edge(group, half.target, half.label, half.source, half.digest)
