"""Arithmetic operators (``+ - * / % ^``), and the conversion to text that concatenation uses.

Integers have 64 bits and overflow with an error; their ``/`` truncates and ``%`` has the sign of
the dividend. Floats follow IEEE 754, which gives NaN or an infinity where Python raises.
"""

import math
import re
from collections.abc import Callable
from typing import Any, Final

import numpy as np

from cluster_core.cypher.errors import CypherError, arithmetic_error, type_error
from cluster_core.cypher.semantics.sizes import bounded, character_bytes, require_room
from cluster_core.cypher.temporal.arithmetic import negated, scaled, shifted
from cluster_core.cypher.values import Datum, kind_of
from cluster_core.graph.model.non_finite import non_finite_name
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Duration, Temporal
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "add",
    "divide",
    "integer",
    "modulo",
    "multiply",
    "negate",
    "plus",
    "power",
    "subtract",
    "text_of",
]

_NUMBERS: Final = frozenset((int, float))
_WRITTEN: Final = (str, int, float, Temporal, Point)
_TIME_OF_DAY: Final = re.compile(r"(\d\d:\d\d)(:\d\d)?(\.\d+)?")


def integer(value: int) -> int:
    """Return ``value``, or raise an overflow error if it needs more than 64 bits."""
    if INT_MIN <= value <= INT_MAX:
        return value
    raise arithmetic_error("integer overflow: the result does not fit in 64 bits")


def add(left: Datum, right: Datum) -> Datum:
    if type(left) in _NUMBERS and type(right) in _NUMBERS:
        total = left + right
        return integer(total) if type(total) is int else total
    if left is None or right is None:
        return None
    if type(left) is list or type(right) is list:
        return bounded(_as_list(left) + _as_list(right))
    if (
        str in (type(left), type(right))
        and isinstance(left, _WRITTEN)
        and isinstance(right, _WRITTEN)
    ):
        left, right = text_of(left), text_of(right)
        require_room((len(left) + len(right)) * max(character_bytes(left), character_bytes(right)))
        return left + right
    if type(left) is dict and type(right) is dict:
        return bounded(left | right)
    if type(right) is Duration and isinstance(left, Temporal):
        return _temporal(shifted, left, right)
    if type(left) is Duration and isinstance(right, Temporal):
        return _temporal(shifted, right, left)
    return _no_result("+", left, right)


def _as_list(value: Datum) -> list[Datum]:
    return value if type(value) is list else [value]


def subtract(left: Datum, right: Datum) -> Datum:
    if type(left) in _NUMBERS and type(right) in _NUMBERS:
        rest = left - right
        return integer(rest) if type(rest) is int else rest
    if type(right) is Duration and isinstance(left, Temporal):
        return _temporal(shifted, left, negate(right))
    return _no_result("-", left, right)


def multiply(left: Datum, right: Datum) -> Datum:
    if type(left) in _NUMBERS and type(right) in _NUMBERS:
        product = left * right
        return integer(product) if type(product) is int else product
    if type(left) is Duration and type(right) in _NUMBERS:
        return _temporal(scaled, left, right)
    if type(right) is Duration and type(left) in _NUMBERS:
        return _temporal(scaled, right, left)
    return _no_result("*", left, right)


def divide(left: Datum, right: Datum) -> Datum:
    if type(left) is int and type(right) is int:
        if not right:
            raise _by_zero()
        whole = abs(left) // abs(right)
        return integer(whole if (left < 0) == (right < 0) else -whole)
    if type(left) in _NUMBERS and type(right) in _NUMBERS:
        return left / right if right else left * math.copysign(math.inf, right)
    if type(left) is Duration and type(right) in _NUMBERS:
        if not right:
            raise _by_zero()
        return _temporal(scaled, left, 1, right)
    return _no_result("/", left, right)


def modulo(left: Datum, right: Datum) -> Datum:
    if type(left) is int and type(right) is int:
        if not right:
            raise _by_zero()
        return left % abs(right) if left >= 0 else -(-left % abs(right))
    if type(left) in _NUMBERS and type(right) in _NUMBERS:
        return math.fmod(left, right) if right and not math.isinf(left) else math.nan
    return _no_result("%", left, right)


def power(left: Datum, right: Datum) -> Datum:
    if type(left) not in _NUMBERS or type(right) not in _NUMBERS:
        return _no_result("^", left, right)
    if abs(left) == 1 and not math.isfinite(right):
        return math.nan
    try:
        return math.pow(left, right)
    except OverflowError, ValueError:
        if left < 0 and right % 1:
            return math.nan
        return math.copysign(math.inf, left) if float(right) % 2 == 1 else math.inf


def negate(value: Datum) -> Datum:
    if type(value) is int:
        return integer(-value)
    if type(value) is Duration:
        return _temporal(negated, value)
    return -value if type(value) is float else _no_result("-", value)


def plus(value: Datum) -> Datum:
    return value


def _temporal(calculate: Callable[..., Datum], *operands: Any) -> Datum:
    try:
        return calculate(*operands)
    except ValueError as error:
        raise arithmetic_error(str(error), "NumberOutOfRange") from None


def _by_zero() -> CypherError:
    return arithmetic_error("/ by zero", "DivisionByZero")


def _no_result(symbol: str, *operands: Datum) -> Datum:
    """Return null if an operand is null; otherwise raise a type error."""
    if any(operand is None for operand in operands):
        return None
    kinds = " and ".join(str(kind_of(operand)) for operand in operands)
    raise type_error(f"{symbol} cannot be applied to {kinds}")


def text_of(value: Datum) -> str:
    """Format a scalar as ``toString`` does."""
    if type(value) is int or type(value) is str:
        return str(value)
    if type(value) is bool:
        return "true" if value else "false"
    if isinstance(value, Temporal):
        return _TIME_OF_DAY.sub(_time_text, str(value), count=1)
    if type(value) is Point:
        return value.text(_float_text)
    if type(value) is VectorValue:
        return value.text(_float32_text if value.coordinate_type == "FLOAT32" else text_of)
    return _float_text(value) if type(value) is float else str(value)


def _time_text(time: re.Match[str]) -> str:
    """Format a time as Neo4j's ``toString`` does: always seconds, no trailing zeros after them."""
    return time[1] + (time[2] or ":00") + (time[3] or "").rstrip("0")


def _float32_text(value: float) -> str:
    """Format with the fewest digits that identify a float of single precision."""
    return _float_text(float(str(np.float32(value))))


def _float_text(value: float) -> str:
    """Format as Neo4j does: ``0.001`` and ``1234567.0``, but ``1.0E-4`` and ``1.2345678E7``."""
    if not math.isfinite(value):
        return non_finite_name(value)
    if not value or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    digits = repr(abs(value)).partition("e")[0].replace(".", "").strip("0")
    exponent = int(f"{value:.{len(digits) - 1}e}".partition("e")[2])
    return f"{'-' * (value < 0)}{digits[0]}.{digits[1:] or 0}E{exponent}"
