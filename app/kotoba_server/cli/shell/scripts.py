"""Statement splitter for Cypher scripts. It lexes only the tokens that can hide a semicolon.

A shell command starts with a colon, and also ends with its line unless a bracket is open.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from cluster_core.cypher.interpolation import pieces_of

__all__ = ["Statement", "is_open", "statements_in"]

_TOKEN: Final = re.compile(
    r"""(?P<blank>\s+|//[^\n]*|/\*.*?\*/)
    | (?P<quoted>'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+"|`[^`]*`)
    | (?P<interpolated>[sS](?=['"]))
    | (?P<unclosed>['"`].*|/\*.*)
    | \w+ | .""",
    re.VERBOSE | re.DOTALL,
)
_QUOTE: Final = re.compile("['\"]")
_TEXT_PARAMETER: Final = re.compile(r""":param[ \t]+[^\s=:{`]+[ \t]*=(?!>|[ \t]*[\[{"]).*""")
"""``:param name=text``, in which quotes and slashes have no meaning."""
_BARE_COMMAND: Final = re.compile(r"(?im)(begin|commit|rollback|schema await)[ \t;\r]*$")
"""The commands of neo4j-shell, which older dumps contain."""
_ENDING: Final = re.compile(r"(?m):(commit|rollback|exit)[ \t;\r]*$")
"""The commands that also end a statement whose semicolon is missing."""
_DEPTHS: Final = dict.fromkeys("([{", 1) | dict.fromkeys(")]}", -1)


class Statement(NamedTuple):
    text: str
    line: int
    """The line of the script on which the statement begins, from 1."""

    @property
    def is_command(self) -> bool:
        return self.text.startswith(":")


class _Span(NamedTuple):
    text: str
    start: int
    end: int
    is_open: bool = False


def statements_in(script: str) -> Iterator[Statement]:
    """Yield the statements and commands, without semicolons and leading comments."""
    line, counted = 1, 0
    for span in _spans(script):
        line, counted = line + script.count("\n", counted, span.start), span.start
        yield Statement(span.text, line)


def is_open(typed: str) -> bool:
    """Return whether the text ends in an incomplete statement or command."""
    return any(span.is_open for span in _spans(typed))


def _spans(script: str) -> Iterator[_Span]:
    position = 0
    while token := _TOKEN.match(script, position):
        if token[0] == ";" or token.lastgroup == "blank":
            position = token.end()
            continue
        span = _command(script, position) or _statement(script, position)
        yield span
        position = span.end


def _tokens(script: str, position: int) -> Iterator[re.Match[str]]:
    """Yield the tokens. Of an interpolated string, those are its prefix and its last quote."""
    while token := _TOKEN.match(script, position):
        yield token
        position = token.end()
        if token.lastgroup == "interpolated":
            *_, last = pieces_of(script, position)
            if not (quote := _QUOTE.match(script, last.closing)):
                return
            yield quote
            position = quote.end()


def _statement(script: str, start: int) -> _Span:
    depth = 0
    for token in _tokens(script, start):
        if token[0] == ";":
            return _Span(script[start : token.start()], start, token.end())
        depth += _DEPTHS.get(token[0], 0)
        if not depth and token[0].endswith("\n") and _ENDING.match(script, token.end()):
            return _Span(script[start : token.start()], start, token.end())
    return _Span(script[start:].rstrip(), start, len(script), is_open=True)


def _command(script: str, start: int) -> _Span | None:
    if bare := _BARE_COMMAND.match(script, start):
        name = bare[1].lower()
        text = "CALL db.awaitIndexes()" if name == "schema await" else f":{name}"
        return _Span(text, start, bare.end())
    if whole_line := _TEXT_PARAMETER.match(script, start):
        return _Span(whole_line[0].rstrip().rstrip(";"), start, whole_line.end())
    if script[start] != ":":
        return None
    depth, end = 0, start
    for token in _tokens(script, start):
        is_blank = token.lastgroup == "blank"
        if token[0] == ";" or (is_blank and depth <= 0 and "\n" in token[0]):
            return _Span(script[start:end], start, token.end())
        if not is_blank:
            depth, end = depth + _DEPTHS.get(token[0], 0), token.end()
    return _Span(script[start:end], start, len(script), is_open=depth > 0)
