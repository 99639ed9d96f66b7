"""Temporal arithmetic: adding durations to instants, and the duration between two instants.

Months are added first, then days, both in the local calendar, and then elapsed time. One day after
noon is therefore noon, but 24 hours after it is not if the clocks changed in between.
"""

from math import isfinite, isinf

from cluster_core.cypher.temporal.components import Parts, parts_of
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    Instant,
    LocalDateTime,
    LocalTime,
    Time,
    placed,
    zoned,
)
from cluster_core.graph.model.temporal.days import add_months, civil
from cluster_core.graph.model.temporal.parsing import amount_of, duration_of
from cluster_core.graph.model.temporal.types import DAY_NS, split

__all__ = ["between", "in_days", "in_months", "in_seconds", "negated", "scaled", "shifted"]


def shifted(value: Instant | Duration, by: Duration) -> Instant | Duration:
    match value:
        case Duration():
            return Duration(
                value.months + by.months, value.days + by.days, 0, value.time_ns + by.time_ns
            )
        case Date():
            return Date(add_months(value.days, by.months) + by.days + split(by.time_ns, DAY_NS)[0])
        case LocalTime():
            return LocalTime((value.nanos + by.time_ns) % DAY_NS)
        case Time():
            return Time((value.nanos + by.time_ns) % DAY_NS, value.offset_s)
        case LocalDateTime():
            days, nanos = divmod(value.nanos + by.time_ns, DAY_NS)
            return LocalDateTime(add_months(value.days, by.months) + by.days + days, nanos)
        case DateTime():
            moved = _on_calendar(value, by.months, by.days)
            return zoned(moved.epoch_ns + by.time_ns, value.zone or value.offset_s)


def _on_calendar(value: DateTime, months: int, days: int) -> DateTime:
    if not months and not days:
        return value
    day = add_months(value.days, months) + days
    return placed(day, value.nanos, value.zone or value.offset_s, value.offset_s)


def negated(value: Duration) -> Duration:
    return Duration(-value.months, -value.days, 0, -value.time_ns)


def scaled(value: Duration, times: float = 1, divided_by: float = 1) -> Duration:
    if isinf(divided_by):
        return Duration()
    if not (isfinite(times) and isfinite(divided_by) and divided_by):
        raise ValueError("a duration must be finite")
    from fractions import Fraction

    factor = Fraction(amount_of(times), amount_of(divided_by))
    return duration_of(value.months * factor, value.days * factor, value.time_ns * factor)


def between(first: Instant, second: Instant) -> Duration:
    if isinstance(first, LocalTime | Time) or isinstance(second, LocalTime | Time):
        return in_seconds(first, second)
    start, end = _comparable(first, second)
    months = _months(start, end)
    days = _days(_on_calendar(start, months, 0), end)
    return Duration(months, days, 0, end.epoch_ns - _on_calendar(start, months, days).epoch_ns)


def in_months(first: Instant, second: Instant) -> Duration:
    return Duration(months=_months(*_comparable(first, second)))


def in_days(first: Instant, second: Instant) -> Duration:
    return Duration(days=_days(*_comparable(first, second)))


def in_seconds(first: Instant, second: Instant) -> Duration:
    start, end = _comparable(first, second)
    return Duration(nanos=end.epoch_ns - start.epoch_ns)


def _comparable(first: Instant, second: Instant) -> tuple[DateTime, DateTime]:
    """Convert both to the zone of the first. A missing date or zone is taken from the other."""
    one, other = parts_of(first), parts_of(second)
    start, end = _completed(one, other), _completed(other, one)
    return start, zoned(end.epoch_ns, start.zone or start.offset_s)


def _completed(own: Parts, other: Parts) -> DateTime:
    days = other.days if own.days is None else own.days
    zone = other.zone if own.zone is None else own.zone
    return placed(days or 0, own.nanos or 0, zone or 0, own.offset_s)


def _days(start: DateTime, end: DateTime) -> int:
    """Return the number of whole days."""
    return split((end.days - start.days) * DAY_NS + end.nanos - start.nanos, DAY_NS)[0]


def _months(start: DateTime, end: DateTime) -> int:
    """Return the number of whole months. A month ends on the same day of the next month."""
    first, last = civil(start.days), civil(start.days + _days(start, end))
    months = (last[0] - first[0]) * 12 + last[1] - first[1]
    return split(months * 32 + last[2] - first[2], 32)[0]
