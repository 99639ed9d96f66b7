"""Overlay view: the column cache as a transaction sees it after it has written.

The topology comes from overlay tables. Properties and value indexes come from a view of the
snapshot, and are patched for the own rows. No uncommitted value enters a shared structure, so a
string that a column's dictionary lacks is ``UNCACHED``.

Reads are logged as on the snapshot. A new entity needs no entry: no other transaction knows it.
An overlay is made for one run of reading clauses, during which nothing is written.
"""

from collections.abc import (
    AsyncGenerator,
    Collection,
    Iterator,
)
from contextlib import aclosing, closing
from copy import copy
from functools import partial
from itertools import compress
from typing import Any, Final, cast

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives.arrays import EMPTY, Array, compute, distinct
from cluster_core.columns.reads.layered import LayeredView
from cluster_core.columns.reads.overlay_tables import Change, OverlayGeneration, OverlayTable
from cluster_core.columns.reads.traversal import edge_numbers
from cluster_core.columns.reads.view import Gathered, GraphView, values_in
from cluster_core.columns.tables.properties import STRING, STRING_CHARACTERS_MAX, UNDECODED
from cluster_core.columns.tables.table import Table
from cluster_core.columns.tables.value_index import ValueIndex
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, Partition
from cluster_core.graph.model.entities import Vertex

__all__ = ["OverlayView"]

_STEP_ROWS: Final = 1_000
_ROW_WORK: Final = 2
_OWN_KEYS: Final = 1 << 40
"""The first index key of the strings that only own rows have. It is above all dictionary codes."""


class OverlayView(LayeredView):
    """``snapshot`` with the changes of its transaction. Create it with :meth:`of`."""

    def __init__(self, snapshot: GraphView, generation: OverlayGeneration) -> None:
        super().__init__(snapshot, generation)
        self._entries_of: dict[tuple[Table, str], Array] = {}

    @classmethod
    async def of(
        cls, snapshot: GraphView, vertices: list[Change], edges: list[Change]
    ) -> OverlayView:
        """Raises CacheFailed. Closing the result closes ``snapshot``."""
        generation = OverlayGeneration(
            snapshot.generation,
            OverlayTable(snapshot.vertices, len(vertices)),
            OverlayTable(snapshot.edges, len(edges)),
        )
        for changes in in_chunks(vertices, _STEP_ROWS):
            numbers = generation.numbers_of(change.id for change in changes)
            _require_found(numbers[_are_stored(changes)])
            generation.add_vertices(changes, numbers)
            await snapshot.spend(_ROW_WORK * len(changes))
        for changes in in_chunks(edges, _STEP_ROWS):
            ends = generation.numbers_of(end for change in changes for end in change.ends)
            _require_found(
                snapshot.exist(snapshot.vertices, ends[ends < snapshot.vertices.capacity])
            )
            ends = ends.reshape(-1, 2).T
            generation.add_edges(changes, await _edge_numbers(snapshot, changes, ends), ends)
            await snapshot.spend(_ROW_WORK * len(changes))
        return cls(snapshot, generation)

    def own_elements(self, table: Table, numbers: Array) -> Iterator[tuple[int, object]]:
        chosen, places = (table := _overlaid(table)).find_changes(numbers)
        elements = (table.changes[place].element for place in places.tolist())
        return zip(chosen.tolist(), elements, strict=True)

    def rows(self, table: Table, numbers: Array) -> Array:
        _require_alive(table, numbers)
        return super().rows(table, numbers)

    def have_kinds(self, table: Table, numbers: Array, wanted: Array) -> Array | bool:
        _require_alive(table, numbers)
        return super().have_kinds(table, numbers, wanted)

    def own_last(self, table: Table, batches: Iterator[Array]) -> Iterator[Array]:
        table = _overlaid(table)
        is_found = np.zeros(len(table.changes), np.bool_)
        for numbers in batches:
            chosen, places = table.find_changes(numbers)
            is_found[places] = True
            yield np.delete(numbers, chosen)
        own = table.numbers[is_found]
        for begin in range(0, len(own), size := self.batch_rows):
            yield own[begin : begin + size]

    # Properties.

    async def gather(self, table: Table, rows: Array, name: str) -> Gathered:
        table = _overlaid(table)
        gathered = await self._snapshot.gather(table.shared, table.without_own(rows), name)
        if len(chosen := (rows >= table.own_begin).nonzero()[0]):
            if (entries := self._entries_of.get((table, name))) is None:
                entries = np.zeros((3, len(table.changes)), np.int64)
                self._entries_of[table, name] = entries
            places = rows.take(chosen) - table.own_begin
            for step in _steps(distinct(places[entries[0, places] == UNDECODED])):
                entries[:, step] = (await self._gather_own(table, step, name))[1:]
            gathered.tags[chosen], gathered.data[chosen], gathered.rows[chosen] = entries[:, places]
        return gathered

    async def _gather_own(self, table: OverlayTable, places: Array, name: str) -> Gathered:
        """An unchanged value comes from the snapshot's row, whose column also has lists."""
        values = _values(table, places, name)
        is_same = [
            value is not None and value is table.changes[place].stored.get(name)
            for place, value in zip(places.tolist(), values, strict=True)
        ]
        numbers = np.where(is_same, table.numbers.take(places), 0)
        rows = table.shared.rows_at(numbers, self.timestamp)
        column, *stored = await self._snapshot.gather(table.shared, rows, name)
        own = *column.entries_for(values), places + table.own_begin
        await self.spend(_ROW_WORK * len(places))
        return Gathered(column, *np.where(is_same, stored, own))

    async def values(
        self, table: Table, rows: Array, name: str | None
    ) -> AsyncGenerator[tuple[Array, list[Any]]]:
        table = _overlaid(table)
        for step in _steps(rows):
            own = (step >= table.own_begin).nonzero()[0]
            values = _values(table, step.take(own) - table.own_begin, name)
            runs = self._snapshot.values_around(table.shared, step, own, values, name)
            async with aclosing(runs):
                async for run in runs:
                    yield run
            await self.spend(len(own))

    async def records(self, numbers: Array, bytes_max: int) -> list[Vertex] | None:
        """Changed vertices are loaded, so only others are asked for."""
        self.limit_batches(self.generation.batch_rows)
        return await self._snapshot.records(numbers, bytes_max)

    # Value indexes.

    async def index(
        self,
        table: Table,
        labels: tuple[str, ...],
        name: str,
        partitions: Collection[Partition] | None = None,
    ) -> ValueIndex:
        table, index = (
            _overlaid(table),
            copy(await self._snapshot.index(table.shared, labels, name)),
        )
        rows = np.arange(table.own_begin, table.end)
        rows = rows[self.kinds_with(table, labels).take(table.kind.take(rows))]
        index.own_keys, parts = {}, [(EMPTY, EMPTY)]
        for step in _steps(rows):
            parts.append(_index_entries(index, _values(table, step - table.own_begin, name)))
            await self.spend(_ROW_WORK * len(step))
        entries = map(np.concatenate, zip(*parts, strict=True))
        index.tail = await compute(len(rows), partial(index.tail.extended, rows, *entries))
        return index


