"""Census of the graph for the schema procedures: counts, connections and property types.

It reads the column cache's arrays where it can, and otherwise the store. A sample is the start of
a scan in the store's order, so both read the same elements.
"""

from collections import Counter
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import aclosing, asynccontextmanager
from functools import partial
from itertools import compress, repeat
from typing import Final, NamedTuple, cast

import numpy as np

from cluster_core.columns.files.data_file import CacheFailed
from cluster_core.columns.primitives.arrays import VECTOR_ROWS, Array
from cluster_core.columns.reads.key_lists import key_lists
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import Table
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.semantics.property_values import mixes_numbers
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import KINDS, Datum, Element, Node, Relationship

__all__ = [
    "PAGE",
    "STORED_KINDS",
    "Census",
    "Group",
    "Tally",
    "cached_sample",
    "census_of",
    "sampled",
]


Group = tuple[tuple[str, ...], ...]
"""The labels of a node; or the type of a relationship, and optionally the labels of its ends."""
_Consumer = Callable[[Sequence[Mapping[str, Datum]]], Awaitable[None]]

PAGE: Final = 200
_ROWS_PER_WORK: Final = 40
_PATTERNS: Final[dict[Of, str]] = {"nodes": "(e)", "edges": "()-[e]->()"}
_RENAMED: Final = {"Integer": "Long", "Float": "Double", "Bytes": "ByteArray", "Uuid": "UUID"}
_STORED_TYPES: Final = {
    cls: _RENAMED.get(name, name)
    for cls, kind in KINDS.items()
    if (name := str(kind.name).title().replace("_", "").replace("etime", "eTime")) != "List"
}
STORED_KINDS: Final = {name: KINDS[cls] for cls, name in _STORED_TYPES.items()}
"""By Neo4j's name for the type of a property. Lists, such as ``LongArray``, are not among them."""


class Tally:
    """The numbers of elements by group, and of their properties by name and stored type."""

    def __init__(self, call: Invocation) -> None:
        self._call = call
        self.totals: Counter[Group] = Counter()
        self.types: dict[Group, dict[str, Counter[str]]] = {}
        self.first_types: dict[str, str] = {}
        """The type of each property in the first element that has it."""

    async def add(self, group: Group, signature: tuple[str, ...], count: int) -> None:
        known, size = self.types.setdefault(group, {}), len(signature) // 2
        self._call.keep(ELEMENT_BYTES * (group not in self.totals))
        self.totals[group] += count
        for key, name in zip(signature[:size], signature[size:], strict=True):
            if key not in known:
                self._call.keep(ELEMENT_BYTES + len(key))
                self.first_types.setdefault(key, name)
                known[key] = Counter()
            known[key][name] += count
        await self._call.spend(3 + 2 * size)


@asynccontextmanager
async def census_of(
    call: Invocation, labels: Collection[str] | None = None
) -> AsyncGenerator[Census]:
    """Open a census that will read the nodes with some ``labels``, or the whole graph."""
    store, view = call.store, None
    stats = await store.graph_stats(labels or (), ())
    whole = stats.nodes[None], stats.edges[None]
    samples = whole if labels is None else [stats.nodes[label] for label in labels]
    if store.wants_columns(cost := sum(sample.count for sample in samples)):
        view = call.view or await store.columns(cost, (), call.spend)
    try:
        yield Census(call, None if view is None or view.generation.omits_edges else view)
    finally:
        if view is not None and view is not call.view:
            view.close()


