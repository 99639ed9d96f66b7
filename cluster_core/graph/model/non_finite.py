"""Non-finite floats: NaN and the two infinities.

Neither JSON nor DAG-CBOR has them, so both write them by name. Every NaN has the same name,
whatever its sign and payload, and therefore gives the same CID.
"""

from collections.abc import Sequence
from math import inf, isfinite, isnan, nan
from typing import Any, Final

__all__ = ["NON_FINITE", "has_nan", "has_non_finite", "non_finite_name"]

NON_FINITE: Final = {"NaN": nan, "Infinity": inf, "-Infinity": -inf}

_is_float: Final = float.__instancecheck__


def non_finite_name(number: float) -> str:
    return "NaN" if isnan(number) else "Infinity" if number > 0 else "-Infinity"


def has_non_finite(items: Sequence[Any]) -> bool:
    """Return True if one of ``items`` is NaN or an infinity."""
    try:
        if isfinite(sum(items)):  # much faster for an embedding
            return False
    except TypeError, OverflowError:
        pass
    return not all(map(isfinite, filter(_is_float, items)))


def has_nan(value: object) -> bool:
    """Return True if ``value`` is NaN or a list with it. In Cypher, such a value equals nothing."""
    if type(value) is list:
        return any(map(isnan, filter(_is_float, value)))
    return type(value) is float and isnan(value)
