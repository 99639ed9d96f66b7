"""Scans, index lookups and joins by value on the column cache.

Like the store's, a lookup finds a superset of the matches, and the filter after it narrows them. A
value index is built on first use. Until then a declared index of the store answers small lookups,
so that a point read never waits for a whole column to be decoded. After a few such lookups, the
cache builds the value index in the background.
"""

from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise, repeat
from types import NoneType
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, cuts
from cluster_core.columns.reads.scan_order import in_scan_order, merged
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.properties import STRING_CHARACTERS_MAX
from cluster_core.columns.tables.table import Table
from cluster_core.columns.tables.value_index import ValueIndex
from cluster_core.common.types import Partition
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.context import BATCH, READ_WORK
from cluster_core.cypher.runtime.input_order import in_input_order
from cluster_core.cypher.runtime.operators.joins import CompositeAccess, Key, Open
from cluster_core.cypher.runtime.operators.scans import ScanSpec, paired
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage
from cluster_core.cypher.runtime.vectors import Nodes, Objects, Relationships, Scalar, Vector
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Element
from cluster_core.scan.plan import AllOf, Comparison, OrderBy

__all__ = [
    "CachedCount",
    "CachedOrder",
    "CachedScan",
    "CachedSeek",
    "OrderedCachedScan",
    "log_search",
]

_NUMBERS: Final = frozenset((int, float))
_KEYED: Final = frozenset((int, float, str, NoneType))
_BOUNDS: Final = {"ge": 0, "gt": 0, "le": 1, "lt": 1}
_RANGE_SHARE: Final = 8
"""A range of more than one in so many rows is scanned instead, which reads memory in order."""
_ROWS_PER_PARTITION: Final = 250
"""So many rows are decoded in the time that an ordered scan of the store takes per partition."""
_EXACT_FLOAT_MAX: Final = 2**53
"""From here on, several integers have the same key."""

Lookup = tuple[str, list[Datum]]
"""A property, and the keys to look up in its value index."""


def _table(view: GraphView, of: Of) -> Table:
    return view.vertices if of == "nodes" else view.edges


def _comparisons_of(search: Search) -> list[Comparison]:
    terms = search.where.conditions if isinstance(search.where, AllOf) else (search.where,)
    return [term for term in terms if isinstance(term, Comparison)]


def log_search(view: GraphView, search: Search) -> None:
    """Enter a search in the read log, if reads are tracked."""
    values = sum(len(term.value) for term in _comparisons_of(search) if type(term.value) is list)
    view.reads.search(search.of == "nodes", search.labels, search.where, values)


def _entities(view: GraphView, of: Of, numbers: Array) -> Vector:
    """Return the vector of the candidates that a logged search has found."""
    view.reads.candidates(numbers)
    return Nodes(numbers, view) if of == "nodes" else Relationships(numbers, view)


def _equal_to(
    view: GraphView, table: Table, index: ValueIndex, values: Sequence[Datum], sizes: Iterator[int]
) -> Iterator[tuple[Array, Array]]:
    """Yield the index of a value and the number of an entity that may have it."""
    kinds, parts = set(map(type, values)), (index.base, index.tail)
    if not _NUMBERS.isdisjoint(kinds):
        keys = np.array([it if type(it) in _NUMBERS else np.nan for it in values], np.float64)
        yield from view.lookup(table, [it.numbers for it in parts], keys, keys, sizes)
    if str in kinds:
        key_of = index.key_of
        codes = np.array([key_of(it) if type(it) is str else -1 for it in values])
        yield from view.lookup(table, [it.strings for it in parts], codes, codes, sizes)


def _runs_of_one_type(keys: Sequence[Datum]) -> list[slice]:
    """Split keys into runs that :func:`_equal_to` looks up in their order."""
    kinds = set(map(type, keys))
    if str not in kinds or _NUMBERS.isdisjoint(kinds):
        return [slice(0, len(keys))]
    changes = np.diff([type(it) is str for it in keys]).nonzero()[0] + 1
    return [slice(*it) for it in pairwise([0, *changes.tolist(), len(keys)])]


def _are_keys(values: Sequence[Datum]) -> bool:
    """Return True if a value index lists all entities that have one of these values."""
    lengths = map(len, filter(str.__instancecheck__, values))
    return _KEYED.issuperset(map(type, values)) and max(lengths, default=0) <= STRING_CHARACTERS_MAX


