"""Java's date patterns, such as ``yyyy-MM-dd``: formatting and parsing.

A pattern has the syntax of ``DateTimeFormatter``, or as a *legacy* pattern that of
``SimpleDateFormat``, which parses leniently: it ignores text after the date, and carries a field
that is out of range into the next. Names are English. APOC's weeks are those of ISO 8601; in a
*built-in* pattern, that of ``format()`` or a constructor, they start on Sunday, as in Neo4j. The
parser never backtracks, so its time is linear. Invalid input raises ValueError.

>>> from cluster_core.cypher.temporal.components import Parts
>>> pattern_of("EEE, d MMM yyyy").format(Parts(days=0))
'Thu, 1 Jan 1970'
"""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, cached_property, lru_cache
from typing import Final, NamedTuple

from cluster_core.cypher.temporal.components import (
    OF_DATE,
    OF_TIME,
    UNIT_NS,
    Parts,
    Reader,
    component,
)
from cluster_core.graph.model.temporal import days as calendar
from cluster_core.graph.model.temporal.days import Integers
from cluster_core.graph.model.temporal.types import DAY_NS, SECOND_NS, Duration, offset_text
from cluster_core.graph.model.temporal.zones import Zone, abbreviation, placed, zone_from_text

__all__ = [
    "DURATION_COMPONENTS",
    "Field",
    "Fields",
    "Item",
    "Missing",
    "Padded",
    "Pattern",
    "format_duration",
    "pattern_of",
    "tokens_of",
    "zone_of",
    "zone_text",
]

_CHARACTERS_MAX: Final = 200
_TOKEN: Final = re.compile(r"([A-Za-z])\1*|'(?:[^']|'')*'|.", re.DOTALL)
_LETTERS: Final = "GyuYQqMLwDdEeaHkKhmsSnAVzXxZ"
_LEGACY_LETTERS: Final = "GyYMLwDdEuaHkKhmsSzXZ"
_NAMED_LETTERS: Final = _LETTERS + "fR"
"""Named formats also have ``f``, a point and the fraction if there is one, and ``R``, a region."""
_BUILT_IN_WIDTHS: Final = {
    **dict.fromkeys("aWF", 1),
    **dict.fromkeys("wdHkKhmsV", 2),
    **dict.fromkeys("GQqDz", 3),
    "O": 4,
    **dict.fromkeys("MLEecXxZ", 5),
    "S": 9,
    **dict.fromkeys("yuYnNA", 19),
}
"""The letters of a built-in pattern, and how often each may be repeated."""
_YEARS: Final = ("y", "u", "Y", "us_year")
_ZONE_LETTERS: Final = "VRzXxZO"

_MONTHS: Final = (
    *("January", "February", "March", "April", "May", "June", "July", "August"),
    *("September", "October", "November", "December"),
)
_WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_ZONE_HOURS: Final = {
    "UTC": 0,
    "GMT": 0,
    "UT": 0,
    "BST": 1,
    "CET": 1,
    "CEST": 2,
    "EET": 2,
    "EEST": 3,
    "JST": 9,
    "EST": -5,
    "EDT": -4,
    "CST": -6,
    "CDT": -5,
    "MST": -7,
    "MDT": -6,
    "PST": -8,
    "PDT": -7,
}
_REGIONS: Final = {
    "PST": "America/Los_Angeles",
    "CST": "America/Chicago",
    "JST": "Asia/Tokyo",
    "IST": "Asia/Kolkata",
}
_PREFIXED_OFFSET: Final = re.compile(r"(?:GMT|UTC)([+-])(\d\d?)(:?\d\d)?", re.ASCII)
_OFFSET: Final = r"[+-]\d\d(?::?\d\d){0,2}"
_OFFSET_TEXT: Final = re.compile(rf"Z|(?:GMT|UTC)?{_OFFSET}|GMT|UTC", re.ASCII)
_ZONE_TEXT: Final = re.compile(rf"(?:GMT|UTC)?{_OFFSET}|[A-Za-z][\w/+-]{{0,40}}", re.ASCII)
_GMT_TEXT: Final = re.compile(r"GMT(?:[+-]\d\d?(?::\d\d)?)?", re.ASCII)
_FRACTION_TEXT: Final = re.compile(r"(?:\.(\d{1,9}))?", re.ASCII)

