"""Binding of expressions: resolves variables to slots, and checks calls and operand types."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from cluster_core.cypher.binder.scopes import Scope, suggestion
from cluster_core.cypher.binder.type_inference import check_operands, item_kind, require
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS, Signature
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.clauses import Subquery
from cluster_core.cypher.parser.expressions import Call, Expression, Slot, Variable
from cluster_core.cypher.parser.token_stream import NESTING_MAX, too_deep
from cluster_core.cypher.parser.unsupported import advice_on
from cluster_core.cypher.values import Kind

__all__ = ["check", "check_condition", "conjuncts", "is_aggregate", "is_random", "slots_of"]

Lift = Callable[[Call], Expression]
"""Receives each aggregate call and returns its replacement. Without one, aggregates are errors."""


def check(expression: Expression, scope: Scope, lift: Lift | None = None) -> Expression:
    findings = scope.findings
    findings.depth += 1
    if findings.depth > NESTING_MAX:
        raise too_deep(expression.start)
    checked = _checked(expression, scope, lift)
    findings.depth -= 1
    return checked


def check_condition(expression: Expression, scope: Scope, lift: Lift | None = None) -> Expression:
    """Bind a boolean expression. Only in this position is a bare pattern allowed."""
    if isinstance(expression, expressions.PatternPredicate):
        return scope.findings.nested(expression, scope)
    return require(check(expression, scope, lift), Kind.BOOLEAN, scope.findings, "a condition")


def _checked(expression: Expression, scope: Scope, lift: Lift | None) -> Expression:
    match expression:
        case expressions.Constant():
            return expression
        case Variable():
            return scope.use(expression)
        case expressions.Parameter():
            scope.findings.parameters.setdefault(expression.name, expression.start)
            return expression
        case expressions.Connective() | expressions.Unary("NOT"):
            return expression.rebuilt(lambda part: check_condition(part, scope, lift))
        case Call():
            return _call(expression, scope, lift)
        case expressions.Case(None):
            conditions = set(map(id, expression.conditions))
            return expression.rebuilt(
                lambda it: (check_condition if id(it) in conditions else check)(it, scope, lift)
            )
        case expressions.Comprehension() | expressions.Quantifier() | expressions.Reduce():
            return _loop(expression, scope, lift)
        case Subquery() | expressions.PatternComprehension() | expressions.ShortestPath():
            return scope.findings.nested(expression, scope)
        case expressions.PatternPredicate():
            sentence = "a pattern is no value: write EXISTS { … }, COUNT { … } or [pattern | …]"
            raise syntax_error("UnexpectedSyntax", sentence, expression.start)
    checked = expression.rebuilt(lambda part: check(part, scope, lift))
    check_operands(checked, scope.findings)
    return checked


def _call(call: Call, scope: Scope, lift: Lift | None) -> Expression:
    if call.name in AGGREGATES:
        return _aggregate(call, scope, lift)
    function = FUNCTIONS.get(call.name)
    if function is None:
        hint = advice_on(call.name) or suggestion(call.name, [*FUNCTIONS, *AGGREGATES])
        raise syntax_error(
            "UnknownFunction", f"there is no function {call.name}(){hint}", call.start
        )
    if call.distinct:
        sentence = f"DISTINCT is for aggregates, and {function.name}() is none"
        raise syntax_error("InvalidAggregation", sentence, call.start)
    return _with_arguments(call, function, scope, lift)


def _aggregate(call: Call, scope: Scope, lift: Lift | None) -> Expression:
    if lift is None:
        sentence = f"{call.name}() cannot stand here: compute it in a WITH before"
        raise syntax_error("InvalidAggregation", sentence, call.start)
    if call.name == "count" and not call.arguments and not call.distinct:
        return lift(call)
    checked = _with_arguments(call, AGGREGATES[call.name], scope, _refuse_inner)
    if is_random(checked):
        sentence = "what is aggregated cannot be random: compute it in a WITH before"
        raise syntax_error("NonConstantExpression", sentence, call.start)
    return lift(checked)


def _refuse_inner(call: Call) -> Expression:
    raise syntax_error("NestedAggregation", "an aggregate cannot be inside another", call.start)


def _with_arguments(call: Call, signature: Signature, scope: Scope, lift: Lift | None) -> Call:
    if not signature.accepts_count(len(call.arguments)):
        most = len(signature.takes)
        least = most - signature.optional
        count = f"{least} or more" if signature.variadic else f"{least} to {most}"
        count = str(most) if least == most and not signature.variadic else count
        sentence = f"{signature.name}() takes {count} argument(s), not {len(call.arguments)}"
        raise syntax_error("InvalidNumberOfArguments", sentence, call.start)
    checked = call.rebuilt(lambda argument: check(argument, scope, lift))
    for index, argument in enumerate(checked.arguments):
        require(argument, signature.kind_at(index), scope.findings, f"{signature.name}()")
    return checked


def _loop(
    loop: expressions.Comprehension | expressions.Quantifier | expressions.Reduce,
    scope: Scope,
    lift: Lift | None,
) -> Expression:
    source = require(check(loop.source, scope, lift), Kind.LIST, scope.findings, "IN")
    inner = scope.inner()
    loop = replace(
        loop,
        source=source,
        variable=_local(loop.variable, item_kind(source, scope.findings), inner),
    )
    if isinstance(loop, expressions.Reduce):
        loop.initial = check(loop.initial, scope, lift)
        loop.accumulator = _local(loop.accumulator, Kind.ANY, inner)
        loop.step = check(loop.step, inner)
        return loop
    if loop.condition is not None:
        loop.condition = check_condition(loop.condition, inner)
    if isinstance(loop, expressions.Comprehension) and loop.result is not None:
        loop.result = check(loop.result, inner)
    return loop


def _local(variable: Expression, kind: Kind, scope: Scope) -> Slot:
    assert isinstance(variable, Variable)
    return Slot(scope.shadow(variable, kind), start=variable.start, end=variable.end)


def is_aggregate(expression: Expression) -> bool:
    """Return True if the expression contains an aggregate call."""
    return any(isinstance(it, Call) and it.name in AGGREGATES for it in expression.walk())


def is_random(expression: Expression) -> bool:
    return any(
        isinstance(it, Call) and it.name in FUNCTIONS and FUNCTIONS[it.name].random
        for it in expression.walk()
    )


def slots_of(expression: Expression) -> set[int]:
    """Return the free slots: those that the expression reads, without its own loop variables."""
    used: set[int] = set()
    own: list[Expression] = []
    for part in expression.walk():
        if isinstance(part, Slot):
            used.add(part.index)
        elif isinstance(part, expressions.Comprehension | expressions.Quantifier):
            own.append(part.variable)
        elif isinstance(part, expressions.Reduce):
            own += (part.variable, part.accumulator)
    return used.difference(slot.index for slot in own if isinstance(slot, Slot))


def conjuncts(condition: Expression) -> list[Expression]:
    if isinstance(condition, expressions.Connective) and condition.operator == "AND":
        return [each for operand in condition.operands for each in conjuncts(operand)]
    return [condition]
