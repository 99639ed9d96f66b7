"""Reads a subgraph from the column cache, and keeps it there for later statements.

A *projection* is the subgraph of one selection, as a derived structure of a generation. It serves
another snapshot if no version between the two changes it. The tail has all those versions, because
neither snapshot is above the watermark. These versions change a projection:

- a node is created or deleted, or changes labels, so that it enters or leaves the selection;
- a relationship of a selected type between selected nodes is created or deleted, or changes weight.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import repeat
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array, Postings, compute
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.properties import FLOAT, INTEGER, NULL
from cluster_core.columns.tables.table import Table
from cluster_core.common.types import Timestamp
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import (
    NODE_BYTES,
    Subgraph,
    SubgraphBuilder,
    checked_weights,
    not_a_number,
    searches,
)
from cluster_core.cypher.procedures.signatures import Invocation

__all__ = ["cached_subgraph"]

_CACHED_NODE_BYTES: Final = 6
"""For each node of the whole graph: its number in the subgraph, and two masks."""
_ARRAY_ITEMS_PER_WORK: Final = 100
_NAME_BYTES: Final = 64


@dataclass(slots=True)
class _Projection:
    subgraph: Subgraph
    indexes: Array
    """By node number: the index in the subgraph, or -1. The last, -1, stands for newer nodes."""
    timestamp: Timestamp
    """The newest snapshot at which the subgraph is known to hold."""

    @property
    def size_bytes(self) -> int:
        names = _NAME_BYTES * len(self.subgraph.type_names)
        return self.subgraph.size_bytes + self.indexes.nbytes + names


class _Entry:
    """The newest projection of a selection, which is its key in the generation."""

    def __init__(self, selection: Selection) -> None:
        self.projection: _Projection | None = None
        names = *(selection.labels or ()), *(selection.types or ()), selection.weight or ""
        self._key_bytes = sum(_NAME_BYTES + len(it) for it in names)

    @property
    def size_bytes(self) -> int:
        kept = self.projection
        return self._key_bytes + (kept.size_bytes + kept.subgraph.layout_bytes if kept else 0)


async def cached_subgraph(call: Invocation, selection: Selection, view: GraphView) -> Subgraph:
    for labels in searches(selection.labels):
        view.reads.search(True, labels, None)
    for types in searches(selection.types):
        view.reads.search(False, types, None)
    entry = view.generation.derived_now(selection, lambda: _Entry(selection))
    projection = entry.projection
    if projection is not None and await _holds(projection, selection, view):
        call.keep(projection.size_bytes)  # the call may outlast an eviction
        projection.timestamp = max(projection.timestamp, view.timestamp)
    else:
        projection = await _project(SubgraphBuilder(call, selection), view)
        if entry.projection is None or entry.projection.timestamp < view.timestamp:
            entry.projection = projection
    room = view.generation.derived_bytes_max - projection.size_bytes
    projection.subgraph.layout_bytes_max = room
    if room < 0:  # it would evict all other structures, and then itself
        entry.projection = None
    return projection.subgraph


# Validity.


async def _holds(projection: _Projection, selection: Selection, view: GraphView) -> bool:
    """Return True if no version between its snapshot and the view's changes the projection."""
    low, high = sorted((projection.timestamp, view.timestamp))
    if low == high:
        return True
    table = view.vertices
    for rows in _versions(table, low, high):
        if len(rows):
            is_selected = _kinds_with_any(table, selection.labels)
            before, after = table.kind.take(table.previous.take(rows)), table.kind.take(rows)
            if (is_selected.take(before) != is_selected.take(after)).any():
                return False
        await view.spend(_work(table, rows))
    for rows in _versions(view.edges, low, high):
        if len(rows) and await _changes_edges(projection, selection, view, rows):
            return False
        await view.spend(_work(view.edges, rows))
    return True


def _versions(table: Table, low: Timestamp, high: Timestamp) -> Iterator[Array]:
    """Yield the rows of the tail that were written after ``low`` and up to ``high``, in runs."""
    for first in range(table.base_end, table.end, VECTOR_ROWS):
        written = table.begin[first : min(first + VECTOR_ROWS, table.end)]
        yield ((written > low) & (written <= high)).nonzero()[0] + first


