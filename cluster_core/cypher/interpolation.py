"""String interpolation: finds the text in ``s'Hello, {name}!'``.

A placeholder may contain any expression, also a string in the same quotes, so no regular expression
finds the end of an interpolated string. Its text consists of *pieces*, each between two delimiters:
``'Hello, {`` and ``}!'``. With a quote in the place of each brace, the pieces are plain strings and
the placeholders are plain code. The lexer, masking and fingerprints all read that form.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

__all__ = ["Piece", "pieces_of", "with_plain_quotes"]

_PREFIX: Final = r"""(?<![\w$])[sS](?=['"])"""
_MAY_BEGIN: Final = re.compile(r"""[sS]['"]""")
_CODE: Final = re.compile(
    rf"""(?P<prefix>{_PREFIX}) | (?P<brace>[{{}}])
      | '(?:[^'\\]++|\\.)*+'? | "(?:[^"\\]++|\\.)*+"? | `[^`]*+`?
      | //[^\n]*+ | /\*.*?(?:\*/|\Z)""",
    re.VERBOSE | re.DOTALL,
)
_TEXT: Final = {quote: re.compile(rf"(?:[^{quote}{{\\]++|\\.?)*+", re.DOTALL) for quote in "'\""}


class Piece(NamedTuple):
    """The offsets of the delimiters. ``closing`` is the length of a text that ends too early."""

    opening: int
    closing: int
    quote: str


def pieces_of(text: str, start: int) -> Iterator[Piece]:
    """Yield the pieces of the string whose quote is at ``start``, and of those within it."""
    braces: list[str | None] = []
    """For each open brace, the quote of its string if it begins a placeholder."""
    opening = start
    quote: str | None = text[start]
    while True:
        position = opening + 1
        if quote is not None:
            body = _TEXT[quote].match(text, position)
            assert body is not None
            yield Piece(opening, body.end(), quote)
            position = body.end() + 1
            if text.startswith("{", body.end()):
                braces.append(quote)
        signs = (token for token in _CODE.finditer(text, position) if token.lastgroup)
        if not braces or (sign := next(signs, None)) is None:
            return
        opening, quote = sign.start(), None
        if sign.lastgroup == "prefix":
            opening, quote = sign.end(), text[sign.end()]
        elif sign[0] == "{":
            braces.append(None)
        else:
            quote = braces.pop()


def with_plain_quotes(text: str) -> str:
    """Return a text of the same length with quotes for the braces of its placeholders.

    >>> with_plain_quotes("RETURN s'a{ {k: '}'}.k }b', '{c}'")
    "RETURN s'a' {k: '}'}.k 'b', '{c}'"
    """
    if not _MAY_BEGIN.search(text):
        return text
    parts, copied, position = list[str](), 0, 0
    while token := _CODE.search(text, position):
        position = token.end()
        if token.lastgroup == "prefix":
            for opening, closing, quote in pieces_of(text, position):
                parts += text[copied:opening], quote, text[opening + 1 : closing], quote
                copied = position = closing + 1
    return "".join([*parts, text[copied:]])[: len(text)]
