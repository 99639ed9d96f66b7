"""Components of temporal values, such as ``value.year``."""

from collections.abc import Callable
from typing import Final, NamedTuple

from cluster_core.graph.model.temporal import DateTime, Duration, Instant, Temporal
from cluster_core.graph.model.temporal.days import civil, days_of, week_date
from cluster_core.graph.model.temporal.types import SECOND_NS, offset_text, split
from cluster_core.graph.model.temporal.zones import Zone

__all__ = ["UNIT_NS", "Parts", "component", "first_of_quarter", "parts_of"]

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


def first_of_quarter(days: int) -> int:
    year, month, _ = civil(days)
    return days_of(year, month - (month - 1) % 3)


def component(value: Temporal, name: str) -> int | str:
    """Return a component by its case-insensitive name."""
    key = name.lower()
    if isinstance(value, Duration):
        if key in _OF_DURATION:
            return _OF_DURATION[key](value)
    elif key in _OF_INSTANT:
        part, read = _OF_INSTANT[key]
        if hasattr(value, part):
            return read(getattr(value, part))
    elif key == "timezone" and hasattr(value, "offset_s"):
        return (
            value.zone
            if isinstance(value, DateTime) and value.zone
            else offset_text(value.offset_s)
        )
    raise ValueError(f"a {value.name} has no {name[:80]!r}")


_OF_INSTANT: Final[dict[str, tuple[str, Callable[[int], int | str]]]] = {
    "year": ("days", lambda days: civil(days)[0]),
    "quarter": ("days", lambda days: (civil(days)[1] + 2) // 3),
    "month": ("days", lambda days: civil(days)[1]),
    "day": ("days", lambda days: civil(days)[2]),
    "weekyear": ("days", lambda days: week_date(days)[0]),
    "week": ("days", lambda days: week_date(days)[1]),
    "weekday": ("days", lambda days: week_date(days)[2]),
    "dayofweek": ("days", lambda days: week_date(days)[2]),
    "ordinalday": ("days", lambda days: days - days_of(civil(days)[0]) + 1),
    "dayofquarter": ("days", lambda days: days - first_of_quarter(days) + 1),
    "quarterday": ("days", lambda days: days - first_of_quarter(days) + 1),
    "hour": ("nanos", lambda nanos: nanos // UNIT_NS["hour"]),
    "minute": ("nanos", lambda nanos: nanos // UNIT_NS["minute"] % 60),
    "second": ("nanos", lambda nanos: nanos // SECOND_NS % 60),
    "millisecond": ("nanos", lambda nanos: nanos % SECOND_NS // 10**6),
    "microsecond": ("nanos", lambda nanos: nanos % SECOND_NS // 10**3),
    "nanosecond": ("nanos", lambda nanos: nanos % SECOND_NS),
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
