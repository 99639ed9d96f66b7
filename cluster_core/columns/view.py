"""Graph view: scans, lookups and property reads on a generation of the cache at one timestamp."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple, cast

import numpy as np

from cluster_core.columns.arrays import (
    EMPTY,
    VECTOR_ROWS,
    Array,
    Postings,
    Spend,
    compute,
    cuts,
    spread,
)
from cluster_core.columns.generation import Generation, WantedColumn, WantedIndex
from cluster_core.columns.properties import UNDECODED, PropertyColumn
from cluster_core.columns.read_log import ReadLog, ReadRecorder
from cluster_core.columns.table import Table
from cluster_core.columns.value_index import IndexPart, ValueIndex
from cluster_core.common.types import Timestamp
from cluster_core.graph.model.blocks import decode_all_properties
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.records import all_properties, decode_record
from cluster_core.graph.model.values import Value

__all__ = ["Gathered", "GraphView"]

_DECODED_AT_A_TIME: Final = 500
_DECODED_BYTES_AT_A_TIME: Final = 256 << 10
_DECODING_WORK: Final = 3
_BYTES_PER_WORK: Final = 128
_GROWTH: Final = 8


class Gathered(NamedTuple):
    """The entries of a property column for some rows."""

    column: PropertyColumn
    tags: Array
    rows: Array


class GraphView:
    """A generation at the snapshot of one statement. Arrays of numbers are int64.

    ``names`` are the properties that the statement reads. A record is decoded once for them all.
    """

    def __init__(
        self,
        generation: Generation,
        timestamp: Timestamp,
        names: Iterable[str],
        spend: Spend,
        log: ReadLog | None,
    ) -> None:
        assert generation.floor <= timestamp <= generation.watermark
        self.generation: Final = generation
        self.vertices: Final = generation.vertices
        self.edges: Final = generation.edges
        self.timestamp: Final = timestamp
        self.spend: Final = spend
        self.reads: Final = ReadRecorder(generation, timestamp, log)
        self.batch_rows = generation.batch_rows
        self.scanned = 0
        """The number of entities and adjacency entries read so far."""
        self._names = tuple(names)
        self._columns: dict[tuple[Table, str], PropertyColumn] = {}
        """Pinned, so that an eviction does not change dictionary codes during the statement."""
        generation.readers.add(self)

    def close(self) -> None:
        """Release the generation. Only :attr:`scanned` can be read afterwards.

        A finished statement is a reference cycle, which may not be collected for a long time.
        """
        self.generation.readers.discard(self)
        self.__dict__ = {"scanned": self.scanned}

    def limit_batches(self, rows: int) -> None:
        self.batch_rows = min(self.batch_rows, max(rows, 1))

    def sizes(self, first: int | None = None) -> Iterator[int]:
        """Yield batch sizes that grow from ``first``, for a consumer that may stop early."""
        size = first or VECTOR_ROWS
        while True:
            yield (size := min(size, self.batch_rows))
            size *= _GROWTH

    def rows(self, table: Table, numbers: Array) -> Array:
        """Return the visible rows of existing entities, whose contents count as read."""
        self.reads.entities(table, numbers)
        return table.rows_at(numbers, self.timestamp)

    def exist(self, table: Table, numbers: Array) -> Array:
        exist: Array = table.kinds_at(numbers, self.timestamp) != 0
        return exist

    # Scans.

    def kinds_with(self, table: Table, labels: Iterable[str]) -> Array:
        """Return a mask of the kinds that have all ``labels``."""
        mask = np.array(list(map(set(labels).issubset, table.kinds.names)), np.bool_)
        mask[0] = False
        return mask

    def have_kinds(self, table: Table, numbers: Array, wanted: Array) -> Array | bool:
        """Test entities against a mask of kinds. Return True if their range shows that all pass."""
        low, high = numbers.min(), numbers.max()
        in_base = high < table.base_end and not table.relabelled
        if in_base and wanted[table.kind[low] : table.kind[high] + 1].all():
            self.reads.entities(table, numbers)
            return True
        return wanted.take(table.kind.take(self.rows(table, numbers)))

    def scan(self, table: Table, labels: Sequence[str], sizes: Iterator[int]) -> Iterator[Array]:
        """Yield the numbers of the entities that have all ``labels``, in non-empty batches."""
        wanted = self.kinds_with(table, labels)
        is_exact = not any(wanted[kind] for kind in table.left)
        newcomers = self._newcomers(table, wanted)
        for begin, end in table.base_ranges(wanted):
            while begin < end:
                numbers = np.arange(begin, begin := min(begin + next(sizes), end))
                self.scanned += len(numbers)
                if len(numbers := numbers if is_exact else self._of_kinds(table, numbers, wanted)):
                    yield numbers
        while len(newcomers):
            size = next(sizes)
            numbers, newcomers = newcomers[:size], newcomers[size:]
            self.scanned += len(numbers)
            yield numbers

    def count(self, table: Table, labels: Sequence[str]) -> int:
        wanted = self.kinds_with(table, labels)
        count = sum(end - begin for begin, end in table.base_ranges(wanted))
        if any(wanted[kind] for kind in table.left):
            changed = np.unique(table.first[table.base_end : table.end]).astype(np.int64)
            changed = changed[(changed < table.base_end) & wanted.take(table.kind.take(changed))]
            count -= len(changed) - len(self._of_kinds(table, changed, wanted))
        return count + len(self._newcomers(table, wanted))

    def _newcomers(self, table: Table, wanted: Array) -> Array:
        """Return the entities that have a wanted kind, but not in the base."""
        if table.end == table.base_end:
            return EMPTY
        moved = np.fromiter(table.relabelled, np.int64)
        moved = moved[~wanted.take(table.kind.take(moved))]
        return self._of_kinds(table, np.concatenate([moved, table.created(table.base_end)]), wanted)

    def _of_kinds(self, table: Table, numbers: Array, wanted: Array) -> Array:
        found: Array = numbers[wanted.take(table.kinds_at(numbers, self.timestamp))]
        return found

    # Properties.

    async def gather(self, table: Table, rows: Array, name: str) -> Gathered:
        """Read a property of ``rows``, decoding the records that have not been decoded for it."""
        column = self._column(table, name)
        tags = column.tags.take(rows)
        if tags.min(initial=1) == UNDECODED:
            missing = np.unique(rows[tags == UNDECODED])
            await self._decode(table, missing, name, column)
            wanted = WantedColumn(table, int(table.kind[missing[0]]), name, self._names)
            self.generation.count_decoded(wanted, missing)
            tags = column.tags.take(rows)
        return Gathered(column, tags, rows)

    async def decode_kind(self, table: Table, kind: int, name: str) -> None:
        """Decode a property for the base rows of a kind, while there is room for it."""
        column, (begin, end) = self._column(table, name), table.bounds[kind : kind + 2]
        for start in range(begin, end, VECTOR_ROWS):
            tags = column.tags[start : min(start + VECTOR_ROWS, end)]
            missing = (tags == UNDECODED).nonzero()[0] + start
            for at in range(0, len(missing), _DECODED_AT_A_TIME):
                if not self.generation.may_grow(self._columns):
                    return
                await self._decode(table, missing[at : at + _DECODED_AT_A_TIME], name, column)

    def _column(self, table: Table, name: str) -> PropertyColumn:
        if (column := self._columns.get((table, name))) is None:
            make = partial(PropertyColumn, table.capacity)
            column = self._columns[table, name] = self.generation.derived_now((table, name), make)
        return column

    async def _decode(self, table: Table, rows: Array, name: str, column: PropertyColumn) -> None:
        """Decode ``name`` into ``column``, and the statement's other properties that occur."""
        async for some, decoded in self.decoded(table, rows):
            column.fill(some, [it.get(name) for it in decoded])
            for other in self._names:
                if other != name and other in decoded[0]:
                    self._column(table, other).fill(some, [it.get(other) for it in decoded])
            await self.spend(len(some))

    async def decoded(
        self, table: Table, rows: Array
    ) -> AsyncGenerator[tuple[Array, list[dict[str, Value]]], None]:
        """Yield ``rows`` in short runs, with all their properties."""
        decode = all_properties if table is self.vertices else decode_all_properties
        for some, payloads in self.payloads(table, rows):
            yield some, list(decode(payloads))
            size = sum(map(len, payloads))
            await self.spend(_DECODING_WORK * len(some) + size // _BYTES_PER_WORK)

    def payloads(self, table: Table, rows: Array) -> Iterator[tuple[Array, list[bytes]]]:
        """Yield ``rows`` in short runs, with their payloads."""
        least = _DECODED_BYTES_AT_A_TIME // _DECODED_AT_A_TIME
        weights = np.maximum(table.length.take(rows), least)
        for cut in cuts(weights, iter(lambda: _DECODED_BYTES_AT_A_TIME, 0)):
            yield rows[cut], table.payloads(rows[cut])

    def records(self, numbers: Array) -> list[Vertex]:
        """Decode existing vertices."""
        table, rows = self.vertices, self.rows(self.vertices, numbers)
        self.scanned += len(rows)
        written = table.begin.take(rows).tolist()
        records = map(decode_record, table.ids(numbers), written, table.payloads(rows))
        return cast("list[Vertex]", list(records))

    # Value indexes.

    def probe_index(self, labels: tuple[str, ...], name: str) -> bool:
        """Return True if a value index is built, and otherwise count a miss."""
        return self.generation.built(WantedIndex(labels, name, self._names)) is not None

    async def index(self, labels: tuple[str, ...], name: str) -> ValueIndex:
        """Return an index of the vertices with ``labels`` by a property, building it if needed."""
        table = self.vertices
        index = await self.generation.derived((labels, name), partial(self._build, labels, name))
        end = table.end
        while (begin := index.end) < end:
            wanted = self.kinds_with(table, labels)
            rows = wanted.take(table.kind[begin:end]).nonzero()[0] + begin
            if not len(rows):  # most writes are to other labels
                index.end = end
                break
            entries = await self._entries(rows, name, index.column)
            if index.end == begin:  # or another statement has extended it meanwhile
                index.tail, index.end = index.tail.extended(rows, *entries), end
        return index

    async def _build(self, labels: tuple[str, ...], name: str) -> ValueIndex:
        table, column = self.vertices, self._column(self.vertices, name)
        ranges = table.base_ranges(self.kinds_with(table, labels))
        rows = np.concatenate([EMPTY, *(np.arange(*it) for it in ranges)])
        entries = await self._entries(rows, name, column)
        base = await compute(len(rows), partial(IndexPart().extended, rows, *entries))
        return ValueIndex(column, base, table.base_end)

    async def _entries(self, rows: Array, name: str, column: PropertyColumn) -> tuple[Array, Array]:
        for begin in range(0, len(rows), VECTOR_ROWS):
            some = rows[begin : begin + VECTOR_ROWS]
            await self._decode(
                self.vertices, some[column.tags.take(some) == UNDECODED], name, column
            )
        return await compute(len(rows), lambda: (column.tags.take(rows), column.data.take(rows)))

    def lookup(
        self, parts: Sequence[Postings], low: Array, high: Array, sizes: Iterator[int]
    ) -> Iterator[tuple[Array, Array]]:
        """Find the vertices in inclusive ranges of index keys.

        Yields the index of the range and the number of each vertex, in the order of the ranges.
        """
        ranges = [(part, *part.ranges(low, high)) for part in parts if len(part.keys)]
        if not ranges:
            return
        for cut in cuts(sum((counts for _, _, counts in ranges[1:]), ranges[0][2]), sizes):
            found = [(part, *spread(starts[cut], counts[cut])) for part, starts, counts in ranges]
            owners = np.concatenate([it[1] for it in found]) + cut.start
            rows = np.concatenate([part.items.take(places) for part, _, places in found])
            if len(found) > 1:
                order = owners.argsort(kind="stable")
                owners, rows = owners.take(order), rows.take(order)
            for begin in range(0, len(rows), size := self.batch_rows):
                numbers, is_visible = self.current(rows[begin : begin + size])
                yield owners[begin : begin + size][is_visible], numbers[is_visible]

    def current(self, rows: Array) -> tuple[Array, Array]:
        """Return the vertex of each row, and whether the row is the version that this view sees."""
        table = self.vertices
        self.scanned += len(rows)
        if table.end == table.base_end:
            return rows, np.ones(len(rows), np.bool_)
        numbers = table.numbers_of(rows)
        is_old_enough = table.begin.take(rows) <= self.timestamp
        return numbers, (table.rows_at(numbers, self.timestamp) == rows) & is_old_enough
