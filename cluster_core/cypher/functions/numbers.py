"""Mathematical functions. An undefined result is NaN or an infinity, not an error."""

import decimal
import math
from collections.abc import Callable
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.semantics.arithmetic import divide, integer
from cluster_core.cypher.semantics.coercion import coerced
from cluster_core.cypher.values import Kind

__all__ = ["TABLE"]

_MODES: Final = ("UP", "DOWN", "CEILING", "FLOOR", "HALF_UP", "HALF_DOWN", "HALF_EVEN")
_PLACES_MAX: Final = 400
"""No float has a digit this far from the decimal point."""


def _real(name: str, calculate: Callable[[float], float]) -> Function:
    def total(number: float) -> float:
        try:
            return float(calculate(number))
        except ValueError:
            return math.nan if number else -math.inf  # at 0 only logarithms fail
        except OverflowError:
            return math.copysign(math.inf, number)

    return Function(name, (Kind.NUMBER,), Kind.FLOAT, body=total)


def _whole(name: str, rounded: Callable[[float], int]) -> Function:
    """A result of zero keeps the sign of the argument."""
    return _real(name, lambda number: math.copysign(rounded(number), number))


def _cosh(number: float) -> float:
    try:
        return math.cosh(number)
    except OverflowError:
        return math.inf


def _round(number: float, precision: float = 0, mode: str | None = None) -> float:
    """Round the decimal representation, so 1.005 becomes 1.01.

    By default ties round away from zero, but up when rounding to a whole number, as in Neo4j.
    """
    if type(places := coerced(precision, Kind.INTEGER)) is not int:
        raise argument_error("the precision of round() cannot be NaN", "NumberOutOfRange")
    if mode is None:
        mode = "HALF_DOWN" if number < 0 and not places else "HALF_UP"
    if mode not in _MODES:
        raise argument_error(f"the mode of round() must be one of {', '.join(_MODES)}")
    if places < 0:
        raise argument_error("the precision of round() cannot be negative", "NumberOutOfRange")
    if not math.isfinite(number) or places > _PLACES_MAX:
        return number + 0.0
    context = decimal.Context(prec=2 * _PLACES_MAX, rounding=f"ROUND_{mode}")
    rounded = context.quantize(decimal.Decimal(repr(number)), decimal.Decimal(f"1e-{places}"))
    return float(rounded) + 0.0


_N: Final = Kind.NUMBER

TABLE: Final = (
    Function("abs", (_N,), _N, body=lambda it: integer(abs(it)) if type(it) is int else abs(it)),
    Function("sign", (_N,), Kind.INTEGER, body=lambda it: (it > 0) - (it < 0)),
    Function("isNaN", (_N,), Kind.BOOLEAN, body=math.isnan),
    Function(
        "round",
        (_N, _N, Kind.STRING),
        Kind.FLOAT,
        optional=2,
        body=_round,
        argument_names=("value", "precision", "mode"),
    ),
    _whole("ceil", math.ceil),
    _whole("floor", math.floor),
    *(
        _real(name, getattr(math, name))
        for name in ("sqrt", "exp", "log", "log10", "degrees", "radians")
    ),
    *(_real(name, getattr(math, name)) for name in ("sin", "cos", "tan", "asin", "acos", "atan")),
    _real("cot", lambda angle: divide(1.0, math.tan(angle))),
    _real("sinh", math.sinh),
    _real("cosh", _cosh),
    _real("tanh", math.tanh),
    _real("coth", lambda number: 1 / math.tanh(number) if number else math.nan),
    _real("haversin", lambda angle: (1 - math.cos(angle)) / 2),
    Function("atan2", (_N, _N), Kind.FLOAT, body=math.atan2, argument_names=("y", "x")),
    Function("e", (), Kind.FLOAT, body=lambda: math.e),
    Function("pi", (), Kind.FLOAT, body=lambda: math.pi),
    Function(
        "rand",
        (),
        Kind.FLOAT,
        body=lambda context: context.random.random(),
        needs_context=True,
        random=True,
    ),
)
