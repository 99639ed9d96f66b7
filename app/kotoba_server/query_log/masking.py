"""Masking: removes passwords and the secrets of URLs, or all literals, from a statement.

Other logs drop everything after ``SET PASSWORD``. Here a comment with those words would then hide
a statement. So in a statement that can run, only literals and comments ever change.
"""

from __future__ import annotations

import re
from typing import Final

from cluster_core.common.security.redaction import REDACTED, password_offset
from cluster_core.files.locations import name_of

__all__ = ["masked", "masked_unparsed"]

UNPARSED_CHARACTERS_MAX: Final = 1 << 20
"""A text that was refused for its size must not fill the queue."""

_QUOTED: Final = re.compile(
    r"""`[^`]*+`
      | (?P<single>')(?:[^'\\]++|\\.)*+'?
      | (?P<double>")(?:[^"\\]++|\\.)*+"?
      | (?P<line>//)[^\n]*+
      | (?P<block>/\*).*?(?:\*/|\Z)
    """,
    re.DOTALL | re.VERBOSE,
)
"""Names, strings and comments, as the lexer delimits them. The group is the opening delimiter."""
_CLOSERS: Final = {"single": "'", "double": '"', "line": "", "block": "*/"}
_URL: Final = re.compile(r"""\w{1,10}://[^\s'"\\]*+""")
_USER: Final = re.compile(r"\sUSER\s", re.IGNORECASE)
_PASSWORD: Final = re.compile(r"(?<![.$])PASSWORD", re.IGNORECASE)
_LITERAL: Final = re.compile(
    _QUOTED.pattern
    + r"""| (?P<bare>(?<![\w$])\d\w*+(?:\.\d\w*+)?(?:(?<=[eE])[-+]\d\w*+)?
                   | (?<![\w$.])(?i:true|false)\b)""",
    _QUOTED.flags,
)
_BEFORE_VALUES: Final = re.compile(r"(?:[^\W\d]\w*+|[\s(),.:$*-]++){0,1000}")
"""Words and punctuation, up to the first quote, number, comparison, list or map."""


def masked(text: str, *, literals: bool = False) -> str:
    """Return the text of a statement that has parsed, without its secrets.

    >>> masked("ALTER USER ada SET PASSWORD 'secret' SET STATUS ACTIVE")
    "ALTER USER ada SET PASSWORD '******' SET STATUS ACTIVE"
    >>> masked("MATCH (p1 {name: 'Ada'}) SET p1.salary = 1.5e+5", literals=True)
    "MATCH (p1 {name: '******'}) SET p1.salary = ******"
    """
    if literals:
        return _LITERAL.sub(_blanked, text)
    return _masked_from(text, password_offset(text))


def masked_unparsed(text: str, *, literals: bool = False) -> str:
    """Like :func:`masked`, for a text that never ran. Its keywords and quotes may be wrong."""
    text = text[:UNPARSED_CHARACTERS_MAX]
    if keyword := _PASSWORD.search(text):
        text = f"{text[: keyword.end()]} {REDACTED}"
    if literals and (start := _BEFORE_VALUES.match(text)):
        return masked(start[0], literals=True) + (REDACTED if start.end() < len(text) else "")
    command = _USER.search(text)
    return _without_url_secrets(_masked_from(text, command.end() if command else None))


def _blanked(token: re.Match[str]) -> str:
    if (kind := token.lastgroup) is None:
        return token[0]
    return REDACTED if kind == "bare" else token[kind] + REDACTED + _CLOSERS[kind]


def _masked_from(text: str, offset: int | None) -> str:
    """Blank the strings and comments from ``offset`` on, and shorten the URLs in the others."""
    if offset is None and "://" not in text:
        return text

    def mask(token: re.Match[str]) -> str:
        if (kind := token.lastgroup) is None:
            return token[0]
        start = token.end(kind)
        content = text[start : token.end()].removesuffix(_CLOSERS[kind])
        closer = text[start + len(content) : token.end()]
        if offset is not None and offset < token.end():
            content = text[start:offset] + REDACTED
        shown = name_of(content) if _URL.match(content) else _without_url_secrets(content)
        return token[kind] + shown + closer

    return _QUOTED.sub(mask, text)


def _without_url_secrets(text: str) -> str:
    return _URL.sub(lambda url: name_of(url[0]), text) if "://" in text else text
