"""Generation of the column cache: a base at one timestamp, and the versions written since.

A generation serves every timestamp from ``floor`` to ``watermark``. Versions are appended only once
all of them up to some timestamp are known, so none ever arrives below a reader. When the tail is
full, a new generation replaces this one; running statements keep the old one.

Adjacency lists, property columns and value indexes are *derived* from the tables on first use, and
saved in the generation's data file. Everything but the tail can be evicted and read back. What a
running statement *holds* is not evicted, except for the saved chunks of its columns.
"""

import asyncio
import math
from bisect import bisect_left, bisect_right
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Sequence
from contextlib import aclosing, suppress
from itertools import product
from operator import attrgetter
from typing import Final, NamedTuple, Protocol, cast
from weakref import WeakSet, WeakValueDictionary

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed, DataFile, NoRoom
from cluster_core.columns.files.manifest import SavedColumn, SavedGeneration
from cluster_core.columns.files.pages import Paged, Pages, Pin
from cluster_core.columns.primitives.arrays import Array, Postings, gather
from cluster_core.columns.primitives.similarity import Similarity
from cluster_core.columns.shard import Homes, Shard
from cluster_core.columns.tables.adjacency import Adjacency, PairIndex
from cluster_core.columns.tables.properties import (
    UNCACHED,
    VALUE_BYTES,
    PropertyColumn,
    forget_oversized,
)
from cluster_core.columns.tables.statistics import CacheStatistics, EdgeEnds
from cluster_core.columns.tables.table import Table
from cluster_core.columns.tables.value_index import ValueIndex
from cluster_core.columns.tables.vector_column import VectorColumn
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, EntityId, Partition, Timestamp
from cluster_core.graph.model.records import record_labels, split_edge

__all__ = [
    "DIRECTORY",
    "Generation",
    "Sized",
    "Version",
    "WantedColumn",
    "WantedGather",
    "WantedIndex",
]

DIRECTORY: Final = (np.uint64, np.int32)
"""The ids of the base vertices in order, and their numbers."""
_TOPOLOGY: Final = (Pin, Adjacency, PairIndex)
_TOPOLOGY_SHARE: Final = 2
"""The topology keeps the budget divided by this, however much else is read."""
_STREAM_SHARE: Final = 4
"""The same for blocks, and for the columns of running statements."""
_PRELOADED_BLOCKS: Final = 16
_FILE_GROWTH: Final = 8
_FILE_BYTES_MIN: Final = 64 << 20
"""The data file's size limit is ``_FILE_GROWTH`` times the size of the base, plus this."""
DERIVED_MAX: Final = 2_000
"""Statements choose the names of derived structures, and an empty one counts as no memory."""
INDEX_MISSES: Final = 8
"""A value index is built in the background once this many lookups have lacked it."""
DECODED_SHARE: Final = 16
"""Once statements have decoded a property for one in so many rows of a kind, the background decodes
the rest. That bounds the work that may be wasted.
"""
DECODED_ROWS_MIN: Final = 5_000
"""Statements soon decode all of a smaller kind themselves."""
GATHER_ROUND_ROWS: Final = 2_000
"""The round trips of a gather take as much CPU time as this many of its rows."""
_GATHERED_SHARE: Final = 8
"""A property is gathered for a whole kind only if that takes at most the budget divided by this."""


class Sized(Protocol):
    @property
    def size_bytes(self) -> int: ...


_SIZE: Final[Callable[[Sized], int]] = attrgetter("size_bytes")


class Reader(Protocol):
    @property
    def held(self) -> set[Hashable]:
        """The keys of the derived structures that it uses."""


class Version(NamedTuple):
    """A change of a vertex or an edge. A deletion has the record of the version before it."""

    id: int
    timestamp: Timestamp
    record: bytes
    is_deletion: bool


class WantedIndex(NamedTuple):
    """A value index to build in the background."""

    table: Table
    labels: tuple[str, ...]
    key: str
    also_decoded: tuple[str, ...]
    """The other properties that the requesting statement reads."""