def _keys_of(comparison: Comparison) -> list[Datum] | None:
    """Return the distinct index keys of an ``=`` or ``IN`` that a value index can look up."""
    value = comparison.value
    values = value if comparison.op == "in" and isinstance(value, list) else [value]
    if comparison.op not in ("eq", "in") or not _are_keys(values):
        return None
    return list(dict.fromkeys(float(it) if type(it) is int else it for it in values))


def _are_exact(keys: list[Datum]) -> bool:
    """Return True if no other number has the same key as one of these values."""
    return all(type(it) is not float or abs(it) < _EXACT_FLOAT_MAX for it in keys)


def _among(name: str, keys: list[Datum]) -> Comparison | None:
    """Return a predicate that holds for all entities with one of ``keys``, if they are exact."""
    sought = [it for it in keys if it is not None]
    return Comparison(name, "in", sought) if _are_exact(sought) else None


def _range_of(comparisons: Sequence[Comparison], name: str) -> tuple[float, float] | None:
    """Return inclusive bounds for a property, if it is compared with numbers."""
    bounds: tuple[list[float], list[float]] = ([], [])
    for it in comparisons:
        if it.property == name and it.op in _BOUNDS and type(it.value) in _NUMBERS:
            bounds[_BOUNDS[it.op]].append(float(it.value))  # type: ignore[arg-type]
    return (
        (max(bounds[0], default=-np.inf), min(bounds[1], default=np.inf)) if any(bounds) else None
    )


