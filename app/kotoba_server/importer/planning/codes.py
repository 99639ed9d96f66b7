"""Tells floats from codes such as the version ``3.10``, whose last zero has a meaning."""

import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from kotoba_server.importer.model.columns import Column

__all__ = [
    "Fractions",
    "is_code_column",
    "is_quantity",
    "may_lose_codes",
    "padded_code",
    "second_spellings",
]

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
    padded: str | None = None
    """The first value whose fraction ends in a needless zero."""
    version: str | None = None
    """The first value like ``3.10``."""
    has_integers: bool = False
    is_measured: bool = False
    """True if some value can be no version or section."""
    has_high_parts: bool = False

    def add(self, text: str) -> None:
        """Survey values, one on each line."""
        if "." in text:
            if len(self.widths) < 2:
                self.widths.update(map(len, _FRACTION.findall(text)))
            self.padded = self.padded or _line_with(_PADDED, text)
            self.version = self.version or _line_with(_VERSION, text)
            self.is_measured = self.is_measured or bool(_MEASURED.search(text))
            self.has_high_parts = self.has_high_parts or bool(_HIGH.search(text))
        self.has_integers = self.has_integers or bool(_WHOLE.search(text))

    def __or__(self, other: Fractions) -> Fractions:
        return Fractions(
            self.widths | other.widths,
            self.padded or other.padded,
            self.version or other.version,
            self.has_integers or other.has_integers,
            self.is_measured or other.is_measured,
            self.has_high_parts or other.has_high_parts,
        )

    @property
    def has_padding(self) -> bool:
        return self.padded is not None

    @property
    def is_uneven(self) -> bool:
        """True if the zeros at the end of some value are not there to fill a fixed width."""
        return self.has_padding and len(self.widths) > 1

    @property
    def may_be_versions(self) -> bool:
        """True for ``3.10`` beside ``3.9`` or ``3.11``, but not beside ``3.95`` or ``3.05``."""
        is_counted = self.is_uneven or (self.has_padding and not self.has_high_parts)
        return is_counted and not self.is_measured


def _line_with(pattern: re.Pattern[str], text: str) -> str | None:
    if (found := pattern.search(text)) is None:
        return None
    return text[text.rfind("\n", 0, found.start()) + 1 :].partition("\n")[0]


def is_code_column(column: Column) -> bool:
    """Only the role or name can tell: measurements may have both ``1.5`` and ``1.50`` too."""
    nouns = [word for word in _words(column) if word not in _NUMBER_WORDS]
    return column.role == "id" or any(map(_CODE_NAMES.fullmatch, nouns[-1:]))


def is_quantity(column: Column) -> bool:
    return not is_code_column(column) and any(map(_QUANTITY_NAMES.fullmatch, _words(column)))


def _words(column: Column) -> list[str]:
    return [word.lower() for word in _WORD.findall(column.name or "")]


def padded_code(column: Column, fractions: Fractions) -> str | None:
    """Return a value such as ``3.10``, if the column is named like a code or has only versions."""
    if fractions.has_padding and is_code_column(column):
        return fractions.padded
    return fractions.version if fractions.may_be_versions and not is_quantity(column) else None


def may_lose_codes(column: Column, fractions: Fractions) -> bool:
    """Test whether two spellings of one float may have two meanings in this column."""
    return is_code_column(column) or (fractions.is_uneven and not is_quantity(column))


def second_spellings(batches: Iterable[tuple[Column, Iterable[str]]]) -> dict[str, str]:
    """Return, by property, a value that differs from another only by its trailing zeros.

    ``3`` beside ``3.0`` counts only among codes. A temporary database keeps memory flat.
    """
    with closing(sqlite3.connect("")) as seen:
        seen.execute(
            "CREATE TABLE spellings (name, number, text, PRIMARY KEY (name, number, text)) "
            "WITHOUT ROWID"
        )
        for column, cells in batches:
            is_code = is_code_column(column)
            texts = {cell.strip() for cell in cells if is_code or "." in cell}
            rows = ((column.name, float(text), text) for text in filter(_DECIMAL.fullmatch, texts))
            seen.executemany("INSERT OR IGNORE INTO spellings VALUES (?, ?, ?)", rows)
        repeated = "SELECT name, max(text) FROM spellings GROUP BY name, number HAVING count(*) > 1"
        found: dict[str, str] = {}
        for name, text in seen.execute(repeated):
            found.setdefault(name, text)
        return found
