"""Builder of a generation's base, which writes it to a data file in one pass over its input.

Vertices are sorted by kind and written first, which gives them their numbers. Edges wait in a
scratch file until then, and are sorted by kind and by the numbers of their ends. Besides the
sorter's buffers, only the directory of the vertices is in memory.

A build needs ``sorting_bytes`` of memory plus ``_VERTEX_BYTES`` for each vertex. The scratch file
shrinks as the data file grows, so together they take little more than the base. On a file system
that cannot punch holes, they take three times as much.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial, reduce
from itertools import accumulate
from typing import Any, Final

import numpy as np

from cluster_core.columns.files.data_file import Appender, DataFile, TooManyRows
from cluster_core.columns.files.manifest import SavedBase, SavedGeneration, SavedTable
from cluster_core.columns.files.pages import PagesWriter
from cluster_core.columns.generation import DIRECTORY, Generation
from cluster_core.columns.primitives.arrays import (
    EMPTY,
    VECTOR_ROWS,
    Array,
    Postings,
    compute,
    gather,
    hashed,
    take_bytes,
)
from cluster_core.columns.shard import Shard
from cluster_core.columns.tables.adjacency import pair_keys
from cluster_core.columns.tables.external_sort import Rows, Sorter, Spool, sorting_bytes
from cluster_core.columns.tables.table import EDGE_TOPOLOGY, HEADS, VERTEX_TOPOLOGY, Kinds
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, Timestamp
from cluster_core.graph.model.records import (
    EDGE,
    EDGE_RECORD_HEAD,
    KIND_MASK,
    LABELS_LENGTH,
    VERTEX,
    VERTEX_RECORD_HEAD,
    record_labels,
    split_edge,
)

__all__ = ["Builder"]

TAIL_SHARE: Final = 4
"""The tail may grow to the size of the base divided by this."""
TAIL_ROWS_MIN: Final = 256
ROWS_MAX: Final = ((1 << 31) - 1) * TAIL_SHARE // (TAIL_SHARE + 1) - 2
"""The most entities for which the rows of a base and its tail fit 32 bits."""

_BATCH_BYTES: Final = 16 << 20
"""The stored size of the rows of one batch, which makes batches of large vertices shorter."""
_BATCH_ROWS_MIN: Final = 1_000
_VERTEX_BYTES: Final = 56
"""The memory for a vertex at the peak: its id and kind, and its entries in two directories."""

_SOURCE, _TARGET, _EDGE_LABELS = list(accumulate(EDGE_RECORD_HEAD))[1:4]
_VERTEX_LABELS: Final = sum(VERTEX_RECORD_HEAD[:-1])
"""Offsets in the record of a first version. The labels begin with their length."""
_WORD: Final = ID_BYTES
_MASKS: Final = np.array([(1 << 8 * size) - 1 for size in range(_WORD + 1)], np.uint64)
"""By size: the mask of that many leading bytes of a word."""
_LABEL_WORDS_MAX: Final = 8
"""Records with longer labels are decoded singly."""
_SLOT_BITS: Final = 10
_WHOLE: Final = Shard(Partitions(0, 1), None)


class _Page:
    """Records, joined in one array."""

    def __init__(self, records: list[bytes]) -> None:
        self.records = records
        self.content = b"".join([*records, bytes(_WORD * _LABEL_WORDS_MAX)])
        self.joined = np.frombuffer(self.content, np.uint8)
        self.words: Array = np.ndarray(len(self.joined) - _WORD + 1, "<u8", self.joined, 0, (1,))
        """The eight bytes at each offset."""
        self.lengths = np.fromiter(map(len, records), np.int64, len(records))
        self.starts = self.lengths.cumsum() - self.lengths

    def label_sizes(self, places: Array) -> Array:
        """Return the sizes of the labels at ``places``, including their length fields."""
        high, low = gather(self.joined, places), self.joined.take(places + 1)
        sizes: Array = (high << 8 | low) + LABELS_LENGTH.size
        return sizes

    def kinds(self, chosen: Array, offset: int, kinds: Kinds) -> Array:
        """Return the kinds of first versions, whose labels are at ``offset``.

        Labels are hashed to slots, and one record of each slot is decoded for all that equal it.
        """
        places = self.starts.take(chosen) + offset
        sizes = self.label_sizes(places)
        size_max = min(int(sizes.max(initial=1)), _WORD * _LABEL_WORDS_MAX)
        words = [
            self.words[places + at] & _MASKS.take(sizes - at, mode="clip")
            for at in range(0, size_max, _WORD)
        ]
        slots = hashed(reduce(lambda key, word: key * np.uint64(31) + word, words), _SLOT_BITS)
        samples = np.full(1 << _SLOT_BITS, -1)
        samples[slots] = np.arange(len(chosen))
        same_as = samples.take(slots)
        is_odd = sizes > size_max
        for word in words:
            is_odd |= word != word.take(same_as)
        same_as[is_odd] = odd = is_odd.nonzero()[0]
        decoded = np.concatenate([samples[samples >= 0], odd])
        codes = np.zeros(len(chosen), np.int32)
        codes[decoded] = self.kinds_singly(chosen.take(decoded), kinds)
        all_codes: Array = codes.take(same_as)
        return all_codes

    def kinds_singly(self, chosen: Array, kinds: Kinds) -> list[int]:
        return [kinds.code_of(record_labels(self.records[it])) for it in chosen.tolist()]


class _TableWriter:
    """Writes the sorted blocks of a table."""

    def __init__(
        self, output: Appender, kinds: Kinds, topology: tuple[Any, ...], shard: Shard
    ) -> None:
        self.counts = np.zeros(len(kinds.names), np.int64)
        self.sizes = np.zeros(len(kinds.names))
        """The rows of each kind, and the bytes of their payloads."""
        self.end = 1
        self._output = output
        self._kinds = kinds
        self._topology = PagesWriter(output, topology)
        self._heads = PagesWriter(output, HEADS)
        self._blocks: list[tuple[int, int, int, int]] = []
        self._shard = shard
        self._runs: list[tuple[int, int]] = []
        """The first row of each run of one partition, and its home."""
        self._foreign_bytes = 0

    def _add_homes(self, homes: Array, is_held: Array, lengths: Array) -> None:
        starts = np.diff(homes, prepend=self._runs[-1][1] if self._runs else -1).nonzero()[0]
        self._runs += zip((starts + self.end).tolist(), homes.take(starts).tolist(), strict=True)
        self._foreign_bytes += int(lengths[~is_held.take(homes)].sum())

    async def add(self, block: Rows, owners: Array, written: Array, *topology: Array) -> None:
        """``owners`` are the ids that decide the partitions, which a whole table does not need."""
        kinds, lengths, shard = block.fields["kind"], block.fields["length"], self._shard
        if shard.held is not None:
            self._add_homes(shard.homes_of(owners), shard.mask(shard.held), lengths)
        await self._topology.add(*topology)
        await self._heads.add(block.starts(), lengths, written)
        self._blocks.append((self.end, *await self._output.add(block.payloads)))
        self.end += len(kinds)
        present = slice(kinds[0], kinds[-1] + 1)
        self.counts[present] += np.bincount(kinds - kinds[0])
        self.sizes[present] += np.bincount(kinds - kinds[0], lengths)

    async def finish(self) -> SavedTable:
        topology, heads = await self._topology.finish(), await self._heads.finish()
        await self._output.flush()
        blocks = await self._output.file.save(np.array(self._blocks, np.int64).reshape(-1, 4).T)
        bounds = [0, *(self.counts.cumsum() + 1).tolist()]
        homes = await self._output.file.save(np.array(self._runs, np.int64).reshape(-1, 2).T)
        local_bytes = int(self.sizes.sum()) - self._foreign_bytes
        return SavedTable(self._kinds.names, bounds, topology, heads, blocks, homes, local_bytes)


class _Numbers:
    """Finds vertices by id. A hash table finds most, and a binary search the others."""

    def __init__(self, ids: Array) -> None:
        self.directory = Postings().extended(ids[1:], np.arange(1, len(ids), dtype=np.int32))
        self.ids = ids
        self._bits = len(ids).bit_length() + 1
        self._slots = np.zeros(1 << self._bits, np.int32)
        self._slots[hashed(self.directory.keys, self._bits)] = self.directory.items

    def of(self, ids: Array) -> Array:
        found: Array = self._slots.take(hashed(ids := ids.copy(), self._bits))
        missed = (self.ids.take(found) != ids).nonzero()[0]
        found[missed] = self.directory.lookup(ids.take(missed))
        return found


class Builder:
    """Collects the versions that are visible at ``timestamp``, in any order. Raises CacheFailed.

    ``reserve`` is told the memory that the build needs, and ``rest`` is awaited between its steps.
    The records of partitions that ``shard`` does not hold may be stripped.
    """

    def __init__(
        self,
        timestamp: Timestamp,
        file: DataFile,
        scratch: DataFile,
        reserve: Callable[[int], None],
        rest: Callable[[int], Awaitable[None]],
        shard: Shard = _WHOLE,
    ) -> None:
        self.size_bytes = 0
        """The size of the rows so far."""
        self.hubs: Final[set[int]] = set()
        """The ids of vertices whose edges may outlast them in the store, for a while."""
        self._shard = shard
        self.vertex_kinds: Final = Kinds()
        self.edge_kinds: Final = Kinds()
        self._timestamp = timestamp
        self._reserve = reserve
        self._rest = rest
        self._output = Appender(file)
        self._scratch = Appender(scratch)
        self._vertices = Sorter(self._scratch, rest)
        self._edges = Spool(self._scratch)
        self._vertex_count = self._edge_count = self._passed_rows = 0

    # Input.

    async def add(self, ids: Array, timestamps: Array, records: list[bytes]) -> None:
        page = _Page(records)
        forms = page.joined.take(page.starts)
        if len(chosen := (forms & KIND_MASK == VERTEX).nonzero()[0]):
            is_first, kinds = forms.take(chosen) == VERTEX, np.zeros(len(chosen), np.int32)
            kinds[is_first] = page.kinds(chosen[is_first], _VERTEX_LABELS, self.vertex_kinds)
            kinds[~is_first] = page.kinds_singly(chosen[~is_first], self.vertex_kinds)
            payloads = b"".join(map(records.__getitem__, chosen.tolist()))
            lengths = page.lengths.take(chosen)
            await self.add_vertices(ids[chosen], timestamps[chosen], kinds, lengths, payloads)
        if len(chosen := (forms == EDGE).nonzero()[0]):
            await self.add_edges(self._first_edges(page, ids.take(chosen), chosen))
        if len(chosen := ((forms & KIND_MASK == EDGE) & (forms != EDGE)).nonzero()[0]):
            await self.add_edges(self._later_edges(page, ids.take(chosen), chosen))

    def _first_edges(self, page: _Page, ids: Array, chosen: Array) -> Rows:
        """This is :func:`split_edge` on arrays of first versions."""
        starts = page.starts.take(chosen)
        heads = _EDGE_LABELS + page.label_sizes(starts + _EDGE_LABELS)
        sizes = page.lengths.take(chosen) - heads
        sources, targets = (page.words[starts + it].byteswap() for it in (_SOURCE, _TARGET))
        kinds = page.kinds(chosen, _EDGE_LABELS, self.edge_kinds)
        payloads = take_bytes(page.content, starts + heads, sizes)
        return Rows.of(ids, sources, targets, kinds, sizes, payloads)

    def _later_edges(self, page: _Page, ids: Array, chosen: Array) -> Rows:
        edges = map(split_edge, map(page.records.__getitem__, chosen.tolist()))
        labels, ends, properties = zip(*edges, strict=True)
        kinds = np.array([self.edge_kinds.code_of((label,)) for label in labels])
        sources, targets = np.frombuffer(b"".join(ends), ">u8").reshape(-1, 2).T
        sizes = np.fromiter(map(len, properties), np.int32)
        return Rows.of(ids, sources, targets, kinds, sizes, b"".join(properties))

    async def add_vertices(
        self, ids: Array, timestamps: Array, kinds: Array, lengths: Array, records: bytes
    ) -> None:
        arrivals = np.arange(self._vertex_count, self._vertex_count + len(ids))
        self._vertex_count += len(ids)
        order = self._shard.clustered(ids, arrivals)
        self._count(rows := Rows.of(ids, order, timestamps, kinds, lengths, records))
        await self._vertices.add(rows)

    async def add_edges(self, rows: Rows) -> None:
        """``major`` and ``minor`` are the ids of the source and of the target."""
        self._edge_count += len(rows.fields)
        self._count(rows)
        await self._edges.add(rows)

    def _count(self, rows: Rows) -> None:
        if self._vertex_count + self._edge_count > ROWS_MAX:
            raise TooManyRows(
                f"the column cache cannot number more than {ROWS_MAX:,} nodes and relationships"
            )
        self.size_bytes += rows.size_bytes
        self._reserve(sorting_bytes(self.size_bytes) + _VERTEX_BYTES * self._vertex_count)

    # Output.

    @property
    def finished_share(self) -> float:
        """The progress of :meth:`finish`, which passes each vertex once and each edge twice."""
        return min(self._passed_rows / max(self._vertex_count + 2 * self._edge_count, 1), 1)

    async def _count_passed(self, rows: int) -> None:
        self._passed_rows += rows
        await self._rest(rows)

    async def finish(self) -> Generation:
        vertices = _TableWriter(self._output, self.vertex_kinds, VERTEX_TOPOLOGY, self._shard)
        numbers = await self._write_vertices(vertices)
        directory = PagesWriter(self._output, DIRECTORY)
        for begin in range(0, self._vertex_count, VECTOR_ROWS):
            await directory.add(*(it[begin : begin + VECTOR_ROWS] for it in numbers.directory))
        sorter = await self._numbered_edges(numbers)
        vertex_ids = None if self._shard.held is None else numbers.ids
        del numbers
        edges = _TableWriter(self._output, self.edge_kinds, EDGE_TOPOLOGY, self._shard)
        ends, looped = await self._write_edges(edges, sorter, vertices.counts, vertex_ids)
        base = SavedBase(
            floor=self._timestamp,
            tail_rows=max(TAIL_ROWS_MIN, (vertices.end + edges.end) // TAIL_SHARE),
            batch_rows=min(map(_batch_rows, (vertices, edges))),
            directory=await directory.finish(),
            vertices=await vertices.finish(),
            edges=await edges.finish(),
            ends=[(*key, count) for key, count in ends.items()],
            looped=looped,
            omits_edges=edges.end - 1 < self._edge_count,
            size_bytes=self._output.file.end,
            partitions=self._shard.partitions,
            held=self._shard.held,
        )
        return await Generation.open(self._output.file, SavedGeneration(base))

    async def _write_vertices(self, table: _TableWriter) -> _Numbers:
        ids = np.zeros(1 + self._vertex_count, np.uint64)
        async with aclosing(self._vertices.blocks()) as blocks:
            async for block in blocks:
                fields = block.fields
                ids[table.end : table.end + len(fields)] = fields["id"]
                await table.add(block, fields["id"], fields["minor"], fields["id"], fields["kind"])
                await self._count_passed(len(fields))
        return await compute(len(ids), partial(_Numbers, ids))

    async def _numbered_edges(self, numbers: _Numbers) -> Sorter:
        """An edge whose end is missing is left out, as in :meth:`Generation.change_edge`."""
        sorter, hubs = Sorter(self._scratch, self._rest), np.fromiter(self.hubs, np.uint64)
        deleted = hubs[numbers.of(hubs) == 0]
        async with aclosing(self._edges.parts()) as parts:
            async for rows in parts:
                fields = rows.fields
                if len(deleted):
                    is_deleted = np.isin(fields["major"], deleted) | np.isin(
                        fields["minor"], deleted
                    )
                    self._edge_count -= int(np.count_nonzero(is_deleted))
                fields["major"], fields["minor"] = map(
                    numbers.of, (fields["major"], fields["minor"])
                )
                is_kept = (fields["major"] != 0) & (fields["minor"] != 0)
                await sorter.add(
                    rows if is_kept.all() else rows.take(is_kept.nonzero()[0], rows.starts())
                )
                await self._count_passed(len(fields))
        return sorter

    async def _write_edges(
        self, table: _TableWriter, sorter: Sorter, vertex_counts: Array, vertex_ids: Array | None
    ) -> tuple[Counter[tuple[bool, int, int]], set[int]]:
        """Return the counts for :attr:`SavedBase.ends`, and the kinds with a self-loop."""
        ends, looped = Counter[tuple[bool, int, int]](), set[int]()
        vertex_ends = vertex_counts.cumsum()
        async with aclosing(sorter.blocks()) as blocks:
            async for block in blocks:
                ids, kinds = block.fields["id"], block.fields["kind"]
                sources, targets = (block.fields[it].astype(np.int32) for it in ("major", "minor"))
                owners = EMPTY if vertex_ids is None else vertex_ids.take(sources)
                await table.add(block, owners, np.zeros(len(ids), np.int64), ids, sources, targets)
                looped.update(np.unique(kinds[sources == targets]).tolist())
                for is_source, numbers in ((True, sources), (False, targets)):
                    pairs = pair_keys(kinds, vertex_ends.searchsorted(numbers))
                    distinct, counts = np.unique(pairs, return_counts=True)
                    for pair, count in zip(distinct.tolist(), counts.tolist(), strict=True):
                        ends[is_source, pair >> 32, pair & 0xFFFFFFFF] += count
                await self._count_passed(len(ids))
        return ends, looped


def _batch_rows(table: _TableWriter) -> int:
    """Return the rows per batch that keep the kind with the largest records within the bound."""
    heavy = table.sizes > _BATCH_BYTES
    rows = (_BATCH_BYTES * table.counts[heavy] / table.sizes[heavy]).min(initial=VECTOR_ROWS)
    return max(int(rows), _BATCH_ROWS_MIN)
