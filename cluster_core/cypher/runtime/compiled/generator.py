"""Code generator: translates a physical plan into one function, operator by operator.

Each slot becomes a local variable that holds a column. An operator that drops, repeats or sorts
rows computes their indexes, and every column that is still read takes them. A projected property
cannot fail, so it is read only where it is used, which is usually after the top-k.

Expressions keep their closures. Only their leaves, such as ``n.name``, ``n:Person`` and
comparisons, are computed for a whole column. If one fails or is costly where ``AND`` or ``CASE``
would have skipped it, the run is merely declined.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np

from cluster_core.cypher.comparison import BY_OPERATOR
from cluster_core.cypher.functions import FUNCTIONS, Aggregate
from cluster_core.cypher.functions.similarity import BY_FUNCTION
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.runtime.cached.expand import CachedDegree, CachedExpand
from cluster_core.cypher.runtime.cached.scans import CachedScan
from cluster_core.cypher.runtime.compiled import relational
from cluster_core.cypher.runtime.compiled.reader import Key, Reader
from cluster_core.cypher.runtime.compiled.source import Name, Source, Unsupported
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.expressions.closures import (
    Closure,
    closure_of,
    label_test,
    reader_of,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator, Plain
from cluster_core.cypher.runtime.operators.aggregation import (
    AggregateCall,
    Aggregation,
    Group,
    RowCount,
)
from cluster_core.cypher.runtime.operators.deduplication import Deduplicate
from cluster_core.cypher.runtime.operators.hops import HopSpec
from cluster_core.cypher.runtime.operators.identities import Tie
from cluster_core.cypher.runtime.operators.paging import Page, Segments
from cluster_core.cypher.runtime.operators.rows import (
    Distinct,
    Filter,
    PatternFilter,
    Project,
    Window,
)
from cluster_core.cypher.runtime.operators.sorting import Sort
from cluster_core.cypher.runtime.pipeline import Pipeline

__all__ = ["Function", "generate"]

Function: TypeAlias = Callable[[Reader], Awaitable[Rows]]

_EXPRESSION_SIZE_MAX: Final = 100
_WITHOUT_RECORD: Final = frozenset(("id", "elementid", "type"))
"""The functions of an entity whose closures load nothing."""


class _Column(NamedTuple):
    """The place of a slot in the generated code."""

    variable: Name
    table: Name | None = None
    """Set if the variable holds the numbers of entities, and not values."""
    read: Name | None = None
    """Set if the column is a property of those entities, which has not been read."""

    @property
    def is_entity(self) -> bool:
        return self.table is not None and self.read is None


def generate(pipeline: Pipeline, results: Sequence[int], run: ExecutionContext) -> Function:
    """Compile a plan that returns the slots ``results``. Raises Unsupported.

    ``run`` only opens the stages, to read their fields. The function refers to neither.
    """
    stages = [operator.stage for operator in pipeline]
    if not results or stages[:1] != [CachedScan] or not _EMITTERS.keys() >= set(stages):
        raise Unsupported
    generator = _Generator()
    source = generator.source
    for operator in pipeline:
        _EMITTERS[operator.stage](generator, operator.open(run=run, seed=[]))
        if run.profile is not None:
            source.assign("reader.mark({}, {})", source.constant(operator), generator.count)
    columns = source.list_of([generator.values(generator.slot(slot)) for slot in results])
    return source.function(source.assign("list(map(list, zip(*{})))", columns))


def _key_of(scan: CachedScan) -> Key:
    """Return the equality that the scan would look up."""
    keyed = [pushed for pushed in scan.spec.conditions if pushed.operator in ("eq", "in")]
    declared = [pushed for pushed in keyed if pushed.property in scan.indexed]
    if not keyed or (pushed := (declared or keyed)[0]).operator != "eq" or pushed.bound_of:
        raise Unsupported
    value = _constant(pushed.value)
    return Key(scan.spec.labels, pushed.property, value, bool(declared), scan.is_ordered)


def _plain(evaluator: Evaluator | None) -> Plain:
    if type(evaluator) is not Plain or evaluator.size > _EXPRESSION_SIZE_MAX:
        raise Unsupported
    return evaluator


def _constant(evaluator: Evaluator | None) -> Plain:
    if not (plain := _plain(evaluator)).is_constant:
        raise Unsupported
    return plain


class _Generator:
    def __init__(self) -> None:
        self.source = source = Source()
        self.count = source.constant(1)
        """The variable with the current number of rows."""
        self._slots: dict[int, _Column] = {}
        self._vertices = source.assign("reader.view.vertices", is_pure=True)
        self._edges = source.assign("reader.view.edges", is_pure=True)

    # Columns.

    def slot(self, slot: int) -> _Column:
        if slot not in self._slots:
            raise Unsupported
        return self._slots[slot]

    def _numbers(self, slot: int, table: Name) -> Name:
        if not (column := self.slot(slot)).is_entity or column.table != table:
            raise Unsupported
        return column.variable

    def values(self, column: _Column) -> Name:
        variable, table, read = column
        if table is None:
            return variable
        if read is None:
            return self.source.assign("reader.entities({}, {}).values()", table, variable)
        values = self.source.assign("await reader.property({}, {}, {})", table, variable, read)
        self._slots |= {slot: _Column(values) for slot, own in self._slots.items() if own == column}
        return values

    def _keys(self, column: _Column) -> Name:
        """Like :meth:`values`, for a consumer that only tells them apart."""
        if column.is_entity:
            return self.source.assign("{}.tolist()", column.variable)
        return self.values(column)

    def _select(self, indexes: Name) -> None:
        """Continue with the rows at ``indexes``. At run time, None stands for all rows."""
        source, moved = self.source, dict[Name, Name]()
        for slot, column in self._slots.items():
            if column.variable not in moved:
                take = source.constant(np.ndarray.take if column.table else relational.taken)
                moved[column.variable] = source.assign(
                    "{0} if {1} is None else {2}({0}, {1})",
                    *(column.variable, indexes, take),
                    is_pure=True,
                )
            self._slots[slot] = column._replace(variable=moved[column.variable])
        self.count = source.assign(
            "{0} if {1} is None else len({1})", self.count, indexes, is_pure=True
        )

    # Expressions.

    def _column(self, evaluator: Evaluator) -> _Column:
        source, plain = self.source, _plain(evaluator)
        if (leaf := self._leaf(plain)) is not None:
            return leaf
        operands: list[Name] = []
        whole = source.constant(Plain(self._closure(plain, operands), plain.size, plain.makes))
        return _Column(
            source.assign("await reader.evaluate({}, {})", whole, source.list_of(operands))
        )

    def _leaf(self, plain: Plain) -> _Column | None:
        """Return the column of an expression that needs no closure for each row."""
        source = self.source
        match plain.expression:
            case _ if plain.is_constant:
                constant = source.constant(plain)
                return _Column(source.assign("await reader.repeat({}, {})", constant, self.count))
            case tree.Slot(slot):
                return self.slot(slot)
            case tree.Property(subject) if (entity := self._entity(subject)) and plain.on_columns:
                return entity._replace(read=source.constant(plain.on_columns()))
            case tree.HasLabels(subject, labels) if entity := self._entity(subject):
                assert entity.table is not None
                inputs = entity.table, entity.variable, source.constant(label_test(labels))
                return _Column(source.assign("reader.have_labels({}, {}, {})", *inputs))
            case tree.Binary(operator) if operator in BY_OPERATOR:
                return self._comparison(operator, *map(self._column, plain.operands.values()))
        return None

    def _comparison(self, operator: str, left: _Column, right: _Column) -> _Column:
        are_alike = left.is_entity and right.is_entity and left.table == right.table
        operands = map(
            self._keys if are_alike and operator in ("=", "<>") else self.values, (left, right)
        )
        return _Column(
            self.source.call(relational.compared, self.source.constant(operator), *operands)
        )

    def _entity(self, expression: tree.Expression) -> _Column | None:
        column = self.slot(expression.index) if isinstance(expression, tree.Slot) else None
        return column if column and column.is_entity else None

    def _closure(self, plain: Plain, operands: list[Name]) -> Closure:
        """Compile an expression for rows of its leaves, which are appended to ``operands``."""

        def closure(part: tree.Expression) -> Closure:
            operand = _plain(plain.operands[id(part)])
            if isinstance(part, tree.Constant | tree.Parameter):
                return operand.closure
            if (leaf := self._leaf(operand)) is None:
                return self._closure(operand, operands)
            operands.append(self.values(leaf))
            return reader_of(len(operands) - 1)

        if plain.expression is None or self._needs_operators(plain.expression):
            raise Unsupported
        return closure_of(plain.expression, closure)

    def _needs_operators(self, expression: tree.Expression) -> bool:
        """A declined run would draw random values twice. The others have kernels that read
        columns, where their closures load whole records."""
        match expression:
            case tree.Call(name) if FUNCTIONS[name].random or name in BY_FUNCTION:
                return True
            case tree.Call(name, arguments):
                return name not in _WITHOUT_RECORD and any(map(self._entity, arguments))
            case tree.Subscript(subject):
                return self._entity(subject) is not None
        return False

    # Operators.

    def seek(self, stage: CachedScan) -> None:
        if self._slots or stage.spec.of != "nodes":
            raise Unsupported
        nodes = self.source.assign("await reader.seek({})", self.source.constant(_key_of(stage)))
        self._slots[stage.slot] = _Column(nodes, self._vertices)
        self.count = self.source.assign("len({})", nodes, is_pure=True)

    def expand(self, stage: CachedExpand) -> None:
        self._hop(stage.way, in_order=stage.in_order)

    def degree(self, stage: CachedDegree) -> None:
        """List the relationships, so that each row has the multiplicity 1."""
        self._hop(stage.way, in_order=True)
        if stage.condition is not None:
            self._where(stage.condition)

    def _hop(self, hop: HopSpec, *, in_order: bool) -> None:
        source, nears = self.source, self._numbers(hop.near, self._vertices)
        if hop.closes or hop.each:
            raise Unsupported
        options = source.constant(hop), source.constant(in_order)
        hops = source.assign("await reader.expand({}, {}, {})", *options, nears)
        self._select(source.assign("{}.owners", hops, is_pure=True))
        self._slots[hop.far] = _Column(source.assign("{}.fars", hops), self._vertices)
        edges = source.assign("{}.edges", hops, is_pure=True)
        if hop.slot is not None:
            self._slots[hop.slot] = _Column(edges, self._edges)
        is_new = None  # relationship uniqueness
        for slot in hop.others:
            differs = source.assign("{} != {}", edges, self._numbers(slot, self._edges))
            is_new = differs if is_new is None else source.assign("{} & {}", is_new, differs)
        if is_new is not None:
            self._select(source.assign("{}.nonzero()[0]", is_new))

    def filter(self, stage: Filter | PatternFilter) -> None:
        """No error is deferred, since any error declines the run."""
        for condition in stage.expressions():
            self._where(condition)

    def _where(self, condition: Evaluator) -> None:
        plain, terms = _plain(condition), [condition]
        if isinstance(plain.expression, tree.Connective) and plain.expression.operator == "AND":
            terms = list(plain.operands.values())
        columns = [self.values(self._column(term)) for term in terms]
        self._select(self.source.call(relational.passing, *columns))

    def project(self, stage: Project) -> None:
        for slot, evaluator in stage.values:
            self._slots[slot] = self._column(evaluator)

    def distinct(self, stage: Distinct) -> None:
        self._select(self._groups([self._keys(self.slot(slot)) for slot in stage.slots])[1])

    def _groups(self, keys: list[Name]) -> tuple[Name, Name]:
        """Return the group of each row, and the first row of each group."""
        if not keys:
            raise Unsupported
        pair = self.source.call(relational.grouped, self.source.list_of(keys))
        return self.source.assign("{}[0]", pair), self.source.assign("{}[1]", pair)

    def group(self, stage: Group) -> None:
        source = self.source
        self._slots |= {slot: self._column(key) for slot, key in stage.keys}
        if stage.keys:
            groups, firsts = self._groups([self._keys(self.slot(slot)) for slot, _ in stage.keys])
            count = source.assign("len({})", firsts)
        else:
            groups = source.call(np.zeros, self.count, source.constant(np.int64))
            firsts, count = source.constant(None), source.constant(1)
        results = {
            slot: _Column(self._aggregate(aggregation, groups, count))
            for slot, aggregation in stage.aggregations
        }
        self._slots = {slot: self.slot(slot) for slot, _ in stage.keys}
        self._select(firsts)
        self._slots |= results
        self.count = count

    def _aggregate(self, aggregation: Aggregation, groups: Name, count: Name) -> Name:
        source = self.source
        match aggregation:
            case RowCount():
                return source.call(relational.counted, groups, count)
            case AggregateCall(Aggregate() as function, [argument], is_distinct):
                column = self._column(argument)
                values = self._keys(column) if function.name == "count" else self.values(column)
                if is_distinct:
                    _, firsts = self._groups([source.assign("{}.tolist()", groups), values])
                    groups = source.assign("{}.take({})", groups, firsts)
                    values = source.call(relational.taken, values, firsts)
                inputs = source.constant(function), groups, count, values
                return source.assign("await reader.aggregate({}, {}, {}, {})", *inputs)
        raise Unsupported

    def sort(self, stage: Sort) -> None:
        keys = [self.values(self._column(key)) for key, _ in stage.keys]
        self._order(stage, keys, [descending for _, descending in stage.keys])

    def page(self, stage: Page) -> None:
        if stage.leader.is_element:
            nodes = self._numbers(stage.leader.slot, self._vertices)
            key = self.source.assign("reader.positions({})", nodes)
        else:
            key = self._tie(stage.leader)
        self._order(stage, [key], [False])

    def _order(self, stage: Sort, keys: list[Name], descending: list[bool]) -> None:
        source = self.source
        columns = source.list_of([*keys, *map(self._tie, stage.ties)])
        directions = source.constant(descending + [False] * len(stage.ties))
        self._select(source.call(relational.ordered, columns, directions, self._bounds(stage)))

    def _tie(self, tie: Tie) -> Name:
        column = self.slot(tie.slot)
        if tie.is_trail or (tie.is_element and not column.is_entity):
            raise Unsupported
        if tie.is_element and column.table:
            return self.source.assign("{}.id.take({})", column.table, column.variable)
        return self.values(column)

    def window(self, stage: Window) -> None:
        indexes = self.source.call(np.arange, self.count)
        self._select(self.source.assign("{}[{}]", indexes, self._bounds(stage)))

    def _bounds(self, stage: Sort | Window) -> Name:
        for amount in filter(None, (stage.skip, stage.limit)):
            if amount.base is not None or not _plain(amount.evaluator).is_constant:
                raise Unsupported
        amounts = map(self.source.constant, (stage.skip, stage.limit))
        return self.source.assign("await reader.window({}, {})", *amounts)

    def omit(self, stage: Deduplicate | Segments) -> None:
        """These operators only save work on many rows."""


_EMITTERS: Final[dict[type, Callable[[_Generator, Any], None]]] = {
    CachedScan: _Generator.seek,
    CachedExpand: _Generator.expand,
    CachedDegree: _Generator.degree,
    Filter: _Generator.filter,
    PatternFilter: _Generator.filter,
    Project: _Generator.project,
    Distinct: _Generator.distinct,
    Group: _Generator.group,
    Sort: _Generator.sort,
    Page: _Generator.page,
    Window: _Generator.window,
    Deduplicate: _Generator.omit,
    Segments: _Generator.omit,
}
"""By exact class, so that a new operator or subclass is not compiled until it is listed."""
