"""Graph view: scans, lookups and property reads on a generation of the cache at one timestamp.

A statement that has sent rows cannot start again on the store, whose rows come in another order. If
a structure is then damaged or finds no memory, the statement reads just that part from the store:
entities by id, the lookups of a value index, or the weights of a projection. Adjacency is derived
again, and without memory for that the statement fails with Overloaded.
"""

import math
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Collection,
    Hashable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import aclosing
from functools import partial
from typing import Any, Final, NamedTuple, cast

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed, NoRoom
from cluster_core.columns.files.pages import Pages, Pin
from cluster_core.columns.generation import Generation, Sized, WantedColumn, WantedIndex
from cluster_core.columns.primitives.arrays import (
    EMPTY,
    VECTOR_ROWS,
    Array,
    Postings,
    Spend,
    compute,
    cuts,
    distinct,
    enumerated,
    spread,
)
from cluster_core.columns.reads.decoding import DECODING_WORK, RUN_WORK, ColumnFiller, decoded_runs
from cluster_core.columns.reads.foreign import GATHERED_ROWS_MAX, ForeignRows
from cluster_core.columns.reads.read_log import ReadLog, ReadRecorder
from cluster_core.columns.reads.scan_order import (
    SORTED_ROW_BYTES,
    by_partition,
    in_scan_order,
    merged,
)
from cluster_core.columns.shard import Gatherer, Traffic
from cluster_core.columns.tables.adjacency import Adjacency
from cluster_core.columns.tables.properties import (
    STRING,
    TEXT,
    UNCACHED,
    UNDECODED,
    VALUE_BYTES,
    PropertyColumn,
)
from cluster_core.columns.tables.table import Table
from cluster_core.columns.tables.value_index import IndexPart, ValueIndex
from cluster_core.common.security.read_policy import ReadPolicy
from cluster_core.common.types import Partition, Timestamp
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.records import decode_records
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import record_slices

__all__ = ["Gathered", "GraphView", "values_in"]

_Values = AsyncGenerator[tuple[Array, list[Any]]]

_TEXTS_PER_WORK: Final = 5
_INDEXED_ROW_BYTES: Final = 64
"""The memory for a row while a value index is built."""
_INDEXED_ROWS_MIN: Final = 1_000_000
"""An index of so many rows is built even if the cache cannot keep it in memory."""
_INDEXED_AT_A_TIME: Final = 8_192
_PENDING_ROWS_MAX: Final = 1_000
"""A short statement gathers no more rows than this to complete a value index."""
_GROWTH: Final = 8
LIGHT_GROWTH: Final = 8
"""Batches of large records grow by this factor while the statement reads only their columns."""


class Gathered(NamedTuple):
    """The entries of a property column for some rows."""

    column: PropertyColumn
    tags: Array
    data: Array
    rows: Array

    def take(self, chosen: Array) -> Gathered:
        return Gathered(self.column, *(it.take(chosen) for it in (self.tags, self.data, self.rows)))


