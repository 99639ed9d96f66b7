"""Scan and seek operators: the access paths at which a pattern starts."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from itertools import compress, product
from typing import Final, NamedTuple

import numpy as np

from cluster_core.common.types import Digest
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions.apoc.virtual import is_virtual
from cluster_core.cypher.runtime.batches import Batch
from cluster_core.cypher.runtime.context import BATCH, READ_WORK, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.input_order import InterleavingStage
from cluster_core.cypher.runtime.operators.column_writes import is_worthwhile
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Stage
from cluster_core.cypher.runtime.vectors import Nodes
from cluster_core.cypher.semantics.ids import as_integer_id, refuse_numbers
from cluster_core.cypher.semantics.property_values import are_short
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Element, Node
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.non_finite import has_nan
from cluster_core.graph.model.temporal import Date, DateTime, LocalDateTime
from cluster_core.graph.model.values import problem_of
from cluster_core.scan.ordering import order_key
from cluster_core.scan.plan import LITERALS_MAX, AllOf, Comparison, Operator, OrderBy, Where

_ALIKE: Final = frozenset((bool, int, float, str))
"""The types that the store compares exactly as Cypher does."""
_SORTED_ALIKE: Final = ({int, float}, {str}, {Date}, {DateTime}, {LocalDateTime})
_PUSHED_BYTES_MAX: Final = 2 << 20
"""Size limit of pushed-down values, which every server receives. The rest is filtered here."""
_SEEK_BYTES: Final = 512 << 10
"""Size of the values in one seek. Rows may share a large value, but each builds its own key."""
_SHORT_KEY_MAX: Final = 4
"""Keys of up to so many short values are sought for a whole batch without being measured."""


class Pushed(NamedTuple):
    """A property predicate that can be pushed down to the store."""

    property: str
    operator: Operator
    value: Evaluator | None
    per_row: bool = False
    bound_of: Callable[[Datum], Datum] | None = None
    """Derives the value to compare with. If it returns None, nothing is pushed down."""


@dataclass(frozen=True, slots=True)
class ScanSpec:
    of: Of
    labels: tuple[str, ...]
    conditions: list[Pushed]

    async def search(self, run: ExecutionContext, rows: Rows) -> tuple[Search | None, bool]:
        """Build a search that finds a superset of the matches of all ``rows``.

        Returns the search, or None if nothing can match, and True if the search is exact.
        """
        comparisons: list[Where] = []
        literals = pushed_bytes = 0
        await run.spend(READ_WORK * (1 if run.view else 10))  # the store asks every partition
        for name, operator, evaluator, per_row, bound_of in self.conditions:
            if per_row and len(rows) > 1:
                continue
            value = True if evaluator is None else (await evaluator.outcomes(run, rows[:1]))[0]
            if isinstance(value, CypherError):
                continue  # the filter after the search raises it, if there is a match
            if bound_of is not None and (value := bound_of(value)) is None:
                continue
            if value is None:
                return None, True
            if operator == "in" and type(value) is not list:
                value = [value]
            if operator == "in" and type(value) is list and len(value) < LITERALS_MAX:
                value = [it for it in value if it is not None]  # null equals nothing
            size = len(value) if type(value) is list else 1
            if literals + size >= LITERALS_MAX:
                continue
            size_bytes = run.handle(value)
            if pushed_bytes + size_bytes <= _PUSHED_BYTES_MAX and _fits(operator, value):
                comparisons.append(Comparison(name, operator, value))
                literals += size
                pushed_bytes += size_bytes
        where = comparisons[0] if len(comparisons) == 1 else AllOf(tuple(comparisons))
        exact = len(comparisons) == len(self.conditions) and all(map(_is_exact, comparisons))
        return Search(self.of, self.labels, where if comparisons else None), exact


def _fits(operator: Operator, value: Datum) -> bool:
    """Return True if the store's comparison accepts every value that Cypher's does."""
    if problem_of(value) is not None or has_nan(value):
        return False
    if operator in ("starts_with", "contains"):
        return type(value) is str
    return operator in ("in", "eq") or type(value) is not list


def _is_storable(value: Datum, bytes_max: int) -> bool:
    """Return whether a stored property can be equal to ``value``."""
    if isinstance(value, str | bytes) and len(value) > bytes_max:
        return False
    return value is not None and problem_of(value) is None and not has_nan(value)


def _is_exact(comparison: Where) -> bool:
    assert isinstance(comparison, Comparison)
    value = comparison.value
    values = value if comparison.op == "in" and isinstance(value, list) else [value]
    return comparison.op != "contains" and _ALIKE.issuperset(map(type, values))


def paired(slot: int, found: Iterable[tuple[Row, Iterable[Datum]]]) -> Iterator[Rows]:
    """Yield batches with one copy of each row per value, which is put in ``slot``."""
    batch: Rows = []
    for row, values in found:
        for value in values:
            batch.append(copy := row.copy())
            copy[slot] = value
            if len(batch) == BATCH:
                yield batch
                batch = []
    yield batch


@dataclass
class Scan(InterleavingStage):
    slot: int
    spec: ScanSpec
    first: int
    row_by_row: bool
    """Run one index lookup per row, instead of one scan per batch."""
    exact: int | None = field(default=None, kw_only=True)
    """The slot that is set to true if the store applies all of ``spec`` as Cypher would."""

    async def feed(self, rows: Rows) -> Batches:
        for some in ([row] for row in rows) if self.row_by_row else [rows]:
            search, is_exact = await self.spec.search(self.run, some)
            if search is None:
                continue
            if self.exact is not None:
                for row in some:
                    row[self.exact] = is_exact
            order = await self.order(search, some)
            async with aclosing(
                self.run.store.scan(search, first=self.first, order=order)
            ) as pages:
                async for page in pages:
                    for batch in paired(self.slot, ((row, page) for row in some)):
                        yield batch

    async def order(self, search: Search, rows: Rows) -> OrderBy | None:
        return None


@dataclass
class OrderedScan(Scan):
    """A scan in index order, which lets a top-k sort stop early.

    The store orders different types differently from Cypher. The index order is therefore used only
    if the least and the greatest value are in the same type family.
    """

    by_row = False

    wanted: OrderBy
    presorted: int
    """The slot that is set to true if the index order is used."""

    async def order(self, search: Search, rows: Rows) -> OrderBy | None:
        name, types = self.wanted.property, set()
        for descending in (False, True):
            pages = self.run.store.scan(search, first=1, order=OrderBy(name, descending))
            async with aclosing(pages):
                for element in (await anext(pages, None) or ())[:1]:
                    types.add(type(element.current_properties().get(name)))
        if len(rows) > 1 or not any(types <= family for family in _SORTED_ALIKE):
            return None
        rows[0][self.presorted] = True
        return self.wanted


@dataclass
class CountScan(Stage):
    """Sets each row's multiplicity to the match count, pushed down if the search is exact."""

    slot: int
    spec: ScanSpec
    condition: Evaluator | None
    times: int

    async def feed(self, rows: Rows) -> Batches:
        search, exact = await self.spec.search(self.run, rows)
        if search is None:
            return
        count = await (self.run.store.count(search) if exact else self._count(search, rows[0]))
        for row in rows:
            row[self.times] = count
        yield rows if count else []

    async def _count(self, search: Search, row: Row) -> int:
        assert self.condition is not None
        count = 0
        async with aclosing(self.run.store.scan(search)) as pages:
            async for page in pages:
                for batch in paired(self.slot, [(row, page)]):
                    count += len(await self.condition.filter(self.run, batch))
        return count


