"""Closure compilation: turns an expression without loops or subqueries into a row function."""

from collections.abc import Callable, Iterator
from typing import Any, Final, TypeAlias

from cluster_core.cypher.binder.bound_tree import IdTest
from cluster_core.cypher.errors import CypherError, ValidationFailed, type_error
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.signatures import TEMPORAL_WORK
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Expression, Labels
from cluster_core.cypher.regex import matching
from cluster_core.cypher.runtime.context import BULKY, ExecutionContext, Row
from cluster_core.cypher.semantics import comparison, constructors, normal_forms, operators
from cluster_core.cypher.semantics.dynamic_labels import label_names
from cluster_core.cypher.semantics.ids import refuse_numbers
from cluster_core.cypher.semantics.stringification import require_scalar
from cluster_core.cypher.values import Datum, Element, Node, Relationship, kind_of
from cluster_core.graph.model.temporal import Duration

__all__ = ["ERROR_WORK", "Closure", "closure_of", "label_test", "reader_of", "whole_closure"]

Closure: TypeAlias = Callable[[Row, ExecutionContext], Datum]
"""Evaluates an expression for one row. Raises NotLoaded or SlowMatch if it must wait."""
Parts: TypeAlias = Callable[[Expression], Closure]

ERROR_WORK: Final = 20
_LIST_END: Final = 2**63 - 1
_HASHED: Final = frozenset((int, str, Node, Relationship))

_BINARY: Final = comparison.BY_OPERATOR | {
    "+": operators.add,
    "-": operators.subtract,
    "*": operators.multiply,
    "/": operators.divide,
    "%": operators.modulo,
    "^": operators.power,
    "||": constructors.concatenate,
    **comparison.CHRONOLOGICAL,
    "STARTS WITH": operators.starts_with,
    "ENDS WITH": operators.ends_with,
    "CONTAINS": operators.contains,
}
_UNARY: Final[dict[str, Callable[[Datum], Datum]]] = {
    "-": operators.negate,
    "+": operators.plus,
    "NOT": operators.not_,
    "IS NULL": lambda value: value is None,
    "IS NOT NULL": lambda value: value is not None,
    "PATH": constructors.path_of,
    "MAP": constructors.map_of_pairs,
    "SCALAR": require_scalar,
}


def closure_of(expression: Expression, part: Parts) -> Closure:
    """Compile ``expression``. ``part`` returns the closures of its subexpressions."""
    return _COMPILERS[type(expression)](expression, part)


def reader_of(slot: int) -> Closure:
    return lambda row, run: row[slot]


def _constant(value: Datum) -> Closure:
    return lambda row, run: value


def _parameter(expression: expressions.Parameter, part: Parts) -> Closure:
    name = expression.name
    return lambda row, run: run.parameters[name]


def _list(expression: expressions.ListOf, part: Parts) -> Closure:
    constants = [item.value for item in expression.items if isinstance(item, expressions.Constant)]
    if len(constants) == len(expression.items):
        return _constant(constants)
    items = [part(item) for item in expression.items]

    def made(row: Row, run: ExecutionContext) -> Datum:
        run.handle(value := [item(row, run) for item in items])
        return value

    return made


def _map(expression: expressions.MapOf | expressions.MapProjection, part: Parts) -> Closure:
    entries = list(zip(expression.keys, map(part, expression.values), strict=True))

    def made(row: Row, run: ExecutionContext) -> Datum:
        run.handle(value := {key: entry(row, run) for key, entry in entries})
        return value

    return made


def _map_projection(expression: expressions.MapProjection, part: Parts) -> Closure:
    subject, entries = part(expression.subject), _map(expression, part)
    properties = FUNCTIONS["properties"].call

    def projected(row: Row, run: ExecutionContext) -> Datum:
        if (whole := subject(row, run)) is None:
            return None
        if not expression.everything:
            return entries(row, run)
        own = whole.remaining_properties() if isinstance(whole, Element) else properties(whole)
        run.handle(value := own | entries(row, run))
        return value

    return projected


