"""Reader: the access of one compiled run to the column cache, and the bounds of that run.

Entities are arrays of their numbers, none of which is null. Other columns are lists of values.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.scan_order import positions
from cluster_core.columns.reads.traversal import Hops, Traversal
from cluster_core.columns.tables import properties
from cluster_core.columns.tables.table import Kind, Table
from cluster_core.cypher.functions import Aggregate
from cluster_core.cypher.regex.matcher import SlowMatch
from cluster_core.cypher.runtime.compiled.relational import Declined, passing, taken
from cluster_core.cypher.runtime.context import (
    BATCH,
    PAUSE_AFTER,
    ExecutionContext,
    ResourceUsage,
    Row,
)
from cluster_core.cypher.runtime.expressions.evaluators import Plain
from cluster_core.cypher.runtime.expressions.vectorized import PropertyRead
from cluster_core.cypher.runtime.operators.accumulators import state_of
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.rows import Amount, bounds_of
from cluster_core.cypher.runtime.pipeline import Operator, Stage
from cluster_core.cypher.runtime.vectors import Entities, Nodes, Relationships, typed_values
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
_HOP_WORK: Final = 30
_SCALAR_TAGS: Final = frozenset(
    (properties.INTEGER, properties.FLOAT, properties.BOOLEAN, properties.STRING)
)


class Key(NamedTuple):
    """The equality by which a plan finds its first nodes."""

    labels: tuple[str, ...]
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
        self._steps = self._work = 0
        self._marked = view.scanned, 0.0 if self.run.profile is None else self.run.store.steady_s()

    async def seek(self, key: Key) -> Array:
        """Return a superset of the nodes with a key. The plan's filter compares their values."""
        view, table = self.view, self.view.vertices
        value = await key.value.value(self.run, self.seed)
        is_short = type(value) is str and len(value) <= properties.STRING_CHARACTERS_MAX
        if not (is_short or type(value) in (int, float)):
            raise Declined
        if key.is_declared and not view.probe_index(table, key.labels, key.name):
            raise Declined  # the store's index answers until this one is built
        if not (key.is_declared or view.can_index(table, key.labels)):
            raise Declined
        rows = (await view.index(table, key.labels, key.name)).rows_of(value)
        if len(rows) > self._rows_max:
            raise Declined
        numbers, is_visible = view.current(table, rows)
        found: Array = numbers[is_visible]
        if key.is_ordered and len(found) > 1:
            raise Declined
        self.key = key
        return found

    async def expand(self, hop: HopSpec, in_order: bool, nears: Array) -> Hops:
        if not len(nears):
            return Hops(nears, nears, nears)
        with_edges = hop.slot is not None or bool(hop.others)
        traversal = await Traversal.of(self.view, hop.direction, hop.types, with_edges=with_edges)
        hops = traversal.one_batch(nears, self._rows_max, with_edges=with_edges, in_order=in_order)
        if hops is None:
            raise Declined
        await self.run.spend(_HOP_WORK + len(hops.fars) // 2)
        return hops

    def have_labels(self, table: Table, numbers: Array, test: Callable[[Kind], bool]) -> list[bool]:
        kinds = table.kind.take(self.view.rows(table, numbers)).tolist()
        verdicts = {kind: test(table.kinds.names[kind]) for kind in set(kinds)}
        return [verdicts[kind] for kind in kinds]

    async def property(self, table: Table, numbers: Array, read: PropertyRead) -> list[Datum]:
        if not len(numbers):
            return []
        gathered = await self.view.gather(table, self.view.rows(table, numbers), read.name)
        tag, *others = set(gathered.tags.tobytes())
        if tag in _SCALAR_TAGS and not others:
            return gathered.column.values(tag, gathered.data)
        vector = await read.vector_of(self.run, self.entities(table, numbers), gathered)
        if self.run.passing_bytes > VALUE_BYTES_MAX:
            raise Declined
        return vector.values()

    def entities(self, table: Table, numbers: Array) -> Entities:
        return (Nodes if table.of_vertices else Relationships)(numbers, self.view)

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

    async def aggregate(
        self, function: Aggregate, groups: Array, count: int, values: list[Datum]
    ) -> list[Datum]:
        """Use the state of the operator, so that a sum of floats is rounded as it is there."""
        state = state_of(function, 0, self.run, self.keeper())
        if (known := passing([value is not None for value in values])) is not None:
            groups, values = groups.take(known), taken(values, known)
        if values:
            await state.add(groups, count, [typed_values(values)])
        return (await state.results(0, count)).values() if count else []

    async def window(self, skip: Amount | None, limit: Amount | None) -> slice:
        return slice(*await bounds_of(self, skip, limit))

    def mark(self, operator: Operator, rows: int) -> None:
        """For ``PROFILE``: attribute the work since the previous mark to ``operator``."""
        scanned, began_s = self._marked
        self._marked = total, now_s = self.view.scanned, self.run.store.steady_s()
        lookups = 0 if self.profile else 1
        self.profile[operator] = ResourceUsage(
            rows, total - scanned, now_s - began_s, value_lookups=lookups
        )
