"""Protection of exported text against formula injection in spreadsheets."""

import re
from typing import Final

__all__ = ["escaped", "is_formula", "unescaped"]

_FORMULA: Final = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""Spreadsheets may trim spaces, and in East Asian locales they accept the full-width signs."""


def is_formula(text: str) -> bool:
    """Return whether a spreadsheet may run the text. A leading apostrophe prevents that."""
    return _FORMULA.match(text) is not None


def escaped(text: str) -> str:
    """Protect a formula reversibly: text that already looks protected gets an apostrophe too."""
    return f"'{text}" if is_formula(text.lstrip("'")) else text


def unescaped(text: str) -> str:
    """Undo :func:`escaped`."""
    return text[1:] if text.startswith("'") and is_formula(text.lstrip("'")) else text