def _work(table: Table, rows: Array) -> int:
    return len(table.kinds.names) + (VECTOR_ROWS // 10 + 4 * len(rows)) // _ARRAY_ITEMS_PER_WORK


def _kinds_with_any(table: Table, names: tuple[str, ...] | None) -> Array:
    wanted = set(names or ())
    mask = np.array([names is None or not wanted.isdisjoint(it) for it in table.kinds.names])
    mask[0] = False
    return mask


async def _changes_edges(
    projection: _Projection, selection: Selection, view: GraphView, rows: Array
) -> bool:
    table, generation = view.edges, view.generation
    numbers = table.first.take(rows)
    is_selected = _kinds_with_any(table, selection.types).take(table.kind.take(numbers))
    await table.topology.fetch(numbers)
    for ends in (generation.source, generation.target):
        is_selected &= projection.indexes.take(ends.take(numbers), mode="clip") >= 0
    rows = rows[is_selected]
    previous = table.previous.take(rows)
    if (table.kind.take(previous) != table.kind.take(rows)).any():
        return True
    if selection.weight is None:
        return False
    if table.has_foreign(rows):  # only the version that the view sees can be gathered
        return True
    before = await view.gather(table, previous, selection.weight)
    after = await view.gather(table, rows, selection.weight)
    return bool(((before.tags != after.tags) | (before.data != after.data)).any())


# Reading.


async def _project(builder: SubgraphBuilder, view: GraphView) -> _Projection:
    call, selection, generation = builder.call, builder.selection, view.generation
    indexes = await _cached_nodes(builder, view)
    for types in searches(selection.types):
        await view.hold_edges(types or None)
        for found in view.scan(view.edges, types, repeat(VECTOR_ROWS)):
            edges = found
            sources = indexes.take(generation.source.take(edges))
            targets = indexes.take(generation.target.take(edges))
            if min(sources.min(), targets.min()) < 0:
                inner = ((sources >= 0) & (targets >= 0)).nonzero()[0]
                edges, sources, targets = (it.take(inner) for it in (edges, sources, targets))
            columns = {"sources": sources, "targets": targets}
            if selection.weight is not None:
                columns["weights"] = await _cached_weights(selection, view, edges)
            if selection.with_relationships:
                columns |= {
                    "words": view.edges.id.take(edges),
                    "types": view.edges.kind.take(edges),
                }
            builder.add_edges(**columns)
            await call.spend(len(found) // _ARRAY_ITEMS_PER_WORK)
        await call.spend(len(view.edges.kinds.names))
    builder.subgraph.type_names = [it[0] if it else "" for it in view.edges.kinds.names]
    return _Projection(await builder.finish(), indexes, view.timestamp)


async def _cached_nodes(builder: SubgraphBuilder, view: GraphView) -> Array:
    """Fill in the selected nodes in the order of their ids. Return the index of each number."""
    call, table, directory = builder.call, view.vertices, view.generation.directory
    call.keep(_CACHED_NODE_BYTES * table.end)
    is_selected = np.zeros(table.end, np.bool_)
    for labels in searches(builder.selection.labels):
        for numbers in view.scan(table, labels, repeat(VECTOR_ROWS)):
            call.keep(NODE_BYTES * int(np.count_nonzero(~is_selected.take(numbers))))
            is_selected[numbers] = True
            await call.spend(len(numbers) // _ARRAY_ITEMS_PER_WORK)
        await call.spend(len(table.kinds.names))

    def numbered() -> tuple[Postings, Array]:
        is_kept = is_selected.take(directory.items)
        recent = is_selected[table.base_end :].nonzero()[0] + table.base_end
        by_id = Postings(directory.keys[is_kept], directory.items[is_kept])
        by_id = by_id.extended(table.id.take(recent), recent)
        indexes = np.full(len(is_selected) + 1, -1, np.int32)
        indexes[by_id.items] = np.arange(len(by_id.items), dtype=np.int32)
        return by_id, indexes

    by_id, indexes = await compute(len(is_selected), numbered)
    builder.subgraph.node_words, builder.subgraph.numbers = by_id
    call.keep(by_id.size_bytes - NODE_BYTES * len(by_id.keys))
    return indexes


async def _cached_weights(selection: Selection, view: GraphView, edges: Array) -> Array:
    assert selection.weight is not None
    rows = view.edges.rows_at(edges, view.timestamp)
    _, tags, data, _ = await view.gather(view.edges, rows, selection.weight)
    if not ((tags == INTEGER) | (tags == FLOAT) | (tags == NULL)).all():
        raise not_a_number(selection)
    return checked_weights(
        selection, np.where(tags == FLOAT, data.view(np.float64), data), tags == NULL
    )