def _property(expression: expressions.Property, part: Parts) -> Closure:
    subject, key, start = part(expression.subject), expression.key, expression.start
    read = (
        Element.remaining_properties if expression.null_if_deleted else Element.current_properties
    )

    def looked_up(row: Row, run: ExecutionContext) -> Datum:
        value = subject(row, run)
        if type(value) is dict:
            return value.get(key)
        try:
            if isinstance(value, Element):
                return read(value).get(key)
            return operators.property_of(value, key)
        except CypherError as error:
            raise error.at(start) from None

    return looked_up


def _applied(function: Callable[..., Datum], arguments: list[Closure], start: int) -> Closure:
    """Apply a function without charging for the size of its arguments."""

    def applied(row: Row, run: ExecutionContext) -> Datum:
        try:
            return function(*[argument(row, run) for argument in arguments])
        except CypherError as error:
            raise error.at(start) from None

    return applied


def _slice(expression: expressions.Slice, part: Parts) -> Closure:
    low = _constant(0) if expression.low is None else part(expression.low)
    high = _constant(_LIST_END) if expression.high is None else part(expression.high)
    sliced = _applied(operators.slice_of, [part(expression.subject), low, high], expression.start)

    def counted(row: Row, run: ExecutionContext) -> Datum:
        run.handle(value := sliced(row, run))
        return value

    return counted


def _binary(expression: expressions.Binary, part: Parts) -> Closure:
    left, right, start = part(expression.left), part(expression.right), expression.start
    if expression.operator == "IN":
        return _membership(left, right, start)
    if expression.operator == "=~":
        return _matching(left, right, start)
    operate = _BINARY[expression.operator]
    count = (
        ExecutionContext.examine
        if expression.operator in comparison.BY_OPERATOR
        else ExecutionContext.handle
    )

    def operated(row: Row, run: ExecutionContext) -> Datum:
        one, other = left(row, run), right(row, run)
        if type(one) in BULKY:
            (count if type(other) in BULKY else ExecutionContext.handle)(run, one)
        if type(other) in BULKY:
            run.handle(other)
        try:
            result = operate(one, other)
        except CypherError as error:
            raise error.at(start) from None
        if type(result) is Duration:
            run.charge(TEMPORAL_WORK)
        return result

    return operated


def _id_test(expression: IdTest, part: Parts) -> Closure:
    """Where ``id()`` is an integer, a string is compared with the CID, so stored CIDs still match.
    Where it is the CID, a number is an error."""
    subject, other, start = part(expression.subject), part(expression.value), expression.start
    several = expression.operator == "IN"

    def on_pair(function: str | None) -> Closure:
        """The comparison, for a row of subject and value."""
        left = (
            expressions.Call(function, [expressions.Slot(0)], start=start)
            if function
            else expressions.Slot(0)
        )
        return whole_closure(
            expressions.Binary(expression.operator, left, expressions.Slot(1), start=start)
        )

    by_id, by_cid = on_pair(None if expression.is_alias else "id"), on_pair("elementid")

    def compared(row: Row, run: ExecutionContext) -> Datum:
        value = other(row, run)
        pair = [subject(row, run), value]
        if not run.function_context.integer_ids:
            try:
                refuse_numbers(value if several and type(value) is list else (value,))
            except CypherError as error:
                raise error.at(start) from None
        elif not expression.is_alias and (several or type(value) is str):
            return (several and by_id(pair, run)) or by_cid(pair, run)
        return by_id(pair, run)

    return compared


def whole_closure(expression: Expression) -> Closure:
    """Compile an expression with all its parts."""
    return closure_of(expression, whole_closure)


def _matching(left: Closure, right: Closure, start: int) -> Closure:
    def matches(row: Row, run: ExecutionContext) -> Datum:
        text, pattern = left(row, run), right(row, run)
        if type(text) is not str or type(pattern) is not str:
            return None
        try:
            if run.patterns.get(matches) != pattern:
                run.charge(matching.compiling_work(pattern))
                run.patterns[matches] = pattern
            return matching.matches(text, pattern, run.charge, run.matcher)
        except CypherError as error:
            raise error.at(start) from None

    return matches


