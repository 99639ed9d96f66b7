"""Outer join simplification: an ``OPTIONAL MATCH`` whose nulls are rejected becomes a ``MATCH``.

So does one whose nulls are only skipped by aggregates, if groups without other rows are rejected.
It stays optional for ordered input, since only an outer join restores the order of its input.
"""

from itertools import zip_longest

from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.analysis import (
    DISTANCE_MAX,
    expressions_of,
    gives_order,
    is_barrier,
    nested_in,
    pins_rows,
)
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import Filter, Match, Operator, Prefilter, Projection
from cluster_core.cypher.logical.rules.existence_tests import needed_subquery
from cluster_core.cypher.logical.subquery_values import AGGREGATE_KINDS, SubqueryValues
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Connective,
    Expression,
    HasLabels,
    Property,
    Slot,
    Unary,
)

__all__ = ["simplify_outer_joins"]


def simplify_outer_joins(operators: list[Operator], context: Context) -> list[Operator]:
    if not any(isinstance(operator, Match) and operator.optional for operator in operators):
        return operators
    ordering = (index for index, operator in enumerate(operators) if gives_order(operator))
    for index in reversed(range(0 if context.follows_order else next(ordering, len(operators)))):
        operator = operators[index]
        if isinstance(operator, Match) and operator.optional and not is_barrier(operator):
            later = operators[index + 1 : index + DISTANCE_MAX]
            operator.optional = not _are_rejected(operator.graph.declares, later, context.known)
    return operators


def _are_rejected(nulls: set[int], later: list[Operator], known: Assumptions) -> bool:
    for operator, following in zip_longest(later, later[1:]):
        if pins_rows(operator):
            break
        if isinstance(operator, Projection) and _needs_values(operator, following, nulls, known):
            return True
        conditions = operator.conditions if isinstance(operator, Filter) else []
        if isinstance(operator, Match) and not operator.optional:
            conditions = [*map(Slot, operator.graph.nodes), *operator.graph.conditions]
        if any(_rejects(condition, nulls) for condition in conditions):
            return True
    return False


def _needs_values(
    projection: Projection, following: Operator | None, nulls: set[int], known: Assumptions
) -> bool:
    """Return True if the nulls add nothing to a group, and a group of only nulls is dropped."""
    calls = [call for _, call in projection.aggregates]
    if not (calls and isinstance(following, Filter)) or is_barrier(following):
        return False
    if not all(call.name in AGGREGATE_KINDS and call.arguments for call in calls):
        return False
    (values := SubqueryValues()).aggregate(projection, [], [])
    plain = (condition for condition in following.conditions if not nested_in([condition]))
    return (
        all(_is_null(call.arguments[0], nulls) for call in calls)
        and not nested_in(expressions_of(projection))
        and any(needed_subquery(values.restated(test), known) for test in plain)
    )


def _rejects(condition: Expression, nulls: set[int]) -> bool:
    """Return True if ``condition`` is never true when the slots of ``nulls`` are null."""
    match condition:
        case Prefilter(implied):
            return _rejects(implied, nulls)
        case Connective("AND" | "OR" as operator, operands):
            return (any if operator == "AND" else all)(_rejects(part, nulls) for part in operands)
        case Unary("IS NOT NULL", operand) | Unary("NOT", Unary("IS NULL", operand)):
            return _is_null(operand, nulls)
        case Binary("IN", item, items):
            return _is_null(item, nulls) or _is_null(items, nulls)
    return _is_null(condition, nulls)


def _is_null(expression: Expression, nulls: set[int]) -> bool:
    match expression:
        case Slot(slot):
            return slot in nulls
        case Binary(operator):
            is_strict = operator not in ("IN", "+", "||")
        case Unary(operator):
            is_strict = operator == "NOT"
        case Call(name):
            is_strict = not FUNCTIONS[name].takes_null and "." not in name
        case _:
            is_strict = isinstance(expression, Property | HasLabels)
    return is_strict and any(_is_null(part, nulls) for part in expression.parts())
