"""Kernels of the functions that numpy would round differently: powers, logarithms and angles.

They call the row-wise function itself in a tight loop, which is ten times as fast as a closure.
"""

from collections.abc import Callable
from functools import partial
from itertools import repeat
from typing import Final

import numpy as np

from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.runtime.context import PAUSE_AFTER, ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.operands import Table, either, operand_of
from cluster_core.cypher.runtime.vectors import Numbers, Scalar, Vector
from cluster_core.cypher.semantics.arithmetic import power

__all__ = ["TABLE"]

_TOTAL: Final = (
    *("exp", "log", "log10", "degrees", "radians", "haversin"),
    *("sin", "cos", "tan", "cot", "asin", "acos", "atan", "atan2"),
    *("sinh", "cosh", "tanh", "coth"),
)
"""Functions that give a float for any numbers, and so for the arbitrary data of a null too."""
_CALLS_PER_WORK: Final = 3
_PLACES_MAX: Final = 15
_SCALED_MAX: Final = 1e10
_TIE_MARGIN: Final = 1e-4
"""Far more than the rounding error of a product below ``_SCALED_MAX``."""
_ROUNDING_WORK: Final = 8


async def _called(
    function: Callable[..., float], run: ExecutionContext, *vectors: Vector
) -> Vector | None:
    operands, nulls = [], None
    for vector in vectors:
        if (operand := operand_of(vector)) is None or operand.kind == "b":
            return None
        operands.append(operand.data)
        nulls = either(nulls, operand.nulls)
    results, step = np.empty(len(vectors[0])), _CALLS_PER_WORK * PAUSE_AFTER
    for begin in range(0, len(results), step):
        part = slice(begin, begin + step)
        columns = (it[part].tolist() if type(it) is np.ndarray else repeat(it) for it in operands)
        results[part] = some = list(map(function, *columns))
        await run.spend(len(some) // _CALLS_PER_WORK)
    return Numbers(results, nulls)


async def _round(run: ExecutionContext, vector: Vector, *others: Vector) -> Vector | None:
    """Round to decimal places. The function decides where the binary value is close to a tie."""
    match others:
        case [Scalar(value=places)] if type(places) is int and 0 < places <= _PLACES_MAX:
            scale = 10.0**places
        case _:
            return None
    if (operand := operand_of(vector)) is None or operand.kind != "f":
        return None
    with np.errstate(all="ignore"):
        scaled = operand.data * scale
        whole = np.rint(scaled)
        is_clear = (np.abs(scaled) < _SCALED_MAX) & (np.abs(scaled - whole) < 0.5 - _TIE_MARGIN)
        results = whole / scale + 0.0
    for row in (~is_clear).nonzero()[0].tolist():
        results[row] = FUNCTIONS["round"].body(float(operand.data[row]), places)
        await run.spend(_ROUNDING_WORK)
    return Numbers(results, operand.nulls)


def _sign(vector: Vector) -> Vector | None:
    if (operand := operand_of(vector)) is None or operand.kind == "b":
        return None
    return Numbers((operand.data > 0).astype(np.int64) - (operand.data < 0), operand.nulls)


TABLE: Final[Table] = {
    "^": partial(_called, power),
    **{name: partial(_called, FUNCTIONS[name].body) for name in _TOTAL},
    "round": _round,
    "sign": _sign,
}
