"""Outer join simplification: an ``OPTIONAL MATCH`` whose nulls are rejected becomes a ``MATCH``.

It stays optional for ordered input, since only an outer join restores the order of its input.
"""

from __future__ import annotations

from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.analysis import DISTANCE_MAX, gives_order, is_barrier, pins_rows
from cluster_core.cypher.logical.context import Context
from cluster_core.cypher.logical.operators import Filter, Match, Operator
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
            operator.optional = not _are_rejected(operator.graph.declares, later)
    return operators


def _are_rejected(nulls: set[int], later: list[Operator]) -> bool:
    for operator in later:
        if pins_rows(operator):
            break
        conditions = operator.conditions if isinstance(operator, Filter) else []
        if isinstance(operator, Match) and not operator.optional:
            conditions = [*map(Slot, operator.graph.nodes), *operator.graph.conditions]
        if any(_rejects(condition, nulls) for condition in conditions):
            return True
    return False


def _rejects(condition: Expression, nulls: set[int]) -> bool:
    """Return True if ``condition`` is never true when the slots of ``nulls`` are null."""
    match condition:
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
