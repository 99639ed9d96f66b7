"""Temporal constructors: from a map of components, from another value, and by truncation.

A map may name a base value (``date``, ``time``, ``datetime``), which supplies the components that
the map omits. Otherwise an omitted component has its minimum. The default zone is UTC.
"""

from itertools import pairwise
from math import isfinite
from typing import Any, Final, TypeAlias

from cluster_core.cypher.temporal.components import FIRST_DAYS, UNIT_NS, Parts, parts_of
from cluster_core.graph.model.temporal import (
    Date,
    Duration,
    Instant,
    LocalDateTime,
    LocalTime,
    Time,
    placed,
    zoned,
)
from cluster_core.graph.model.temporal.days import (
    add_months,
    civil,
    days_of,
    days_of_ordinal_date,
    days_of_quarter_date,
    days_of_week_date,
    month_length,
    week_date,
)
from cluster_core.graph.model.temporal.parsing import Amount, amount_of, duration_of, nanos_of
from cluster_core.graph.model.temporal.types import DAY_NS, SECOND_NS
from cluster_core.graph.model.temporal.zones import Zone, zone_from_text

__all__ = ["MissingPart", "converted", "duration_from_map", "from_map", "now", "truncated"]

Fields: TypeAlias = dict[str, Any]
"""Components by lower-case name."""

_CALENDARS: Final = (("month", "day"), ("week", "dayofweek"), ("quarter", "dayofquarter"))
_OF_DATE: Final = frozenset({"year", "ordinalday"}.union(*_CALENDARS))
_OF_TIME: Final = frozenset(UNIT_NS)
_EPOCH_NS: Final = {"epochseconds": SECOND_NS, "epochmillis": 10**6}
_OTHERS: Final = ("date", "time", "datetime")
_KNOWN: Final = {
    "date": _OF_DATE | {"date", "datetime", "timezone"},
    "localtime": _OF_TIME | {"time", "datetime", "timezone"},
    "time": _OF_TIME | {"time", "datetime", "timezone"},
    "localdatetime": _OF_DATE | _OF_TIME | {*_OTHERS, "timezone"},
    "datetime": _OF_DATE | _OF_TIME | {*_OTHERS, "timezone", *_EPOCH_NS},
}
_ZONED: Final = ("time", "datetime")
_SYNONYMS: Final = {"weekday": "dayofweek", "quarterday": "dayofquarter"}
_FOR_NULL: Final = dict.fromkeys(_OF_DATE, 1) | dict.fromkeys(("year", *_OF_TIME), 0)


class MissingPart(ValueError):
    """A type lacks the component or unit that is asked of it."""


def now(name: str, now_ns: int, zone: Zone = 0) -> Instant:
    return converted(name, zoned(now_ns, zone), now_ns)


def converted(name: str, value: Instant, now_ns: int) -> Instant:
    """Convert ``value`` to the type ``name``, dropping the parts that the type lacks."""
    parts = parts_of(value)
    _require(name, value, has=parts.days if "date" in name else parts.nanos)
    return _built(name, {}, parts, now_ns)


def from_map(name: str, given: dict[str, Any], now_ns: int) -> Instant:
    fields = _fields(name, given)
    zone = fields.get("timezone")
    if fields.keys() == {"timezone"}:
        return now(name, now_ns, fields["timezone"])
    if zone is not None and name not in _ZONED:
        raise MissingPart(f"a {name} has no time zone")
    start = _start(fields)
    if zone is None or start.zone is None:
        return _built(name, fields, start if zone is None else start._replace(zone=zone), now_ns)
    value: Any = _built(name, fields, start, now_ns)  # then converted to the requested zone
    if name == "datetime":
        return zoned(value.epoch_ns, zone)
    offset_s = zoned(now_ns, zone).offset_s
    return Time((value.nanos + (offset_s - value.offset_s) * SECOND_NS) % DAY_NS, offset_s)