class Census:
    """The graph at a statement's snapshot. Create it with :func:`census_of`."""

    def __init__(self, call: Invocation, view: GraphView | None) -> None:
        self.call: Final = call
        self._view = view

    async def cached[T](self, read: Callable[[GraphView], Awaitable[T]]) -> T | None:
        """Read the cache. Return None if it is not available."""
        if (view := self._view) is not None:
            try:
                return await read(view)
            except CacheFailed:
                view.generation.file.budget.count_fallback()
                self._view = None
        return None

    async def counts(self, of: Of) -> dict[str, int]:
        """Count the elements of each label or type."""
        if (view := self._view) is None:
            return await self.call.store.count_by_label(of)
        table, counts = _searched(view, of), Counter[str]()
        if view.policy is not None:
            visible = await self.cached(partial(_visible_counts, table))
            return await self.counts(of) if visible is None else visible
        for names, count in zip(table.kinds.names, table.counts_at(view.timestamp), strict=False):
            counts.update(dict.fromkeys(names, count))
            await view.spend(3)
        return dict(sorted((+counts).items()))

    async def node_count(self) -> int:
        if (view := self._view) is None:
            return await self.call.store.count(Search("nodes"))
        return view.count(_searched(view, "nodes"), ())

    async def property_keys(self) -> set[str]:
        """Return the keys of all elements. There is no catalog of them.

        A statement can use the caches of all servers, but evaluates ``keys()`` row by row if some
        are hidden. A tally hides them once for each distinct list.
        """
        keys: set[str] = set()
        for of, pattern in _PATTERNS.items():
            if (view := self._view) and view.policy is not None and view.generation.held is None:
                keys.update((await self.tally(of, None)).first_types)
            else:
                statement = f"MATCH {pattern} UNWIND keys(e) AS key RETURN DISTINCT key"
                keys.update(key for (key,) in await self.call.rows_of(statement))
        return keys

    async def read_properties(self, label: str, keys: tuple[str, ...], add: _Consumer) -> None:
        """Pass the properties of a label's nodes to ``add``, in pages and in the store's order.

        Only ``keys`` need be among them. If the cache fails, the pages start again.
        """

        async def from_cache(view: GraphView) -> bool:
            view.reads.search(True, (label,), None)
            async for nodes in cached_sample(view, table := view.vertices, (label,), -1):
                async with aclosing(view.properties(table, view.rows(table, nodes), keys)) as runs:
                    async for _, decoded in runs:
                        await add(decoded)
            return True

        if self._view and self._view.generation.held is None and await self.cached(from_cache):
            return
        async with aclosing(sampled(self.call, Search("nodes", (label,)))) as pages:
            async for page in pages:
                await add([node.current_properties() for node in page])

    async def connections(self) -> Counter[Group] | None:
        """Count all relationships by their types and ends. Return None without the cache."""
        return await self.cached(self._cached_connections)

    async def _cached_connections(self, view: GraphView) -> Counter[Group]:
        """The base is counted once, so only the tail costs time, unless labels have changed."""
        edges, nodes = _searched(view, "edges"), _searched(view, "nodes")
        await view.hold_edges(None)
        if view is not view.snapshot or nodes.relabelled:
            counts = await _connections(view, view.scan(edges, (), repeat(VECTOR_ROWS), None))
        else:
            base = await view.generation.derived("connections", partial(_BaseCounts.of, view))
            changed = edges.versioned()
            counts = base.counts - await _connections(
                view, _batches(changed[changed < edges.base_end]), in_base=True
            )
            counts += await _connections(view, _batches(changed[view.exist(edges, changed)]))
        self.call.keep(ELEMENT_BYTES * len(counts))
        return counts

    async def tally(
        self, of: Of, names: Iterable[str] | None, limit: int = -1, *, with_ends: bool = False
    ) -> Tally:
        """Tally the samples of some labels or types, each element once, or that of all elements."""
        searches = [()] if names is None else [(name,) for name in names]
        if self._view is not None and self._view.generation.held is None:
            read = partial(self._cached_tally, of, searches, limit, with_ends=with_ends)
            if (tally := await self.cached(read)) is not None:
                return tally
        call, tally, seen = self.call, Tally(self.call), set[bytes]()
        for labels in searches:
            async with aclosing(sampled(call, Search(of, labels), limit)) as pages:
                async for page in pages:
                    if with_ends:
                        edges = cast("Sequence[Relationship]", page)
                        await call.load(end for edge in edges for end in (edge.source, edge.target))
                    for element in (element for element in page if element.id not in seen):
                        group = _group_of(element, with_ends)
                        if len(searches) > 1 and len(group[0]) > 1:
                            seen.add(element.id)
                            call.keep(ELEMENT_BYTES)
                        await tally.add(group, _signature(element.current_properties()), 1)
        return tally

    async def _cached_tally(
        self,
        of: Of,
        searches: Sequence[tuple[str, ...]],
        limit: int,
        view: GraphView,
        *,
        with_ends: bool,
    ) -> Tally:
        table, tally, generation = _searched(view, of), Tally(self.call), view.generation
        ends = (generation.source, generation.target) if with_ends else ()
        tables = [table, *(_searched(view, "nodes") for _ in ends)]
        may_repeat = of == "nodes" and len(searches) > 1
        self.call.keep(table.end * may_repeat)
        is_seen = np.zeros(table.end * may_repeat, np.bool_)
        for labels in searches:
            is_ordered = limit >= 0 or bool(labels)
            async for batch in cached_sample(view, table, labels, limit, is_ordered=is_ordered):
                numbers = batch
                if may_repeat:
                    is_seen[numbers := batch[~is_seen.take(batch)]] = True
                entities = zip(tables, [numbers, *(end.take(numbers) for end in ends)], strict=True)
                columns = [owner.kinds_at(some, view.timestamp) for owner, some in entities]
                rows = table.rows_at(numbers, view.timestamp)
                codes, signatures = await key_lists(view.snapshot, table, rows, _signature)
                for count, code, *kinds in _counted([codes, *columns]):
                    group = tuple(owner.kinds.names[kinds[at]] for at, owner in enumerate(tables))
                    await tally.add(group, _masked(signatures[code], view, of, group[0]), count)
        return tally


