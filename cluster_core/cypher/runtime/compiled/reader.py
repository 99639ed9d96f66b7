"""Reader: the access of one compiled run to the column cache, and the bounds of that run.

Entities are arrays of their numbers, with 0 for null. Other columns are lists of values.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, cast

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.reads.scan_order import positions
from cluster_core.columns.reads.traversal import Hops, Traversal
from cluster_core.columns.tables import properties
from cluster_core.columns.tables.table import Kind, Table
from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime.batches import ColumnBatch
from cluster_core.cypher.runtime.cached.scans import log_search
from cluster_core.cypher.runtime.compiled.relational import (
    Declined,
    passing,
    require_at_most,
    taken,
)
from cluster_core.cypher.runtime.context import (
    BATCH,
    PAUSE_AFTER,
    ExecutionContext,
    ResourceUsage,
    Row,
    Rows,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator, Plain
from cluster_core.cypher.runtime.expressions.vectorized import PropertyRead
from cluster_core.cypher.runtime.operators.accumulators import state_of
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.rows import Amount, bounds_of
from cluster_core.cypher.runtime.operators.scans import ByCid, ScanSpec
from cluster_core.cypher.runtime.pipeline import Operator, Stage
from cluster_core.cypher.runtime.vectors import Entities, Nodes, Relationships, Vector, typed_values
from cluster_core.cypher.values import Datum

__all__ = ["Key", "Reader"]

ROWS_MAX: Final = BATCH
"""The entries of one lookup or hop. The operators read so many as one batch, in the same order."""
STEPS_MAX: Final = 500
"""The subexpressions that a run evaluates row by row. Beyond that, array kernels are faster."""
WORK_MAX: Final = PAUSE_AFTER
VALUE_BYTES_MAX: Final = 1 << 20
"""The work of those subexpressions, and the size of the long values that a run reads.

