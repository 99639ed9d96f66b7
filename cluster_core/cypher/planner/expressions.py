"""Expression compiler: turns bound expressions into the runtime's evaluators."""

from copy import copy
from dataclasses import replace
from functools import cache, partial
from typing import Final

from cluster_core.cypher.binder.bound_tree import IdComparison, Nested
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.ids import id_test
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.functions.similarity import BY_FUNCTION
from cluster_core.cypher.logical.demand import measured_slot
from cluster_core.cypher.logical.operators import (
    Frozen,
    Labelled,
    PartPositions,
    Prefilter,
    Unchanged,
)
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.planner.plan_builder import PlanBuilder
from cluster_core.cypher.runtime.expressions import evaluators, kernels, loops, vectorized
from cluster_core.cypher.runtime.expressions.closures import (
    Closure,
    closure_of,
    label_test,
    reader_of,
)
from cluster_core.cypher.runtime.expressions.column_calls import ColumnCall
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator, Plain
from cluster_core.cypher.runtime.expressions.similarity import Argument, VectorSimilarity
from cluster_core.cypher.runtime.operators.procedure_calls import BatchedFunction
from cluster_core.cypher.write_order.element_copies import (
    ChangeTest,
    ElementCopies,
    LabelledNodes,
)
from cluster_core.cypher.write_order.part_positions import PartSource, PositionsInParts

__all__ = ["conjunction", "evaluator_of", "optional_evaluator"]

_NOT_ALLOCATING: Final = (Slot, expressions.Constant, expressions.Parameter)
_PICKING: Final = (expressions.Property, expressions.Subscript, expressions.Case)
_STRUCTURAL: Final = (
    Slot,
    expressions.Property,
    expressions.HasLabels,
    expressions.Connective,
    expressions.Case,
    expressions.MapOf,
)
_KERNEL_NAMES: Final[dict[type, str]] = {
    expressions.Property: ".",
    expressions.Subscript: "[]",
    expressions.ListOf: "[,]",
}
_NULL: Final = vectorized.Operation([], (), Plain(lambda row, run: None), is_random=False)


def evaluator_of(expression: Expression, builder: PlanBuilder) -> Evaluator:
    match expression:
        case Nested() if call := expression.function_call:
            arguments = [evaluator_of(argument, builder) for argument in call.arguments]
            if call.procedure.is_plugin_function:
                return BatchedFunction(call.procedure, arguments, expression.start)
            builder.statement.has_order = True
            return BatchedFunction(call.procedure, arguments, None)
        case Nested():
            return builder.statement.nested(expression, builder)
        case Frozen() | Unchanged() | Labelled() | PartPositions() | Prefilter():
            return _internal(expression, builder)
        case expressions.Comprehension() | expressions.Quantifier() | expressions.Reduce():
            return _loop(expression, builder)
        case expressions.Case(subject) if subject is not None:
            return _case_of(subject, expression, builder)
        case expressions.Call() if (slot := measured_slot(expression)) in builder.statement.lengths:
            return evaluator_of(builder.statement.lengths[slot], builder)
        case IdComparison():
            expression = id_test(expression)
    if len(set(map(id, operands := list(expression.parts())))) < len(operands):
        expression = expression.rebuilt(copy)  # operands are told apart by identity
    parts = {id(part): evaluator_of(part, builder) for part in expression.parts()}
    is_plain = all(isinstance(part, Plain) for part in parts.values())
    if not is_plain and (lazy := _lazy(expression, parts)) is not None:
        return lazy
    match expression:
        case expressions.Property(_, key):
            builder.statement.properties[key] = None
        case (
            expressions.Call("keys" | "properties")
            | expressions.MapProjection(everything=True)
            | expressions.Subscript(Slot(), expressions.Parameter() | expressions.Constant(str()))
        ):
            builder.statement.reads_unnamed = True
    return _composed(expression, parts, builder)