class _BaseCounts(NamedTuple):
    """The connections in the base of a generation, which keeps them as a derived structure."""

    counts: Counter[Group]

    @classmethod
    async def of(cls, view: GraphView) -> _BaseCounts:
        end = view.edges.base_end
        spans = (np.arange(at, min(at + VECTOR_ROWS, end)) for at in range(1, end, VECTOR_ROWS))
        return cls(await _connections(view, spans, in_base=True))

    @property
    def size_bytes(self) -> int:
        return ELEMENT_BYTES * len(self.counts)


async def _connections(
    view: GraphView, batches: Iterable[Array], *, in_base: bool = False
) -> Counter[Group]:
    """Count relationships by their types and ends, at the snapshot or as the base has them."""
    tables, counts = (view.edges, view.vertices, view.vertices), Counter[Group]()
    for edges in batches:
        ends = view.generation.source.take(edges), view.generation.target.take(edges)
        columns = [
            table.kind.take(numbers) if in_base else table.kinds_at(numbers, view.timestamp)
            for table, numbers in zip(tables, (edges, *ends), strict=True)
        ]
        for count, *kinds in _counted(columns):
            counts[tuple(table.kinds.names[kinds[at]] for at, table in enumerate(tables))] += count
            await view.spend(3)
        await view.spend(100 + len(edges) // _ROWS_PER_WORK)
    return counts


async def _visible_counts(table: Table, view: GraphView) -> dict[str, int]:
    counts = {}
    for name in sorted(set[str]().union(*table.kinds.names)):
        if count := await view.counted(table, (name,)):
            counts[name] = count
        await view.spend(10 + len(table.kinds.names))
    return counts


def _masked(
    signature: tuple[str, ...], view: GraphView, of: Of, names: tuple[str, ...]
) -> tuple[str, ...]:
    """Remove the hidden keys from a signature, and their types."""
    if view.policy is None:
        return signature
    policy, keys = view.policy.of(of), signature[: len(signature) // 2]
    return tuple(compress(signature, 2 * [policy.shows_key(names, key) for key in keys]))


def _batches(numbers: Array) -> Iterator[Array]:
    return (numbers[at : at + VECTOR_ROWS] for at in range(0, len(numbers), VECTOR_ROWS))


async def sampled(
    call: Invocation, search: Search, most: int = -1
) -> AsyncGenerator[Sequence[Element]]:
    """Yield short pages of the first ``most`` matches, or of all if it is negative."""
    async with aclosing(call.store.scan(search, first=PAGE)) as pages:
        async for whole in pages:
            page = whole if most < 0 else whole[:most]
            for begin in range(0, len(page), PAGE):
                await call.spend(PAGE)
                yield page[begin : begin + PAGE]
            if 0 <= most <= len(page):
                return
            most -= len(page)


async def cached_sample(
    view: GraphView, table: Table, labels: tuple[str, ...], limit: int, *, is_ordered: bool = True
) -> AsyncGenerator[Array]:
    """Like :func:`sampled`, for the numbers of the elements."""
    if table is view.edges:
        await view.hold_edges(labels or None)
    left = table.end if limit < 0 else limit
    search = table, labels, repeat(min(left, VECTOR_ROWS)), None
    for numbers in await view.ordered_scan(*search) if is_ordered else view.scan(*search):
        yield numbers[:left]
        await view.spend(100 + len(table.kinds.names) + len(numbers) // _ROWS_PER_WORK)
        if (left := left - len(numbers)) <= 0:
            return


def _searched(view: GraphView, of: Of) -> Table:
    """Return a table, all of which enters the read set."""
    view.reads.search(of == "nodes", (), None)
    return view.vertices if of == "nodes" else view.edges


def _counted(columns: list[Array]) -> list[list[int]]:
    """Return the count and the codes of each distinct row, in the order of first occurrence."""
    if not len(columns[0]):
        return []
    is_start = np.r_[True, np.logical_or.reduce([codes[1:] != codes[:-1] for codes in columns])]
    runs = [codes[is_start] for codes in columns]
    keys = np.ravel_multi_index(runs, [int(codes.max()) + 1 for codes in runs])
    _, firsts, places = np.unique(keys, return_index=True, return_inverse=True)
    counts = np.bincount(places, np.diff(is_start.nonzero()[0], append=len(is_start)))
    distinct = np.stack([counts.astype(np.int64), *(codes.take(firsts) for codes in runs)], axis=1)
    rows: list[list[int]] = distinct[firsts.argsort()].tolist()
    return rows


def _group_of(element: Datum, with_ends: bool) -> Group:
    if type(element) is Node:
        return (element.current_labels(),)
    ends = (element.source, element.target) if with_ends else ()
    return (element.type,), *(end.current_labels() for end in ends)


def _signature(properties: Mapping[str, Datum]) -> tuple[str, ...]:
    """Return the names of the properties, followed by their stored types."""
    return *properties, *map(_stored_type, properties.values())


def _stored_type(value: Datum) -> str:
    if type(value) is list:
        first = next((item for item in value if item is not None), "")
        is_widened = type(first) is int and mixes_numbers(value)
        return f"{_STORED_TYPES[float if is_widened else type(first)]}Array"
    return _STORED_TYPES[type(value)]