def _membership(left: Closure, right: Closure, start: int) -> Closure:
    """Compile ``IN``. A long list that is the same for consecutive rows becomes a hash set."""

    def is_in(row: Row, run: ExecutionContext) -> Datum:
        value, items = left(row, run), right(row, run)
        if type(items) is list and (members := run.members_of(items, is_in)) is not None:
            if type(value) not in _HASHED:
                run.examine(value)
                if compared := members.compared_with(value):
                    run.examine(compared)
            if type(value) in _HASHED or comparison.equal(value, value):
                return members.has(value)
        (run.handle if type(value) in _HASHED else run.examine)(items)
        try:
            return comparison.is_in(value, items)
        except CypherError as error:
            raise error.at(start) from None

    return is_in


def _is_typed(expression: expressions.IsTyped, part: Parts) -> Closure:
    operand, matches = part(expression.operand), expression.type.matches

    def is_typed(row: Row, run: ExecutionContext) -> Datum:
        if type(value := operand(row, run)) is list:
            run.examine(value)
        return matches(value)

    return is_typed


def _is_normalized(expression: expressions.IsNormalized, part: Parts) -> Closure:
    operand, form = part(expression.operand), expression.form

    def is_normalized(row: Row, run: ExecutionContext) -> Datum:
        if type(text := operand(row, run)) is not str:
            return None
        run.handle(text)
        return normal_forms.is_normalized(text, form)

    return is_normalized


def _connective(expression: expressions.Connective, part: Parts) -> Closure:
    """An operand that decides ``AND`` or ``OR`` overrides all errors except a guard's."""
    operands, start = [part(operand) for operand in expression.operands], expression.start
    deciding = {"AND": False, "OR": True}.get(expression.operator)

    def connected(row: Row, run: ExecutionContext) -> Datum:
        outcome: bool | None = deciding is False
        deferred = None
        for operand in operands:
            try:
                value = operand(row, run)
                if type(value) is not bool:
                    value = operators.truth(value)
                if value is None:
                    outcome = None
                elif value is deciding:
                    return value
                elif deciding is None and outcome is not None:
                    outcome ^= value
            except ValidationFailed:
                raise
            except CypherError as error:
                deferred = deferred or error.at(start).detached()
                run.work += ERROR_WORK
        if deferred is not None:
            raise deferred.detached()
        return outcome

    return connected


def _call(expression: expressions.Call, part: Parts) -> Closure:
    function, start = FUNCTIONS[expression.name], expression.start
    arguments, call = [part(argument) for argument in expression.arguments], function.call
    if expression.name == "coalesce":
        return _coalesce(arguments)
    if function.is_constant_time:
        return _applied(call, arguments, start)
    count = ExecutionContext.examine if function.by_item else ExecutionContext.handle
    work = 1 + function.work

    def called(row: Row, run: ExecutionContext) -> Datum:
        values = [argument(row, run) for argument in arguments]
        for value in values:
            if type(value) in BULKY:
                count(run, value)
        if function.needs_context or function.is_metered:
            values.insert(0, run if function.is_metered else run.function_context)
        try:
            result = call(*values)
        except CypherError as error:
            raise error.at(start) from None
        run.work += work
        if type(result) in BULKY:
            run.handle(result)
        return result

    return _drawn_once(called) if function.random else called


def _drawn_once(draw: Closure) -> Closure:
    """A row that is evaluated again after a slow match keeps the values that it has drawn.

    Drawing again would ask for another match, and favour the values that avoid a slow one.
    """

    def drawn(row: Row, run: ExecutionContext) -> Datum:
        if (memo := run.matcher.memo) is None:
            value = run.draws[drawn] = draw(row, run)
            return value
        if drawn not in memo:
            memo[drawn] = draw(row, run)
        return memo[drawn]

    return drawn


def _coalesce(arguments: list[Closure]) -> Closure:
    def first(row: Row, run: ExecutionContext) -> Datum:
        for argument in arguments:
            if (value := argument(row, run)) is not None:
                return value
        return None

    return first


