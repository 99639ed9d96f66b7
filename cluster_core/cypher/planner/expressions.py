"""Expression compiler: turns bound expressions into the runtime's evaluators."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.planner.ids import id_comparison, is_id
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime import evaluators
from cluster_core.cypher.runtime.closures import Closure, closure_of, reader_of
from cluster_core.cypher.runtime.evaluators import Evaluator, Plain

__all__ = ["conjunction", "evaluator_of", "optional_evaluator"]

_NOT_ALLOCATING: Final = (Slot, expressions.Constant, expressions.Parameter)
_PICKING: Final = (expressions.Property, expressions.Subscript, expressions.Case)


def evaluator_of(expression: Expression, builder: PlanBuilder) -> Evaluator:
    match expression:
        case Nested():
            return builder.statement.nested(expression, builder)
        case expressions.Comprehension() | expressions.Quantifier() | expressions.Reduce():
            return _loop(expression, builder)
        case expressions.Case(subject) if subject is not None:
            return _case_of(subject, expression, builder)
        case expressions.Binary():
            expression = id_comparison(expression, builder.statement.id_aliases) or expression
    parts = {id(part): evaluator_of(part, builder) for part in expression.parts()}
    if not all(isinstance(part, Plain) for part in parts.values()):
        if isinstance(expression, expressions.Case):
            return _choice(expression, parts)
        if isinstance(expression, expressions.Connective) and expression.operator != "XOR":
            operands = [parts[id(operand)] for operand in expression.operands]
            return evaluators.ShortCircuit(operands, expression.operator == "OR")
    return _composed(expression, parts, builder)


def optional_evaluator(expression: Expression | None, builder: PlanBuilder) -> Evaluator | None:
    return None if expression is None else evaluator_of(expression, builder)


def conjunction(conditions: list[Expression], builder: PlanBuilder) -> Evaluator:
    whole = conditions[0] if len(conditions) == 1 else expressions.Connective("AND", conditions)
    return evaluator_of(replace(whole, start=conditions[0].start), builder)


def _composed(
    expression: Expression, parts: dict[int, Evaluator], builder: PlanBuilder
) -> Evaluator:
    ahead: list[tuple[int, Evaluator]] = []

    def closure(part: Expression) -> Closure:
        if isinstance(evaluator := parts[id(part)], Plain):
            return evaluator.closure
        ahead.append((builder.statement.slot(), evaluator))
        return reader_of(ahead[-1][0])

    plain = [part for part in parts.values() if isinstance(part, Plain)]
    makes = not isinstance(expression, _NOT_ALLOCATING + _PICKING) or any(it.makes for it in plain)
    size = _terms(expression.labels) if isinstance(expression, expressions.HasLabels) else 1
    whole = Plain(closure_of(expression, closure), size + sum(part.size for part in plain), makes)
    return evaluators.Prepared(ahead, whole) if ahead else whole


def _terms(labels: expressions.Labels | str) -> int:
    return 1 if isinstance(labels, str) else 1 + sum(map(_terms, labels.terms))


def _case_of(subject: Expression, case: expressions.Case, builder: PlanBuilder) -> Evaluator:
    slot = Slot(builder.statement.slot())
    conditions: list[Expression] = [
        expressions.Binary("=", slot, value, start=value.start, end=value.end)
        for value in case.conditions
    ]
    if is_id(subject, builder.statement.id_aliases):
        builder.statement.id_aliases.add(slot.index)
    rest = evaluator_of(replace(case, subject=None, conditions=conditions), builder)
    return evaluators.Prepared([(slot.index, evaluator_of(subject, builder))], rest)


def _choice(case: expressions.Case, parts: dict[int, Evaluator]) -> Evaluator:
    pairs = zip(case.conditions, case.results, strict=True)
    branches = [(parts[id(condition)], parts[id(result)]) for condition, result in pairs]
    if case.otherwise is not None:
        branches.append((Plain(lambda row, run: True), parts[id(case.otherwise)]))
    return evaluators.Choice(branches)


def _loop(
    loop: expressions.Comprehension | expressions.Quantifier | expressions.Reduce,
    builder: PlanBuilder,
) -> Evaluator:
    assert isinstance(loop.variable, Slot)
    source, slot = evaluator_of(loop.source, builder), loop.variable.index
    if isinstance(loop, expressions.Quantifier):
        return evaluators.Quantifier(source, slot, loop.name, evaluator_of(loop.condition, builder))
    if isinstance(loop, expressions.Comprehension):
        result = evaluator_of(loop.result or loop.variable, builder)
        return evaluators.Comprehension(
            source, slot, optional_evaluator(loop.condition, builder), result
        )
    assert isinstance(loop.accumulator, Slot)
    initial, step = evaluator_of(loop.initial, builder), evaluator_of(loop.step, builder)
    return evaluators.Reduce(source, slot, loop.accumulator.index, initial, step)
