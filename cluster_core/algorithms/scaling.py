"""Feature scaling: shifts and divides a column of numbers by its own statistics.

The scalers and the names of their statistics are those of Neo4j's Graph Data Science.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import Array

__all__ = ["SCALERS", "Scaler"]

_DIVISOR_MIN: Final = 1e-15
"""A smaller divisor is rounding noise, and the column becomes 0."""


class _Fit(NamedTuple):
    shift: float = 0.0
    divisor: float = 1.0
    statistics: Mapping[str, float] = {}


def _min_max(values: Array) -> _Fit:
    low, high = values.min(), values.max()
    return _Fit(low, high - low, {"min": low, "max": high})


def _max(values: Array) -> _Fit:
    return _Fit(0, largest := np.abs(values).max(), {"absMax": largest})


def _mean(values: Array) -> _Fit:
    extent, mean = _min_max(values), values.mean()
    return _Fit(mean, extent.divisor, {**extent.statistics, "avg": mean})


def _center(values: Array) -> _Fit:
    return _Fit(mean := values.mean(), 1, {"avg": mean})


def _standard_score(values: Array) -> _Fit:
    """The mean of equal values may be rounded, which must not count as a deviation."""
    mean, deviation = values.mean(), values.std() if np.ptp(values) else 0.0
    return _Fit(mean, deviation, {"avg": mean, "std": deviation})


SCALERS: Final[dict[str, Callable[[Array], _Fit]]] = {
    "NONE": lambda _: _Fit(),
    "MINMAX": _min_max,
    "MAX": _max,
    "MEAN": _mean,
    "CENTER": _center,
    "LOG": lambda _: _Fit(),
    "STDSCORE": _standard_score,
    "L1NORM": lambda values: _Fit(0, np.abs(values).sum()),
    "L2NORM": lambda values: _Fit(0, float(np.linalg.norm(values))),
}


class Scaler(NamedTuple):
    name: str
    """A key of :data:`SCALERS`."""
    offset: float = 0.0
    """``LOG`` adds this to each value first."""

    @np.errstate(all="ignore")
    def scale(self, column: Array) -> tuple[Array, dict[str, float]]:
        """Return the scaled floats and their statistics. NaN stays NaN, and counts in none."""
        is_known = ~np.isnan(column)
        fit = SCALERS[self.name](column[is_known] if is_known.any() else np.full(1, np.nan))
        if self.name == "LOG":
            scaled = np.log(column + self.offset)
        elif fit.divisor < _DIVISOR_MIN:
            scaled = np.where(is_known, 0.0, np.nan)
        else:
            scaled = (column - fit.shift) / fit.divisor
        return scaled, {name: float(value) for name, value in fit.statistics.items()}
