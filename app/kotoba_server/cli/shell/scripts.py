"""Parts a text into its statements. It knows of Cypher only what may hide a semicolon."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

__all__ = ["Statement", "is_open", "statements_in"]

_TOKEN: Final = re.compile(
    r"""(?P<blank>\s+|//[^\n]*|/\*.*?\*/)
    | (?P<quoted>'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+"|`[^`]*`)
    | (?P<unclosed>['"`].*|/\*.*)
    | \w+ | .""",
    re.VERBOSE | re.DOTALL,
)


class Statement(NamedTuple):
    text: str
    line: int
    """Of the whole text, in which it begins; from 1."""


def statements_in(script: str) -> Iterator[Statement]:
    """Without their semicolons, and the comments before them."""
    start, line, counted = None, 1, 0
    for token in _TOKEN.finditer(script):
        if start is None and token[0] != ";" and token.lastgroup != "blank":
            start = token.start()
            line, counted = line + script.count("\n", counted, start), start
        if start is not None and token[0] == ";":
            yield Statement(script[start : token.start()], line)
            start = None
    if start is not None:
        yield Statement(script[start:].rstrip(), line)


def is_open(typed: str) -> bool:
    """Whether a statement is begun that no semicolon has ended."""
    tokens = [token[0] for token in _TOKEN.finditer(typed) if token.lastgroup != "blank"]
    return bool(tokens) and tokens[-1] != ";"
