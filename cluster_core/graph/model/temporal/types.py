"""The six immutable temporal types, with their ordering and text form.

Constructors raise ValueError for values out of range. Fields are integers, because the standard
library's types stop at microseconds. A datetime in a named zone keeps its offset, so a stored value
means the same instant on every server, whatever its time zone data. Like ``Link``, these are plain
classes so that msgspec encodes them as extension types.
"""

from typing import ClassVar, Final

from cluster_core.graph.model.temporal.days import DAYS_MAX, DAYS_MIN, YEAR_MAX, civil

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
"""The mean length of a month: a twelfth of 365.2425 days."""
OFFSET_S_MAX: Final = 18 * 3600


class Temporal:
    """Base class of temporal values. ``str()`` gives the ISO 8601 text of Cypher's
    ``toString()``.
    """

    __slots__ = ()

    name: ClassVar[str]
    """The name of the Cypher constructor function, and the type's key in JSON and in blocks."""

    def order(self) -> tuple[int | str, ...]:
        """Return a sort key within this type. Keys are equal only for equal values."""
        raise NotImplementedError

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and self.order() == other.order()

    def __hash__(self) -> int:
        return hash(self.order())

    def __repr__(self) -> str:
        return f"{self.name}({str(self)!r})"


class Date(Temporal):
    """A date, as ``days`` since 1970-01-01."""

    __slots__ = ("days",)
    name = "date"

    def __init__(self, days: int) -> None:
        self.days: Final = _checked_days(days)

    def order(self) -> tuple[int]:
        return (self.days,)

    def __str__(self) -> str:
        return _date_text(self.days)


class LocalTime(Temporal):
    """A time of day without an offset, as ``nanos`` since midnight."""

    __slots__ = ("nanos",)
    name = "localtime"

    def __init__(self, nanos: int) -> None:
        self.nanos: Final = _checked_nanos(nanos)

    def order(self) -> tuple[int]:
        return (self.nanos,)

    def __str__(self) -> str:
        return _time_text(self.nanos)


class Time(Temporal):
    """A time of day, as ``nanos`` since midnight on a clock ``offset_s`` ahead of UTC."""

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
    """An instant with an offset. ``days`` and ``nanos`` are the local date and time.

    ``zone`` is an IANA time zone name, or empty if only the offset is known.
    """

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
    """A duration. Months, days and seconds stay separate, because month and day lengths vary.

    ``nanos`` is normalized to ``0 <= nanos < 10**9`` and is added to the seconds, whatever their
    sign.
    """

    __slots__ = ("days", "months", "nanos", "seconds")
    name = "duration"

    def __init__(self, months: int = 0, days: int = 0, seconds: int = 0, nanos: int = 0) -> None:
        self.months: Final = months
        self.days: Final = days
        self.seconds: Final = seconds + nanos // SECOND_NS
        self.nanos: Final = nanos % SECOND_NS
        if max(abs(months) * MONTH_S, abs(days) * DAY_S, abs(self.seconds)) >> 63:
            raise ValueError("a duration must be shorter than 2^63 seconds")

    @property
    def time_ns(self) -> int:
        """The seconds and nanoseconds together, in nanoseconds."""
        return self.seconds * SECOND_NS + self.nanos

    def order(self) -> tuple[int, int, int]:
        """Order by total length, using the mean length of a month."""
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
    """Divide, truncating toward zero: both results have the sign of ``amount``."""
    whole, rest = divmod(abs(amount), unit)
    return (-whole, -rest) if amount < 0 else (whole, rest)


def _checked_days(days: int) -> int:
    if not DAYS_MIN <= days <= DAYS_MAX:
        raise ValueError(f"the year must be from -{YEAR_MAX} to {YEAR_MAX}")
    return days


def _checked_nanos(nanos: int) -> int:
    if not 0 <= nanos < DAY_NS:
        raise ValueError("a time of day must be before 24:00")
    return nanos


def _checked_offset(offset_s: int) -> int:
    if abs(offset_s) > OFFSET_S_MAX:
        raise ValueError("an offset must be at most 18 hours")
    return offset_s


def _date_text(days: int) -> str:
    year, month, day = civil(days)
    return f"{f'{year:04}' if 0 <= year <= 9999 else f'{year:+05}'}-{month:02}-{day:02}"


def _time_text(nanos: int) -> str:
    """Format a time of day, omitting zero seconds and trailing groups of three zero digits."""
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
