"""Expression generator: emits the code that computes an expression for all rows of a relation.

Expressions keep their closures. Only their leaves, such as ``n.name``, ``n:Person``, comparisons
and maps, are computed for a whole column. If one fails or is costly where ``AND`` or ``CASE``
would have skipped it, the run is merely declined. It would also widen a read set, so with tracked
reads such a conditional expression is left to its vectorized evaluator.
"""

from abc import ABC, abstractmethod
from typing import Final

from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.similarity import BY_FUNCTION
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.runtime.compiled import relational
from cluster_core.cypher.runtime.compiled.relation import TAGS, VERTICES, Column, Relation
from cluster_core.cypher.runtime.compiled.source import Name, Source, Unsupported
from cluster_core.cypher.runtime.context import ExecutionContext, Row
from cluster_core.cypher.runtime.expressions import loops
from cluster_core.cypher.runtime.expressions.closures import (
    Closure,
    closure_of,
    label_test,
    reader_of,
)
from cluster_core.cypher.runtime.expressions.evaluators import (
    Collect,
    Count,
    Evaluator,
    Plain,
    Prepared,
)
from cluster_core.cypher.runtime.pipeline import Subplan
from cluster_core.cypher.runtime.vectors import Objects
from cluster_core.cypher.semantics.comparison import BY_OPERATOR
from cluster_core.cypher.values import Datum, Element

__all__ = ["ExpressionGenerator", "constant_of"]

_EXPRESSION_SIZE_MAX: Final = 100
_IDENTIFYING: Final = frozenset(("id", "type"))
"""The functions of an entity that keep their closures."""


def _plain(evaluator: Evaluator | None) -> Plain:
    if type(evaluator) is not Plain or evaluator.size > _EXPRESSION_SIZE_MAX:
        raise Unsupported
    return evaluator


def constant_of(evaluator: Evaluator | None) -> Plain:
    if not (plain := _plain(evaluator)).is_constant:
        raise Unsupported
    return plain


def _slots_of(*evaluators: Evaluator) -> set[int]:
    """Return the slots that expressions read. They must be plain, and draw no random values."""
    slots = set()
    for plain in map(_plain, evaluators):
        match plain.expression:
            case tree.Slot(slot):
                slots.add(slot)
            case tree.Call(name) if FUNCTIONS[name].random:
                raise Unsupported
        slots |= _slots_of(*plain.operands.values())
    return slots


def _is_conditional(expression: tree.Expression | None) -> bool:
    """Return True if the operators evaluate some operands only for some rows."""
    return isinstance(expression, tree.Connective | tree.Case) or (
        isinstance(expression, tree.Call) and expression.name == "coalesce"
    )


def _unless_entity(subject: Closure) -> Closure:
    """Decline if the subject of a property turns out to be an entity from a list or a map.

    Its record would be loaded, a relationship's from the store. The operators read a column.
    """

    def checked(row: Row, run: ExecutionContext) -> Datum:
        if isinstance(value := subject(row, run), Element):
            raise relational.Declined
        return value

    return checked


