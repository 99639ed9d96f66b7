"""Proleptic Gregorian calendar arithmetic on days since 1970-01-01.

A function of :data:`Integers` is pure arithmetic, so it serves one value and numpy arrays alike.
It counts years from March, so that a leap day is the last, and five months always have 153 days.

The other functions validate a date with the standard library, which supports only the years 1 to
9999. The calendar repeats every 400 years, so any other year is mapped to one in that range.
"""

from collections.abc import Callable
from datetime import date
from typing import Any, Final

__all__ = [
    "CYCLE_DAYS",
    "DAYS_MAX",
    "DAYS_MIN",
    "YEAR_MAX",
    "Integers",
    "add_months",
    "civil",
    "days_of",
    "days_of_ordinal_date",
    "days_of_quarter_date",
    "days_of_week_date",
    "first_day",
    "monday",
    "month_length",
    "week_date",
]

type Integers = Any
"""An integer, or an array of them."""

YEAR_MAX: Final = 999_999_999
"""The minimum is ``-YEAR_MAX``, as in Neo4j."""
CYCLE_DAYS: Final = 146_097
_CYCLE_YEARS: Final = 400
_EPOCH: Final = date(1970, 1, 1).toordinal()
_MARCH_OF_YEAR_ZERO: Final = -719_468


def civil[N: Integers](days: N) -> tuple[N, N, N]:
    """Return the year, month and day (Neri and Schneider, 2022)."""
    quarter_days = 4 * (days - _MARCH_OF_YEAR_ZERO) + 3
    of_century = quarter_days % CYCLE_DAYS | 3
    fifth_days = of_century % 1461 // 4 * 5 + 2
    months = fifth_days // 153 + 2
    year = quarter_days // CYCLE_DAYS * 100 + of_century // 1461 + months // 12
    return year, months % 12 + 1, fifth_days % 153 // 5 + 1


def first_day(year: Integers, month: Integers = 1) -> Integers:
    """Return the first day of a month. A month beyond 1 to 12 is one of another year."""
    year = year + (month - 3) // 12
    march = 365 * year + year // 4 - year // 100 + year // 400 + _MARCH_OF_YEAR_ZERO
    return march + (153 * ((month - 3) % 12) + 2) // 5


def monday(days: Integers) -> Integers:
    """Return the first day of the week."""
    return (days + 3) // 7 * 7 - 3


def week_date[N: Integers](days: N) -> tuple[N, N, N]:
    """Return the ISO 8601 week-based year, week and weekday (Monday is 1)."""
    thursday = monday(days) + 3
    year = civil(thursday)[0]
    return year, (thursday - first_day(year)) // 7 + 1, days - thursday + 4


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
    if not months:
        return days
    year, month, day = civil(days)
    year, month = divmod(year * 12 + month - 1 + months, 12)
    return days_of(year, month + 1, min(day, month_length(year, month + 1)))


DAYS_MIN: Final = days_of(-YEAR_MAX)
DAYS_MAX: Final = days_of(YEAR_MAX, 12, 31)
