"""Proleptic Gregorian calendar arithmetic on days since 1970-01-01.

The standard library supports only the years 1 to 9999. The calendar repeats every 400 years,
including weekdays, so any other year is mapped to an equivalent one in that range.
"""

from collections.abc import Callable
from datetime import date
from typing import Final

__all__ = [
    "CYCLE_DAYS",
    "DAYS_MAX",
    "DAYS_MIN",
    "YEAR_MAX",
    "add_months",
    "civil",
    "days_of",
    "days_of_ordinal_date",
    "days_of_quarter_date",
    "days_of_week_date",
    "month_length",
    "week_date",
]

YEAR_MAX: Final = 999_999_999
"""The minimum is ``-YEAR_MAX``, as in Neo4j."""
CYCLE_DAYS: Final = 146_097
_CYCLE_YEARS: Final = 400
_EPOCH: Final = date(1970, 1, 1).toordinal()


def _like(days: int) -> tuple[date, int]:
    """Return the equivalent date between 1970 and 2370, and the years to add to it."""
    cycles, rest = divmod(days, CYCLE_DAYS)
    return date.fromordinal(_EPOCH + rest), cycles * _CYCLE_YEARS


def civil(days: int) -> tuple[int, int, int]:
    """Return the year, month and day."""
    like, years = _like(days)
    return like.year + years, like.month, like.day


def week_date(days: int) -> tuple[int, int, int]:
    """Return the ISO 8601 week-based year, week and weekday (Monday is 1)."""
    like, years = _like(days)
    year, week, weekday = like.isocalendar()
    return year + years, week, weekday


def days_of(year: int, month: int = 1, day: int = 1) -> int:
    """The inverse of :func:`civil`. Raises ValueError for an invalid date."""
    return _days(date, year, month, day, "month")


def days_of_week_date(year: int, week: int = 1, weekday: int = 1) -> int:
    """The inverse of :func:`week_date`. Raises ValueError for an invalid date."""
    return _days(date.fromisocalendar, year, week, weekday, "week")


def _days(make: Callable[[int, int, int], date], year: int, part: int, day: int, unit: str) -> int:
    cycles, rest = divmod(year - 2000, _CYCLE_YEARS)
    try:
        return make(2000 + rest, part, day).toordinal() - _EPOCH + cycles * CYCLE_DAYS
    except ValueError, OverflowError:
        raise ValueError(f"the year {year} has no day {day} of {unit} {part}") from None


def days_of_quarter_date(year: int, quarter: int, day: int = 1) -> int:
    if 1 <= quarter <= 4:
        first = days_of(year, quarter * 3 - 2)
        if 1 <= day <= add_months(first, 3) - first:
            return first + day - 1
    raise ValueError(f"the year {year} has no day {day} of quarter {quarter}")


def days_of_ordinal_date(year: int, day: int) -> int:
    if not 1 <= day <= days_of(year + 1) - days_of(year):
        raise ValueError(f"the year {year} has no day {day}")
    return days_of(year) + day - 1


def month_length(year: int, month: int) -> int:
    return days_of(year + month // 12, month % 12 + 1) - days_of(year, month)


def add_months(days: int, months: int) -> int:
    """Add months to a date, clamping the day to the length of the resulting month."""
    year, month, day = civil(days)
    year, month = divmod(year * 12 + month - 1 + months, 12)
    return days_of(year, month + 1, min(day, month_length(year, month + 1)))


DAYS_MIN: Final = days_of(-YEAR_MAX)
DAYS_MAX: Final = days_of(YEAR_MAX, 12, 31)
