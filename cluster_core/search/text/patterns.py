"""Tests of single words: Lucene's regular expressions and wildcards, and ranges.

Expressions are translated to the syntax that RE2 and tantivy share. Neither backtracks.
"""

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Final

__all__ = [
    "ANY",
    "compile_regex",
    "literal",
    "range_regex",
    "translate_regex",
    "unrolled_size",
]

ANY: Final = "(?s:.)"

_MAX_PROGRAM_BYTES: Final = 1 << 17
_CLASSES: Final = {"d": "0-9", "w": "0-9A-Za-z_", "s": r"\x{1f}"}
_OPERATORS: Final = {".": ANY, "@": f"(?:{ANY}*)", "(": "(?:"} | {c: c for c in ")|*+?"}
_PIECE: Final = re.compile(r'\[(?:\\.|[^\]\\])+\]|"[^"]*"|\{\d+(?:,\d*)?\}|\\.|.', re.DOTALL)
_CLASS_ITEM: Final = re.compile(r"(\\.|.)(?:-(\\.|.))?", re.DOTALL)
_TRANSLATED: Final = re.compile(r"\(\?s:\.\)|\(\?:|\[.*?\]|\\x\{\w+\}|\{[\d,]+\}|.")
_CLASS_SIZE: Final = 8
"""A class of characters has a branch for each form of UTF-8 sequence."""


def literal(text: str) -> str:
    return "".join(rf"\x{{{ord(character):x}}}" for character in text)


def translate_regex(source: str, normalize: Callable[[str], str]) -> str:
    """Translate a regular expression. Raises ValueError if it is malformed or unsupported."""
    return "".join(_piece(piece, normalize) for piece in _PIECE.findall(source))


def _piece(piece: str, normalize: Callable[[str], str]) -> str:
    if piece in _OPERATORS:
        return _OPERATORS[piece]
    if piece in "&~#<":
        raise ValueError(f"the operator {piece} is not supported (write \\{piece} to match it)")
    if piece in '["{':
        raise ValueError(f"{piece} is not closed properly")
    if piece[0] == "{":
        return piece
    if piece[0] == "[":
        negation = "^" if piece[1] == "^" else ""
        items = _CLASS_ITEM.findall(piece[1 + len(negation) : -1])
        return f"[{negation}{''.join(_class_item(a, z, normalize) for a, z in items)}]"
    if piece[0] == "\\" and piece[-1].lower() in _CLASSES:
        return f"[{'^' if piece[-1].isupper() else ''}{_CLASSES[piece[-1].lower()]}]"
    return f"(?:{literal(normalize(piece[1:-1] if piece[0] == chr(34) else piece[-1]))})"


def _class_item(first: str, last: str, normalize: Callable[[str], str]) -> str:
    if last:
        return f"{literal(normalize(first[-1]))}-{literal(normalize(last[-1]))}"
    if first[0] == "\\" and first[-1] in _CLASSES:
        return _CLASSES[first[-1]]
    return literal(normalize(first[-1]))


def compile_regex(regex: str) -> tuple[Callable[[str], object], int]:
    """Return a test for whole words, and the size of its automaton. Raises ValueError."""
    import re2

    options = re2.Options()
    options.max_mem = _MAX_PROGRAM_BYTES
    options.log_errors = False
    try:
        compiled = re2.compile(regex, options)
    except re2.error as error:
        reason = error.args[0]
        reason = reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)
        raise ValueError(reason.partition(":")[0]) from None
    return compiled.fullmatch, compiled.programsize


@lru_cache(maxsize=256)
def unrolled_size(regex: str) -> int:
    """Estimate the size of a translated expression with its counted repetitions written out.

    RE2's own size does not serve, since RE2 simplifies what tantivy does not.

    >>> unrolled_size(translate_regex("a(b.){2,5}", str))
    46
    """
    groups, last = [0], 0
    for piece in _TRANSLATED.findall(regex):
        if piece == "(?:":
            groups.append(0)
        elif piece == ")":
            last = max(groups.pop(), 1)
            groups[-1] += last
        elif piece[0] == "{":
            times = max(1, *map(int, re.findall(r"\d+", piece)))
            groups[-1] += last * (times - 1)
            last *= times
        elif len(piece) > 1:
            last = _CLASS_SIZE if piece == ANY or piece[0] == "[" else 1
            groups[-1] += last
    return groups[0]


def range_regex(low: str | None, high: str | None) -> str:
    """Return an expression that matches at least the words from ``low`` to ``high``."""
    low, high, shared = low or "\x00", high or "\U0010ffff", 0
    while shared < min(len(low), len(high)) - 1 and low[shared] == high[shared]:
        shared += 1
    first, last = sorted((low[shared], high[shared]))
    return f"{literal(low[:shared])}[{literal(first)}-{literal(last)}]{ANY}*"
