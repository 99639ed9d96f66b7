"""Incremental JSON input: cuts text into documents, and an array of objects into runs of items.

Only brackets, strings and comments are recognized here. Each piece then goes to the parser.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from cluster_core.cypher.semantics.sizes import require_room

__all__ = ["JsonSplitter", "Piece"]

_UP_TO_BRACKET: Final = re.compile(
    r"""(?>(?:[^"'/\[\]{}]++ | "(?>(?:[^"\\]++|\\.)*)" | /(?=[^/*]))*)
    (["'\[\]{}] | /[/*])?""",
    re.DOTALL | re.VERBOSE,
)
"""Its group is a bracket, or an opening in ``_UP_TO_CLOSING``. It skips complete "strings"."""
_UP_TO_CLOSING: Final = {
    **{mark: re.compile(rf"(?>(?:[^{mark}\\]++|\\.)*)({mark})?", re.DOTALL) for mark in "\"'"},
    "//": re.compile(r"[^\r\n]*+([\r\n])?"),
    "/*": re.compile(r"(?>(?:[^*]++|\*(?=[^/]))*)(\*/)?"),
}
"""The rest of a string or a comment, by its opening. A scan resumes where the last chunk ended."""
_ARRAY_OF_OBJECTS: Final = re.compile(r"\s*+\[\s*+\{")


class Piece(NamedTuple):
    text: str
    """A JSON text, unless the input is malformed."""
    line: int
    is_run: bool = False
    """It is an array of one filler and then items of the input's array."""


class JsonSplitter:
    """With ``cuts_arrays``, a document that is an array and starts with an object comes in runs."""

    def __init__(self, *, cuts_arrays: bool) -> None:
        self._cuts_arrays = cuts_arrays
        self._text = ""
        self._line = 1
        self._position = self._depth = 0
        self._opening = ""
        """That of the string or comment in which ``_position`` is."""
        self._may_cut = cuts_arrays
        """The document's second bracket, which decides that, has not been seen."""
        self._run_prefix: str | None = None
        """The text that makes the rest of a cut array a JSON text."""

    def feed(self, more: str) -> Iterator[Piece]:
        """Yield the pieces that ``more`` completes. Raises TooLarge."""
        text = self._text = self._text + more
        begin = run_end = 0
        while bracket := self._next_bracket():
            self._depth += 1 if bracket in "[{" else -1
            if self._may_cut and self._depth == 2:
                self._may_cut = False
                if _ARRAY_OF_OBJECTS.fullmatch(text, begin, self._position):
                    begin, self._run_prefix = self._passed(begin, self._position - 1), "[0,"
            if self._depth <= 0:
                yield self._piece(text[begin : self._position])
                begin, self._depth, self._run_prefix = self._passed(begin, self._position), 0, None
                self._may_cut = self._cuts_arrays
            elif self._depth == 1 and bracket in "]}" and self._run_prefix:
                run_end = self._position
        if run_end > begin:
            yield self._piece(text[begin:run_end] + "]")
            begin, self._run_prefix = self._passed(begin, run_end), "[0 "
        self._text, self._position = text[begin:], self._position - begin
        require_room(len(self._text))

    def rest(self) -> Piece:
        """Return an array of what follows the last document, or else the unfinished one."""
        if self._depth:
            return self._piece(self._text)
        return Piece(f"[{self._text}\n]", self._line)

    def _next_bracket(self) -> str:
        """Return the next bracket outside strings and comments, or "" at the end of the text."""
        while True:
            pattern = _UP_TO_CLOSING.get(self._opening, _UP_TO_BRACKET)
            match = pattern.match(self._text, self._position)
            assert match is not None
            self._position, mark = match.end(), match[1] or ""
            if not mark or mark in "[]{}":
                return mark
            self._opening = "" if self._opening else mark

    def _piece(self, text: str) -> Piece:
        line = self._line + text.count("\n", 0, len(text) - len(text.lstrip()))
        return Piece((self._run_prefix or "") + text, line, self._run_prefix is not None)

    def _passed(self, begin: int, end: int) -> int:
        self._line += self._text.count("\n", begin, end)
        return end
