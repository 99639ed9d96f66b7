"""Protection of exported text against formula injection in spreadsheets."""

from __future__ import annotations

import re
from typing import Final

__all__ = ["is_formula"]

_FORMULA: Final = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
"""Spreadsheets may trim spaces, and in East Asian locales they accept the full-width signs."""


def is_formula(text: str) -> bool:
    """Return whether a spreadsheet may run the text. A leading apostrophe prevents that."""
    return _FORMULA.match(text) is not None
