"""Tells codes such as the sections ``1.1`` and ``1.10`` from floats, which would merge them."""

import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from kotoba_server.importer.model.columns import Column

__all__ = ["Fractions", "is_code_column", "lost_code"]

_FRACTION: Final = re.compile(r"\.(\d+)")
_PADDED: Final = re.compile(r"\.\d+0\b")
_DECIMAL: Final = re.compile(r"\d+(\.\d+)?")
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+")
_CODE_NAMES: Final = re.compile(
    "article|chapter|clause|code|icd|id|outline|paragraph|parent|release|revision|section|sku"
    "|subsection|verse|version|wbs"
)
_NUMBER_WORDS: Final = frozenset({"no", "nr", "num", "number"})
_QUANTITY_NAMES: Final = re.compile(
    "amount|balance|cost|distance|fee|height|lat|latitude|length|lng|lon|longitude|percent|price"
    "|rate|rating|salary|score|temperature|total|value|weight|width"
)


@dataclass(slots=True)
class Fractions:
    """The forms of a column's decimal places. They spare most columns a pass over their values."""

    widths: set[int] = field(default_factory=set)
    has_padding: bool = False

    def add(self, text: str) -> None:
        if len(self.widths) < 2:
            self.widths.update(map(len, _FRACTION.findall(text)))
        self.has_padding = self.has_padding or bool(_PADDED.search(text))


def is_code_column(column: Column) -> bool:
    """Only the role or name can tell: measurements may have both ``1.5`` and ``1.50`` too."""
    nouns = [word for word in _words(column) if word not in _NUMBER_WORDS]
    return column.role == "id" or any(map(_CODE_NAMES.fullmatch, nouns[-1:]))


def _words(column: Column) -> list[str]:
    return [word.lower() for word in _WORD.findall(column.name or "")]


def lost_code(column: Column, fractions: Fractions, cells: Iterable[str]) -> str | None:
    """Return a value of a column of floats whose trailing zeros may have a meaning.

    They may if another value differs only by them, or if the column is named like a code.
    """
    words, is_code = _words(column), is_code_column(column)
    is_uneven = fractions.has_padding and len(fractions.widths) > 1
    if is_code and is_uneven:
        return next(filter(_PADDED.search, cells), None)
    if is_code or (is_uneven and not any(map(_QUANTITY_NAMES.fullmatch, words))):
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