def _internal(
    expression: Frozen | Unchanged | Labelled | PartPositions | Prefilter, builder: PlanBuilder
) -> Evaluator:
    """These have no syntax: only the planner makes them."""
    match expression:
        case Frozen(value, is_deep):
            return ElementCopies(evaluator_of(value, builder), is_deep)
        case Unchanged(value, earlier):
            return ChangeTest(evaluator_of(value, builder), evaluator_of(earlier, builder))
        case Labelled(value, labels):
            return LabelledNodes(evaluator_of(value, builder), labels)
        case PartPositions(items, lists, are_unsorted):
            sources = [source for listed in lists for source in _part_sources(listed, builder)]
            return PositionsInParts(evaluator_of(items, builder), sources, are_unsorted)
        case Prefilter(condition):
            return evaluators.Tolerant(evaluator_of(condition, builder))


def _part_sources(parts: Expression, builder: PlanBuilder) -> list[PartSource]:
    """A literal list is not built, since each row would measure all that it contains."""
    is_literal = isinstance(parts, expressions.ListOf)
    return [
        PartSource(evaluator_of(value, builder), is_literal, sorted(slots_of(value)))
        for value in (parts.parts() if is_literal else [parts])
    ]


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
        if not isinstance(evaluator := parts[id(part)], Plain):
            ahead.append((slot := builder.statement.slot(), evaluator))
            evaluator = operands[id(part)] = evaluator_of(Slot(slot), builder)
        assert isinstance(evaluator, Plain)
        return evaluator.closure

    operands = dict(parts)
    plain = [part for part in parts.values() if isinstance(part, Plain)]
    is_constant = _is_constant(expression, plain, len(parts))
    whole = Plain(
        closure_of(expression, closure),
        _size(expression) + sum(part.size for part in plain),
        _makes(expression) or any(part.makes for part in plain),
        cache(partial(_on_columns, expression, operands)),
        is_constant or (_has_kernel(expression) and all(part.has_kernels for part in plain)),
        is_constant,
        expression,
        operands,
    )
    return evaluators.Prepared(ahead, whole) if ahead else whole


def _size(expression: Expression) -> int:
    if isinstance(expression, expressions.HasLabels | expressions.HasDynamicLabels):
        return _terms(expression.labels)
    return 1


def _makes(expression: Expression) -> bool:
    return not isinstance(expression, _NOT_ALLOCATING + _PICKING)


def _terms(labels: expressions.Labels | str) -> int:
    return 1 if isinstance(labels, str) else 1 + sum(map(_terms, labels.terms))


def _case_of(subject: Expression, case: expressions.Case, builder: PlanBuilder) -> Evaluator:
    slot = Slot(builder.statement.slot())
    conditions = [case.condition_for(test, slot) for test in case.conditions]
    rest = evaluator_of(replace(case, subject=None, conditions=conditions), builder)
    return evaluators.Prepared([(slot.index, evaluator_of(subject, builder))], rest)


def _lazy(expression: Expression, parts: dict[int, Evaluator]) -> Evaluator | None:
    """Compile an expression that evaluates some of its parts only for some rows."""
    match expression:
        case expressions.Case(_, conditions, results, otherwise):
            pairs = zip(conditions, results, strict=True)
            branches = [(parts[id(condition)], parts[id(result)]) for condition, result in pairs]
            return vectorized.Choice(branches, _NULL if otherwise is None else parts[id(otherwise)])
        case expressions.Connective("AND" | "OR" as operator, operands):
            evaluated = [parts[id(operand)] for operand in operands]
            return vectorized.ShortCircuit(evaluated, operator == "OR", expression.start)
        case expressions.Call("coalesce", arguments):
            return vectorized.Coalesce([parts[id(argument)] for argument in arguments])
    return None