@dataclass
class CachedScan(BatchStage):
    slot: int
    spec: ScanSpec
    first: int | None
    """The size of the first batch, if the consumer may stop early."""
    row_by_row: bool
    indexed: tuple[str, ...]
    """The properties that have a declared index or constraint."""
    store_rows_max: int
    """The most matches that are read through the store's index; 0 if it has none that applies."""
    order_tag: int | None
    """A free slot, if the order of the input rows is kept."""
    exact: int | None = field(default=None, kw_only=True)
    """The slot that is set to true if a value index finds exactly the matches of ``spec``."""
    is_ordered: bool = field(default=False, kw_only=True)
    """The matches come in scan order, as those of the store do."""
    partitions: tuple[Partition, ...] | None = field(default=None, init=False)
    """If set, the matches in other partitions may be left out."""

    def __post_init__(self) -> None:
        self.sizes = self.run.graph.sizes(self.first)
        self.table = _table(self.run.graph, self.spec.of)

    async def index(self, name: str) -> ValueIndex | None:
        view = self.run.graph
        return await view.usable_index(self.table, self.spec.labels, name, self.partitions)

    def count_lookup(self, name: str) -> None:
        self.run.value_lookups += 1
        if name in self.indexed:
            self.run.store.count_cached_lookup(self.spec.labels, name)

    async def accept(self, batch: Batch) -> Batches:
        for part in batch.slices(1 if self.row_by_row else len(batch)):
            search, is_exact = await self.spec.search(self.run, part.slice(0, 2).rows())
            if search is None:
                continue
            comparisons = _comparisons_of(search)
            lookup = self._lookup(comparisons)
            if (stored := await self._from_store(search, comparisons, lookup)) is not None:
                for pairs in self._with_stored(part, stored):
                    yield pairs
                continue
            if await self._has_lost_index(search, lookup):
                for some in [part] if self.order_tag is None else part.slices(1):
                    async with aclosing(self.run.store.scan(search)) as pages:
                        async for page in pages:
                            for rows in paired(self.slot, ((it, page) for it in some.rows())):
                                yield rows
                continue
            log_search(self.run.graph, search)
            columns = part.columnar()
            if self.exact is not None:
                is_exact = (
                    is_exact and len(comparisons) == 1 and await self._is_exact(search, lookup)
                )
                columns.set(self.exact, Scalar(is_exact, len(columns)))
            found = partial(self.found, search=search, comparisons=comparisons, lookup=lookup)
            outputs = in_input_order(self.run, columns, self.order_tag, found)
            async with aclosing(outputs):
                async for output in outputs:
                    yield output

    def _with_stored(self, rows: Batch, stored: list[Element]) -> Iterator[Batch]:
        """Pair each row with each element that the store has found."""
        if len(rows) == 1:
            yield from map(RowBatch, paired(self.slot, [(rows.rows()[0], stored)]))
            return
        columns, count, size = rows.columnar(), len(rows) * len(stored), self.run.graph.batch_rows
        for begin in range(0, count, size):
            owners, places = np.divmod(np.arange(begin, min(begin + size, count)), len(stored))
            output = columns.take(owners)
            output.set(self.slot, Objects(stored).take(places))
            yield output

    async def _has_lost_index(self, search: Search, lookup: Lookup | None) -> bool:
        if lookup is None or not self.run.graph.is_streaming:
            return False
        return await self.index(lookup[0]) is None

    async def _is_exact(self, search: Search, lookup: Lookup | None) -> bool:
        """Return True if the value index lists only the nodes that have one of the keys."""
        if lookup is None or not _are_exact(lookup[1]):
            return False
        name, keys = lookup
        if not (texts := [it for it in keys if type(it) is str]):
            return True
        index = await self.index(name)
        # A string without a code may be found by a hash.
        return index is not None and all(text in index.column.codes for text in texts)

    def _lookup(self, comparisons: list[Comparison]) -> Lookup | None:
        """Choose the comparison to look up, preferably one that has a declared index."""
        chosen = None
        for it in comparisons:
            if (keys := _keys_of(it)) is not None and self._may_index(it.property):
                if it.property in self.indexed:
                    return it.property, keys
                chosen = chosen or (it.property, keys)
        return chosen

    def _may_index(self, name: str) -> bool:
        """Relationships are many, so an index that nobody has declared is built only in the
        background."""
        view, labels, is_declared = self.run.graph, self.spec.labels, name in self.indexed
        fits = view.can_index(self.table, labels)
        if self.spec.of == "nodes":
            return is_declared or fits
        return fits and (is_declared or view.probe_index(self.table, labels, name))

    async def _from_store(
        self, search: Search, comparisons: list[Comparison], lookup: Lookup | None
    ) -> list[Element] | None:
        """Return the matches if the store's index is the better way to them, and they are few."""
        if not self.store_rows_max or not comparisons:
            return None
        if lookup is not None:
            name, keys = lookup
            is_built = self.run.graph.probe_index(self.table, search.labels, name)
            if is_built or len(keys) > self.store_rows_max:
                return None
        elif any(_range_of(comparisons, it) and self._may_index(it) for it in self.indexed):
            return None
        found: list[Element] = []
        async with aclosing(self.run.store.scan(search, first=self.store_rows_max + 1)) as pages:
            async for page in pages:
                found += page
                if len(found) > self.store_rows_max:
                    return None
        return found

    async def found(
        self,
        rows: ColumnBatch,
        search: Search,
        comparisons: list[Comparison],
        lookup: Lookup | None,
    ) -> AsyncGenerator[Batch]:
        for numbers in await self._candidates(search, comparisons, lookup):
            for output in self.product(rows, numbers):
                yield output

    async def _candidates(
        self, search: Search, comparisons: list[Comparison], lookup: Lookup | None
    ) -> Iterator[Array]:
        view, table = self.run.graph, self.table
        if (found := await self._from_index(comparisons, lookup)) is not None:
            if not self.is_ordered:
                return found
            numbers = np.concatenate([EMPTY, *found])
            ordered = await in_scan_order(view.generation, table, numbers, view.spend)
            return view.own_last(table, merged([ordered], view.sizes(self.first)))
        if search.of != "nodes":
            await view.hold_edges(search.labels or None)
        if self.is_ordered:
            found = await view.ordered_scan(table, search.labels, self.sizes, self.partitions)
            return view.own_last(table, found)
        return view.scan(table, search.labels, self.sizes, self.partitions)

    async def _from_index(
        self, comparisons: list[Comparison], lookup: Lookup | None
    ) -> Iterator[Array] | None:
        view = self.run.graph
        if lookup is not None and (index := await self.index(lookup[0])):
            self.count_lookup(lookup[0])
            return self.listed(_equal_to(view, self.table, index, lookup[1], self.sizes))
        for name in self.indexed:
            bounds = _range_of(comparisons, name)
            if bounds is not None and self._may_index(name) and (index := await self.index(name)):
                parts = [index.base.numbers, index.tail.numbers]
                low, high = np.array(bounds[:1]), np.array(bounds[1:])
                count = sum(int(it.ranges(low, high)[1][0]) for it in parts)
                # The order of rows shows this choice, so hidden elements must not decide it.
                is_narrow = _RANGE_SHARE * count <= sum(len(it.keys) for it in parts)
                if is_narrow or (view.policy and view.hides_some(self.table, self.spec.labels)):
                    self.count_lookup(name)
                    return self.listed(view.lookup(self.table, parts, low, high, self.sizes))
        return None

    def listed(self, found: Iterator[tuple[Array, Array]]) -> Iterator[Array]:
        """Return what a value index has found. Unlike a scan, it has any partitions."""
        return (numbers for _, numbers in found)

    def product(self, rows: ColumnBatch, numbers: Array) -> Iterator[ColumnBatch]:
        """Pair each row with each of ``numbers``."""
        step = max(self.run.graph.batch_rows // max(len(numbers), 1), 1)
        for begin in range(0, len(rows), step):
            owners = np.arange(begin, min(begin + step, len(rows)))
            output = rows.take(owners.repeat(len(numbers)))
            paired_with = numbers if len(owners) == 1 else np.tile(numbers, len(owners))
            output.set(self.slot, _entities(self.run.graph, self.spec.of, paired_with))
            yield output


@dataclass
class OrderedCachedScan(CachedScan):
    """A scan in the order of a numeric property, which lets a top-k sort stop early.

    The nodes that the sorted base does not cover come first, in any order.
    """

    by_row = False

    wanted: OrderBy
    presorted: int

    async def found(
        self,
        rows: ColumnBatch,
        search: Search,
        comparisons: list[Comparison],
        lookup: Lookup | None,
    ) -> AsyncGenerator[Batch]:
        view, name = self.run.graph, self.wanted.property
        if (index := await self.index(name)) is None:
            for numbers in view.scan(view.vertices, search.labels, self.sizes):
                for unsorted in self.product(rows, numbers):
                    yield unsorted
            return
        self.count_lookup(name)
        unordered = [index.tail.numbers.items]
        keys, items = index.base.numbers
        if (bounds := _range_of(comparisons, name)) is None:
            unordered += [index.base.others, index.tail.others]
        else:
            chosen = slice(keys.searchsorted(bounds[0]), keys.searchsorted(bounds[1], "right"))
            keys, items = keys[chosen], items[chosen]
        for some in unordered:
            for output in self._visible(rows, some, is_ordered=False):
                yield output
        while len(keys):  # each run ends with all rows of its last key, since keys may be rounded
            size = min(next(self.sizes), len(keys))
            if self.wanted.descending:
                cut = keys.searchsorted(keys[-size])
                some, keys, items = items[cut:][::-1], keys[:cut], items[:cut]
            else:
                cut = keys.searchsorted(keys[size - 1], "right")
                some, keys, items = items[:cut], keys[cut:], items[cut:]
            for output in self._visible(rows, some, is_ordered=len(rows) == 1):
                yield output

    def _visible(self, rows: ColumnBatch, found: Array, *, is_ordered: bool) -> Iterator[Batch]:
        view = self.run.graph
        for begin in range(0, len(found), size := view.batch_rows):
            numbers, is_visible = view.current(self.table, found[begin : begin + size])
            for output in self.product(rows, numbers[is_visible]):
                if is_ordered and begin + size >= len(found):
                    output.set(self.presorted, Scalar(True, len(output)))
                yield output


@dataclass
class CachedOrder(CompositeAccess):
    """An ordered scan by the value index or by the store's index, whichever costs less.

    The store searches every partition. A value index must be built first, and sorts only numbers.
    """

    labels: tuple[str, ...]
    name: str
    cached: Open
    stored: Open

    async def candidates(self, batch: Batch) -> AsyncGenerator[Batch]:
        access = self.cached if await self._prefers_cache() else self.stored
        async with aclosing(self.through(access, batch)) as outputs:
            async for output in outputs:
                yield output

    async def _prefers_cache(self) -> bool:
        view, labels = self.run.graph, self.labels
        table, rows_max = (
            view.vertices,
            _ROWS_PER_PARTITION * view.generation.shard.partitions.count,
        )
        if view.count(table, labels) <= rows_max:
            return True
        if view.policy and not view.policy.nodes.shows_key_of_matches(labels, self.name):
            return view.can_index(table, labels)  # the store would scan for the hidden values
        if not (view.can_index(table, labels) and view.probe_index(table, labels, self.name)):
            return False
        if (index := await view.usable_index(table, labels, self.name)) is None:
            return False
        unsorted = index.base.others, index.tail.others, index.tail.numbers.items
        return sum(map(len, unsorted)) <= rows_max


@dataclass
class CachedCount(BatchStage):
    """Sets each row's multiplicity to the number of nodes with some labels, or edges of a type."""

    of: Of
    labels: tuple[str, ...]
    times: int

    async def accept(self, batch: Batch) -> Batches:
        view = self.run.graph
        view.reads.search(self.of == "nodes", self.labels, None)
        if count := await view.counted(_table(view, self.of), self.labels):
            batch.set(self.times, Scalar(count, len(batch)))
            yield batch


@dataclass
class CachedSeek(CompositeAccess):
    """An index join on one property."""

    slot: int
    of: Of
    labels: tuple[str, ...]
    name: str
    key: Key
    fallback: Open
    """The access path for the values that a value index cannot look up, and until it is built."""
    store_rows_max: int
    """The input rows that are looked up in the store's index; 0 if it has none."""
    in_order: bool
    """The order of the input rows is kept."""

    def __post_init__(self) -> None:
        self.table, self.rows_max = _table(self.run.graph, self.of), BATCH
        is_declared = self.of == "nodes" and self.store_rows_max > 0
        self.may_index = is_declared or self.run.graph.can_index(self.table, self.labels)

    async def accept(self, batch: Batch) -> Batches:
        view, table = self.run.graph, self.table
        for part, values in await self._parts(batch):
            keyed = None if values is None else await self._keys(values)
            if not (keyed and (index := await view.usable_index(table, self.labels, self.name))):
                async with aclosing(self.through(self.fallback, part)) as outputs:
                    async for output in outputs:
                        yield output
                continue
            (owners, keys), rows = keyed, part.columnar()
            self.run.value_lookups += 1
            self.run.store.count_cached_lookup(self.labels, self.name)
            if view.reads.is_logging:
                where = _among(self.name, keys)
                view.reads.search(self.of == "nodes", self.labels, where, len(keys))
            for some in _runs_of_one_type(keys) if self.in_order else [slice(0, len(keys))]:
                for places, numbers in _equal_to(view, table, index, keys[some], view.sizes()):
                    found = rows.take(owners[some].take(places))
                    found.set(self.slot, _entities(view, self.of, numbers))
                    yield found
                await self.run.spend(READ_WORK)

    async def _parts(self, batch: Batch) -> list[tuple[Batch, list[Datum] | None]]:
        """Split the rows by the lengths of their lists. Those of the fallback have no values."""
        view = self.run.graph
        self.store_rows_max -= len(batch)
        if not self.may_index or not (
            self.store_rows_max < 0 or view.probe_index(self.table, self.labels, self.name)
        ):
            return [(batch, None)]
        try:
            values = (await self.key.evaluator.vector(self.run, batch)).values()
        except CypherError:
            return [(batch, None)]
        await self.run.spend(len(values))
        if not self.key.is_list:
            return [(batch, values)]
        lengths = np.array([len(value) if type(value) is list else 1 for value in values])
        parts = cuts(lengths, repeat(self.run.batch_rows))
        return [(batch.slice(part.start, part.stop), values[part]) for part in parts]

    async def _keys(self, values: list[Datum]) -> tuple[Array, list[Datum]] | None:
        """Return the row of each key, and the keys."""
        if not self.key.is_list:
            return (np.arange(len(values)), values) if _are_keys(values) else None
        lists: list[list[Datum]] = []
        for items in values:
            if (keys := _keys_of(Comparison("", "in", items))) is None:
                return None
            lists.append(keys)
            await self.run.spend(len(items) if type(items) is list else 1)
        owners = np.arange(len(lists)).repeat(list(map(len, lists)))
        return owners, [key for keys in lists for key in keys]
