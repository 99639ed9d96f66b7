"""Components of temporal values, such as ``value.year``. The public tables also serve arrays."""

from collections.abc import Callable
from typing import Final, NamedTuple

from cluster_core.graph.model.temporal import DateTime, Duration, Instant, Temporal
from cluster_core.graph.model.temporal.days import Integers, civil, first_day, monday, week_date
from cluster_core.graph.model.temporal.types import SECOND_NS, offset_text, split
from cluster_core.graph.model.temporal.zones import Zone

__all__ = [
    "FIRST_DAYS",
    "OF_DATE",
    "OF_TIME",
    "UNIT_NS",
    "Parts",
    "Reader",
    "component",
    "parts_of",
]

type Reader = Callable[[Integers], Integers]

UNIT_NS: Final = {
    "hour": 3600 * SECOND_NS,
    "minute": 60 * SECOND_NS,
    "second": SECOND_NS,
    "millisecond": 10**6,
    "microsecond": 10**3,
    "nanosecond": 1,
}


class Parts(NamedTuple):
    """The date, time and zone of an instant. A part that its type lacks is None."""

    days: int | None = None
    nanos: int | None = None
    zone: Zone | None = None
    offset_s: int | None = None


def parts_of(value: Instant) -> Parts:
    offset_s = getattr(value, "offset_s", None)
    zone = getattr(value, "zone", "") or offset_s
    return Parts(getattr(value, "days", None), getattr(value, "nanos", None), zone, offset_s)


def component(value: Temporal, name: str) -> int | str:
    """Return a component by its case-insensitive name."""
    key = name.lower()
    if isinstance(value, Duration):
        if key in _OF_DURATION:
            return _OF_DURATION[key](value)
    elif key in _OF_INSTANT:
        part, read = _OF_INSTANT[key]
        if (source := getattr(value, part, None)) is not None:
            return read(source)
    elif key == "timezone" and hasattr(value, "offset_s"):
        return (
            value.zone
            if isinstance(value, DateTime) and value.zone
            else offset_text(value.offset_s)
        )
    raise ValueError(f"a {value.name} has no {name[:80]!r}")


def _first_of_years(years: int) -> Reader:
    """As in Neo4j, a negative year is truncated toward zero."""

    def first(days: Integers) -> Integers:
        year = civil(days)[0]
        return first_day((year + (year < 0) * (years - 1)) // years * years)

    return first


def _first_of_quarter(days: Integers) -> Integers:
    year, month, _ = civil(days)
    return first_day(year, month - (month - 1) % 3)


FIRST_DAYS: Final[dict[str, Reader]] = {
    "millennium": _first_of_years(1000),
    "century": _first_of_years(100),
    "decade": _first_of_years(10),
    "year": _first_of_years(1),
    "weekyear": lambda days: monday(first_day(week_date(days)[0]) + 3),
    "quarter": _first_of_quarter,
    "month": lambda days: days - civil(days)[2] + 1,
    "week": monday,
}
"""By the unit of a truncation."""

OF_DATE: Final[dict[str, Reader]] = {
    "year": lambda days: civil(days)[0],
    "quarter": lambda days: (civil(days)[1] + 2) // 3,
    "month": lambda days: civil(days)[1],
    "day": lambda days: civil(days)[2],
    "weekyear": lambda days: week_date(days)[0],
    "week": lambda days: week_date(days)[1],
    "ordinalday": lambda days: days - first_day(civil(days)[0]) + 1,
    **dict.fromkeys(("weekday", "dayofweek"), lambda days: days - monday(days) + 1),
    **dict.fromkeys(
        ("quarterday", "dayofquarter"), lambda days: days - _first_of_quarter(days) + 1
    ),
}
OF_TIME: Final[dict[str, Reader]] = {
    "hour": lambda nanos: nanos // UNIT_NS["hour"],
    "minute": lambda nanos: nanos // UNIT_NS["minute"] % 60,
    "second": lambda nanos: nanos // SECOND_NS % 60,
    "millisecond": lambda nanos: nanos % SECOND_NS // 10**6,
    "microsecond": lambda nanos: nanos % SECOND_NS // 10**3,
    "nanosecond": lambda nanos: nanos % SECOND_NS,
}
_OF_INSTANT: Final[dict[str, tuple[str, Callable[[int], int | str]]]] = {
    **{name: ("days", read) for name, read in OF_DATE.items()},
    **{name: ("nanos", read) for name, read in OF_TIME.items()},
    "offset": ("offset_s", offset_text),
    "offsetminutes": ("offset_s", lambda offset_s: split(offset_s, 60)[0]),
    "offsetseconds": ("offset_s", int),
    "epochseconds": ("epoch_ns", lambda epoch_ns: epoch_ns // SECOND_NS),
    "epochmillis": ("epoch_ns", lambda epoch_ns: epoch_ns // 10**6),
}

_OF_DURATION: Final[dict[str, Callable[[Duration], int]]] = {
    "years": lambda it: split(it.months, 12)[0],
    "quarters": lambda it: split(it.months, 3)[0],
    "months": lambda it: it.months,
    "weeks": lambda it: split(it.days, 7)[0],
    "days": lambda it: it.days,
    "hours": lambda it: split(it.seconds, 3600)[0],
    "minutes": lambda it: split(it.seconds, 60)[0],
    "seconds": lambda it: it.seconds,
    "milliseconds": lambda it: it.time_ns // 10**6,
    "microseconds": lambda it: it.time_ns // 10**3,
    "nanoseconds": lambda it: it.time_ns,
    "quartersofyear": lambda it: split(split(it.months, 12)[1], 3)[0],
    "monthsofyear": lambda it: split(it.months, 12)[1],
    "monthsofquarter": lambda it: split(it.months, 3)[1],
    "daysofweek": lambda it: split(it.days, 7)[1],
    "minutesofhour": lambda it: split(split(it.seconds, 3600)[1], 60)[0],
    "secondsofminute": lambda it: split(it.seconds, 60)[1],
    "millisecondsofsecond": lambda it: it.nanos // 10**6,
    "microsecondsofsecond": lambda it: it.nanos // 10**3,
    "nanosecondsofsecond": lambda it: it.nanos,
}
