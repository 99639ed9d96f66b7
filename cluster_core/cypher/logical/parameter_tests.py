"""Parameter tests: conditions such as ``$name IS NULL``, which switch a filter on or off.

They are simple enough to be decided before a plan is chosen (``planner/optional_filters.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from cluster_core.cypher import comparison
from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Connective,
    Constant,
    Expression,
    ListOf,
    Parameter,
    Property,
    Unary,
)
from cluster_core.cypher.values import Datum

__all__ = ["decide", "is_parameter_test"]

_TOTAL: Final[dict[str, Callable[..., Datum]]] = {
    **comparison.BY_OPERATOR,
    "IS NULL": lambda value: value is None,
    "IS NOT NULL": lambda value: value is not None,
    "coalesce": lambda *values: next((value for value in values if value is not None), None),
}
"""The operations that have a result for all operands."""
_PARTIAL: Final = ("NOT", "AND", "OR", "IN", "size", "isempty")
_TERMS_MAX: Final = 32
_UNKNOWN: Final = object()
"""The value of an expression that might raise, or whose parameter is missing."""


def is_parameter_test(expression: Expression) -> bool:
    has_parameter = False
    for count, part in enumerate(expression.walk()):
        has_parameter |= isinstance(part, Parameter)
        is_plain = isinstance(part, Parameter | Constant | ListOf | Property)
        if count == _TERMS_MAX or not (is_plain or _name_of(part) in (*_TOTAL, *_PARTIAL)):
            return False
    return has_parameter


def decide(test: Expression, parameters: Mapping[str, Datum]) -> bool | None:
    """Return whether a parameter test is true, or None if it is left to the runtime."""
    value = _value(test, parameters)
    return bool(value) if _is_truth(value) else None


def _name_of(expression: Expression) -> str | None:
    if isinstance(expression, Unary | Binary | Connective):
        return expression.operator
    return expression.name if isinstance(expression, Call) else None


def _is_truth(value: Datum) -> bool:
    return value is None or type(value) is bool


def _value(expression: Expression, parameters: Mapping[str, Datum]) -> Datum:
    operands = [_value(part, parameters) for part in expression.parts()]
    match expression, operands:
        case _ if any(operand is _UNKNOWN for operand in operands):
            return _UNKNOWN
        case Parameter(name), _:
            return parameters.get(name, _UNKNOWN)
        case Constant(value), _:
            return value
        case ListOf(), _:
            return operands
        case Property(_, key), [dict(entries)]:
            return entries.get(key)
    return _applied(_name_of(expression), operands)


def _applied(name: str | None, operands: list[Datum]) -> Datum:
    if name in _TOTAL:
        return _TOTAL[name](*operands)
    match name, operands:
        case _, [None]:
            return None
        case "NOT", [bool(operand)]:
            return not operand
        case (("AND" | "OR"), _) if all(map(_is_truth, operands)):
            decisive = name == "OR"
            return decisive if decisive in operands else None if None in operands else not decisive
        case "IN", [item, list(items)]:
            return comparison.is_in(item, items)
        case (("size" | "isempty"), [list() | str() as operand]):
            return len(operand) if name == "size" else not operand
    return _UNKNOWN
