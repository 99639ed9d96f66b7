"""Redaction of passwords in the text of Cypher statements, for logs, listings and errors.

Everything after the keyword ``PASSWORD`` is removed, not only a literal. That takes no parser, so
it also holds for a malformed command, for an abridged one, and for one inside a string.
"""

from __future__ import annotations

import re
from typing import Final

__all__ = ["REDACTED", "password_offset", "redacted"]

REDACTED: Final = "******"

_KEYWORD: Final = re.compile(
    r"""\b(?:SET|PLAINTEXT|ENCRYPTED)\s++PASSWORD\b
        (?!\s*+(?:[.=:+\[]|CHANGE\s++(?:NOT|REQUIRED)\b))  # not a variable, and not an option
      | (?:\*/|^)[^\S\n]*+PASSWORD\b(?=\s*+(?:['"$/]|FROM\b))  # a comment precedes it
    """,
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)


def password_offset(text: str) -> int | None:
    """Return the offset from which ``text`` is secret, or None if it sets no password."""
    if "password" not in text.casefold():  # the search would hold the event loop for 50 ms a MiB
        return None
    found = _KEYWORD.search(text)
    return found and found.end()


def redacted(text: str) -> str:
    """Return the statement without its passwords.

    >>> redacted("ALTER CURRENT USER SET PASSWORD FROM 'old' TO 'new'")
    'ALTER CURRENT USER SET PASSWORD ******'
    """
    offset = password_offset(text)
    return text if offset is None else f"{text[:offset]} {REDACTED}"
