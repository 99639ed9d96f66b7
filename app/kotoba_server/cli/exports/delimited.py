"""CSV and TSV lines (RFC 4180)."""

import re
from collections.abc import Iterable
from typing import Final

__all__ = ["DELIMITERS", "line_of"]

DELIMITERS: Final = {"csv": ",", "tsv": "\t"}

_NEEDS_QUOTES: Final = re.compile(r'[",;\t\r\n]|\A\s|\s\Z|\A\Z')


def line_of(cells: Iterable[str | None], delimiter: str) -> str:
    """Format one record. As in PostgreSQL, null is an empty field and an empty string is ``""``."""
    line = delimiter.join(["" if cell is None else _field(cell) for cell in cells])
    return f"{line}\n" if line else '""\n'  # readers skip an empty line


def _field(text: str) -> str:
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text