@dataclass
class Seek(Stage):
    """Joins rows with nodes by property values, using an index or one scan per batch."""

    slot: int
    labels: tuple[str, ...]
    names: tuple[str, ...]
    values: list[Evaluator]
    lists: tuple[bool, ...]
    """For each value, True if it is the list of an ``IN``."""
    exact: int | None = None
    """If set, a long batch may look up a unique key by columns. It then sets this slot, so that
    the next filter skips its condition.
    """
    needs_records: bool = True

    async def feed(self, rows: Rows) -> Batches:
        run = self.run
        columns = [await value.outcomes(run, rows) for value in self.values]
        limits = run.limits
        most = limits.entity_bytes_max + ITEM_BYTES * (limits.entity_items_max + len(self.names))
        asking: list[tuple[Row, tuple[Datum, ...]]] = []
        asked_bytes = 0
        keys = zip(rows, zip(*columns, strict=True), strict=True)
        if not any(self.lists) and len(columns) <= _SHORT_KEY_MAX and all(map(are_short, columns)):
            await run.spend(2 * len(columns) * len(rows))
            if (joined := await self._by_keys(rows, columns)) is not None:
                yield joined
                return
            for batch in await self._found(list(keys)):
                yield batch
            return
        for row, values in await self._unwound(keys) if any(self.lists) else keys:
            if any(isinstance(it, CypherError) for it in values):
                # Every node is a candidate; the filter after this stage raises for a match.
                async with aclosing(run.store.scan(Search("nodes", self.labels, None))) as pages:
                    async for page in pages:
                        for batch in paired(self.slot, [(row, page)]):
                            yield batch
                continue
            size = sum(map(run.handle, values))
            if size <= most and all(_is_storable(it, limits.entity_bytes_max) for it in values):
                asking.append((row, values))
                asked_bytes += size
            await run.spend(1 + min(size, most) // ITEM_BYTES)
            if asked_bytes >= _SEEK_BYTES:
                for batch in await self._found(asking):
                    yield batch
                asking, asked_bytes = [], 0
        for batch in await self._found(asking):
            yield batch

    async def _by_keys(self, rows: Rows, columns: list[list[Datum]]) -> Rows | None:
        slot, exact, store = self.slot, self.exact, self.run.store
        if exact is None or self.run.is_prefetching or not is_worthwhile(rows):
            return None
        if (nodes := await store.key_owners(self.labels, self.names, columns)) is None:
            return None
        if self.needs_records:
            await store.load(filter(None, nodes))
        joined = list(map(list.copy, compress(rows, nodes)))
        for row, node in zip(joined, filter(None, nodes), strict=True):
            row[slot], row[exact] = node, True
        return joined

    async def _unwound(
        self, keys: Iterable[tuple[Row, tuple[Datum, ...]]]
    ) -> Iterator[tuple[Row, tuple[Datum, ...]]]:
        """Pair each row with every combination of the distinct items of its lists."""
        choices: list[tuple[Row, list[list[Datum]]]] = []
        for row, values in keys:
            columns = [
                await self._items(value) if is_list else [value]
                for value, is_list in zip(values, self.lists, strict=True)
            ]
            errors = [it for it in columns if it and isinstance(it[0], CypherError)]
            choices.append((row, errors[:1] or columns))
        return ((row, values) for row, columns in choices for values in product(*columns))

    async def _items(self, value: Datum) -> list[Datum]:
        """Return the distinct items that a property can equal, or the error in their place."""
        if value is None:
            return []
        if isinstance(value, CypherError):
            return [value]
        run, items = self.run, {}
        for item in value if type(value) is list else [value]:
            size = run.handle(item)
            if _is_storable(item, run.limits.entity_bytes_max):
                items[order_key(item)] = item
            await run.spend(2 + size // ITEM_BYTES)
        run.take(passing=8 * len(items))
        return list(items.values())

    async def _found(self, asking: list[tuple[Row, tuple[Datum, ...]]]) -> Iterator[Rows]:
        wanted = [values for _, values in asking]
        found = await self.run.store.seek(self.labels, self.names, wanted) if wanted else []
        return paired(self.slot, zip((row for row, _ in asking), found, strict=True))


@dataclass
class ByIdentity(BatchStage):
    """Binds ``slot`` to the value of ``source``, in the rows where that is a node of the graph."""

    slot: int
    source: int

    async def accept(self, batch: Batch) -> Batches:
        if type(column := batch.column(self.source)) is Nodes:
            batch = batch.where(column.codes != 0)
        else:
            values = column.values()
            await self.run.load(it for it in values if type(it) is Node)  # it may be gone
            are_live = [type(it) is Node and not (it.deleted or is_virtual(it)) for it in values]
            batch = batch.copy().where(np.array(are_live, np.bool_))
        batch.set(self.slot, batch.column(self.source))
        yield batch


@dataclass
class ByCid(Stage):
    """Looks elements up by their CIDs; with ``by_id``, also by their integer ids."""

    slot: int
    of: Of
    cids: Evaluator
    several: bool
    by_id: bool
    is_prefilter: bool = False
    """A row whose key fails gets every element, and a later filter raises the error."""

    async def feed(self, rows: Rows) -> Batches:
        store = self.run.store
        try:
            wanted = [await self._keys(it) for it in await self.cids.column(self.run, rows)]
        except CypherError:
            if not self.is_prefilter:
                raise
            for row in rows:
                async with aclosing(
                    self.feed([row]) if len(rows) > 1 else self._all(row)
                ) as outputs:
                    async for output in outputs:
                        yield output
            return
        keys = dict.fromkeys(key for each in wanted for key in each)
        found: dict[Digest | int, list[Element]] = {}
        if digests := [key for key in keys if isinstance(key, bytes)]:
            elements = zip(digests, await store.by_digest(self.of, digests), strict=True)
            found.update((digest, [it]) for digest, it in elements if it is not None)
        if ids := [key for key in keys if isinstance(key, int)]:
            found.update(zip(ids, await store.by_integer_id(self.of, ids), strict=True))
        # A list may name one element by both its CID and its integer id.
        matches = (
            dict.fromkeys(it for key in each for it in found.get(key, ())) for each in wanted
        )
        for batch in paired(self.slot, zip(rows, matches, strict=True)):
            yield batch

    async def _all(self, row: Row) -> Batches:
        async with aclosing(self.run.store.scan(Search(self.of, (), None))) as pages:
            async for page in pages:
                for batch in paired(self.slot, [(row, page)]):
                    yield batch

    async def _keys(self, value: Datum) -> dict[Digest | int, None]:
        values = value if self.several and type(value) is list else (value,)
        takes_integers = self.by_id and self.run.function_context.integer_ids
        if self.by_id and not takes_integers:
            refuse_numbers(values)
        keys: dict[Digest | int, None] = {}
        for one in values:
            if type(one) is str:
                with suppress(InvalidRequest):
                    keys[parse_cid(one)] = None
            elif takes_integers and (number := as_integer_id(one)) is not None:
                keys[number] = None
            await self.run.spend(10)
        self.run.take(passing=100 * len(keys))
        return keys