_OF_DAYS: Final[dict[str, Reader]] = {
    "G": lambda days: 1 * (calendar.civil(days)[0] > 0),
    "y": lambda days: abs(year := calendar.civil(days)[0]) + (year <= 0),
    "u": OF_DATE["year"],
    "Y": OF_DATE["weekyear"],
    "Q": OF_DATE["quarter"],
    "M": OF_DATE["month"],
    "w": OF_DATE["week"],
    "D": OF_DATE["ordinalday"],
    "d": OF_DATE["day"],
    "e": OF_DATE["weekday"],
    "F": lambda days: (calendar.civil(days)[2] + 6) // 7,
    # In the USA a week starts on Sunday, and belongs to the year of its Saturday.
    "c": lambda days: (days + 4) % 7 + 1,
    "us_year": lambda days: calendar.civil(_saturday(days))[0],
    "us_week": lambda days: (_OF_DAYS["D"](_saturday(days)) + 6) // 7,
    "W": lambda days: (calendar.civil(days)[2] + _saturday(days) - days + 6) // 7,
}
_OF_NANOS: Final[dict[str, Reader]] = {
    "a": lambda nanos: nanos // (DAY_NS // 2),
    "H": OF_TIME["hour"],
    "k": lambda nanos: (nanos // UNIT_NS["hour"] - 1) % 24 + 1,
    "K": lambda nanos: nanos // UNIT_NS["hour"] % 12,
    "h": lambda nanos: (nanos // UNIT_NS["hour"] - 1) % 12 + 1,
    "m": OF_TIME["minute"],
    "s": OF_TIME["second"],
    "A": lambda nanos: nanos // UNIT_NS["millisecond"],
    "N": lambda nanos: nanos,
    "millis": OF_TIME["millisecond"],
    **dict.fromkeys("nSf", OF_TIME["nanosecond"]),
}
DURATION_COMPONENTS: Final = {
    **dict.fromkeys("yYu", "years"),
    **dict.fromkeys("dD", "days"),
    **dict.fromkeys("hHkK", "hours"),
    "M": "monthsOfYear",
    "Q": "quartersOfYear",
    "w": "weeks",
    "m": "minutesOfHour",
    "s": "secondsOfMinute",
    "n": "nanosecondsOfSecond",
    "A": "milliseconds",
}
_RANGES: Final = {
    "H": (0, 24),
    "k": (1, 24),
    "K": (0, 11),
    "h": (1, 12),
    "m": (0, 59),
    "s": (0, 59),
    "M": (1, 12),
    "d": (1, 31),
    "n": (0, SECOND_NS - 1),
    "A": (0, DAY_NS // 10**6 - 1),
    "N": (0, DAY_NS - 1),
}


def _saturday(days: Integers) -> Integers:
    """Return the first Saturday from this day on."""
    return days + (2 - days) % 7


class Missing(ValueError):
    """The value or the text lacks a field. An optional section is then left out."""


class Field:
    """A run of one pattern letter. Instances are shared, and know how to write their value."""

    def __init__(self, letter: str, width: int) -> None:
        self.letter: Final = letter
        self.width: Final = width
        self.is_date: Final = letter in _OF_DAYS
        self.read: Final = _OF_DAYS.get(letter) or _OF_NANOS.get(letter)
        """Computes the number from the days or the nanoseconds. A time zone has none."""
        self.names: Final = self._names()
        """The words for the field's values, unless it is written otherwise."""
        self.is_number: Final = self.names is None and letter not in f"f{_ZONE_LETTERS}"
        self.text: Final = self._writer()

    def _names(self) -> dict[int, str] | None:
        if self.letter in ("a", "G"):
            return dict(enumerate(("AM", "PM") if self.letter == "a" else ("BC", "AD")))
        if self.width < 3 or self.letter not in ("M", "e", "Q"):
            return None
        words = {"M": _MONTHS, "e": _WEEKDAYS, "Q": ("Q1", "Q2", "Q3", "Q4")}[self.letter]
        length = {3: 3, 5: 1}.get(self.width)
        return {number: word[:length] for number, word in enumerate(words, 1)}

    def _writer(self) -> Callable[[int], str]:
        letter, width = self.letter, self.width
        if self.names is not None:
            return self.names.__getitem__
        if letter == "S":
            return lambda number: f"{number:09}"[:width]
        if letter == "f":
            return lambda number: f".{number:09}".rstrip("0") if number else ""
        if letter not in _YEARS:
            return f"%0{width}d".__mod__
        if width == 2:
            return lambda number: f"{abs(number) % 100:02}"

        def year(number: int) -> str:
            is_signed = number < 0 or (letter == "u" and width >= 4 and number >= 10**width)
            return f"{number:+0{width + 1}}" if is_signed else str(number).zfill(width)

        return year


_shared_field: Final = cache(Field)


@dataclass(frozen=True, slots=True)
class Padded:
    """A field after a run of ``p``: spaces before it fill the width."""

    field: Field
    width: int


type Item = str | Field | Padded | tuple[Item, ...]
"""Literal text, a field, or an optional section."""


@dataclass(slots=True)
class Fields:
    """The fields of a parsed text."""

    numbers: dict[str, int]
    """The values by their pattern letter."""
    zone: Zone | None = None
    offset_s: int | None = None
    zone_name: str = ""
    """The zone as the text has it."""

    def parts(self) -> Parts:
        """Return the date and the time, each if its fields are complete."""
        numbers = self.numbers
        for letter, (least, most) in _RANGES.items():
            if letter in numbers and not least <= numbers[letter] <= most:
                raise ValueError(f"the field {letter!r} must be from {least} to {most}")
        days, nanos, offset_s = self._days(), self._nanos(), self.offset_s
        if nanos is not None and nanos >= DAY_NS:
            if nanos > DAY_NS:
                raise ValueError("a time of day cannot be after 24:00")
            days, nanos = None if days is None else days + 1, 0
        zone = offset_s if self.zone is None else self.zone
        if offset_s is None and zone is not None and days is not None and nanos is not None:
            offset_s = placed(days, nanos, zone).offset_s
        return Parts(days, nanos, zone, offset_s)

    def checked_parts(self) -> Parts:
        """Like :meth:`parts`, but a redundant field, such as the weekday, must be right."""
        numbers = self.numbers
        numbers |= {it: last for it, last in (("h", 12), ("k", 24)) if numbers.get(it) == 0}
        parts, days = self.parts(), self._days()
        for letter in numbers.keys() - {"d"}:  # the 31st stands for the last day of any month
            read, source = (_OF_DAYS, days) if letter != "a" else (_OF_NANOS, parts.nanos)
            if letter in read and source is not None and read[letter](source) != numbers[letter]:
                raise ValueError("the fields of the text contradict each other")
        return parts

    def lenient_epoch_ns(self, default_zone: Zone) -> int:
        """Return the instant. Missing fields are those of 1970-01-01T00:00."""
        numbers = self.numbers
        years, month = divmod(numbers.get("M", 1) - 1, 12)
        year = self._year(numbers.get("Y", 1970))
        assert year is not None
        days = calendar.days_of(year + years, month + 1) + numbers.get("D", numbers.get("d", 1)) - 1
        if "w" in numbers and "d" not in numbers:
            days = calendar.days_of_week_date(year) + 7 * numbers["w"] + numbers.get("e", 1) - 8
        carried, nanos = divmod(Fields({"K": 0, "a": 0, **numbers})._nanos() or 0, DAY_NS)
        zone = self.zone if self.offset_s is None else self.offset_s
        return placed(days + carried, nanos, default_zone if zone is None else zone).epoch_ns

    def _year(self, default: int | None = None) -> int | None:
        if "y" in self.numbers and self.numbers.get("G") == 0:
            return 1 - self.numbers["y"]
        return self.numbers.get("y", self.numbers.get("u", default))

    def _days(self) -> int | None:
        numbers, year = self.numbers, self._year()
        if year is not None and {"M", "d"} <= numbers.keys():
            if (day := numbers["d"]) > 28:
                day = min(day, calendar.month_length(year, numbers["M"]))  # as in Java
            return calendar.days_of(year, numbers["M"], day)
        if year is not None and "D" in numbers:
            return calendar.days_of_ordinal_date(year, numbers["D"])
        if {"Y", "w", "e"} <= numbers.keys():
            return calendar.days_of_week_date(numbers["Y"], numbers["w"], numbers["e"])
        if {"us_year", "us_week"} <= numbers.keys() and numbers.keys() & {"c", "e"}:
            weekday = numbers["c"] if "c" in numbers else numbers["e"] % 7 + 1
            first: int = _saturday(calendar.days_of(numbers["us_year"]))
            return first + 7 * numbers["us_week"] + weekday - 14
        return None

    def _nanos(self) -> int | None:
        numbers = self.numbers
        if "N" in numbers:
            return numbers["N"]
        if "A" in numbers:
            return numbers["A"] * UNIT_NS["millisecond"]
        if "H" in numbers or "k" in numbers:
            hour = numbers["H"] if "H" in numbers else numbers["k"] % 24
        elif "a" in numbers and ("h" in numbers or "K" in numbers):
            hour = numbers["h"] if "h" in numbers else numbers["K"]
            hour = (0 if hour == 12 else hour) + 12 * numbers["a"]
        else:
            return None
        seconds = (hour * 60 + numbers.get("m", 0)) * 60 + numbers.get("s", 0)
        return seconds * SECOND_NS + numbers.get("n", 0) + numbers.get("millis", 0) * 10**6


class _Number(NamedTuple):
    """A numeric field, as the parser reads it at its place in a pattern."""

    letter: str
    digits: re.Pattern[str]
    is_short_year: bool
    """Two digits stand for a year within a century."""


type _Step = str | _Number | Field | Padded | list[_Step]


@dataclass(frozen=True)
class Pattern:
    items: tuple[Item, ...]
    is_legacy: bool
    is_built_in: bool

    def format(self, parts: Parts) -> str:
        return _formatted(self.items, parts)

    def parse(self, text: str, first_year: int = 2000) -> Fields:
        """Read the fields. A year of two digits is one of the hundred from ``first_year``."""
        parser = _Parser(text, self, first_year)
        parser.read(self._steps)
        if parser.position < len(text) and not self.is_legacy:
            raise parser.mismatch()
        return parser.fields

    @cached_property
    def _steps(self) -> list[_Step]:
        return self._steps_of(self.items)

    def _steps_of(self, items: tuple[Item, ...]) -> list[_Step]:
        steps: list[_Step] = []
        reserved = 0  # the fewest digits of the numbers that follow directly
        for item in reversed(items):
            if isinstance(item, Field) and item.is_number:
                steps.append(item if item.letter == "S" else self._number(item, reserved))
                reserved += item.width
            elif isinstance(item, Padded):
                steps += *self._steps_of((item.field,)), item
                reserved = 0
            else:
                steps.append(self._steps_of(item) if isinstance(item, tuple) else item)
                reserved = 0
        return steps[::-1]

    def _number(self, field: Field, reserved: int) -> _Number:
        """In a built-in pattern, such as ``Hmm``, a number takes all but the reserved digits."""
        letter, width = field.letter, field.width
        is_year, is_adjacent = letter in _YEARS, reserved and not self.is_built_in
        is_fixed = is_adjacent or (not self.is_legacy and width == 2 and letter != "D")
        least = 1 if self.is_legacy else width
        most = width if is_fixed else max(width, 14 if letter == "N" else 10)
        sign = "[+-]?" * is_year + " *" * self.is_legacy
        digits = _digits(least, most, sign, reserved * self.is_built_in)
        return _Number(letter, digits, is_year and (width == 2 or (width == 1 and self.is_legacy)))


def _digits(least: int, most: int, sign: str = "", reserved: int = 0) -> re.Pattern[str]:
    return re.compile(f"{sign}[0-9]{{{least},{most}}}(?=[0-9]{{{reserved}}})")


def tokens_of(pattern: str) -> list[str]:
    """Split a pattern into runs of one letter, texts in quotes, and other single characters."""
    if len(pattern) > _CHARACTERS_MAX:
        raise ValueError(f"a date pattern may have at most {_CHARACTERS_MAX} characters")
    tokens = [match[0] for match in _TOKEN.finditer(pattern)]
    if "'" in tokens:
        raise ValueError("the pattern has an unmatched '")
    return tokens


@lru_cache(maxsize=256)
def pattern_of(
    text: str, *, legacy: bool = False, named: bool = False, built_in: bool = False
) -> Pattern:
    """Compile a pattern. That of a ``named`` format may use two more letters."""
    letters = _LEGACY_LETTERS if legacy else _NAMED_LETTERS if named else _LETTERS
    letters = "".join(_BUILT_IN_WIDTHS) if built_in else letters
    sections: list[list[Item]] = [[]]
    tokens = iter(tokens_of(text))
    for token in tokens:
        letter = token[0] if token.isascii() and token.isalpha() else None
        if letter == "p" and built_in:
            if (padded := next(tokens, " "))[0] not in letters:
                raise ValueError("the pattern letter 'p' must precede a field")
            sections[-1].append(Padded(_built_in_field(padded), len(token)))
            continue
        if letter is not None and letter not in letters:
            raise ValueError(f"the pattern letter {letter!r} is not supported; use {letters}")
        if token == "]" and len(sections) == 1 and not legacy:
            raise ValueError("the pattern has an unmatched ]")
        if letter is not None:
            field = _built_in_field(token) if built_in else _field(letter, len(token), legacy)
            sections[-1].append(field)
        elif token == "[" and not legacy:
            sections.append([])
        elif token == "]" and not legacy:
            sections[-2].append(tuple(sections[-1]))
            sections.pop()
        else:
            sections[-1].append(token[1:-1].replace("''", "'") or token[0])
    while len(sections) > 1:  # the end of the pattern closes its sections
        sections[-2].append(tuple(sections[-1]))
        sections.pop()
    return Pattern(tuple(sections[0]), legacy, built_in)


def _built_in_field(token: str) -> Field:
    letter, width = token[0], len(token)
    if width > (most := _BUILT_IN_WIDTHS[letter]):
        raise ValueError(f"{token!r} is not supported in a pattern; the longest is {letter * most}")
    if letter in "ec":
        return _shared_field("c" if width < 3 else "e", width)
    return _field({"Y": "us_year", "w": "us_week"}.get(letter, letter), width, legacy=False)


def _field(letter: str, width: int, legacy: bool) -> Field:
    if letter == "E":
        return _shared_field("e", min(max(width, 3), 4 if legacy else 5))
    if legacy and letter in "uSZML":
        letter = {"u": "e", "S": "millis", "L": "M"}.get(letter, letter)
        return _shared_field(letter, min(width, {"e": 2, "Z": 1, "M": 4}.get(letter, width)))
    return _shared_field({"L": "M", "q": "Q"}.get(letter, letter), width)


def _formatted(items: tuple[Item, ...], parts: Parts) -> str:
    text = ""
    for item in items:
        if isinstance(item, str):
            text += item
        elif isinstance(item, Padded):
            if len(written := _formatted((item.field,), parts)) > item.width:
                raise ValueError(f"{written!r} is wider than its {item.width} letter(s) 'p'")
            text += written.rjust(item.width)
        elif not isinstance(item, Field):
            with suppress(Missing):
                text += _formatted(item, parts)
        elif item.read is None:
            text += zone_text(item, parts)
        elif (source := parts.days if item.is_date else parts.nanos) is None:
            raise Missing(f"the pattern needs a {'date' if item.is_date else 'time of day'}")
        else:
            text += item.text(item.read(source))
    return text


def zone_text(field: Field, parts: Parts) -> str:
    letter, width, zone, offset_s = field.letter, field.width, parts.zone, parts.offset_s
    if letter in "VR" and isinstance(zone, str):
        return zone
    if offset_s is None or letter == "R":
        raise Missing("the pattern needs a time zone")
    if letter == "z" and isinstance(zone, str):
        local_ns = (parts.days or 0) * DAY_NS + (parts.nanos or 0)
        return abbreviation(local_ns - offset_s * SECOND_NS, zone)
    if letter in "Vz" or (letter, width) == ("Z", 5) or (letter == "X" and not offset_s):
        return offset_text(offset_s)
    text = offset_text(offset_s) if offset_s else "+00:00"
    if letter == "O" or (letter, width) == ("Z", 4):
        text = text if width == 4 else f"{text[0]}{int(text[1:3])}{text[3:]}".removesuffix(":00")
        return f"GMT{text if offset_s else ''}"
    if letter == "Z":
        return text[:6].replace(":", "")
    text = text if width > 3 else text[:6].removesuffix(":00" if width == 1 else "")
    return text if width in (3, 5) else text.replace(":", "")


class _Parser:
    def __init__(self, text: str, pattern: Pattern, first_year: int) -> None:
        self._text, self._first_year = text, first_year
        self._is_legacy = pattern.is_legacy
        self.position = 0
        self.fields = Fields({})

    def mismatch(self) -> Missing:
        return Missing(f"{self._text[:80]!r} does not match the pattern at index {self.position}")

    def read(self, steps: list[_Step]) -> None:
        for step in steps:
            if isinstance(step, str):
                if not self._text.startswith(step, self.position):
                    raise self.mismatch()
                self.position += len(step)
            elif isinstance(step, _Number):
                digits = self._take(step.digits)[0]
                number = int(digits.replace(" ", ""))
                if step.is_short_year and len(digits) == 2:
                    number = self._first_year + (number - self._first_year) % 100
                self.fields.numbers[step.letter] = number
            elif isinstance(step, Field):
                self._field(step)
            elif isinstance(step, Padded):  # the next step reads its field
                padded = self._text[self.position : self.position + step.width]
                self.position += len(padded) - len(padded.lstrip(" "))
            else:
                self._optional(step)

    def _optional(self, steps: list[_Step]) -> None:
        position, fields = self.position, self.fields
        self.fields = replace(fields, numbers=dict(fields.numbers))
        try:
            self.read(steps)
        except Missing:
            self.position, self.fields = position, fields

    def _take(self, form: re.Pattern[str]) -> re.Match[str]:
        if (match := form.match(self._text, self.position)) is None:
            raise self.mismatch()
        self.position = match.end()
        return match

    def _field(self, field: Field) -> None:
        letter, fields = field.letter, self.fields
        if letter in "XxZ" and not (letter == "Z" and self._is_legacy):
            offset = _fixed_zone_of(self._take(_OFFSET_TEXT)[0])
            assert isinstance(offset, int)
            fields.offset_s = offset
        elif letter == "O":
            fields.zone = _fixed_zone_of(self._take(_GMT_TEXT)[0])
        elif letter in "VRzZ":
            name = fields.zone_name = self._take(_ZONE_TEXT)[0]
            fields.zone = zone_from_text(name) if letter == "R" else _fixed_zone_of(name)
        elif letter == "f":
            fields.numbers["n"] = int((self._take(_FRACTION_TEXT)[1] or "").ljust(9, "0"))
        elif letter == "S":
            digits = self._take(_digits(field.width, field.width))[0]
            fields.numbers["n"] = int(digits.ljust(9, "0")[:9])
        else:
            fields.numbers[letter] = self._name(field)

    def _name(self, field: Field) -> int:
        for width in (4, 3) if self._is_legacy else (field.width,):
            for number, name in (_shared_field(field.letter, width).names or {}).items():
                if self._text[self.position : self.position + len(name)].lower() == name.lower():
                    self.position += len(name)
                    return number
        raise self.mismatch()


def _fixed_zone_of(text: str) -> Zone:
    """In a date, an abbreviation such as ``CET`` stands for one offset."""
    return _ZONE_HOURS[text] * 3600 if text in _ZONE_HOURS else zone_of(text)


@lru_cache(maxsize=1024)
def zone_of(text: str) -> Zone:
    """Parse a time zone, also in Java's forms ``GMT+1`` and ``PST``."""
    if offset := _PREFIXED_OFFSET.fullmatch(text):
        return zone_from_text(f"{offset[1]}{offset[2]:0>2}{offset[3] or ''}")
    return zone_from_text(_REGIONS.get(text, text))


def format_duration(duration: Duration, pattern: Pattern) -> str:
    """Format as APOC does: each letter is a component, and hours and days have no upper limit."""
    return "".join(_duration_texts(pattern.items, duration))


def _duration_texts(items: tuple[Item, ...], duration: Duration) -> Iterator[str]:
    for item in items:
        if isinstance(item, str):
            yield item
        elif not isinstance(item, Field):
            assert not isinstance(item, Padded)  # only a built-in pattern has one
            with suppress(Missing):
                yield "".join(_duration_texts(item, duration))
        elif item.letter in "Sf":
            yield item.text(duration.nanos)
        elif item.letter in DURATION_COMPONENTS:
            yield f"{component(duration, DURATION_COMPONENTS[item.letter]):0{item.width}}"
        else:
            raise Missing(f"a duration has nothing for the pattern letter {item.letter!r}")
