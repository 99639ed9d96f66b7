"""The excerpt of a Cypher statement that shows where its error is."""

import re
from typing import Final
from unicodedata import combining, east_asian_width

__all__ = ["PASSWORD_CLAUSES", "pointer", "position_text"]

PASSWORD_CLAUSES: Final = r"password|\b(?:create|replace|alter|current)\s+user\b"
"""A pattern for statements that may hold a password, even mistyped ones."""

_LINE_WIDTH: Final = 100


def position_text(statement: str, line: int, column: int) -> str:
    """Return the position and its line. Errors get logged, so a password's line is left out."""
    position = f" (line {line}, column {column})"
    is_secret = re.search(PASSWORD_CLAUSES, statement, re.IGNORECASE)
    if is_secret or not 1 <= line <= statement.count("\n") + 1:
        return position
    return f"{position}\n{pointer(statement, line, column)}"


def pointer(statement: str, line: int, column: int) -> str:
    """Return a line of ``statement``, with a caret under ``column``."""
    text = "".join(c if c.isprintable() else " " for c in statement.split("\n")[line - 1])
    start = max(0, column - 1 - _LINE_WIDTH // 2) if len(text) > _LINE_WIDTH else 0
    shown = text[start : start + _LINE_WIDTH].rstrip()
    return f"  {shown}\n  {' ' * sum(map(_cells, text[start : column - 1]))}^"


def _cells(character: str) -> int:
    return 0 if combining(character) else 2 if east_asian_width(character) in "WF" else 1