A run computes whole columns, even for rows that the operators skip by ``AND``, ``CASE`` or
``LIMIT``. That pays only while each value is cheap.
"""
_SKIPPABLE_BYTES_MAX: Final = 64 << 10
"""The long values of a run with a conditional. Reading so many in vain costs what the run saves."""
_ENTRIES_MAX: Final = 500
"""The entries of the maps in one column. The operators build only the maps that a slice keeps."""
_HOP_WORK: Final = 30
_SCALAR_TAGS: Final = frozenset(
    (properties.INTEGER, properties.FLOAT, properties.BOOLEAN, properties.STRING)
)


class Key(NamedTuple):
    """The equality by which a plan finds its first nodes."""

    spec: ScanSpec
    name: str
    value: Plain
    is_declared: bool
    """The property has an index or a constraint."""
    is_ordered: bool
    """Several matches would have to come in scan order."""


@dataclass
class Reader(Stage):
    """Any method may raise Declined. As a stage, it owns the memory of the aggregates."""

    def __post_init__(self) -> None:
        self.view = view = self.run.graph
        self.key: Key | None = None
        self.profile: dict[object, ResourceUsage] = {}
        self._rows_max = min(ROWS_MAX, view.batch_rows)
        self._entities: dict[tuple[Table, int], Entities] = {}
        self._elements: dict[int, list[Datum]] = {}
        self._steps = self._work = 0
        self._marked = view.scanned, 0.0 if self.run.profile is None else self.run.store.steady_s()

    async def seek(self, key: Key) -> Array:
        """Return a superset of the nodes with a key. The plan's filter compares their values."""
        view, table, labels = self.view, self.view.vertices, key.spec.labels
        value = await key.value.value(self.run, self.seed)
        is_short = type(value) is str and len(value) <= properties.STRING_CHARACTERS_MAX
        if not (is_short or type(value) in (int, float)):
            raise Declined
        if key.is_declared and not view.probe_index(table, labels, key.name):
            raise Declined  # the store's index answers until this one is built
        if not (key.is_declared or view.can_index(table, labels)):
            raise Declined
        rows = (await view.index(table, labels, key.name)).rows_of(value)
        if len(rows) > self._rows_max:
            raise Declined
        numbers, is_visible = view.current(table, rows)
        found: Array = numbers[is_visible]
        if key.is_ordered and len(found) > 1:
            raise Declined
        self.key = key
        view.reads.candidates(found)
        return found

    async def log_search(self, spec: ScanSpec) -> None:
        """Enter the predicate of the seek in the read log, once the run has succeeded."""
        search, _ = await spec.search(self.run, [self.seed])
        if search is None:
            raise Declined
        log_search(self.view, search)

    async def by_id(self, key: Plain, takes_integer: bool, count: int) -> Array:
        """Return the node with an id, if there is one, and an input row."""
        if not count:
            return EMPTY
        lookup = ByCid(0, "nodes", key, False, takes_integer, run=self.run, seed=self.seed)
        ids = [row[0].id async for rows in lookup.feed([[None]]) for row in cast("Rows", rows)]
        require_at_most(len(ids), 1)
        return self.view.generation.numbers_of(ids)

    async def expand(
        self, hop: HopSpec, in_order: bool, nears: Array, fars: Array | None = None
    ) -> Hops:
        if not len(nears):
            return Hops(nears, nears, nears)
        with_edges = hop.slot is not None or bool(hop.others)
        traversal = await Traversal.of(self.view, hop.direction, hop.types, with_edges=with_edges)
        limit = self._rows_max
        if fars is None:
            hops = traversal.one_batch(nears, limit, with_edges=with_edges, in_order=in_order)
        else:
            batches = await traversal.between(nears, fars, self.view.sizes())
            first = next(batches, Hops(EMPTY, EMPTY, EMPTY))
            hops = first if len(first.fars) <= limit and next(batches, None) is None else None
        if hops is None:
            raise Declined
        await self.run.spend(_HOP_WORK + len(hops.fars) // 2)
        return hops

    def by_labels(
        self, table: Table, numbers: Array, function: Callable[[Kind], Datum]
    ) -> list[Datum]:
        """Return a function of the labels of each entity."""
        kinds = table.kind.take(self.entities(table, numbers).rows()).tolist()
        results = {kind: function(table.kinds.names[kind]) for kind in set(kinds) if kind}
        return list(map(results.get, kinds))

    async def property(self, table: Table, numbers: Array, read: PropertyRead) -> list[Datum]:
        if not len(numbers):
            return []
        gathered = await self.view.gather(table, self.entities(table, numbers).rows(), read.name)
        tag, *others = set(gathered.tags.tobytes())
        if tag in _SCALAR_TAGS and not others:
            return gathered.column.values(tag, gathered.data)
        vector = await read.vector_of(self.run, self.entities(table, numbers), gathered)
        if self.run.passing_bytes > VALUE_BYTES_MAX:
            raise Declined
        return vector.values()

    def entities(self, table: Table, numbers: Array) -> Entities:
        """Return the one vector of this array, so that its versions are found and logged once."""
        if (key := (table, id(numbers))) not in self._entities:
            kind = Nodes if table.of_vertices else Relationships
            self._entities[key] = kind(numbers, self.view)
        return self._entities[key]

    def elements(self, table: Table, numbers: Array) -> list[Datum]:
        """Return the objects of that vector, so that their records are loaded once."""
        if id(vector := self.entities(table, numbers)) not in self._elements:
            self._elements[id(vector)] = vector.values()
        return self._elements[id(vector)]

    def positions(self, nodes: Array) -> Array:
        """Return keys that ascend in scan order."""
        ids = self.view.vertices.id.take(nodes)
        return positions(ids, ids, self.run.store.partition_count)

    async def repeat(self, constant: Plain, count: int) -> list[Datum]:
        if not count:
            return []
        value = await constant.value(self.run, self.seed)
        if type(value) in (str, bytes) and len(value) > properties.STRING_CHARACTERS_MAX:
            raise Declined  # comparing it for each row would not yield
        return [value] * count

    async def evaluate(self, expression: Plain, operands: list[list[Datum]]) -> list[Datum]:
        """Evaluate an expression whose slots are the places in ``operands``."""
        self._steps += expression.size * len(operands[0])
        if self._steps > STEPS_MAX:
            raise Declined

        def metered(row: Row, run: ExecutionContext) -> Datum:
            before = run.work
            try:
                value = expression.closure(row, run)
            except SlowMatch:
                raise Declined from None
            self._work += run.work - before
            if self._work > WORK_MAX:
                raise Declined
            return value

        rows: list[Row] = list(map(list, zip(*operands, strict=True)))
        return await Plain(metered, expression.size, expression.makes).column(self.run, rows)

    async def vectorized(
        self, evaluator: Evaluator, count: int, columns: dict[int, Vector]
    ) -> list[Datum]:
        batch = ColumnBatch(count, len(self.seed), columns)
        return (await evaluator.vector(self.run, batch)).values() if count else []

    def require_few_items(self, lists: list[Datum]) -> None:
        """Bound a loop, which also runs for the rows that the operators skip by ``LIMIT``."""
        require_at_most(sum(len(items) for items in lists if type(items) is list), ROWS_MAX)

    def require_short_values(self) -> None:
        """Bound the values that a conditional has read, also for rows that the operators skip."""
        require_at_most(self.run.passing_bytes, _SKIPPABLE_BYTES_MAX)

    def maps(self, keys: list[str], entries: list[list[Datum]]) -> list[Datum]:
        require_at_most(len(keys) * len(entries[0]), _ENTRIES_MAX)
        rows = zip(*entries, strict=True)
        return self._weighed([dict(zip(keys, row, strict=True)) for row in rows])

    def lists(self, owners: Array, count: int, items: list[Datum]) -> list[Datum]:
        """Return ``count`` lists, with each item in that of its owner."""
        lists: list[list[Datum]] = [[] for _ in range(count)]
        for owner, item in zip(owners.tolist(), items, strict=True):
            lists[owner].append(item)
        return self._weighed(lists)

    def _weighed(self, values: list[Datum]) -> list[Datum]:
        """Count new values. If together they are within the limits on a value, each of them is."""
        self.run.take(passing=self.run.handle(values))
        require_at_most(self.run.passing_bytes, VALUE_BYTES_MAX)
        return values

    async def aggregate(
        self, function: Aggregate, groups: Array, count: int, values: list[Datum]
    ) -> list[Datum]:
        """Use the state of the operator, so that a sum of floats is rounded as it is there."""
        if (known := passing([value is not None for value in values])) is not None:
            groups, values = groups.take(known), taken(values, known)
        if function.name == "collect":
            return self.lists(groups, count, values)
        state = state_of(function, 0, self.run, self.keeper())
        if values:
            await state.add(groups, count, [typed_values(values)])
        return (await state.results(0, count)).values() if count else []

    async def window(self, skip: Amount | None, limit: Amount | None) -> slice:
        return slice(*await bounds_of(self, skip, limit))

    def mark(self, operator: Operator, rows: int) -> None:
        """For ``PROFILE``: attribute the work since the previous mark to ``operator``."""
        scanned, began_s = self._marked
        self._marked = total, now_s = self.view.scanned, self.run.store.steady_s()
        lookups = 0 if self.profile or self.key is None else 1
        self.profile[operator] = ResourceUsage(
            rows, total - scanned, now_s - began_s, value_lookups=lookups
        )