def _on_columns(expression: Expression, parts: dict[int, Evaluator]) -> Evaluator:
    """Compile the root of an expression for vectors. Its parts compile themselves when they run."""
    if isinstance(expression, Slot):
        return vectorized.SlotRead(expression.index)
    if (lazy := _lazy(expression, parts)) is not None:
        return lazy
    if isinstance(expression, expressions.MapProjection) and not expression.everything:
        entries = expressions.MapOf(expression.keys, expression.values)
        literal = _on_columns(entries, {id(it): parts[id(it)] for it in entries.values})
        return vectorized.MapProjection(parts[id(expression.subject)], literal)
    places = {part: place for place, part in enumerate(parts)}
    closure = closure_of(expression, lambda part: reader_of(places[id(part)]))
    by_value = Plain(closure, _size(expression), _makes(expression))
    common = list(parts.values()), _kernels_of(expression), by_value, _is_random(expression)
    if isinstance(expression, expressions.Property):
        return vectorized.PropertyRead(*common, expression.key)
    if isinstance(expression, expressions.Subscript):
        return vectorized.KeyedRead(*common)
    if isinstance(expression, expressions.MapOf):
        return vectorized.MapLiteral(*common, expression.keys)
    if isinstance(expression, expressions.HasLabels):
        return vectorized.LabelTest(*common, label_test(expression.labels))
    if not isinstance(expression, expressions.Call):
        return vectorized.Operation(*common)
    call = ColumnCall(*common, FUNCTIONS[expression.name])
    if expression.name in BY_FUNCTION:
        one, other = (_argument(it, parts[id(it)]) for it in expression.arguments)
        return VectorSimilarity(BY_FUNCTION[expression.name], (one, other), call)
    return call


def _argument(expression: Expression, evaluator: Evaluator) -> Argument:
    match expression:
        case expressions.Property(Slot(index), key):
            return Argument(evaluator, index, key)
    return Argument(evaluator)


def _kernels_of(expression: Expression) -> kernels.Kernels:
    match expression:
        case expressions.Unary("-" | "+" as sign):
            name = f"unary {sign}"
        case expressions.Binary(name) | expressions.Unary(name) | expressions.Call(name):
            pass
        case expressions.Slice(_, low, high):
            name = f"[{'a' * (low is not None)}..{'b' * (high is not None)}]"
        case _:
            name = _KERNEL_NAMES.get(type(expression), "")
    return kernels.named(name)


def _has_kernel(expression: Expression) -> bool:
    if isinstance(expression, expressions.Call) and expression.name == "coalesce":
        return True
    if isinstance(expression, expressions.MapProjection):
        return not expression.everything
    return isinstance(expression, _STRUCTURAL) or bool(_kernels_of(expression))


def _is_random(expression: Expression) -> bool:
    return isinstance(expression, expressions.Call) and FUNCTIONS[expression.name].random


def _is_constant(expression: Expression, plain: list[Plain], part_count: int) -> bool:
    is_fixed = not isinstance(expression, Slot) and not _is_random(expression)
    return is_fixed and sum(part.is_constant for part in plain) == part_count


def _loop(
    loop: expressions.Comprehension | expressions.Quantifier | expressions.Reduce,
    builder: PlanBuilder,
) -> Evaluator:
    assert isinstance(loop.variable, Slot)
    source, slot = evaluator_of(loop.source, builder), loop.variable.index
    if isinstance(loop, expressions.Quantifier):
        return loops.Quantifier(source, slot, loop.name, evaluator_of(loop.condition, builder))
    if isinstance(loop, expressions.Comprehension):
        result = evaluator_of(loop.result or loop.variable, builder)
        return loops.Comprehension(
            source, slot, optional_evaluator(loop.condition, builder), result
        )
    assert isinstance(loop.accumulator, Slot)
    initial, step = evaluator_of(loop.initial, builder), evaluator_of(loop.step, builder)
    return loops.Reduce(source, slot, loop.accumulator.index, initial, step)