def _index_entries(index: ValueIndex, values: list[Any]) -> tuple[Array, Array]:
    """Return tags and data in which every string has a key."""
    tags, data = index.column.entries_for(values)
    for place, value in enumerate(values):
        if type(value) is str and len(value) <= STRING_CHARACTERS_MAX:
            if (key := index.key_of(value)) == -1:
                key = index.own_keys[value] = _OWN_KEYS + len(index.own_keys)
            tags[place], data[place] = STRING, key
    return tags, data


async def _edge_numbers(snapshot: GraphView, changes: list[Change], ends: Array) -> Array:
    """Return the numbers of changed edges, and 0 for new ones. The search is not logged."""
    numbers, is_stored = np.zeros(len(changes), np.int64), _are_stored(changes)
    if stored := list(compress(changes, is_stored)):
        ids = np.frombuffer(b"".join(change.id for change in stored), ">u8")
        types = tuple(sorted({change.kind[0] for change in stored}))
        view = GraphView(snapshot.generation, snapshot.timestamp, (), snapshot.spend, None)
        view.offered_bytes = snapshot.offered_bytes
        with closing(view):
            numbers[is_stored] = await edge_numbers(view, types, ids, *ends[:, is_stored])
        _require_found(numbers[is_stored])
    return numbers


def _are_stored(changes: list[Change]) -> list[bool]:
    return [len(change.id) == ID_BYTES for change in changes]


def _require_found(numbers: Array) -> None:
    if not numbers.all():
        raise CacheFailed("the column cache lacks an entity that the transaction has changed")


def _require_alive(table: Table, numbers: Array) -> None:
    """The store decides whether a read of a deleted entity is an error."""
    if _overlaid(table).has_deleted(numbers):
        raise CacheFailed("the statement reads an entity that it has deleted")


def _overlaid(table: Table) -> OverlayTable:
    return cast("OverlayTable", table)


def _steps(rows: Array) -> Iterator[Array]:
    return (rows[begin : begin + _STEP_ROWS] for begin in range(0, len(rows), _STEP_ROWS))


def _values(table: OverlayTable, places: Array, name: str | None) -> list[Any]:
    return values_in((table.changes[place].properties or {} for place in places.tolist()), name)
