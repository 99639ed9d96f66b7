"""Binding of ``WITH`` and ``RETURN``: columns, grouping (CIP2021-07-07), order and limits."""

from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.expressions import (
    bind,
    bind_condition,
    conjuncts,
    is_aggregate,
    slots_of,
)
from cluster_core.cypher.binder.ids import is_id
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.binder.type_inference import kind, require
from cluster_core.cypher.errors import CypherError, syntax_error
from cluster_core.cypher.parser.clauses import Item, Projection, SortKey, Subquery
from cluster_core.cypher.parser.expressions import (
    Call,
    Constant,
    Expression,
    MapProjection,
    PatternComprehension,
    PatternPredicate,
    Property,
    ShortestPath,
    Slot,
    Variable,
)
from cluster_core.cypher.values import Kind

__all__ = ["bind_projection", "bind_row_count"]

MENTIONS_MAX: Final = 50_000
"""Variable references in a statement. The token limit does not bound them, since ``*`` expands."""
_WITH_PATTERNS: Final = (Subquery, PatternComprehension, PatternPredicate, ShortestPath)


def bind_projection(clause: Projection, scope: Scope) -> tuple[list[bound_tree.Clause], Scope]:
    """Return the projection with its filter, and the next scope, which has the columns in order."""
    binder = _ProjectionBinder(clause, scope)
    return binder.bind(), Scope(scope.info, binder.columns, scope.outer)


def bind_row_count(amount: Expression | None, scope: Scope, consumer: str) -> Expression | None:
    """Bind a row count, such as that of ``SKIP`` or ``LIMIT``."""
    if amount is None:
        return None
    amount = bind(amount, scope)
    if slots_of(amount):
        message = f"{consumer} must be the same for all rows, so it cannot use a variable"
        raise syntax_error("NonConstantExpression", message, amount.start)
    if isinstance(amount, Constant) and type(amount.value) is int and amount.value < 0:
        raise syntax_error(
            "NegativeIntegerArgument", f"{consumer} cannot be negative", amount.start
        )
    return require(amount, Kind.INTEGER, scope.info, consumer)


