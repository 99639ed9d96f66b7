"""Temporal values (dates, times, durations) and conversion to and from ``datetime`` types."""

import re
from datetime import UTC, date, datetime, time, timedelta
from fractions import Fraction
from typing import Final, Literal, TypeAlias, get_args

__all__ = ["KINDS", "Native", "Temporal"]

Kind: TypeAlias = Literal["date", "time", "localtime", "datetime", "localdatetime", "duration"]
KINDS: Final = get_args(Kind)

Native: TypeAlias = date | time | datetime | timedelta

_EPOCH: Final = datetime(1970, 1, 1)
_SECOND_NS: Final = 10**9
_DURATION: Final = r"P(?:(-?\d+)D)?(?:T(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?[\d.]+)S)?)?"


class Temporal:
    """A temporal value in the database's representation: ``Temporal("date", "1984-10-11")``.

    Responses use this class because Python's types cannot represent nanoseconds or months. Requests
    accept both. It is a plain class because msgspec would serialize a Struct or dataclass by field.
    """

    __slots__ = ("kind", "text")

    def __init__(self, kind: Kind, text: str) -> None:
        self.kind: Final = kind
        self.text: Final = text

    @classmethod
    def of(cls, value: Native, nanosecond: int = 0) -> Temporal:
        """Convert a standard library or pandas value. Naive times and datetimes become local ones.

        ``nanosecond`` is the part of a time or datetime below a microsecond.
        """
        if isinstance(value, timedelta):
            microseconds = (value.days * 86_400 + value.seconds) * 10**6 + value.microseconds
            return cls.of_duration(microseconds * 1000 + getattr(value, "nanoseconds", 0))
        if not isinstance(value, datetime | time):
            return cls("date", value.isoformat())
        text = value.isoformat()
        if nanosecond:
            text = re.sub(
                r"\.\d{6}",
                rf"\g<0>{nanosecond:03}",
                value.isoformat(timespec="microseconds"),
                count=1,
            )
        if isinstance(value, time):
            return cls("localtime" if value.utcoffset() is None else "time", text)
        if value.utcoffset() is None:
            return cls("localdatetime", text)
        zone = getattr(value.tzinfo, "key", None)
        return cls("datetime", f"{text}[{zone}]" if zone else text)

    @classmethod
    def of_duration(cls, nanoseconds: int) -> Temporal:
        """Return the duration of this length, in days of 24 hours and seconds."""
        seconds, fraction = divmod(abs(nanoseconds), _SECOND_NS)
        days, seconds = divmod(seconds, 86_400)
        digits = f"{fraction:09}".removesuffix("000")
        return cls("duration", f"{'-' * (nanoseconds < 0)}P{days}DT{seconds}.{digits}S")

    def to_native(self) -> Native:
        """Convert to a standard library value, dropping nanoseconds.

        Raises ValueError for a duration with months, or a year outside 1 to 9999.
        """
        if self.kind == "duration":
            days, hours, minutes, seconds = map(float, self._duration_fields())
            return timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        if self.kind == "date":
            return date.fromisoformat(self.text)
        if self.kind in ("time", "localtime"):
            return time.fromisoformat(self.text)
        from zoneinfo import ZoneInfo  # imported lazily to keep CLI startup fast

        text, _, zone = self.text.partition("[")
        value = datetime.fromisoformat(text)
        return value.astimezone(ZoneInfo(zone[:-1])) if zone else value

    def to_nanoseconds(self) -> int:
        """Return the exact time since 1970 or midnight, or the length with days of 24 hours.

        Raises ValueError where :meth:`to_native` does, and for a time with an offset.
        """
        if self.kind == "duration":
            days, hours, minutes, seconds = self._duration_fields()
            whole = (int(days) * 24 + int(hours)) * 3600 + int(minutes) * 60
            return whole * _SECOND_NS + int(Fraction(seconds) * _SECOND_NS)
        if self.kind == "time":
            raise ValueError(f"a time with an offset is not a number of nanoseconds: {self.text}")
        text = f"1970-01-01T{self.text}" if self.kind == "localtime" else self.text
        value = datetime.fromisoformat(text.partition("[")[0])
        elapsed = value - (_EPOCH if value.tzinfo is None else _EPOCH.replace(tzinfo=UTC))
        below_microsecond = re.search(r"\.\d{6}(\d{1,3})", text)
        rest = int(below_microsecond[1].ljust(3, "0")) if below_microsecond else 0
        return elapsed // timedelta(microseconds=1) * 1000 + rest

    def is_timedelta(self) -> bool:
        """Return True for a duration that its length alone gives back: ``P1D``, not ``PT24H``.

        Raises ValueError for a duration with months.
        """
        length = self.to_nanoseconds()
        whole_days = abs(length) // (86_400 * _SECOND_NS)
        return int(self._duration_fields()[0]) == (-whole_days if length < 0 else whole_days)

    def _duration_fields(self) -> tuple[str, ...]:
        match = re.fullmatch(_DURATION, self.text.removeprefix("-"))
        if match is None:
            raise ValueError(f"no timedelta is {self.text}")
        fields = match.groups("0")
        if self.text.startswith("-"):
            return tuple(f"-{field}".removeprefix("--") for field in fields)
        return fields

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Temporal) and (self.kind, self.text) == (other.kind, other.text)

    def __hash__(self) -> int:
        return hash((self.kind, self.text))

    def __repr__(self) -> str:
        return f"Temporal({self.kind!r}, {self.text!r})"

    def __str__(self) -> str:
        return self.text