class ExpressionGenerator(ABC):
    def __init__(self, *, is_tracked: bool) -> None:
        self.source = source = Source()
        self.rows = Relation(source, source.constant(1))
        self.is_tracked = is_tracked

    @abstractmethod
    def subquery(self, subplan: Subplan) -> Relation:
        """Return the output of ``subplan`` for all rows, with its tags."""

    def where(self, condition: Evaluator) -> None:
        terms = [condition]
        match condition:
            case Plain(expression=tree.Connective("AND")) if not self.is_tracked:
                terms = list(_plain(condition).operands.values())
        self.rows.select(self.source.call(relational.passing, *map(self.values, terms)))
        if len(terms) > 1:
            self.source.assign("reader.require_short_values()")

    def values(self, evaluator: Evaluator) -> Name:
        return self.rows.values(self.column(evaluator))

    def column(self, evaluator: Evaluator) -> Column:
        source, rows = self.source, self.rows
        match evaluator:
            case Prepared(parts, rest):
                for slot, part in parts:
                    rows.slots[slot] = self.column(part)
                return self.column(rest)
            case Collect(subplan, slot, False):
                found = self.subquery(subplan)
                tags, items = found.numbers(subplan.tag, TAGS), found.values(found.slot(slot))
                return Column(source.assign("reader.lists({}, {}, {})", tags, rows.count, items))
            case Count(subplan):
                tags = self.subquery(subplan).numbers(subplan.tag, TAGS)
                return Column(source.call(relational.counted, tags, rows.count))
            case loops.Quantifier(listed, slot, _, condition):
                self._require_column_reads(_plain(condition))
                source.assign("reader.require_few_items({})", self.values(listed))
                return self._vectorized(evaluator, _slots_of(listed, condition) - {slot})
        if (leaf := self._leaf(plain := _plain(evaluator))) is not None:
            return leaf
        operands: list[Name] = []
        whole = source.constant(Plain(self._closure(plain, operands), plain.size, plain.makes))
        return Column(
            source.assign("await reader.evaluate({}, {})", whole, source.list_of(operands))
        )

    def _require_column_reads(self, plain: Plain) -> None:
        """Refuse a property of a computed value, where :func:`_unless_entity` cannot check it."""
        if plain.is_constant:
            return
        match plain.expression:
            case tree.Property(subject) if not isinstance(subject, tree.Property):
                if not self._entity(subject):
                    raise Unsupported
        for operand in plain.operands.values():
            self._require_column_reads(_plain(operand))

    def _leaf(self, plain: Plain) -> Column | None:
        """Return the column of an expression that needs no closure for each row."""
        source, rows, column = self.source, self.rows, None
        match plain.expression:
            case _ if plain.is_constant:
                constant = source.constant(plain)
                column = Column(source.assign("await reader.repeat({}, {})", constant, rows.count))
            case tree.Slot(slot):
                column = rows.slot(slot)
            case tree.Property(subject) if (entity := self._entity(subject)) and plain.on_columns:
                column = entity._replace(read=source.constant(plain.on_columns()))
                if self.is_tracked:  # the operators read it even for rows that are dropped later
                    column = Column(rows.values(column))
            case tree.HasLabels(subject, labels) if entity := self._entity(subject):
                column = self._by_labels(entity, label_test(labels))
            case tree.Call("labels", [subject]) if entity := self._entity(subject):
                column = self._by_labels(entity, list) if entity.table == VERTICES else None
            case tree.Call("elementid", [subject]) if self._entity(subject):
                column = self._vectorized(plain, _slots_of(plain))  # its kernel decodes no record
            case tree.Binary(operator) if operator in BY_OPERATOR:
                column = self._comparison(operator, *map(self.column, plain.operands.values()))
            case tree.MapOf() | tree.MapProjection() as literal:
                column = self._map(plain, literal)
            case expression if self.is_tracked and _is_conditional(expression):
                column = self._vectorized(plain, _slots_of(plain))
        return column

    def _by_labels(self, entity: Column, function: object) -> Column:
        assert entity.table is not None
        inputs = entity.table, entity.variable, self.source.constant(function)
        return Column(self.source.assign("reader.by_labels({}, {}, {})", *inputs))

    def _comparison(self, operator: str, left: Column, right: Column) -> Column:
        are_alike = left.is_entity and right.is_entity and left.table == right.table
        operand_of = self.rows.keys if are_alike and operator in ("=", "<>") else self.rows.values
        inputs = self.source.constant(operator), operand_of(left), operand_of(right)
        return Column(self.source.call(relational.compared, *inputs))

    def _map(self, plain: Plain, literal: tree.MapOf | tree.MapProjection) -> Column | None:
        if isinstance(literal, tree.MapProjection):
            if literal.everything or not literal.keys:
                return None
            if self.rows.has_nulls or not self._entity(literal.subject):  # it is conditional
                return self._vectorized(plain, _slots_of(plain)) if self.is_tracked else None
        source = self.source
        entries = source.list_of([self.values(plain.operands[id(part)]) for part in literal.values])
        return Column(source.assign("reader.maps({}, {})", source.constant(literal.keys), entries))

    def _vectorized(self, evaluator: Evaluator, slots: set[int]) -> Column:
        """Leave an expression to its evaluator, on a batch with ``slots``."""
        source, pairs = self.source, []
        if type(evaluator) is Plain:
            self._require_column_reads(evaluator)
        for slot in sorted(slots):
            if (column := self.rows.slot(slot)).is_entity and column.table:
                vector = source.assign("reader.entities({}, {})", column.table, column.variable)
            else:
                vector = source.call(Objects, self.rows.values(column))
            pairs.append(source.list_of([source.constant(slot), vector]))
        inputs = source.constant(evaluator), self.rows.count, source.list_of(pairs)
        return Column(source.assign("await reader.vectorized({}, {}, dict({}))", *inputs))

    def _entity(self, expression: tree.Expression) -> Column | None:
        column = self.rows.slot(expression.index) if isinstance(expression, tree.Slot) else None
        return column if column and column.is_entity else None

    def _closure(self, plain: Plain, operands: list[Name]) -> Closure:
        """Compile an expression for rows of its leaves, which are appended to ``operands``."""

        def closure(part: tree.Expression) -> Closure:
            operand = _plain(plain.operands[id(part)])
            if isinstance(part, tree.Constant | tree.Parameter):
                return operand.closure
            if (leaf := self._leaf(operand)) is None:
                return self._closure(operand, operands)
            operands.append(self.rows.values(leaf))
            return reader_of(len(operands) - 1)

        if plain.expression is None or self._needs_operators(plain.expression):
            raise Unsupported
        if isinstance(plain.expression, tree.Property):
            return closure_of(plain.expression, lambda subject: _unless_entity(closure(subject)))
        whole = closure_of(plain.expression, closure)
        if _is_conditional(plain.expression):
            self.source.assign("reader.require_short_values()")
        return whole

    def _needs_operators(self, expression: tree.Expression) -> bool:
        """A declined run would draw random values twice. The others have kernels that read
        columns, where their closures load whole records."""
        match expression:
            case tree.Call(name) if FUNCTIONS[name].random or name in BY_FUNCTION:
                return True
            case tree.Call(name, arguments):
                return name not in _IDENTIFYING and any(map(self._entity, arguments))
            case tree.Subscript(subject):
                return self._entity(subject) is not None
        return False
