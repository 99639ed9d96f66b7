"""The six types, their order and their text. Immutable; who makes one out of range gets ValueError.

They are whole numbers inside, for the standard library's types end at microseconds. A date and time
in a named zone keeps its offset, so what is stored means the same instant on every node, whatever
that node knows of zones. Plain classes, for the reason that ``Link`` is one.
"""

from __future__ import annotations

from typing import ClassVar, Final

from cluster_core.graph.temporal.days import DAYS_MAX, DAYS_MIN, YEAR_MAX, civil

__all__ = [
    "DAY_NS",
    "DAY_S",
    "MONTH_S",
    "OFFSET_S_MAX",
    "SECOND_NS",
    "TEMPORAL_TYPES",
    "Date",
    "DateTime",
    "Duration",
    "Instant",
    "LocalDateTime",
    "LocalTime",
    "Temporal",
    "Time",
    "offset_text",
    "split",
]

SECOND_NS: Final = 10**9
DAY_S: Final = 86_400
DAY_NS: Final = DAY_S * SECOND_NS
MONTH_S: Final = 2_629_746
"""At the mean: a twelfth of 365.2425 days."""
OFFSET_S_MAX: Final = 18 * 3600


class Temporal:
    """``str()`` gives the text of ISO 8601 that Cypher's ``toString()`` gives."""

    __slots__ = ()

    name: ClassVar[str]
    """Of the function that makes one, and its key in JSON and in blocks."""

    def order(self) -> tuple[int | str, ...]:
        """Sorts as the values of this type do, and is equal only for equal ones."""
        raise NotImplementedError

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.order() == other.order()

    def __hash__(self) -> int:
        return hash(self.order())

    def __repr__(self) -> str:
        return f"{self.name}({str(self)!r})"


class Date(Temporal):
    """``days`` since 1970-01-01."""

    __slots__ = ("days",)
    name = "date"

    def __init__(self, days: int) -> None:
        self.days: Final = _checked_days(days)

    def order(self) -> tuple[int]:
        return (self.days,)

    def __str__(self) -> str:
        return _date_text(self.days)


class LocalTime(Temporal):
    """``nanos`` since midnight."""

    __slots__ = ("nanos",)
    name = "localtime"

    def __init__(self, nanos: int) -> None:
        self.nanos: Final = _checked_nanos(nanos)

    def order(self) -> tuple[int]:
        return (self.nanos,)

    def __str__(self) -> str:
        return _time_text(self.nanos)


class Time(Temporal):
    """``nanos`` since midnight on a clock that is ``offset_s`` ahead of UTC."""

    __slots__ = ("nanos", "offset_s")
    name = "time"

    def __init__(self, nanos: int, offset_s: int) -> None:
        self.nanos: Final = _checked_nanos(nanos)
        self.offset_s: Final = _checked_offset(offset_s)

    def order(self) -> tuple[int, int]:
        return self.nanos - self.offset_s * SECOND_NS, self.offset_s

    def __str__(self) -> str:
        return _time_text(self.nanos) + offset_text(self.offset_s)


class LocalDateTime(Temporal):
    __slots__ = ("days", "nanos")
    name = "localdatetime"

    def __init__(self, days: int, nanos: int) -> None:
        self.days: Final = _checked_days(days)
        self.nanos: Final = _checked_nanos(nanos)

    def order(self) -> tuple[int, int]:
        return self.days, self.nanos

    def __str__(self) -> str:
        return f"{_date_text(self.days)}T{_time_text(self.nanos)}"


class DateTime(Temporal):
    """``days`` and ``nanos`` are what calendar and clock show there; ``zone`` is a name of the IANA
    database, or empty where only the offset is known."""

    __slots__ = ("days", "nanos", "offset_s", "zone")
    name = "datetime"

    def __init__(self, days: int, nanos: int, offset_s: int, zone: str = "") -> None:
        self.days: Final = _checked_days(days)
        self.nanos: Final = _checked_nanos(nanos)
        self.offset_s: Final = _checked_offset(offset_s)
        self.zone: Final = zone

    @property
    def epoch_ns(self) -> int:
        return self.days * DAY_NS + self.nanos - self.offset_s * SECOND_NS

    def order(self) -> tuple[int, int, str]:
        return self.epoch_ns, self.offset_s, self.zone

    def __str__(self) -> str:
        text = f"{_date_text(self.days)}T{_time_text(self.nanos)}{offset_text(self.offset_s)}"
        return f"{text}[{self.zone}]" if self.zone else text


