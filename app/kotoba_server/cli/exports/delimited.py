"""CSV and TSV lines (RFC 4180), and protection against formula injection in spreadsheets."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

__all__ = ["DELIMITERS", "is_formula", "line_of"]

DELIMITERS: Final = {"csv": ",", "tsv": "\t"}

_FORMULA: Final = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""Spreadsheets may trim spaces, and in East Asian locales they accept the full-width signs."""
_NEEDS_QUOTES: Final = re.compile(r'[",;\t\r\n]|\A\s|\s\Z|\A\Z')


def is_formula(text: str) -> bool:
    """Return whether a spreadsheet may run the text. A leading apostrophe prevents that."""
    return _FORMULA.match(text) is not None


def line_of(cells: Iterable[str | None], delimiter: str) -> str:
    """Format one record. As in PostgreSQL, null is an empty field and the empty string is ``""``.

    The ``csv`` module cannot tell them apart before Python 3.12.
    """
    line = delimiter.join(["" if cell is None else _field(cell) for cell in cells])
    return f"{line}\n" if line else '""\n'  # readers skip an empty line


def _field(text: str) -> str:
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text