def _case(expression: expressions.Case, part: Parts) -> Closure:
    """Compile a ``CASE`` without a subject; the planner rewrites a subject to comparisons."""
    conditions, results = map(part, expression.conditions), map(part, expression.results)
    branches = list(zip(conditions, results, strict=True))
    otherwise = _constant(None) if expression.otherwise is None else part(expression.otherwise)

    def chosen(row: Row, run: ExecutionContext) -> Datum:
        for condition, result in branches:
            if operators.truth(condition(row, run)):
                return result(row, run)
        return otherwise(row, run)

    return chosen


def _has_labels(expression: expressions.HasLabels, part: Parts) -> Closure:
    subject, holds = part(expression.subject), label_test(expression.labels)

    def labelled(row: Row, run: ExecutionContext) -> Datum:
        value = subject(row, run)
        if type(value) is Node:
            return holds(() if value.deleted else value.current_labels())
        if type(value) is Relationship:
            return holds(() if value.deleted else (value.type,))
        if value is None:
            return None
        raise type_error(f"{kind_of(value)} has no labels").at(expression.start)

    return labelled


def _has_dynamic_labels(expression: expressions.HasDynamicLabels, part: Parts) -> Closure:
    subject, values = part(expression.subject), list(map(part, expression.values))

    def labelled(row: Row, run: ExecutionContext) -> Datum:
        if (element := subject(row, run)) is None:
            return None
        run.examine(given := [value(row, run) for value in values])
        try:
            if not isinstance(element, Node | Relationship):
                raise type_error(f"{kind_of(element)} has no labels")
            own: tuple[str, ...] = ()
            if not element.deleted:
                own = element.current_labels() if isinstance(element, Node) else (element.type,)
            return _holds(expression.labels, own, iter(given))
        except CypherError as error:
            raise error.at(expression.start) from None

    return labelled


def _holds(labels: Labels | str, own: tuple[str, ...], values: Iterator[Datum]) -> bool:
    """Test a label expression. Each dynamic term takes the next of ``values``."""
    if isinstance(labels, str):
        return labels in own
    if isinstance(labels, expressions.DynamicLabels):
        outcomes = [name in own for name in label_names([next(values)])]
    else:
        outcomes = [_holds(term, own, values) for term in labels.terms] or [bool(own)]
    if labels.operator == "none":
        return not any(outcomes)
    return all(outcomes) if labels.operator == "all" else any(outcomes)


def label_test(labels: Labels | str) -> Callable[[tuple[str, ...]], bool]:
    assert not isinstance(labels, expressions.DynamicLabels)
    if isinstance(labels, str):
        return lambda own: labels in own
    tests = [label_test(term) for term in labels.terms]
    if labels.operator == "none":
        return lambda own: not any(test(own) for test in tests)
    if len(tests) == 1:
        return tests[0]
    if labels.operator == "all":
        return lambda own: all(test(own) for test in tests)
    return (lambda own: any(test(own) for test in tests)) if tests else bool


_COMPILERS: Final[dict[type, Callable[[Any, Parts], Closure]]] = {
    expressions.Constant: lambda it, part: _constant(it.value),
    expressions.Slot: lambda it, part: reader_of(it.index),
    expressions.Parameter: _parameter,
    expressions.ListOf: _list,
    expressions.MapOf: _map,
    expressions.MapProjection: _map_projection,
    expressions.Property: _property,
    expressions.Subscript: lambda it, part: _applied(
        operators.item_of, [part(it.subject), part(it.index)], it.start
    ),
    expressions.Slice: _slice,
    expressions.HasLabels: _has_labels,
    expressions.HasDynamicLabels: _has_dynamic_labels,
    expressions.Unary: lambda it, part: _applied(_UNARY[it.operator], [part(it.operand)], it.start),
    expressions.IsTyped: _is_typed,
    expressions.IsNormalized: _is_normalized,
    expressions.Binary: _binary,
    IdTest: _id_test,
    expressions.Connective: _connective,
    expressions.Call: _call,
    expressions.Case: _case,
}