class GraphView:
    """A generation at the snapshot of one statement. Arrays of numbers are int64.

    ``names`` are the properties that the statement reads. A record is decoded once for them all.
    Call :meth:`hold_vertices` first. Every method may raise CacheFailed. A Cypher operator that
    reads more than the topology must then have a way to the store: see :meth:`tolerate`.

    The properties of foreign rows come from ``gatherer``, which reads at the view's timestamp. A
    caller may therefore pass only foreign rows that the view sees.
    """

    gathered: Traffic | None = None
    """The responses to its gathers, if it has a gatherer."""
    policy: ReadPolicy | None = None
    """Set for a restricted user. The tables and :attr:`snapshot` ignore it (``restricted.py``)."""
    hides_edges = False
    _foreign: ForeignRows

    def __init__(
        self,
        generation: Generation,
        timestamp: Timestamp,
        names: Iterable[str],
        spend: Spend,
        log: ReadLog | None,
        gatherer: Gatherer | None = None,
    ) -> None:
        assert generation.floor <= timestamp <= generation.watermark
        self.generation: Final = generation
        self.vertices: Final = generation.vertices
        self.edges: Final = generation.edges
        self.timestamp: Final = timestamp
        self.spend: Final = spend
        self.reads = ReadRecorder(generation, timestamp, log)
        self.batch_rows = generation.batch_rows
        self.scanned = 0
        """The number of entities and adjacency entries read so far."""
        self.held: Final[set[Hashable]] = set()
        self.offered_bytes = math.inf
        """The bytes that could be read from the file in the statement's time on the store."""
        self.is_streaming = False
        """True once the statement has sent rows, and so cannot start again on the store."""
        self._batch_rows_max = VECTOR_ROWS
        self._indexes: dict[Hashable, ValueIndex | None] = {}
        self._names = tuple(names)
        self._columns: dict[tuple[Table, str], PropertyColumn] = {}
        self._fillers: dict[Table, ColumnFiller] = {}
        if gatherer is not None:
            self._foreign = ForeignRows(generation, gatherer, spend)
            self.gathered = gatherer.traffic
        generation.readers.add(self)

    def close(self) -> None:
        """Release the generation. Only :attr:`scanned` and :attr:`gathered` remain.

        A finished statement is a reference cycle, which may not be collected for a long time.
        """
        self.generation.readers.discard(self)
        self.generation.file.budget.settle()
        self.__dict__ = {"scanned": self.scanned, "gathered": self.gathered}

    @property
    def snapshot(self) -> GraphView:
        """This view without its policy, or the changes of its transaction (``layered.py``)."""
        return self

    def alters(self, table: Table, numbers: Array, keys: Collection[str] | None) -> bool:
        """Return True if :attr:`snapshot` may differ in these properties, or with None in any."""
        return any(self.own_elements(table, numbers))

    def hides_some(self, table: Table, labels: Sequence[str]) -> bool:
        """Return True if a policy may hide an entity that has all ``labels``."""
        return False

    async def without_hidden(
        self, lists: Adjacency, kind: int | None, outward: bool
    ) -> Adjacency | None:
        """Return the visible part of the base's lists, or None if each edge needs :meth:`exist`."""
        return lists

    def own_elements(self, table: Table, numbers: Array) -> Iterator[tuple[int, object]]:
        """Yield the index and the object of each entity that the transaction has changed."""
        return iter(())

    def own_last(self, table: Table, batches: Iterator[Array]) -> Iterator[Array]:
        """Move those entities to the end of an ordered scan, by first change, as on the store."""
        return batches

    def limit_batches(self, rows: int) -> None:
        self._batch_rows_max = min(self._batch_rows_max, max(rows, 1))
        self.batch_rows = min(self.batch_rows, self._batch_rows_max)

    def sizes(self, first: int | None = None) -> Iterator[int]:
        """Yield batch sizes that grow from ``first``, for a consumer that may stop early."""
        size = first or VECTOR_ROWS
        while True:
            yield (size := min(size, self.batch_rows))
            if size == self.batch_rows:
                self.batch_rows = min(size * LIGHT_GROWTH, self._batch_rows_max)
            size *= _GROWTH

    # Residency.

    async def hold[S: Sized](self, key: Hashable, make: Callable[[], Awaitable[S]]) -> S:
        """Return a derived structure, which is not evicted until the view is closed.

        A short statement does not read back a large one. It leaves its offer and reads the store,
        until the offers add up to the structure's size (the ski rental strategy).
        """
        generation = self.generation
        self.held.add(key)
        if (structure := generation.existing(key)) is not None:
            return cast("S", structure)
        if (debt := generation.debts.get(key, 0) - self.offered_bytes) > 0:
            generation.debts[key] = debt
            raise NoRoom("the column cache has evicted what the statement needs")
        return await generation.derived(key, make)

    async def hold_vertices(self) -> None:
        """Keep the ids and kinds of all vertices resident, and their directory."""
        generation, end = self.generation, self.vertices.base_end
        await self.hold("vertices", partial(_pin, self.vertices.topology, 1, end))
        await self.hold("directory", partial(_pin, generation.directory_pages, 1, end))

    async def hold_edges(self, types: Iterable[str] | None) -> None:
        """Keep the ids and ends of the edges of some types resident, or those of all edges."""
        table = self.edges
        for kind in table.kinds.of_types(types):
            await self.hold(("edges", kind), partial(_pin, table.topology, *table.base_range(kind)))

    async def begin_streaming(self) -> None:
        """Make the statement independent of the file, before it sends its first rows.

        Only the file knows which entity has which number, so the whole topology is held. Adjacency
        can be derived from that, and all other reads can fall back to the store.
        """
        self.offered_bytes = math.inf
        await self.hold_edges(None)
        self.is_streaming = True

    def tolerate(self, error: CacheFailed) -> None:
        """Raise ``error`` if the statement can start again. If not, the caller reads the store."""
        if not self.is_streaming:
            raise error

    # Versions.

    def rows(self, table: Table, numbers: Array) -> Array:
        """Return the visible rows of existing entities, whose contents count as read."""
        self.reads.entities(table, numbers)
        return table.rows_at(numbers, self.timestamp)

    def exist(self, table: Table, numbers: Array) -> Array:
        return table.exist_at(numbers, self.timestamp)

    # Scans.

    def kinds_with(self, table: Table, labels: Iterable[str]) -> Array:
        """Return a mask of the kinds that have all ``labels``."""
        mask = np.array(list(map(set(labels).issubset, table.kinds.names)), np.bool_)
        mask[0] = False
        return mask

    def have_kinds(self, table: Table, numbers: Array, wanted: Array) -> Array | bool:
        """Test entities against a mask of kinds. Return True if their range shows that all pass."""
        low, high = int(numbers.min()), int(numbers.max())
        in_base = high < table.base_end and not table.relabelled
        if in_base and wanted[table.kind.item(low) : table.kind.item(high) + 1].all():
            self.reads.entities(table, numbers)
            return True
        return wanted.take(table.kind.take(self.rows(table, numbers)))

    def within(self, table: Table, numbers: Array, partitions: Collection[Partition]) -> Array:
        """Return a mask of the entities in ``partitions``. An edge is in that of its source."""
        generation = self.generation
        is_inside = generation.shard.mask(partitions).take(generation.homes_of(table, numbers))
        mask: Array = is_inside & (numbers != 0)
        return mask

    def scan(
        self,
        table: Table,
        labels: Sequence[str],
        sizes: Iterator[int],
        partitions: Collection[Partition] | None = None,
    ) -> Iterator[Array]:
        """Yield the numbers of the entities that have all ``labels``, in non-empty batches.

        A batch may span several ``partitions``, since operators have a fixed cost for each batch.
        """
        wanted = self.kinds_with(table, labels)
        is_exact = not any(wanted[kind] for kind in table.left)
        newcomers = self._newcomers(table, wanted)
        ranges: Iterable[tuple[int, int]] = table.base_ranges(wanted)
        if partitions is not None:
            if len(newcomers):
                newcomers = newcomers[self.within(table, newcomers, partitions)]
            ranges = self.generation.ranges(table, ranges, partitions)
        for batch in enumerated(ranges, sizes, are_joined=partitions is not None):
            numbers = batch
            if partitions is not None and table.homes is None:
                numbers = numbers[self.within(table, numbers, partitions)]
            self.scanned += len(numbers)
            if len(numbers := numbers if is_exact else self._of_kinds(table, numbers, wanted)):
                yield numbers
        while len(newcomers):
            size = next(sizes)
            numbers, newcomers = newcomers[:size], newcomers[size:]
            self.scanned += len(numbers)
            yield numbers

    async def ordered_scan(
        self,
        table: Table,
        labels: Sequence[str],
        sizes: Iterator[int],
        partitions: Collection[Partition] | None,
    ) -> Iterator[Array]:
        """Like :meth:`scan`, in scan order. A batch may be empty."""
        wanted = self.kinds_with(table, labels)
        is_exact = not any(wanted[kind] for kind in table.left)
        sort = partial(in_scan_order, self.generation, table, spend=self.spend)

        async def sort_base(begin: int, end: int) -> Postings:
            if not self.is_streaming:
                self.generation.file.budget.make_room(SORTED_ROW_BYTES * (end - begin))
            return await sort(np.arange(begin, end, dtype=np.int32))

        def visible(numbers: Array) -> Array:
            self.scanned += len(numbers)
            return numbers if is_exact else self._of_kinds(table, numbers, wanted)

        newcomers = self._newcomers(table, wanted)
        runs = [await sort(newcomers)] if len(newcomers) else []
        for span in list(table.base_ranges(wanted)):
            key = "scan order", table is self.vertices, span
            runs.append(await self.hold(key, partial(sort_base, *span)))
        if partitions is None:
            return map(visible, merged(runs, sizes))
        parts = by_partition(runs, self.generation.shard.mask(partitions))
        return (visible(numbers) for part in parts for numbers in merged(part, sizes))

    def count(self, table: Table, labels: Sequence[str]) -> int:
        wanted = self.kinds_with(table, labels)
        count = sum(end - begin for begin, end in table.base_ranges(wanted))
        if any(wanted[kind] for kind in table.left):
            changed = table.versioned()
            changed = changed[(changed < table.base_end) & wanted.take(table.kind.take(changed))]
            count -= len(changed) - len(self._of_kinds(table, changed, wanted))
        return count + len(self._newcomers(table, wanted))

    async def counted(self, table: Table, labels: Sequence[str]) -> int:
        """Like :meth:`count`, also for edges whose ends may be hidden."""
        return self.count(table, labels)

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
        column = self._columns.get((table, name)) or await self._column(table, name)
        if column.pages.absent:
            await column.pages.fetch(rows)
        all_tags, all_data = column.pages.arrays  # one test of residency serves both
        tags = all_tags.take(rows)
        if tags.min(initial=1) == UNDECODED:
            missing = distinct(rows[tags == UNDECODED])
            await self._decode(table, missing, name)
            wanted = WantedColumn(table, table.kind.item(int(missing[0])), name, self._names)
            self.generation.count_decoded(wanted, local := table.local(missing))
            if not self.generation.fits_memory and (
                kind := self._fillers[table].scattered_kind(local, name)
            ):
                await self.decode_kind(table, kind, name)
            if len(foreign := table.foreign(missing)):
                self.generation.count_gathered(table, foreign, name, column)
            await column.pages.fetch(rows)
            tags = all_tags.take(rows)
        return Gathered(column, tags, all_data.take(rows), rows)

    async def texts(self, column: PropertyColumn, rows: Array, data: Array) -> list[str]:
        """Return the strings of ``rows``, which all have the tag ``TEXT``, given their data."""
        texts = np.empty(len(rows), object)
        async with aclosing(column.text_blocks(rows, data)) as blocks:
            async for places, block, starts, lengths in blocks:
                spans = map(slice, starts.tolist(), (starts + lengths).tolist())
                texts[places] = [block[span].decode() for span in spans]
                await self.spend(len(places) // _TEXTS_PER_WORK)
        found: list[str] = texts.tolist()
        return found

    async def decode_kind(self, table: Table, kind: int, name: str) -> None:
        """Decode a property for the local base rows of a kind, while the disk has room for it."""
        pages = (await self._column(table, name)).pages
        begin, end = table.base_range(kind)
        for chunk in pages.chunks_between(begin, end).tolist():
            if chunk not in pages.extents and not self.generation.file.is_full:
                rows = pages.rows_of(chunk)
                some = table.local(np.arange(max(rows.start, begin), min(rows.stop, end)))
                await self._decode(table, some, name)

    async def gather_kind(self, table: Table, kind: int, name: str) -> None:
        """Complete a column for the base rows of a kind: gather those that this view sees."""
        await self.decode_kind(table, kind, name)
        column, (begin, end) = await self._column(table, name), table.base_range(kind)
        await self.hold_vertices()
        for first in range(begin, end, GATHERED_ROWS_MAX):
            if column.is_closed:  # further strings would not be kept for long
                return
            rows = table.foreign(np.arange(first, min(first + GATHERED_ROWS_MAX, end)))
            is_seen = table.rows_at(rows, self.timestamp) == rows
            await self._foreign.fill(table, rows[is_seen & column.undecoded(rows)], name, column)
            await self.spend(len(rows) // 100)

    async def _column(self, table: Table, name: str) -> PropertyColumn:
        if (column := self._columns.get((table, name))) is None:
            load = partial(self.generation.load_column, table, name)
            column = self._columns[table, name] = await self.hold((table, name), load)
        return column

    async def _decode(self, table: Table, rows: Array, name: str) -> None:
        """Decode ``name`` for ascending rows, and save the chunks that this completes.

        A chunk that is half decoded is completed, since no statement reads a deleted row.
        """
        column = self._columns[table, name]
        if len(foreign := table.foreign(rows)):
            await self._foreign.fill(table, foreign[column.undecoded(foreign)], name, column)
            rows = table.local(rows)
        filled = await self._fill(table, rows[column.undecoded(rows)], [name])
        for chunk in column.pages.chunks_of(rows).tolist():
            if table.homes is not None and table.has_foreign(np.r_[column.pages.rows_of(chunk)]):
                continue
            if len(rest := column.rest_of(chunk)):
                filled |= await self._fill(table, rest, filled)
            for other in filled:
                await self._columns[table, other].save(chunk)

    async def _fill(self, table: Table, rows: Array, names: Collection[str]) -> dict[str, None]:
        self.generation.file.budget.make_room(VALUE_BYTES * len(rows))
        if (filler := self._fillers.get(table)) is None:
            column_of = partial(self._column, table)
            filler = self._fillers[table] = ColumnFiller(table, self._names, column_of, self.spend)
        return await filler.fill(rows, names)

    def decoded(self, table: Table, rows: Array, name: str | None) -> _Values:
        """Like :meth:`values`, for a caller that keeps the values in its batches."""
        self.limit_batches(self.generation.batch_rows)
        return self.values(table, rows, name)

    async def values(self, table: Table, rows: Array, name: str | None) -> _Values:
        """Yield ``rows`` in short runs, with a property of each, or with None its list of keys."""
        if not table.has_foreign(rows):
            async with aclosing(self.properties(table, rows)) as local:
                async for some, decoded in local:
                    yield some, values_in(decoded, name)
            return
        assert table.homes is not None
        foreign, done = table.homes.are_foreign(rows).nonzero()[0], 0
        async with aclosing(self._foreign.values(table, rows.take(foreign), name)) as runs:
            async for some, values in runs:
                places, foreign = foreign[: len(some)], foreign[len(some) :]
                end = int(foreign[0]) if len(foreign) else len(rows)
                merged = self.values_around(table, rows[done:end], places - done, values, name)
                async with aclosing(merged):
                    async for run in merged:
                        yield run
                done = end

    async def values_around(
        self, table: Table, rows: Array, foreign: Array, fetched: list[Any], name: str | None
    ) -> _Values:
        """Yield ``rows`` with their values, given those at the places ``foreign``."""
        values, done = np.empty(len(rows), object), 0
        values[foreign] = np.fromiter(fetched, object, len(fetched))
        local = np.delete(np.arange(len(rows)), foreign)
        async with aclosing(self.values(table, rows.take(local), name)) as runs:
            async for some, decoded in runs:
                places, local = local[: len(some)], local[len(some) :]
                values[places] = np.fromiter(decoded, object, len(decoded))
                run = slice(done, done := int(places[-1]) + 1)
                yield rows[run], values[run].tolist()
                values[run] = None
        if done < len(rows):
            yield rows[done:], values[done:].tolist()

    def properties(
        self, table: Table, rows: Array, wanted: tuple[str, ...] | None = None
    ) -> AsyncGenerator[tuple[Array, list[dict[str, Value]]]]:
        """Yield local rows in short runs, with the ``wanted`` properties or all."""
        return decoded_runs(table, rows, wanted, self.spend)

    async def records(self, numbers: Array, bytes_max: int) -> list[Vertex] | None:
        """Decode vertices. Return None if they exceed that size, or one is foreign or absent."""
        self.limit_batches(self.generation.batch_rows)
        table, rows = self.vertices, self.rows(self.vertices, numbers)
        if table.homes is not None and table.has_foreign(rows):
            return None
        await table.heads.fetch(rows)
        if table.length.take(rows).sum() > bytes_max or not self.exist(table, numbers).all():
            return None
        self.scanned += len(rows)
        written = table.written.take(rows).tolist()
        payloads = [payload async for _, some in table.payloads(rows) for payload in some]
        ids, vertices = table.ids(numbers), []
        for run, work in record_slices(payloads, RUN_WORK):
            vertices += decode_records(ids[run], written[run], payloads[run])
            await self.spend(DECODING_WORK * (work - (run.stop - run.start)))
        return cast("list[Vertex]", vertices)

    # Value indexes.

    def can_index(self, table: Table, labels: tuple[str, ...]) -> bool:
        """Return False if a value index would take so much memory that scans must do."""
        limit = max(self.generation.file.budget.bytes_max // _INDEXED_ROW_BYTES, _INDEXED_ROWS_MIN)
        ranges = table.base_ranges(self.kinds_with(table, labels)) if table.end > limit else ()
        return sum(end - begin for begin, end in ranges) <= limit

    def probe_index(self, table: Table, labels: tuple[str, ...], name: str) -> bool:
        """Return True if a value index is built and nearly complete. A missing one is counted."""
        index = self.generation.built(WantedIndex(table, labels, name, self._names))
        return isinstance(index, ValueIndex) and len(index.pending) <= _PENDING_ROWS_MAX

    async def index(
        self,
        table: Table,
        labels: tuple[str, ...],
        name: str,
        partitions: Collection[Partition] | None = None,
    ) -> ValueIndex:
        """Return an index of the entities with ``labels`` by a property, building it if needed.

        With ``partitions``, it may or may not list the entities of others.
        """
        self.held.add((table, name))  # evicting the column would evict the index
        if table is self.edges:
            await self.hold_edges(labels or None)
        key = self.generation.index_key(table, labels, name)
        index = await self.hold(key, partial(self._build, table, labels, name))
        end = table.end
        while (begin := index.end) < end:
            wanted = self.kinds_with(table, labels)
            rows = wanted.take(table.kind.take(np.arange(begin, end))).nonzero()[0] + begin
            if not len(rows):  # most writes are to other labels
                index.end = end
                break
            entries = await self._entries(table, local := table.local(rows), name)
            if index.end == begin:  # or another statement has extended it meanwhile
                index.tail, index.end = index.tail.extended(local, *entries), end
                if len(local) < len(rows):
                    index.pending = np.append(index.pending, table.foreign(rows))
        if index.pending.size and len(self._pending(table, index, partitions)):
            async with index.entering:
                await self._enter(table, index, self._pending(table, index, partitions), name)
        return index

    def _pending(
        self, table: Table, index: ValueIndex, partitions: Collection[Partition] | None
    ) -> Array:
        """Return the pending rows that this view sees, in ``partitions``."""
        rows = index.pending
        if partitions is not None:
            if (self.generation.held or frozenset()).issuperset(partitions):
                return EMPTY
            rows = rows[self.within(table, rows, partitions)]
        seen: Array = rows[self._visible(table, rows)[1]]
        return seen

    async def _enter(self, table: Table, index: ValueIndex, rows: Array, name: str) -> None:
        """Gather pending rows, and add them to the index in memory."""
        self.generation.file.budget.make_room(_INDEXED_ROW_BYTES * len(rows))
        entries = rows, *await self._entries(table, rows, name)
        cut = int(rows.searchsorted(table.base_end))
        if cut:
            extend = partial(index.base.extended, *(it[:cut] for it in entries))
            index.replace_base(await compute(len(index.pending), extend))
        index.tail = index.tail.extended(*(it[cut:] for it in entries))
        index.pending = np.delete(index.pending, index.pending.searchsorted(rows))

    async def usable_index(
        self,
        table: Table,
        labels: tuple[str, ...],
        name: str,
        partitions: Collection[Partition] | None = None,
    ) -> ValueIndex | None:
        """Like :meth:`index`, but None after a tolerated failure. The answer never changes."""
        key = table, labels, name, None if partitions is None else frozenset(partitions)
        if key not in self._indexes:
            try:
                self._indexes[key] = await self.index(table, labels, name, partitions)
            except CacheFailed as error:
                self.tolerate(error)
                self._indexes[key] = None
        return self._indexes[key]

    async def _build(self, table: Table, labels: tuple[str, ...], name: str) -> ValueIndex:
        generation = self.generation
        column = await self._column(table, name)

        def rows_in(partitions: Collection[Partition] | None, row_bytes: int) -> Array:
            ranges = table.base_ranges(self.kinds_with(table, labels))
            spans = list(generation.ranges(table, ranges, partitions))
            generation.file.budget.make_room(row_bytes * sum(end - begin for begin, end in spans))
            return np.concatenate([EMPTY, *(np.arange(*it) for it in spans)])

        async def make() -> list[Array]:
            entries = await self._entries(
                table, rows := rows_in(generation.held, _INDEXED_ROW_BYTES), name
            )
            return (
                await compute(len(rows), partial(IndexPart().extended, rows, *entries))
            ).arrays()

        key = generation.index_key(table, labels, name)
        arrays = await generation.arrays(repr(key), make, column.save_dictionary)
        pending = EMPTY
        if generation.held is not None:
            pending = rows_in(set(generation.shard.partitions) - generation.held, EMPTY.itemsize)
        return ValueIndex(column, IndexPart.of(arrays), table.base_end, pending)

    async def _entries(self, table: Table, rows: Array, name: str) -> tuple[Array, Array]:
        """Return the tags and the data of ascending rows. A text appears as a string."""
        column = await self._column(table, name)
        tags, data = np.zeros(len(rows), np.uint8), np.zeros(len(rows), np.int64)
        for begin in range(0, len(rows), _INDEXED_AT_A_TIME):
            some = rows[part := slice(begin, begin + _INDEXED_AT_A_TIME)]
            if column.undecoded(some).any():
                await self._decode(table, some, name)
            await column.pages.fetch(some)
            tags[part], data[part] = column.tags.take(some), column.data.take(some)
            if len(chosen := (tags[part] == TEXT).nonzero()[0] + begin):
                texts = await self.texts(column, rows.take(chosen), data.take(chosen))
                tags[chosen], data[chosen] = STRING, list(map(column.key_of, texts))
            await self.spend(len(chosen) + len(some) // 100)
        if column.is_closed and table.has_foreign(rows):
            unkept = table.foreign(rows[tags == UNCACHED])  # these may be strings
            runs = self._foreign.values(table, unkept, name, is_brief=True)
            async with aclosing(runs):
                async for some, values in runs:
                    chosen = rows.searchsorted(some[[type(it) is str for it in values]])
                    tags[chosen] = STRING
                    data[chosen] = [column.key_of(it) for it in values if type(it) is str]
        return tags, data

    def lookup(
        self, table: Table, parts: Sequence[Postings], low: Array, high: Array, sizes: Iterator[int]
    ) -> Iterator[tuple[Array, Array]]:
        """Find the entities in inclusive ranges of index keys.

        Yields the index of the range and the number of each entity, in the order of the ranges.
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
                numbers, is_visible = self.current(table, rows[begin : begin + size])
                yield owners[begin : begin + size][is_visible], numbers[is_visible]

    def current(self, table: Table, rows: Array) -> tuple[Array, Array]:
        """Return the entity of each row, and whether the row is the version that this view sees."""
        self.scanned += len(rows)
        return self._visible(table, rows)

    def _visible(self, table: Table, rows: Array) -> tuple[Array, Array]:
        if table.end == table.base_end:
            return rows, np.ones(len(rows), np.bool_)
        numbers = table.numbers_of(rows)
        is_old_enough = table.begin.take(rows) <= self.timestamp
        return numbers, (table.rows_at(numbers, self.timestamp) == rows) & is_old_enough


def values_in(decoded: Iterable[Mapping[str, Value]], name: str | None) -> list[Any]:
    """Return one property of each entity, or with None the list of its keys."""
    return list(map(list, decoded)) if name is None else [it.get(name) for it in decoded]


def _pin(pages: Pages, begin: int, end: int) -> Awaitable[Pin]:
    return pages.pin(pages.chunks_between(begin, end))
