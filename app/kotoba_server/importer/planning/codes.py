"""Tells floats from codes such as the version ``3.10``, whose last zero has a meaning."""

import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from kotoba_server.importer.model.columns import Column

__all__ = ["Fractions", "is_code_column", "is_quantity", "lost_code", "padded_code"]

_FRACTION: Final = re.compile(r"\.(\d+)")
_PADDED: Final = re.compile(r"\.\d+0\b")
_WHOLE: Final = re.compile(r"^-?\d+$", re.MULTILINE)
_MEASURED: Final = re.compile(r"\.(0\d|\d{4})|-\d")
"""The parts of a version or a section are counters: short, positive, and without leading zeros."""
_HIGH: Final = re.compile(r"\.([4-9]\d|\d{3})")
"""Cents are spread up to 99, but few versions count to 40."""
_VERSION: Final = re.compile(r"\.([1-46-9]0|100)\b")
"""``.50`` is left out, because people write half of a unit so."""
_DECIMAL: Final = re.compile(r"\d+(\.\d+)?")
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+")
_CODE_NAMES: Final = re.compile(
    "article|chapter|clause|code|icd|id|outline|paragraph|parent|release|revision|section|sku"
    "|subsection|verse|version|wbs"
)
_NUMBER_WORDS: Final = frozenset({"no", "nr", "num", "number"})
_QUANTITY_NAMES: Final = re.compile(
    "(amount|balance|betrag|cost|distance|eur|fare|fee|gbp|height|lat|latitude|length|lng|lon"
    "|longitude|percent|precio|preis|prezzo|price|prix|rate|rating|salary|score|tax|temperature"
    "|total|usd|value|weight|width)s?"
)


@dataclass(slots=True)
class Fractions:
    """The forms of a column's decimal places. They spare most columns a pass over their values."""

    widths: set[int] = field(default_factory=set)
    has_padding: bool = False
    has_integers: bool = False
    is_measured: bool = False
    """True if some value can be no version or section."""
    has_high_parts: bool = False

    def add(self, text: str) -> None:
        """Survey values, one on each line."""
        if "." in text:
            if len(self.widths) < 2:
                self.widths.update(map(len, _FRACTION.findall(text)))
            self.has_padding = self.has_padding or bool(_PADDED.search(text))
            self.is_measured = self.is_measured or bool(_MEASURED.search(text))
            self.has_high_parts = self.has_high_parts or bool(_HIGH.search(text))
        self.has_integers = self.has_integers or bool(_WHOLE.search(text))

    def __or__(self, other: Fractions) -> Fractions:
        return Fractions(
            self.widths | other.widths,
            self.has_padding or other.has_padding,
            self.has_integers or other.has_integers,
            self.is_measured or other.is_measured,
            self.has_high_parts or other.has_high_parts,
        )

    @property
    def is_uneven(self) -> bool:
        """True if the zeros at the end of some value are not there to fill a fixed width."""
        return self.has_padding and len(self.widths) > 1

    @property
    def may_be_versions(self) -> bool:
        """True for ``3.10`` beside ``3.9`` or ``3.11``, but not beside ``3.95`` or ``3.05``."""
        is_counted = self.is_uneven or (self.has_padding and not self.has_high_parts)
        return is_counted and not self.is_measured


def is_code_column(column: Column) -> bool:
    """Only the role or name can tell: measurements may have both ``1.5`` and ``1.50`` too."""
    nouns = [word for word in _words(column) if word not in _NUMBER_WORDS]
    return column.role == "id" or any(map(_CODE_NAMES.fullmatch, nouns[-1:]))


def is_quantity(column: Column) -> bool:
    return not is_code_column(column) and any(map(_QUANTITY_NAMES.fullmatch, _words(column)))


def _words(column: Column) -> list[str]:
    return [word.lower() for word in _WORD.findall(column.name or "")]


def padded_code(column: Column, fractions: Fractions, cells: Iterable[str]) -> str | None:
    """Return a value such as ``3.10``, if the column is named like a code or has only versions."""
    if fractions.has_padding and is_code_column(column):
        return next(filter(_PADDED.search, cells), None)
    if fractions.may_be_versions and not is_quantity(column):
        return next(filter(_VERSION.search, cells), None)
    return None


def lost_code(column: Column, fractions: Fractions, cells: Iterable[str]) -> str | None:
    """Return a value of a column of floats whose trailing zeros may have a meaning.

    They may if another value differs only by them, or if the column is named like a code.
    """
    is_code = is_code_column(column)
    if is_code or (fractions.is_uneven and not is_quantity(column)):
        return _second_spelling(cell.strip() for cell in cells if is_code or "." in cell)
    return None


def _second_spelling(texts: Iterable[str]) -> str | None:
    """Find a number with two spellings, in a temporary database that keeps memory flat."""
    with closing(sqlite3.connect("")) as seen:
        seen.execute("CREATE TABLE spellings (number, text, PRIMARY KEY (number, text))")
        rows = ((float(text), text) for text in texts if _DECIMAL.fullmatch(text))
        seen.executemany("INSERT OR IGNORE INTO spellings VALUES (?, ?)", rows)
        repeated = "SELECT max(text) FROM spellings GROUP BY number HAVING count(*) > 1"
        return next((str(text) for (text,) in seen.execute(repeated)), None)