class WantedColumn(NamedTuple):
    """A property to decode in the background, for the base rows of one kind."""

    table: Table
    kind: int
    key: str
    also_decoded: tuple[str, ...]


class WantedGather(NamedTuple):
    """A property to gather in the background, for the foreign base rows of one kind."""

    table: Table
    kind: int
    key: str


class Generation:
    """The vertex and edge tables, the directory of ids, and what is derived from them."""

    def __init__(
        self, file: DataFile, saved: SavedGeneration, vertices: Table, edges: Table
    ) -> None:
        base = saved.base
        file.end_max = _FILE_GROWTH * base.size_bytes + _FILE_BYTES_MIN
        self.file: Final = file
        self.saved: Final = saved
        self.floor: Final = base.floor
        self.shard: Final = Shard(base.partitions, base.held)
        self.held: Final = base.held
        """The partitions whose properties it has, or None for all."""
        self.watermark = base.floor
        self.complete_ends = vertices.end, edges.end
        """The ends of the tables at the watermark. A running advance appends beyond them."""
        self.vertices: Final = vertices
        self.edges: Final = edges
        self.source: Final = Paged(edges.topology, 1)
        """By edge number. The base edges of a type are sorted by source and then by target."""
        self.target: Final = Paged(edges.topology, 2)
        end = vertices.base_end
        self.directory_pages: Final = Pages(file, DIRECTORY, end, end, base.directory)
        self._directory = Postings(*(it[1:] for it in self.directory_pages.arrays))
        self.ends: Final = EdgeEnds(vertices, edges, base.ends)
        self.looped: Final = base.looped
        """The edge kinds that have a self-loop."""
        self.has_new_edges: Final[Array] = np.zeros(vertices.capacity, np.bool_)
        """By vertex number: True if an edge in the tail starts or ends there."""
        self.batch_rows = base.batch_rows
        """The number of rows whose property values may be in memory at once."""
        self.readers: Final[WeakSet[Reader]] = WeakSet()
        """The views that are open on this generation."""
        self.debts: Final[dict[Hashable, float]] = {}
        """For each evicted structure, its bytes less those that statements offered to read."""
        self.wanted: Final[list[WantedIndex | WantedColumn | WantedGather]] = []
        """The structures to derive in the background, from the last. Indexes come first."""
        self._bytes_max = 0
        self._is_preloaded = False
        self._decoded_rows = Counter[Hashable]()
        self._index_misses = Counter[Hashable]()
        self._new_vertices: dict[int, int] = {}
        self._new_edges: dict[tuple[int, int], int] = {}
        """By id and source: an edge id is unique only within its source's partition."""
        self._recent: dict[tuple[int | None, bool], tuple[int, Postings]] = {}
        self._statistics: tuple[int, CacheStatistics] | None = None
        self._derived: OrderedDict[Hashable, Sized] = OrderedDict()
        self._deriving: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()
        self._pages = (
            vertices.heads,
            edges.heads,
            edges.topology,
            self.directory_pages,
            vertices.topology,
        )

    @classmethod
    async def open(cls, file: DataFile, saved: SavedGeneration) -> Generation:
        """Return a generation with its saved tail. Raises CacheFailed."""
        forget_oversized(saved, file.budget.bytes_max)
        base, tables = saved.base, []
        for table in (base.vertices, base.edges):
            blocks, of_vertices = await file.load(table.blocks), table is base.vertices
            homes = None
            if base.held is not None:
                is_held, end = Shard(base.partitions, base.held).mask(base.held), table.bounds[-1]
                homes = Homes(is_held, await file.load(table.homes), end, end + base.tail_rows)
            tables.append(
                Table(file, table, blocks, base.tail_rows, homes, of_vertices=of_vertices)
            )
        generation = cls(file, saved, *tables)
        await generation._load_tail()
        return generation

    async def _load_tail(self) -> None:
        vertices, edges = self.vertices, self.edges
        async with aclosing(vertices.load_tail()) as runs:
            async for rows in runs:
                new = (vertices.previous[rows] == 0).nonzero()[0] + rows.start
                self._new_vertices.update(
                    zip(vertices.id.take(new).tolist(), new.tolist(), strict=True)
                )
                self.file.budget.make_room(self.fixed_bytes)
        async with aclosing(edges.load_tail()) as runs:
            async for rows in runs:
                new = (edges.previous[rows] == 0).nonzero()[0] + rows.start
                sources, targets = self.source.take(new), self.target.take(new)
                keys = zip(edges.id.take(new).tolist(), sources.tolist(), strict=True)
                self._new_edges.update(zip(keys, new.tolist(), strict=True))
                self.has_new_edges[sources] = self.has_new_edges[targets] = True
                self.file.budget.make_room(self.fixed_bytes)

    async def save_tail(self, ends: tuple[int, int]) -> None:
        """Write the tail up to some earlier :attr:`complete_ends`. Raises NoRoom."""
        await self.vertices.save_tail(ends[0])
        await self.edges.save_tail(ends[1])

    def complete(self, timestamp: Timestamp) -> None:
        """Move the watermark. The tables must have exactly the versions up to ``timestamp``."""
        self.watermark, self.complete_ends = timestamp, (self.vertices.end, self.edges.end)

    @property
    def is_torn(self) -> bool:
        """True if the tail has some of the versions above the watermark."""
        return self.complete_ends != (self.vertices.end, self.edges.end)

    @property
    def omits_edges(self) -> bool:
        """True if an edge was left out because one of its ends is missing."""
        return self.saved.base.omits_edges

    # Size.

    @property
    def property_bytes(self) -> int:
        """The stored size of the base rows that have their properties."""
        return self.saved.base.vertices.local_bytes + self.saved.base.edges.local_bytes

    @property
    def whole_bytes(self) -> float:
        """The size that the base would have if it held all partitions, by extrapolation."""
        base = self.saved.base
        if not base.held:
            return base.size_bytes if base.held is None else math.inf
        return base.size_bytes + self.property_bytes * (base.partitions.count / len(base.held) - 1)

    @property
    def tail_rows(self) -> int:
        return sum(table.end - table.base_end for table in (self.vertices, self.edges))

    @property
    def tail_capacity(self) -> int:
        return self.vertices.capacity - self.vertices.base_end

    @property
    def tail_bytes(self) -> int:
        return self.vertices.tail_bytes + self.edges.tail_bytes

    @property
    def fixed_bytes(self) -> int:
        """The memory that cannot be evicted."""
        return self.vertices.fixed_bytes + self.edges.fixed_bytes

    @property
    def size_bytes(self) -> int:
        parts = *self._pages, *self._derived.values()
        return self.fixed_bytes + self.file.block_bytes + sum(map(_SIZE, parts))

    @property
    def derived_bytes_max(self) -> int:
        """The memory that the tail and the resident rows leave, as of the last :meth:`shrink`."""
        return self._bytes_max - self.fixed_bytes - sum(map(_SIZE, self._pages))

    @property
    def fits_memory(self) -> bool:
        """True if the base takes at most half of the memory, as of the last :meth:`shrink`."""
        return 2 * self.saved.base.size_bytes <= self._bytes_max

    def shrink(self, size_bytes: int) -> int:
        """Evict until the generation fits ``size_bytes``, as far as possible. Return its size."""
        self._bytes_max = size_bytes
        if (size := self.size_bytes) <= size_bytes and len(self._derived) <= DERIVED_MAX:
            return size
        self._evict(size - size_bytes, max(size_bytes - self.fixed_bytes, 0))
        return self.size_bytes

    def _evict(self, excess: int, budget: int) -> None:
        """Free ``excess`` bytes. Within each step, the least recently used goes first."""
        file, held = self.file, set[Hashable]().union(*(it.held for it in self.readers))
        idle = [key for key in self._derived if key not in held]
        for key in idle[: max(len(self._derived) - DERIVED_MAX, 0)]:
            excess -= self._drop(key, excess=0)
        excess -= file.evict(min(excess, file.block_bytes - budget // _STREAM_SHARE))
        excess -= self._evict_pages(excess)
        lists = (it for it in self._derived.values() if isinstance(it, _TOPOLOGY))
        topology = sum(map(_SIZE, (*self._pages, *lists)))
        for key in idle:
            if excess > 0 and not isinstance(self._derived.get(key), _TOPOLOGY):
                excess -= self._evict_derived(key, excess)
            elif excess > 0 and topology > budget // _TOPOLOGY_SHARE:
                freed = self._drop(key, excess)
                excess, topology = excess - freed, topology - freed
        columns = [it.pages for it in self._derived.values() if isinstance(it, PropertyColumn)]
        spare = file.block_bytes + sum(map(_SIZE, columns))
        spare -= budget // _STREAM_SHARE if self.readers else 0
        for evict in (file.evict, *(it.evict for it in columns)):
            freed = evict(min(excess, spare))
            excess, spare = excess - freed, spare - freed
        for key in idle:
            if excess > 0:
                excess -= self._drop(key, excess)

    def _evict_pages(self, excess: int) -> int:
        freed = 0
        for pages in self._pages:
            freed += pages.evict(excess - freed)
        return freed

    def _evict_derived(self, key: Hashable, excess: int) -> int:
        """A column keeps its dictionary if evicting its chunks is enough."""
        column = self._derived.get(key)
        freed = column.pages.evict(excess) if isinstance(column, PropertyColumn) else 0
        return freed + (self._drop(key, excess - freed) if freed < excess else 0)

    def _drop(self, key: Hashable, excess: int) -> int:
        """Remove a derived structure, if it is still there. Return the bytes freed."""
        if (structure := self._derived.pop(key, None)) is None:
            return 0
        freed = structure.size_bytes
        if isinstance(structure, Pin):
            structure.close()
            freed = self._evict_pages(excess)
        if len(self.debts) < DERIVED_MAX:
            self.debts[key] = freed
        if isinstance(structure, PropertyColumn):  # its unsaved codes end with it
            for other, index in list(self._derived.items()):
                if isinstance(index, ValueIndex) and index.column is structure:
                    freed += self._drop(other, 0)
        return freed

    def statistics(self) -> CacheStatistics:
        """Return the same object until the tables have grown by a tenth, so plans stay cached."""
        rows = self.vertices.end + self.edges.end
        if self._statistics is None or rows > 1.1 * self._statistics[0]:
            statistics = CacheStatistics(self.vertices, self.edges, self.ends, self.degree)
            self._statistics = rows, statistics
        return self._statistics[1]

    def degree(
        self,
        labels: tuple[str, ...],
        name: str,
        value: object,
        types: tuple[str, ...] | None,
        sources: tuple[bool, ...],
    ) -> int | None:
        """Estimate the degree of a vertex with this value, if the structures in memory tell it."""
        index = self._derived.get(self.index_key(self.vertices, labels, name))
        if not isinstance(index, ValueIndex) or not (row := index.last_row(value)):
            return None
        number = row if row < self.vertices.base_end else self.vertices.first.item(row)
        vertex, degree = np.array([number]), 0
        for kind, outward in product(self.edges.kinds.of_types(types), sources):
            if not isinstance(lists := self._derived.get(("lists", kind, outward)), Adjacency):
                return None
            degree += lists.ranges(vertex)[1].item()
            if self.has_new_edges[number] and (recent := self._recent.get((kind, outward))):
                degree += recent[1].ranges(vertex, vertex)[1].item()
        return degree

    # Derived structures.

    def index_key(self, table: Table, labels: tuple[str, ...], name: str) -> Hashable:
        """Return the key of a value index. Its ``repr`` names the saved arrays."""
        return (labels, name) if table is self.vertices else (labels, name, "edges")

    def built(self, index: WantedIndex) -> Sized | None:
        """Return a value index if it is built, and otherwise count a miss."""
        if (key := self.index_key(*index[:3])) not in self._derived:
            self._count_index_miss(index)
            return None
        self._derived.move_to_end(key)
        return self._derived[key]

    def _count_index_miss(self, index: WantedIndex) -> None:
        """Count a lookup that lacked a value index, and request the index if that happens often.

        It is requested once, so an index that does not fit the budget is not built repeatedly.
        """
        key = index[:3]
        if key in self._index_misses or len(self._index_misses) < DERIVED_MAX:
            self._index_misses[key] += 1
            if self._index_misses[key] == INDEX_MISSES:
                self.wanted.append(index)

    def count_decoded(self, column: WantedColumn, rows: Array) -> None:
        """Count ascending rows that a statement had to decode. A column is requested only once."""
        bounds, key = column.table.bounds[column.kind : column.kind + 2], column[:3]
        size = bounds[-1] - bounds[0] if bounds else 0
        is_counted = key in self._decoded_rows or len(self._decoded_rows) < DERIVED_MAX
        if size >= DECODED_ROWS_MIN and is_counted:
            before, (begin, end) = self._decoded_rows[key], rows.searchsorted(bounds).tolist()
            self._decoded_rows[key] += end - begin
            if before < size // DECODED_SHARE <= self._decoded_rows[key]:
                self.wanted.insert(0, column)

    def count_gathered(self, table: Table, rows: Array, name: str, column: PropertyColumn) -> None:
        """Count ascending foreign rows that a statement has gathered into ``column``.

        Once such gathers have cost as much as one for the whole kind, that is requested (the ski
        rental strategy). The count ends with the column, and so starts again after an eviction.
        """
        row = int(rows[0])
        if row >= table.base_end or column.tags.item(row) == UNCACHED:
            return
        begin, end = table.base_range(kind := table.kind.item(row))
        size = (end - begin) * (1 - len(self.held or ()) / self.shard.partitions.count)
        column.gathering_cost[kind] += GATHER_ROUND_ROWS + len(rows)
        fits = _GATHERED_SHARE * VALUE_BYTES * size <= self.file.budget.bytes_max
        if fits and column.gathering_cost[kind] >= size:
            del column.gathering_cost[kind]
            if (wanted := WantedGather(table, kind, name)) not in self.wanted:
                self.wanted.insert(0, wanted)

    def decoded_properties(self, *, of_vertices: bool) -> dict[int, tuple[str, ...]]:
        """Return the properties that are saved for at least half of each kind's local chunks."""
        table, found = self.vertices if of_vertices else self.edges, dict[int, tuple[str, ...]]()
        columns = self.saved.columns.items()
        saved = {name: it.chunks for (side, name), it in columns if side == of_vertices}
        for kind in (np.diff(table.bounds) >= DECODED_ROWS_MIN).nonzero()[0].tolist():
            ranges = self.ranges(table, [table.base_range(kind)], self.held)
            chunks = {it for span in ranges for it in table.heads.chunks_between(*span).tolist()}
            least = max(len(chunks), 1)
            found[kind] = tuple(
                name for name, it in saved.items() if 2 * len(it.keys() & chunks) >= least
            )
        return found

    def derived_keys(self) -> list[Hashable]:
        return list(self._derived)

    def existing(self, key: Hashable) -> Sized | None:
        if (structure := self._derived.get(key)) is not None:
            self._derived.move_to_end(key)
        return structure

    def derived_now[S: Sized](self, key: Hashable, make: Callable[[], S]) -> S:
        if key not in self._derived:
            self._derived[key] = make()
        self._derived.move_to_end(key)
        return cast("S", self._derived[key])

    async def derived[S: Sized](self, key: Hashable, make: Callable[[], Awaitable[S]]) -> S:
        """Return the structure under ``key``. Of concurrent statements, only one makes it."""
        if key not in self._derived:
            async with self._deriving.setdefault(key, asyncio.Lock()):
                if key not in self._derived:
                    self._derived[key] = await make()
                    self.debts.pop(key, None)
        self._derived.move_to_end(key)
        return cast("S", self._derived[key])

    async def arrays(
        self,
        name: str,
        make: Callable[[], Awaitable[Sequence[Array]]],
        save_codes: Callable[[], Awaitable[None]] | None = None,
    ) -> list[Array]:
        """Read the arrays of a structure from the file if it has them intact, or else make them.

        ``save_codes`` saves the dictionary whose codes they have.
        """
        structures = self.saved.structures
        if (saved := structures.get(name)) is not None:
            try:
                return await self.file.load(saved)
            except NoRoom:
                raise
            except CacheFailed:
                return list(await make())
        arrays = list(await make())
        if len(structures) < DERIVED_MAX:
            with suppress(NoRoom):
                if save_codes is not None:
                    await save_codes()
                structures[name] = await self.file.save(arrays)
        return arrays

    async def load_column(self, table: Table, name: str) -> PropertyColumn:
        columns, key = self.saved.columns, (table is self.vertices, name)
        if len(columns) >= 2 * DERIVED_MAX:  # forget the names that nothing was saved for
            for side, other in [it for it, saved in columns.items() if saved == SavedColumn()]:
                if (self.vertices if side else self.edges, other) not in self._derived:
                    del columns[side, other]
        saved = SavedColumn()
        with suppress(UnicodeEncodeError):  # no property has such a name, nor can a manifest
            name.encode()
            saved = columns.setdefault(key, saved)
        column = PropertyColumn(self.file, saved, table.base_end, table.capacity)
        await column.load()
        return column

    def vector_column(
        self, table: Table, name: str, similarity: Similarity, dimensions: int
    ) -> VectorColumn:
        key, vectors = (
            (table is self.vertices, name, similarity.name, dimensions),
            self.saved.vectors,
        )

        def make() -> VectorColumn:
            saved = vectors.get(repr(key), {})
            if len(vectors) < DERIVED_MAX:
                vectors[repr(key)] = saved
            return VectorColumn(self.file, saved, table.base_end, similarity, dimensions)

        return self.derived_now(key, make)

    async def preload(self) -> None:
        """Read the whole base once, if it :attr:`fits_memory`. Raises CacheFailed."""
        if not self._is_preloaded and self.fits_memory:
            self._is_preloaded = True
            for pages in reversed(self._pages):
                (await pages.pin(np.array(list(pages.extents), np.int64))).close()
            for table in (self.vertices, self.edges):
                for some in in_chunks(table.extents(slice(None)), _PRELOADED_BLOCKS):
                    await self.file.blocks(some)

    def new_edges(self, kind: int | None, outward: bool) -> Postings:
        """Return the tail's edges of a kind, or of all kinds, by their near end."""
        end, postings = self._recent.get((kind, outward), (self.edges.base_end, Postings()))
        if end < self.edges.end:
            postings = self._with_edges(postings, self.edges.created(end), kind, outward)
            self._recent[kind, outward] = self.edges.end, postings
        return postings

    def _with_edges(
        self, postings: Postings, edges: Array, kind: int | None, outward: bool
    ) -> Postings:
        if kind is not None:
            edges = edges[self.edges.kind.take(edges) == kind]
        return postings.extended(gather(self.source if outward else self.target, edges), edges)

    def have_new_edges(self, vertices: Array) -> Array:
        """Return a mask that includes the ends of all :meth:`new_edges`."""
        return self.has_new_edges.take(vertices)

    # Partitions.

    def homes_of(self, table: Table, numbers: Array) -> Array:
        """Return the relative partition of each entity."""
        if table.homes is not None:
            return table.homes.of(numbers)
        vertices = numbers if table is self.vertices else self.source.take(numbers)
        return self.shard.homes_of(self.vertices.id.take(vertices))

    def ranges(
        self,
        table: Table,
        ranges: Iterable[tuple[int, int]],
        partitions: Collection[Partition] | None,
    ) -> Iterable[tuple[int, int]]:
        """Narrow ranges of base rows to some partitions. Only a sharded generation can do so."""
        if table.homes is None or partitions is None:
            return ranges
        homes, wanted = table.homes, self.shard.mask(partitions)
        return [
            it for begin, end in ranges if begin < end for it in homes.ranges(begin, end, wanted)
        ]

    # The directory.

    @property
    def directory(self) -> Postings:
        """The numbers of the base vertices, by id."""
        if (pages := self.directory_pages).absent:
            pages.require(pages.chunks_between(1, self.vertices.base_end))
        return self._directory

    def numbers_of(self, ids: Iterable[EntityId]) -> Array:
        """Return the numbers of vertices, whether or not they still exist; 0 for unknown ids."""
        keys = np.frombuffer(b"".join(ids), ">u8").astype(np.uint64)
        numbers = self.directory.lookup(keys)
        if self._new_vertices and len(missing := (numbers == 0).nonzero()[0]):
            numbers[missing] = [self._new_vertices.get(it, 0) for it in keys[missing].tolist()]
        return numbers

    def new_edge_numbers(self, ids: Array, sources: Array) -> Array:
        """Return the numbers of the tail's edges, whether or not they still exist; 0 for others."""
        keys = zip(ids.tolist(), sources.tolist(), strict=True)
        return np.fromiter((self._new_edges.get(it, 0) for it in keys), np.int64)

    def _vertex(self, id: int) -> int:
        keys, numbers = self.directory
        place = bisect_left(known := keys.data, id)
        if place < len(known) and known[place] == id:
            return int(numbers[place])
        return self._new_vertices.get(id, 0)

    def _edge(self, id: int, kind: int, source: int, target: int) -> int:
        """Return the number of an existing edge, or 0."""
        number = self._new_edges.get((id, source), 0)
        if not number and kind + 1 < len(self.edges.bounds):
            low, high = self.edges.bounds[kind : kind + 2]
            for paged, end in ((self.source, source), (self.target, target)):
                ends = paged.between(low, high).data
                low, high = low + bisect_left(ends, end), low + bisect_right(ends, end)
            if len(found := (self.edges.id.between(low, high) == id).nonzero()[0]):
                number = low + int(found[0])
        return 0 if self.edges.is_deleted(number) else number

    # Changes. Those of one entity come in timestamp order, and a vertex's before its edges'.

    def change_vertex(self, version: Version) -> None:
        entity, timestamp, record, is_deletion = version
        number = self._vertex(entity)
        if not is_deletion:
            kind = self.vertices.kinds.code_of(record_labels(record))
            row = self.vertices.append(number, entity, timestamp, kind, record)
            if not number:
                self._new_vertices[entity] = row
        elif number:
            self.vertices.append(number, entity, timestamp, 0, b"")
        else:
            return
        if (homes := self.vertices.homes) is not None:
            homes.tail[self.vertices.end - 1] = entity % self.shard.partitions.count

    def change_edge(self, version: Version) -> None:
        """An edge whose end is missing, as after a recovery until it is repaired, is left out."""
        entity, timestamp, record, is_deletion = version
        label, ends, properties = split_edge(record)
        source = self._vertex(source_id := int.from_bytes(ends[:ID_BYTES]))
        target = self._vertex(int.from_bytes(ends[ID_BYTES:]))
        kind = self.edges.kinds.code_of((label,))
        number, row = self._edge(entity, kind, source, target), self.edges.end
        if is_deletion:
            if number:
                self.edges.append(number, entity, timestamp, 0, b"")
        elif number:
            self.edges.append(number, entity, timestamp, kind, properties)
        elif source and target:
            number = self.edges.append(0, entity, timestamp, kind, properties)
            self._new_edges[entity, source] = number
            _, sources, targets = self.edges.topology.arrays
            sources[number], targets[number] = source, target
            self.has_new_edges[source] = self.has_new_edges[target] = True
            if source == target:
                self.looped.add(kind)
        else:
            self.saved.base.omits_edges = True
        if (homes := self.edges.homes) is not None and row < self.edges.end:
            homes.tail[row] = source_id % self.shard.partitions.count
