"""Notations of numbers and dates, as spreadsheets, databases and locales write them.

The functions here translate them to the standard notation, and never guess: a text with two
readings, such as ``1,234`` or ``01/02/2024``, needs a :class:`Notation` that selects one.
"""

import re
from datetime import datetime
from decimal import Decimal
from typing import Final, NamedTuple

from cluster_core.graph.model.values import INT_MAX, INT_MIN

__all__ = [
    "BOOLEANS",
    "NULL_MARKERS",
    "PLAIN_INTEGER",
    "WHOLE_FLOAT",
    "Notation",
    "date_readings",
    "exact_number",
    "formatted_date",
    "is_exact",
    "iso_time",
    "may_be_list",
    "number_readings",
]

PLAIN_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]*")
"""An integer whose text comes back unchanged."""
WHOLE_FLOAT: Final = re.compile(r"(-?[0-9]+)\.0+")
"""How data frames write the integers of a column with missing values."""
NULL_MARKERS: Final = frozenset(
    spelled
    for marker in ("NULL", "NA", "N/A", "#N/A", "<NA>", "NaN", "NaT", "None", "nil", "\\N", "-", "")
    for spelled in (marker, marker.lower(), marker.upper(), marker.title())
)
"""Missing values in a column that is not text."""
BOOLEANS: Final = {
    **dict.fromkeys(("true", "t", "yes", "y", "on", "1", "1.0", "wahr", "vrai"), True),
    **dict.fromkeys(("false", "f", "no", "n", "off", "0", "0.0", "falsch", "faux"), False),
}


class Notation(NamedTuple):
    """How a column's values are written."""

    decimal: str | None = None
    """The decimal separator."""
    date_order: str | None = None
    """``dmy`` or ``mdy``."""
    date_format: str | None = None
    """A format of ``strptime``."""
    nulls: frozenset[str] = frozenset()
    """Missing values, even in text."""
    has_brackets: bool = False
    """If true, lists of strings are in brackets. Otherwise a bracket is part of a string."""
    keeps_zeros: bool = False
    """If true, ``3.10`` and ``101,102,103`` are text, in a column of numbers and text."""


_TO_ASCII: Final = {0x2212: "-", 0xA0: " ", 0x202F: " ", 0x2019: "'"} | {
    code: chr(code - 0xFEE0) for code in range(0xFF0B, 0xFF1A)
}
_NUMBERS: Final = {
    mark: re.compile(
        rf"([+-]?)(?=[{mark}]?\d)(\d*|[1-9]\d{{0,2}}([{group}' ])\d{{3}}(?:\3\d{{3}})*)"
        rf"(?:[{mark}](\d*))?([eE][+-]?\d{{1,3}})?",
        re.ASCII,
    )
    for mark, group in (".,", ",.")
}
_CODE: Final = re.compile(r"\+.*|-?0\d.*|\d+[eE]\d+|.*[ .,]|.* .*|(\d+\.){3}\d+")
"""Texts that could be read as numbers, but are postal codes, phone numbers and the like."""
_LIST: Final = re.compile(r"-?\d+([,.])[1-9]\d\d(\1[1-9]\d\d)*", re.ASCII)
_FLOAT_DIGITS: Final = 17
_NUMBER_CHARACTERS_MAX: Final = 400
_MONTH_NAMES: Final = (
    *("january", "february", "march", "april", "may", "june", "july", "august", "september"),
    *("october", "november", "december"),
)
_MONTHS: Final = {
    name[:length]: str(number)
    for number, name in enumerate(_MONTH_NAMES, 1)
    for length in (3, 4, None)
}
_DATES: Final = tuple(
    (orders, re.compile(rf"{pattern}(?:(?:T|,? +)(?P<time>\d.*))?", re.ASCII))
    for orders, pattern in (
        ("", r"(?P<y>\d{4})([-/.])(?P<m>\d\d?)\2(?P<d>\d\d?)"),
        ("", r"(?P<d>\d\d?)\.(?P<m>\d\d?)\.(?P<y>\d{4})"),
        ("both", r"(?P<d>\d\d?)([-/])(?P<m>\d\d?)\2(?P<y>\d{4})"),
        ("", r"(?P<d>\d\d?)[ -](?P<m>[A-Za-z]{3,9})[ -](?P<y>\d{4})"),
        ("", r"(?P<m>[A-Za-z]{3,9})\.? (?P<d>\d\d?),? (?P<y>\d{4})"),
    )
)
_TIME: Final = re.compile(
    r"(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?) ?([AP]M)? ?(Z|UTC|GMT|[+-][\d:]+)?(\[.+\])?",
    re.ASCII | re.IGNORECASE,
)


def number_readings(text: str) -> dict[str, str]:
    """Return the number in standard notation, for each decimal separator that fits."""
    text = text if text.isascii() else text.translate(_TO_ASCII)
    readings = {}
    for mark, pattern in _NUMBERS.items():
        if found := pattern.fullmatch(text):
            sign, whole, group, fraction, exponent = found.groups("")
            whole = whole.replace(group, "") if group else whole
            readings[mark] = f"{sign}{whole}{'.' if fraction else ''}{fraction}{exponent}"
    return readings


def exact_number(text: str, reading: str) -> int | float | None:
    """Return the number of one of a text's readings. None if it is a code, or would lose digits."""
    if len(reading) > _NUMBER_CHARACTERS_MAX or _CODE.fullmatch(text) or _CODE.fullmatch(reading):
        return None
    if reading.lstrip("-").isdecimal():
        return int(reading) if INT_MIN <= int(reading) <= INT_MAX else None
    return float(reading) if is_exact(reading) else None


def may_be_list(text: str) -> bool:
    """Test whether the thousands of an integer may be items, unlike those of ``1,002,000``."""
    return _LIST.fullmatch(text) is not None


def is_exact(text: str) -> bool:
    """Test whether a float keeps every digit of a number."""
    number = Decimal(text)
    digits = len("".join(map(str, number.as_tuple().digits)).rstrip("0")) or 1
    return digits <= _FLOAT_DIGITS and Decimal(f"{float(text):.{digits}g}") == number


def date_readings(text: str) -> dict[str, str]:
    """Return the date, with any time, in ISO 8601, for each order of day and month that fits."""
    for orders, pattern in _DATES:
        if found := pattern.fullmatch(text):
            day, month = found["d"], _MONTHS.get(found["m"].lower(), found["m"])
            time = found["time"] and iso_time(found["time"])
            if not month.isdecimal() or (found["time"] and not time):
                return {}
            parts = {"dmy": (month, day), "mdy": (day, month) if orders else (month, day)}
            return {
                order: f"{found['y']}-{m:0>2}-{d:0>2}" + (f"T{time}" if time else "")
                for order, (m, d) in parts.items()
                if 1 <= int(m) <= 12
            }
    return {}


def iso_time(text: str) -> str | None:
    """Translate a time such as ``1:30 PM`` or ``13:30:00 +0100``."""
    found = _TIME.fullmatch(text.replace("\u202f", " "))
    if found is None:
        return None
    hour, rest, half, offset, zone = found.groups("")
    if half:
        if not 1 <= int(hour) <= 12:
            return None
        hour = str(int(hour) % 12 + (12 if half.upper() == "PM" else 0))
    return f"{hour:0>2}{rest}{'Z' if offset.isalpha() else offset}{zone}"


def formatted_date(text: str, format: str) -> str | None:
    """Translate a date in a format of ``strptime``, if it has that format."""
    try:
        moment = datetime.strptime(text, format)
    except ValueError:
        return None
    return moment.isoformat() if re.search("%[HIXcz]", format) else moment.date().isoformat()
