"""Generation of the column cache: a base at one timestamp, and the versions written since.

A generation serves every timestamp from ``floor`` to ``watermark``. Versions are appended only once
all of them up to some timestamp are known, so none ever arrives below a reader. When the tail is
full, a new generation replaces this one; running statements keep the old one.

Adjacency lists, property columns and value indexes are *derived* from the tables on first use, and
evicted in least-recently-used order.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left, bisect_right
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Hashable, Iterable, Mapping
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol, TypeVar, cast
from weakref import WeakSet, WeakValueDictionary

import numpy as np

from cluster_core.columns.arrays import Array, Postings, gather
from cluster_core.columns.statistics import CacheStatistics, EdgeEnds
from cluster_core.columns.table import Table
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp
from cluster_core.graph.model.records import record_labels, split_edge

__all__ = ["Generation", "Version", "WantedColumn", "WantedIndex"]

_VERTEX_BYTES: Final = 20
"""A base vertex has a timestamp and an entry in the directory, besides its row."""
_EDGE_BYTES: Final = 8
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


class Sized(Protocol):
    @property
    def size_bytes(self) -> int: ...


S = TypeVar("S", bound=Sized)


class Version(NamedTuple):
    """A change of a vertex or an edge. A deletion has the record of the version before it."""

    id: int
    timestamp: Timestamp
    record: bytes
    is_deletion: bool


class WantedIndex(NamedTuple):
    """A value index to build in the background."""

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


class Generation:
    """The vertex and edge tables, the directory of ids, and what is derived from them."""

    def __init__(self, floor: Timestamp, vertices: Table, edges: Table) -> None:
        self.floor: Final = floor
        self.watermark = floor
        self.vertices: Final = vertices
        self.edges: Final = edges
        self.source: Final[Array] = np.zeros(edges.capacity, np.int32)
        """By edge number. The base edges of a type are sorted by source and then by target."""
        self.target: Final[Array] = np.zeros(edges.capacity, np.int32)
        self.directory = Postings()
        """The numbers of the base vertices, by id."""
        self.ends: EdgeEnds | None = None
        self.looped: set[int] = set()
        """The edge kinds that have a self-loop."""
        self.omits_edges = False
        """True if an edge was left out because one of its ends is missing."""
        self.has_new_edges: Final[Array] = np.zeros(vertices.capacity, np.bool_)
        """By vertex number: True if an edge in the tail starts or ends there."""
        self.batch_rows = 0
        """The number of rows whose property values may be in memory at once."""
        self.derived_bytes_max = 0
        """The memory that the tables left for derived structures, at the last :meth:`shrink`."""
        self.readers: Final[WeakSet[object]] = WeakSet()
        """The views that are open on this generation."""
        self.wanted: Final[list[WantedIndex | WantedColumn]] = []
        """The structures to derive in the background, from the last. Indexes come first."""
        self._decoded_rows = Counter[Hashable]()
        self._index_misses = Counter[Hashable]()
        self._new_vertices: dict[int, int] = {}
        self._new_edges: dict[tuple[int, int], int] = {}
        """By id and source: an edge id is unique only within its source's partition."""
        self._recent: dict[tuple[int | None, bool], tuple[int, Postings]] = {}
        self._statistics: tuple[int, CacheStatistics] | None = None
        self._derived: OrderedDict[Hashable, Sized] = OrderedDict()
        self._deriving: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    # Size.

    @property
    def tail_rows(self) -> int:
        return sum(table.end - table.base_end for table in (self.vertices, self.edges))

    @property
    def tail_capacity(self) -> int:
        return self.vertices.capacity - self.vertices.base_end

    @property
    def table_bytes(self) -> int:
        """The memory that cannot be evicted."""
        own = _VERTEX_BYTES * self.vertices.base_end + _EDGE_BYTES * self.edges.base_end
        return own + self.vertices.size_bytes + self.edges.size_bytes

    @property
    def derived_bytes(self) -> int:
        return sum(map(attrgetter("size_bytes"), self._derived.values()))

    @property
    def size_bytes(self) -> int:
        return self.table_bytes + self.derived_bytes

    def shrink(self, size_bytes: int) -> int:
        """Evict derived structures until the generation fits ``size_bytes``. Return its size."""
        self.derived_bytes_max = size_bytes - self.table_bytes
        excess = self.derived_bytes - self.derived_bytes_max
        while len(self._derived) > (0 if excess > 0 else DERIVED_MAX):
            excess -= self._derived.popitem(last=False)[1].size_bytes
        return size_bytes + excess

    def statistics(self) -> CacheStatistics:
        """Return the same object until the tables have grown by a tenth, so plans stay cached."""
        rows = self.vertices.end + self.edges.end
        if self._statistics is None or rows > 1.1 * self._statistics[0]:
            assert self.ends is not None
            self._statistics = rows, CacheStatistics(self.vertices, self.edges, self.ends)
        return self._statistics[1]

    # Derived structures.

    def built(self, index: WantedIndex) -> Sized | None:
        """Return a value index if it is built, and otherwise count a miss."""
        if (key := (index.labels, index.key)) not in self._derived:
            self._count_index_miss(index)
            return None
        self._derived.move_to_end(key)
        return self._derived[key]

    def _count_index_miss(self, index: WantedIndex) -> None:
        """Count a lookup that lacked a value index, and request the index if that happens often.

        It is requested once, so an index that does not fit the budget is not built repeatedly.
        """
        key = index.labels, index.key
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

    def may_grow(self, structures: Mapping[Any, Sized]) -> bool:
        """Return True if none of ``structures`` is evicted, and half of the budget is free."""
        are_kept = all(self._derived.get(key) is it for key, it in structures.items())
        return are_kept and 2 * self.derived_bytes <= self.derived_bytes_max

    def derived_now(self, key: Hashable, make: Callable[[], S]) -> S:
        if key not in self._derived:
            self._derived[key] = make()
        self._derived.move_to_end(key)
        return cast("S", self._derived[key])

    async def derived(self, key: Hashable, make: Callable[[], Awaitable[S]]) -> S:
        """Return the structure under ``key``. Of concurrent statements, only one makes it."""
        if key not in self._derived:
            async with self._deriving.setdefault(key, asyncio.Lock()):
                if key not in self._derived:
                    self._derived[key] = await make()
        self._derived.move_to_end(key)
        return cast("S", self._derived[key])

    def new_edges(self, kind: int | None, outward: bool) -> Postings:
        """Return the tail's edges of a kind, or of all kinds, by their near end."""
        end, postings = self._recent.get((kind, outward), (self.edges.base_end, Postings()))
        if end < self.edges.end:
            edges = self.edges.created(end)
            if kind is not None:
                edges = edges[self.edges.kind.take(edges) == kind]
            nears = gather(self.source if outward else self.target, edges)
            postings = postings.extended(nears, edges)
            self._recent[kind, outward] = self.edges.end, postings
        return postings

    # The directory.

    def numbers_of(self, ids: Iterable[EntityId]) -> Array:
        """Return the numbers of vertices, whether or not they still exist; 0 for unknown ids."""
        keys = np.frombuffer(b"".join(ids), ">u8").astype(np.uint64)
        numbers = self.directory.lookup(keys)
        if self._new_vertices and len(missing := (numbers == 0).nonzero()[0]):
            numbers[missing] = [self._new_vertices.get(it, 0) for it in keys[missing].tolist()]
        return numbers

    def _vertex(self, id: int) -> int:
        known = self.directory.keys.data
        place = bisect_left(known, id)
        if place < len(known) and known[place] == id:
            return int(self.directory.items[place])
        return self._new_vertices.get(id, 0)

    def _edge(self, id: int, kind: int, source: int, target: int) -> int:
        """Return the number of an existing edge, or 0."""
        number = self._new_edges.get((id, source), 0)
        if not number and kind + 1 < len(self.edges.bounds):
            low, high = self.edges.bounds[kind : kind + 2]
            for ends, end in ((self.source.data, source), (self.target.data, target)):
                low, high = bisect_left(ends, end, low, high), bisect_right(ends, end, low, high)
            if len(found := (self.edges.id[low:high] == id).nonzero()[0]):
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

    def change_edge(self, version: Version) -> None:
        """An edge whose end is missing, as after a recovery until it is repaired, is left out."""
        entity, timestamp, record, is_deletion = version
        label, ends, properties = split_edge(record)
        source = self._vertex(int.from_bytes(ends[:ID_BYTES]))
        target = self._vertex(int.from_bytes(ends[ID_BYTES:]))
        kind = self.edges.kinds.code_of((label,))
        number = self._edge(entity, kind, source, target)
        if is_deletion:
            if number:
                self.edges.append(number, entity, timestamp, 0, b"")
        elif number:
            self.edges.append(number, entity, timestamp, kind, properties)
        elif source and target:
            number = self.edges.append(0, entity, timestamp, kind, properties)
            self._new_edges[entity, source] = number
            self.source[number], self.target[number] = source, target
            self.has_new_edges[source] = self.has_new_edges[target] = True
            if source == target:
                self.looped.add(kind)
        else:
            self.omits_edges = True