def truncated(name: str, unit: str, value: Instant, given: dict[str, Any], now_ns: int) -> Instant:
    """Truncate ``value`` to the start of its ``unit``, then set the ``given`` components."""
    fields, start, unit = _fields(name, given), parts_of(value), unit.lower()
    if not fields.keys().isdisjoint((*_OTHERS, *_EPOCH_NS)):
        raise ValueError("the map of a truncation can contain only components")
    if "date" in name:
        _require(name, value, has=start.days)
    if unit in UNIT_NS and name != "date":
        nanos = _require("time of day", value, has=start.nanos)
        start = start._replace(nanos=nanos - nanos % UNIT_NS[unit])
        if unit in ("millisecond", "microsecond") and "millisecond" not in fields:
            fields.setdefault(unit, nanos % SECOND_NS // UNIT_NS[unit])
    elif unit == "day":
        start = start._replace(nanos=0)
    elif unit in FIRST_DAYS and "date" in name and start.days is not None:
        start = start._replace(days=FIRST_DAYS[unit](start.days), nanos=0)
    else:
        raise MissingPart(f"a {name} cannot be truncated to {unit[:80]!r}")
    if "timezone" in fields:
        start = start._replace(zone=fields["timezone"], offset_s=None)
    return _built(name, fields, start, now_ns)


def _require(what: str, value: Instant, *, has: int | None) -> int:
    if has is None:
        raise MissingPart(f"there is no {what} in a {value.name}")
    return has


def _fields(name: str, given: dict[str, Any]) -> Fields:
    fields: Fields = {}
    for written, value in given.items():
        key = _SYNONYMS.get(written.lower(), written.lower())
        if key not in _KNOWN[name]:
            refusal = MissingPart if key in (*_KNOWN["datetime"], "weekyear") else ValueError
            raise refusal(f"a {name} has no {written[:80]!r}")
        if value is None and key in _FOR_NULL:
            fields[key] = _FOR_NULL[key]
            continue
        if key == "timezone":
            fits, wanted = type(value) is str, "a string"
        elif key in _OTHERS:
            fits, wanted = isinstance(value, Instant), "a date or a time"
        else:
            fits, wanted = type(value) is int, "an integer"
        if not fits:
            raise ValueError(f"{written} must be {wanted}")
        fields[key] = zone_from_text(value) if key == "timezone" else value
    return fields


def _start(fields: Fields) -> Parts:
    """Return the parts that the base values in a map supply. An epoch is local to the zone."""
    start = Parts()
    for key, unit_ns in _EPOCH_NS.items():
        if key in fields:
            start = parts_of(zoned(fields[key] * unit_ns, fields.get("timezone", 0)))
    if "datetime" in fields:
        start = parts_of(fields["datetime"])
    if "time" in fields:
        time = parts_of(fields["time"])
        _require("time of day", fields["time"], has=time.nanos)
        start = time._replace(days=start.days)
    if "date" in fields:
        date = fields["date"]
        start = start._replace(days=_require("date", date, has=parts_of(date).days))
    return start


def _built(name: str, fields: Fields, start: Parts, now_ns: int) -> Instant:
    if name == "date":
        return Date(_days(fields, start.days))
    if "date" not in name and start.nanos is None and "hour" not in fields:
        raise ValueError("hour must be given")
    nanos, zone = _nanos(fields, start.nanos), start.zone or 0
    if name == "localtime":
        return LocalTime(nanos)
    if name == "time":
        known = start.offset_s is not None
        return Time(nanos, start.offset_s or 0 if known else zoned(now_ns, zone).offset_s)
    days = _days(fields, start.days)
    if name == "localdatetime":
        return LocalDateTime(days, nanos)
    return placed(days, nanos, zone, start.offset_s)


def _days(fields: Fields, start: int | None) -> int:
    if start is not None and _OF_DATE.isdisjoint(fields):
        return start
    named = [pair for pair in (*_CALENDARS, ("ordinalday",)) if not fields.keys().isdisjoint(pair)]
    if len(named) > 1:
        raise MissingPart("only one of month, week, quarter and ordinalDay can specify the day")
    unit = named[0][0] if named else "month"
    if start is None:
        _require_larger(fields, "year", *(named[0] if named else ()))
        if "year" not in fields:
            raise ValueError("year must be given")
        start = (days_of_week_date if unit == "week" else days_of)(fields["year"])
    if unit == "week":
        year, week, weekday = week_date(start)
        year, week = fields.get("year", year), fields.get("week", week)
        return days_of_week_date(year, week, fields.get("dayofweek", weekday))
    year, month, day = civil(start)
    year = fields.get("year", year)
    if unit == "ordinalday":
        return days_of_ordinal_date(year, fields["ordinalday"])
    if unit == "quarter":
        quarter = fields.get("quarter", (month + 2) // 3)
        first = days_of_quarter_date(year, quarter, fields.get("dayofquarter", 1))
        if "dayofquarter" in fields:
            return first
        month = civil(add_months(first, (month - 1) % 3))[1]
    month = fields.get("month", month)
    return days_of(year, month, fields.get("day", min(day, month_length(year, month))))


def _nanos(fields: Fields, start: int | None) -> int:
    if start is None:
        _require_larger(fields, "hour", "minute", "second")
    elif _OF_TIME.isdisjoint(fields):
        return start
    seconds, fraction = divmod(start or 0, SECOND_NS)
    given = [unit for unit in ("millisecond", "microsecond", "nanosecond") if unit in fields]
    if given:
        fraction, room_ns = 0, SECOND_NS
        for unit in given:  # each is bounded by the next larger unit given
            if not 0 <= fields[unit] * UNIT_NS[unit] < room_ns:
                raise ValueError(f"{unit} must be from 0 to {room_ns // UNIT_NS[unit] - 1} here")
            fraction, room_ns = fraction + fields[unit] * UNIT_NS[unit], UNIT_NS[unit]
    hour, minute = fields.get("hour", seconds // 3600), fields.get("minute", seconds // 60 % 60)
    return nanos_of(hour, minute, fields.get("second", seconds % 60), fraction)


def _require_larger(fields: Fields, *units: str) -> None:
    for larger, smaller in pairwise(units):
        if smaller in fields and larger not in fields:
            raise ValueError(f"{smaller} cannot be given without {larger}")


_DURATION_UNITS: Final = {
    **{unit: (0, size) for unit, size in (("years", 12), ("quarters", 3), ("months", 1))},
    **{unit: (1, size) for unit, size in (("weeks", 7), ("days", 1))},
    **{f"{unit}s": (2, size) for unit, size in UNIT_NS.items()},
}
"""Each unit counts toward the months, the days or the nanoseconds: that index, and its size."""


def duration_from_map(given: dict[str, Any]) -> Duration:
    amounts: dict[str, Amount] = {}
    for written, value in given.items():
        if (unit := written.lower()) not in _DURATION_UNITS:
            raise ValueError(f"a duration has no {written[:80]!r}")
        if type(value) not in (int, float) or not isfinite(value):
            raise ValueError(f"{written} must be a finite number")
        amounts[unit] = amount_of(value)
    totals: list[Amount] = [0, 0, 0]
    for unit, amount in amounts.items():
        index, size = _DURATION_UNITS[unit]
        totals[index] += amount * size
    return duration_of(*totals)