class Duration(Temporal):
    """Months, days and seconds never mix: how long a month or a day is depends on when it begins.

    ``0 <= nanos < 10**9`` are added to the seconds, whatever their sign; what is given beyond that
    is carried over.
    """

    __slots__ = ("days", "months", "nanos", "seconds")
    name = "duration"

    def __init__(self, months: int = 0, days: int = 0, seconds: int = 0, nanos: int = 0) -> None:
        self.months: Final = months
        self.days: Final = days
        self.seconds: Final = seconds + nanos // SECOND_NS
        self.nanos: Final = nanos % SECOND_NS
        if max(abs(months) * MONTH_S, abs(days) * DAY_S, abs(self.seconds)) >> 63:
            raise ValueError("a duration has fewer than 2^63 seconds")

    @property
    def time_ns(self) -> int:
        """Seconds and nanoseconds together."""
        return self.seconds * SECOND_NS + self.nanos

    def order(self) -> tuple[int, int, int]:
        """By their length at the mean."""
        mean_ns = (self.months * MONTH_S + self.days * DAY_S) * SECOND_NS + self.time_ns
        return mean_ns, self.months, self.days

    def __str__(self) -> str:
        years, months = split(self.months, 12)
        hours, rest = split(self.time_ns, 3600 * SECOND_NS)
        minutes, rest = split(rest, 60 * SECOND_NS)
        date = _amounts((years, "Y"), (months, "M"), (self.days, "D"))
        time = _amounts((hours, "H"), (minutes, "M"))
        if rest or not (date or time):
            seconds, nanos = divmod(abs(rest), SECOND_NS)
            time += f"{'-' * (rest < 0)}{seconds}{f'.{nanos:09}'.rstrip('0') if nanos else ''}S"
        return f"P{date}T{time}" if time else f"P{date}"


Instant = Date | LocalTime | Time | LocalDateTime | DateTime

TEMPORAL_TYPES: Final[dict[str, type[Temporal]]] = {
    each.name: each for each in (Date, LocalTime, Time, LocalDateTime, DateTime, Duration)
}


def split(amount: int, unit: int) -> tuple[int, int]:
    """Whole units and the rest, both with the sign of ``amount``."""
    whole, rest = divmod(abs(amount), unit)
    return (-whole, -rest) if amount < 0 else (whole, rest)


def _checked_days(days: int) -> int:
    if not DAYS_MIN <= days <= DAYS_MAX:
        raise ValueError(f"years go from -{YEAR_MAX} to {YEAR_MAX}")
    return days


def _checked_nanos(nanos: int) -> int:
    if not 0 <= nanos < DAY_NS:
        raise ValueError("a time of day is before 24:00")
    return nanos


def _checked_offset(offset_s: int) -> int:
    if abs(offset_s) > OFFSET_S_MAX:
        raise ValueError("an offset is at most 18 hours")
    return offset_s


def _date_text(days: int) -> str:
    year, month, day = civil(days)
    return f"{f'{year:04}' if 0 <= year <= 9999 else f'{year:+05}'}-{month:02}-{day:02}"


def _time_text(nanos: int) -> str:
    """Without what is zero at its end: seconds, and their fraction in threes of digits."""
    seconds, fraction = divmod(nanos, SECOND_NS)
    text = f"{seconds // 3600:02}:{seconds // 60 % 60:02}"
    if fraction:
        digits = f"{fraction:09}".removesuffix("000").removesuffix("000")
        return f"{text}:{seconds % 60:02}.{digits}"
    return f"{text}:{seconds % 60:02}" if seconds % 60 else text


def offset_text(offset_s: int) -> str:
    if not offset_s:
        return "Z"
    return ("-" if offset_s < 0 else "+") + _time_text(abs(offset_s) * SECOND_NS)


def _amounts(*amounts: tuple[int, str]) -> str:
    return "".join(f"{amount}{unit}" for amount, unit in amounts if amount)