class _ProjectionBinder:
    def __init__(self, clause: Projection, scope: Scope) -> None:
        self.clause = clause
        self.scope = scope
        self.info = scope.info
        self.items = _items(clause, scope)
        self.bound = bound_tree.Projection(distinct=clause.distinct)
        self.columns: dict[str, int] = {}
        self.computed: dict[str, int] = {}
        """The slots of keys and aggregates, by the ``repr`` of their expressions."""

    def bind(self) -> list[bound_tree.Clause]:
        clause, result = self.clause, self.bound
        slots = {item.name: self._key(item) for item in self.items if self._is_key(item)}
        if clause.group_by is not None:
            self._group_by(clause.group_by)
        for item in self.items:
            self.columns[item.name] = slots[item.name] if item.name in slots else self._result(item)
        both = Scope(self.info, self.scope.own | self._visible_columns(), self.scope.outer)
        result.order = [
            SortKey(self._sort_key(key.expression, both), key.descending) for key in clause.order
        ]
        self.info.has_choices |= bool(clause.order and clause.limit)
        is_summary = result.aggregates or (clause.order and clause.limit)
        self.info.summarizes |= bool(is_summary) and not self.info.writes
        result.skip = bind_row_count(clause.skip, both, "SKIP")
        result.limit = bind_row_count(clause.limit, both, "LIMIT")
        bound: list[bound_tree.Clause] = [result]
        if clause.where is not None:
            bound.append(bound_tree.Filter(conjuncts(self._condition(clause.where, both))))
        for item in self.items:
            if not item.named and not clause.final:
                message = "an expression in WITH needs a name: add AS …"
                raise syntax_error("NoExpressionAlias", message, item.start)
        return bound

    def _is_key(self, item: Item) -> bool:
        keys = self.clause.group_by
        return not is_aggregate(item.expression) if keys is None else item.expression in keys

    def _group_by(self, keys: list[Expression]) -> None:
        """Add the keys that are not columns. Groups are formed even without an aggregate."""
        for key in keys:
            if all(item.expression != key for item in self.items):
                if self.clause.distinct:
                    message = "with DISTINCT, each key of GROUP BY must be a column"
                    raise syntax_error("UnsupportedFeature", message, key.start)
                self._key(Item(key, "", True))
        if not any(is_aggregate(item.expression) for item in self.items):
            self._lift(Call("count", []))

    def _visible_columns(self) -> dict[str, int]:
        """The column of ``RETURN n {.a}`` hides ``n`` only if it has all that is sorted by."""
        implicit = [item for item in self.items if item.is_implicit and self.clause.final]
        parts = (
            [it for key in self.clause.order for it in key.expression.walk()] if implicit else []
        )
        hidden = {item.name for item in implicit if not _suffices(item, parts)}
        return {name: slot for name, slot in self.columns.items() if name not in hidden}

    def _key(self, item: Item) -> int:
        value = bind(item.expression, self.scope)
        slot = self._slot_for(value, item.name)
        self.bound.values.append((slot, value))
        if not isinstance(value, Slot):
            self.computed[repr(value)] = slot
        return slot

    def _result(self, item: Item) -> int:
        value = self._replaced(bind(item.expression, self.scope, self._lift), only_simple=True)
        if stray := self._dropped(value):
            raise self._ambiguous(stray)
        slot = self._slot_for(value, item.name)
        self.bound.results.append((slot, value))
        self.info.names[slot] = item.name
        return slot

    def _slot_for(self, value: Expression, name: str) -> int:
        if isinstance(value, Slot):
            return value.index
        slot = self.info.slot(kind(value, self.info), name)
        if is_id(value):
            self.info.id_aliases.add(slot)
        return slot

    def _lift(self, call: Call) -> Expression:
        if (text := repr(call)) not in self.computed:
            self.computed[text] = self.info.slot(kind(call, self.info))
            self.bound.aggregates.append((self.computed[text], call))
        return Slot(self.computed[text], start=call.start)

    def _find(self, call: Call) -> Expression:
        """Resolve an aggregate in ``ORDER BY`` or ``WHERE``, which must also occur in a column."""
        if (slot := self.computed.get(repr(call))) is not None:
            return Slot(slot, start=call.start)
        if self.bound.aggregates and (stray := self._dropped(call)):
            raise self._undefined(stray)
        message = "ORDER BY and WHERE can use only the aggregates that are among the columns"
        raise syntax_error("InvalidAggregation", message, call.start)

    def _repeated_column(self, expression: Expression) -> Slot | None:
        """Return the column that is written as ``expression``, even if it hides its variables."""
        if isinstance(expression, Variable):
            return None
        names = (item.name for item in self.items if item.expression == expression)
        return next((Slot(self.columns[name], start=expression.start) for name in names), None)

    def _condition(self, expression: Expression, both: Scope) -> Expression:
        if (column := self._repeated_column(expression)) is not None:
            return require(column, Kind.BOOLEAN, self.info, "a condition")
        condition = bind_condition(expression, both, self._find)
        return self._after_projection(condition, aggregates=False)

    def _sort_key(self, expression: Expression, both: Scope) -> Expression:
        if (column := self._repeated_column(expression)) is not None:
            return column
        return self._after_projection(
            bind(expression, both, self._find), aggregates=is_aggregate(expression)
        )

    def _after_projection(self, value: Expression, *, aggregates: bool) -> Expression:
        """Restrict ``value`` to the projected columns if there is ``DISTINCT`` or an aggregate."""
        if not (self.bound.distinct or self.bound.aggregates):
            return value
        value = self._replaced(value, only_simple=aggregates)
        if stray := self._dropped(value):
            in_keys = any(stray.index in slots_of(key) for _, key in self.bound.values)
            raise self._ambiguous(stray) if aggregates and in_keys else self._undefined(stray)
        return value

    def _replaced(self, value: Expression, *, only_simple: bool) -> Expression:
        """Replace grouping keys by their slots. Next to an aggregate, only ``a.name`` qualifies."""
        if not only_simple or isinstance(value, Property):
            slot = self.computed.get(repr(value))
            if slot is not None:
                return Slot(slot, start=value.start)
        return value.rebuilt(lambda part: self._replaced(part, only_simple=only_simple))

    def _dropped(self, value: Expression) -> Slot | None:
        """Return a variable in ``value`` that precedes the projection and is not a grouping key."""
        dropped = set(self.scope.own.values()).difference(slot for slot, _ in self.bound.values)
        if self.scope.outer is not None:
            dropped.difference_update(self.scope.outer.visible().values())
        slots = (it for it in value.walk() if isinstance(it, Slot) and it.index in dropped)
        return next(slots, None)

    def _ambiguous(self, slot: Slot) -> CypherError:
        message = (
            f"`{self.info.names[slot.index]}` is used next to an aggregate, but the rows are "
            "not grouped by it: make it a separate column, or aggregate in a preceding WITH"
        )
        if self.clause.group_by is not None:
            name = self.info.names[slot.index]
            message = f"a column uses `{name}` outside an aggregate: add it to GROUP BY"
        return syntax_error("AmbiguousAggregationExpression", message, slot.start)

    def _undefined(self, slot: Slot) -> CypherError:
        name = self.info.names[slot.index]
        message = f"`{name}` is not defined: DISTINCT and aggregates keep only their columns"
        return syntax_error("UndefinedVariable", message, slot.start)


def _suffices(item: Item, parts: list[Expression]) -> bool:
    """Return True if ``parts`` use the variable of a map projection only for the map's keys."""
    projection = item.expression
    assert isinstance(projection, MapProjection)
    if any(isinstance(it, _WITH_PATTERNS) for it in parts):
        return False
    keys = [it.key for it in parts if isinstance(it, Property) and it.subject == projection.subject]
    is_complete = projection.everything or set(keys) <= set(projection.keys)
    return is_complete and len(keys) == parts.count(projection.subject)


def _items(clause: Projection, scope: Scope) -> list[Item]:
    items = list(clause.items)
    if clause.everything:
        names = scope.own if scope.own or not clause.final else scope.visible()
        if not names and clause.final and not items:
            raise syntax_error("NoVariablesInScope", "RETURN * has no variables", clause.start)
        if len(scope.info.uses) + len(names) > MENTIONS_MAX:
            message = f"a statement may use at most {MENTIONS_MAX} variables, counting those of `*`"
            raise syntax_error("TooManyVariables", f"{message}: name those you need", clause.start)
        named = {item.name for item in items}
        items[:0] = [Item(Variable(name), name, True) for name in sorted(names.keys() - named)]
    seen: set[str] = set()
    for item in items:
        if item.name in seen:
            message = f"two columns are called `{item.name}`: rename one with AS"
            raise syntax_error("ColumnNameConflict", message, item.start)
        seen.add(item.name)
    return items
