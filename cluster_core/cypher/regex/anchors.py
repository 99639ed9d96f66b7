r"""Java's ``^``, ``$`` and ``\b``, expressed with those of RE2, or as look-around.

RE2 knows only ``\n`` as a line terminator and only ASCII words. For a pattern that needs more, each
character of the text is put between two padding bytes, which the translated pattern skips. RE2's
assertions then see only the padding: a newline where Java sees the start or the end of a line, a
letter where it sees a word character, and otherwise a space.
"""

import re
from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final
from unicodedata import category

from cluster_core.cypher.regex.charsets import predefined

__all__ = ["LINE_TERMINATORS", "Anchors", "as_look_around"]

LINE_TERMINATORS: Final = "\n\r\x85\u2028\u2029"
_TERMINATOR: Final = f"\r\n|[{LINE_TERMINATORS}]"
_BMP_LAST: Final = "\uffff"
_ASCII_PADDING: Final = "".join("w" if re.match(r"\w", chr(it)) else " " for it in range(128))
_BASE: Final = r"[\p{L}\p{Nd}](?<![\U00010000-\U0010ffff])"
_WORD_BEFORE: Final = rf"[\p{{L}}\p{{Nd}}_]|{_BASE}[\p{{Mn}}]+"
_WORD_AFTER: Final = rf"[\p{{L}}\p{{Nd}}_]|\p{{Mn}}(?<={_BASE}[\p{{Mn}}]+)"


@dataclass(slots=True)
class Anchors:
    """The assertions of a pattern that need padding: for each, the flags that change its meaning,
    or None if it does not occur."""

    line_start: str | None = None
    line_end: str | None = None
    boundary: str | None = None

    @property
    def need_padding(self) -> bool:
        return (self.line_start, self.line_end, self.boundary) != (None, None, None)

    def padded(self, text: str) -> str:
        padded = [" "] * (3 * len(text))
        padded[1::3] = text
        if self.boundary is not None:
            words = text.translate(_ASCII_PADDING) if text.isascii() else self._word_padding(text)
            padded[::3] = padded[2::3] = list(words)
        for _, end in _terminators(text, self.line_start):
            if end < len(text):  # no line starts at the end of the text
                padded[3 * end - 1] = "\n"
        for start, end in _terminators(text, self.line_end):
            if end == len(text) or "m" in (self.line_end or ""):
                padded[3 * start] = "\n"
        return "".join(padded)

    def _word_padding(self, text: str) -> Iterator[str]:
        if self.boundary == "U":
            word = predefined("w", unicode=True)
            highs = [high for _, high in word]
            for point in map(ord, text):
                at = bisect_left(highs, point)
                yield "w" if at < len(word) and word[at][0] <= point else " "
            return
        has_base = False  # a non-spacing mark belongs to the letter or digit before it
        for char in text:
            is_word = char.isalpha() or char.isdecimal()
            if category(char) == "Mn":
                is_word = has_base
            else:
                has_base = is_word and char <= _BMP_LAST
            yield "w" if is_word or char == "_" else " "


def as_look_around(anchor: str, flags: set[str]) -> str:
    """Return an anchor in the syntax of the ``regex`` library, which needs no padding."""
    if anchor in (r"\b", r"\B"):
        same, other = ("=", "!") if anchor == r"\B" else ("!", "=")
        by_sides = f"(?(?<={_WORD_BEFORE})(?{same}{_WORD_AFTER})|(?{other}{_WORD_AFTER}))"
        return anchor if "U" in flags else by_sides
    if anchor == r"\A" or (anchor == "^" and "m" not in flags):
        return r"\A"
    ends, outside = (r"\n", "") if "d" in flags else (_TERMINATOR, r"(?!(?<=\r)\n)")
    if anchor == "^":
        return rf"(?<=\A|{ends}){outside}(?!\Z)"
    if anchor == r"\z":
        return r"\Z"
    return outside + (rf"(?={ends}|\Z)" if "m" in flags else rf"(?=(?:{ends})?\Z)")


def _terminators(text: str, flags: str | None) -> Iterator[tuple[int, int]]:
    if flags is not None:
        for match in re.finditer("\n" if "d" in flags else _TERMINATOR, text):
            yield match.span()
