"""The proleptic Gregorian calendar on arrays of days since 1970-01-01.

These are the functions of ``graph/model/temporal/days.py``, for valid input. Years are counted from
March, so that a leap day is the last, and five months always have 153 days.
"""

from collections.abc import Callable
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.graph.model.temporal.days import CYCLE_DAYS

__all__ = ["COMPONENTS", "FIRST_DAYS", "add_months", "civil", "days_of", "month_length"]

_MARCH_OF_YEAR_ZERO: Final = -719_468


def _days_before(year: Any) -> Any:
    return 365 * year + year // 4 - year // 100 + year // 400


def civil(days: Array) -> tuple[Array, Array, Array]:
    """Return the year, month and day."""
    count = days - _MARCH_OF_YEAR_ZERO
    year = (count + 2) * 400 // CYCLE_DAYS  # right, or one too high
    year -= _days_before(year) > count
    rest = count - _days_before(year)
    months = (5 * rest + 2) // 153
    is_next = months >= 10
    return year + is_next, months + 3 - 12 * is_next, rest - (153 * months + 2) // 5 + 1


def days_of(year: Any, month: Any = 1, day: Any = 1) -> Array:
    """The inverse of :func:`civil`. A month beyond 1 to 12 is one of another year."""
    years = (month - 3) // 12
    months = month - 3 - 12 * years
    days: Array = _days_before(year + years) + (153 * months + 2) // 5 + day - 1
    return days + _MARCH_OF_YEAR_ZERO


def month_length(year: Array, month: Array) -> Array:
    length: Array = days_of(year, month + 1) - days_of(year, month)
    return length


def add_months(days: Array, months: Array) -> Array:
    """Add months, clamping the day to the length of the resulting month."""
    if not months.any():
        return days
    year, month, day = civil(days)
    return days_of(year, month + months, np.minimum(day, month_length(year, month + months)))


def _monday(days: Array) -> Array:
    mondays: Array = (days + 3) // 7 * 7 - 3
    return mondays


def _week_year(days: Array) -> Array:
    """A week belongs to the year of its Thursday."""
    return civil(_monday(days) + 3)[0]


def _first_of_week_year(days: Array) -> Array:
    return _monday(days_of(_week_year(days), 1, 4))


def _first_of_years(years: int) -> Callable[[Array], Array]:
    return lambda days: days_of((year := civil(days)[0]) - np.fmod(year, years))


def _first_of_quarter(days: Array) -> Array:
    year, month, _ = civil(days)
    return days_of(year, (month - 1) // 3 * 3 + 1)


def _day_within(first_day: Callable[[Array], Array]) -> Callable[[Array], Array]:
    return lambda days: days - first_day(days) + 1


FIRST_DAYS: Final[dict[str, Callable[[Array], Array]]] = {
    "millennium": _first_of_years(1000),
    "century": _first_of_years(100),
    "decade": _first_of_years(10),
    "year": _first_of_years(1),
    "weekyear": _first_of_week_year,
    "quarter": _first_of_quarter,
    "month": lambda days: days - civil(days)[2] + 1,
    "week": _monday,
    "day": lambda days: days,
}
"""By the unit of a truncation."""

COMPONENTS: Final[dict[str, Callable[[Array], Array]]] = {
    "year": lambda days: civil(days)[0],
    "quarter": lambda days: (civil(days)[1] + 2) // 3,
    "month": lambda days: civil(days)[1],
    "day": lambda days: civil(days)[2],
    "weekyear": _week_year,
    "week": lambda days: (days - _first_of_week_year(days)) // 7 + 1,
    "ordinalday": _day_within(FIRST_DAYS["year"]),
    **dict.fromkeys(("weekday", "dayofweek"), _day_within(_monday)),
    **dict.fromkeys(("quarterday", "dayofquarter"), _day_within(_first_of_quarter)),
}
