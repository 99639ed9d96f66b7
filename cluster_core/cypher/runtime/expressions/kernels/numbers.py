"""Kernels of arithmetic and numeric functions."""

import operator
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    EXACT_MAX,
    Table,
    either,
    magnitude,
    operand_of,
)
from cluster_core.cypher.runtime.vectors import (
    Numbers,
    Vector,
)
from cluster_core.graph.model.values import INT_MAX

__all__ = ["TABLE"]


def _calculate(
    integral: Callable[[Any, Any], Array | None],
    real: Callable[[Any, Any], Array],
    left: Vector,
    right: Vector,
) -> Vector | None:
    one, other = operand_of(left), operand_of(right)
    if one is None or other is None or "b" in (one.kind, other.kind):
        return None
    with np.errstate(all="ignore"):
        data = (integral if one.kind == other.kind == "i" else real)(one.data, other.data)
    return None if data is None else Numbers(data, either(one.nulls, other.nulls))


def _bounded(
    bound: Callable[[int, int], int], apply: Callable[[Any, Any], Array], one: Any, other: Any
) -> Array | None:
    return apply(one, other) if bound(magnitude(one), magnitude(other)) <= INT_MAX else None


def _remainder(one: Any, other: Any) -> Array | None:
    is_safe = np.all(other) and magnitude(one) <= INT_MAX
    return np.fmod(one, other) if is_safe else None


def _quotient(one: Any, other: Any) -> Array | None:
    """Divide integers, truncating toward zero."""
    rest = _remainder(one, other)
    return None if rest is None else (one - rest) // other


def _numeric(
    integral: Callable[[Array], Array] | None, real: Callable[[Array], Array], vector: Vector
) -> Vector | None:
    """Apply a function of one number. Without ``integral``, integers are converted to floats."""
    if (one := operand_of(vector)) is None or one.kind == "b":
        return None
    if one.kind == "i" and integral is not None:
        return Numbers(integral(one.data), one.nulls) if magnitude(one.data) <= INT_MAX else None
    if one.kind == "i" and magnitude(one.data) > EXACT_MAX:
        return None
    with np.errstate(all="ignore"):
        return Numbers(real(one.data.astype(np.float64)), one.nulls)


def _round(vector: Vector, *others: Vector) -> Vector | None:
    """Round to a whole number, with ties upwards."""
    return (
        None
        if others
        else _numeric(None, lambda it: (low := np.floor(it)) + (it - low >= 0.5), vector)
    )


def _to_integer(vector: Vector) -> Vector | None:
    if (one := operand_of(vector)) is None or one.kind == "b":
        return None
    if one.kind == "f" and not (np.abs(one.data) < 2.0**63).all():
        return None
    return Numbers(one.data.astype(np.int64), one.nulls)


TABLE: Final[Table] = {
    "+": partial(_calculate, partial(_bounded, operator.add, np.add), np.add),
    "-": partial(_calculate, partial(_bounded, operator.add, np.subtract), np.subtract),
    "*": partial(_calculate, partial(_bounded, operator.mul, np.multiply), np.multiply),
    "/": partial(_calculate, _quotient, np.true_divide),
    "%": partial(_calculate, _remainder, np.fmod),
    "unary -": partial(_numeric, np.negative, np.negative),
    "abs": partial(_numeric, np.abs, np.abs),
    "sqrt": partial(_numeric, None, np.sqrt),
    "floor": partial(_numeric, None, np.floor),
    "ceil": partial(_numeric, None, np.ceil),
    "tofloat": partial(_numeric, None, np.positive),
    "tointeger": _to_integer,
    "round": _round,
}
