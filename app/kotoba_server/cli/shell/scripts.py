"""Statement splitter for Cypher scripts. It lexes only the tokens that can hide a semicolon."""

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
    """The line of the script on which the statement begins, from 1."""


def statements_in(script: str) -> Iterator[Statement]:
    """Yield the statements, without semicolons and leading comments."""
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
    """Return whether the text ends in a statement that has no semicolon yet."""
    tokens = [token[0] for token in _TOKEN.finditer(typed) if token.lastgroup != "blank"]
    return bool(tokens) and tokens[-1] != ";"
