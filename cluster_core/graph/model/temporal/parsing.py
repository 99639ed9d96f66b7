"""Parser for temporal values in the ISO 8601 forms that openCypher specifies.

Invalid text raises ValueError with a message meant for the user.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime
from functools import cache
from typing import TYPE_CHECKING, Final

from cluster_core.graph.model.temporal.days import (
    days_of,
    days_of_ordinal_date,
    days_of_quarter_date,
    days_of_week_date,
)
from cluster_core.graph.model.temporal.types import (
    DAY_S,
    MONTH_S,
    SECOND_NS,
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Temporal,
    Time,
    split,
)
from cluster_core.graph.model.temporal.zones import placed, zone_from_text, zoned

if TYPE_CHECKING:
    from fractions import Fraction

__all__ = [
    "USUAL_FORMS",
    "Amount",
    "amount_of",
    "duration_of",
    "from_stored_text",
    "from_text",
    "nanos_of",
]

type Amount = int | Fraction

_DATE: Final = r"""
    (?P<year> \d{4} | [+-]\d{1,9}(?![\dWQ]) )
    (?: -(?P<month>\d\d?) (?: -(?P<day>\d\d?) )?
      | (?P<short_month>\d\d) (?P<short_day>\d\d)?
      | -?W(?P<week>\d\d?) (?: -?(?P<weekday>\d) )?
      | -?Q(?P<quarter>\d) (?: -?(?P<quarter_day>\d\d?) )?
      | -?(?P<ordinal>\d{3}) )?"""
_TIME: Final = r"""
    (?P<hour>\d\d | \d(?!\d))
    (?: :?(?P<minute>\d\d | (?<=:)\d(?!\d))
        (?: :?(?P<second>\d\d | (?<=:)\d) (?: [.,](?P<fraction>\d{1,9}) )? )? )?"""
_OFFSET: Final = r"(?P<offset> Z | [+-][\d:]{2,8} )?"
_ZONE: Final = r"(?: \[ (?P<zone>[A-Za-z][\w/+: -]{1,63}) \] )?"
_AMOUNT: Final = r"([+-]?\d{1,20}(?:[.,]\d{1,20})?)"
_DURATION: Final = rf"""
    ([+-]?) P (?!$)
    (?: (?:{_AMOUNT}Y)? (?:{_AMOUNT}M)? (?:{_AMOUNT}W)? (?:{_AMOUNT}D)?
        (?: T (?!$) (?:{_AMOUNT}H)? (?:{_AMOUNT}M)? (?:{_AMOUNT}S)? )?
      | (?: (\d{{4}}) -?(\d\d) ()-?(\d\d) )?
        (?: T (\d\d) :?(\d\d) (?: :?(\d\d(?:[.,]\d{{1,9}})?) )? )? )"""

_USUAL_DATE: Final = r"\d{4}-\d\d-\d\d"
_USUAL_TIME: Final = r"(?:[01]\d|2[0-3]):\d\d(?::\d\d(?:\.(\d{1,9}))?)?"
_USUAL_OFFSET: Final = r"(?:Z|[+-]\d\d:[0-5]\d)?"
USUAL_FORMS: Final = {
    "date": _USUAL_DATE,
    "localtime": _USUAL_TIME,
    "time": _USUAL_TIME + _USUAL_OFFSET,
    "localdatetime": rf"{_USUAL_DATE}(?:T{_USUAL_TIME})?",
    "datetime": rf"{_USUAL_DATE}(?:T{_USUAL_TIME}{_USUAL_OFFSET})?",
}
"""By type, the extended form with a calendar date. Its group is the fraction of the second."""
_EPOCH_ORDINAL: Final = datetime(1970, 1, 1, tzinfo=UTC).toordinal()


def from_text(name: str, text: str) -> Temporal:
    """Parse ``text`` as the temporal type ``name``.

    The default offset is UTC. If both an offset and a zone are given, the offset fixes the instant.
    """
    if (value := _from_usual_text(name, text)) is not None:
        return value
    form, example, make = _FORMS[name]
    if (match := _matcher(form)(text)) is None:
        raise ValueError(f"{text[:80]!r} is not a valid {name}; an example is {example!r}")
    return make(match)


@cache
def _matcher(form: str) -> Callable[[str], re.Match[str] | None]:
    return re.compile(form, re.ASCII | re.IGNORECASE | re.VERBOSE).fullmatch


def _from_usual_text(name: str, text: str) -> Temporal | None:
    """Parse a valid value in the usual form three times as fast. Records store values as text."""
    if name not in USUAL_FORMS or not (match := _matcher(USUAL_FORMS[name])(text)):
        return None
    try:
        moment = datetime.fromisoformat(text if "date" in name else f"1970-01-01T{text}")
    except ValueError:
        return None
    days = moment.toordinal() - _EPOCH_ORDINAL
    if name == "date":
        return Date(days)
    nanos = (moment.hour * 3600 + moment.minute * 60 + moment.second) * SECOND_NS
    nanos += int(match[1].ljust(9, "0")) if match[1] else 0
    if name == "localdatetime":
        return LocalDateTime(days, nanos)
    if name == "localtime":
        return LocalTime(nanos)
    offset_s = int(offset.total_seconds()) if (offset := moment.utcoffset()) else 0
    return Time(nanos, offset_s) if name == "time" else DateTime(days, nanos, offset_s)


def from_stored_text(name: str, text: str) -> Temporal:
    """The inverse of ``str()``. It does not depend on time zone rules, which may have changed."""
    if name not in _FORMS:
        raise ValueError(f"{name[:80]!r} is not a temporal type")
    text, _, zone = text.partition("[")
    value = from_text(name, text)
    if zone and isinstance(value, DateTime):
        return DateTime(value.days, value.nanos, value.offset_s, zone[:-1])
    return value


def nanos_of(hour: int, minute: int, second: int, nanosecond: int) -> int:
    """Return the nanoseconds since midnight."""
    if not (0 <= hour < 24 and 0 <= minute < 60 and 0 <= second < 60):
        raise ValueError(f"{hour:02}:{minute:02}:{second:02} is not a valid time")
    return (hour * 3600 + minute * 60 + second) * SECOND_NS + nanosecond


def amount_of(number: str | float) -> Amount:
    """Return the exact decimal value: 0.1 is one tenth."""
    if isinstance(number, int):
        return number
    from fractions import Fraction  # deferred: it would add 4 ms to every startup

    return Fraction(str(number).replace(",", "."))


def duration_of(months: Amount, days: Amount, nanos: Amount) -> Duration:
    """Build a duration. Fractional months (of mean length) become days, and fractional days
    time.
    """
    whole_months = int(months)
    days_s = days * DAY_S + (months - whole_months) * MONTH_S
    whole_days = split(int(days_s), DAY_S)[0]
    rest_ns = (days_s - whole_days * DAY_S) * SECOND_NS
    return Duration(whole_months, whole_days, 0, int(nanos + rest_ns))


def _days(match: re.Match[str]) -> int:
    year = int(match["year"])
    if match["week"]:
        return days_of_week_date(year, int(match["week"]), int(match["weekday"] or 1))
    if match["quarter"]:
        return days_of_quarter_date(year, int(match["quarter"]), int(match["quarter_day"] or 1))
    if match["ordinal"]:
        return days_of_ordinal_date(year, int(match["ordinal"]))
    month, day = match["month"] or match["short_month"], match["day"] or match["short_day"]
    return days_of(year, int(month or 1), int(day or 1))


def _nanos(match: re.Match[str]) -> int:
    hour, minute, second, fraction = match.group("hour", "minute", "second", "fraction")
    nanosecond = int(fraction.ljust(9, "0")) if fraction else 0
    return nanos_of(int(hour or 0), int(minute or 0), int(second or 0), nanosecond)


def _offset_s(match: re.Match[str]) -> int:
    return int(zone_from_text(match["offset"] or "Z"))


def _datetime(match: re.Match[str]) -> DateTime:
    zone = zone_from_text(match["zone"]) if match["zone"] else None
    if zone is not None and not match["offset"]:
        return placed(_days(match), _nanos(match), zone)
    value = DateTime(_days(match), _nanos(match), _offset_s(match))
    return value if zone is None else zoned(value.epoch_ns, zone)


def _duration(match: re.Match[str]) -> Duration:
    sign = -1 if match[1] == "-" else 1
    texts = match.groups("")[8:] if match[9] or match[13] else match.groups("")[1:8]
    years, months, weeks, days, hours, minutes, seconds = (
        sign * (amount_of(text) if "." in text or "," in text else int(text or 0)) for text in texts
    )
    nanos = (hours * 3600 + minutes * 60 + seconds) * SECOND_NS
    return duration_of(years * 12 + months, weeks * 7 + days, nanos)


_FORMS: Final[dict[str, tuple[str, str, Callable[[re.Match[str]], Temporal]]]] = {
    "date": (_DATE, "1984-10-11", lambda match: Date(_days(match))),
    "localtime": (f"T?{_TIME}", "12:31:14", lambda match: LocalTime(_nanos(match))),
    "time": (
        f"T?{_TIME}{_OFFSET}",
        "12:31:14+01:00",
        lambda match: Time(_nanos(match), _offset_s(match)),
    ),
    "localdatetime": (
        f"{_DATE}(?:T{_TIME})?",
        "1984-10-11T12:31:14",
        lambda match: LocalDateTime(_days(match), _nanos(match)),
    ),
    "datetime": (f"{_DATE}(?:T{_TIME}{_OFFSET}{_ZONE})?", "1984-10-11T12:31:14+01:00", _datetime),
    "duration": (_DURATION, "P14DT16H12M", _duration),
}
"""(pattern, example, constructor) by type. Each pattern is compiled on first use."""
