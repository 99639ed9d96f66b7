"""Regular expression search with groups, in bounded time. ``matching.py`` has the method.

Each search may read to the end of the text before it settles on an early match, so all searches
together can take quadratic time. That worst case is counted, unless the pattern cannot look far
beyond its match.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex.backtracking import Backtracker
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.regex.matching import STEPS_MAX, compiled, require_short
from cluster_core.cypher.regex.translation import translate
from cluster_core.errors import TooLarge

__all__ = ["Found", "Searcher", "searcher_of"]

_CACHED_MAX: Final = 32
_MATCH_WORK: Final = 12
_GROUPS_PER_STEP: Final = 16
"""RE2 copies the positions of all groups in a step. Each so many cost as much as the step."""
_SKIPPED: Final = r"(?:\C(?s:.)\C)*?"
"""In a padded text, a match must start at the first padding byte of a character."""


class Found(NamedTuple):
    """A match: its position in characters, and its text followed by that of each group."""

    start: int
    end: int
    groups: list[str | None]


class _LinearSearcher:
    """A pattern that is compiled for RE2. Raises CypherError if that cannot run it."""

    def __init__(self, pattern: str) -> None:
        self._translation = translation = translate(pattern, searching=True)
        self._is_padded = translation.anchors.need_padding
        skipped = _SKIPPED if self._is_padded else ""
        self._compiled = self._for_empty_text = compiled(
            f"{skipped}({translation.pattern})", captures=True
        )
        if translation.anchors.line_start is not None:
            self._for_empty_text = compiled(f"({translation.for_empty_text()})", captures=True)
        self.groups: int = self._compiled.groups - 1
        self.names = translation.group_numbers
        self.work: int = self._compiled.programsize + translation.work + 30 * len(pattern)
        """The microseconds that compiling took."""

    def find_all(
        self, text: str, charge: Callable[[int], None], matcher: Matcher
    ) -> Iterator[Found]:
        """Yield the matches from left to right. ``charge`` gets their cost in microseconds."""
        charge(len(text) if self._is_padded else 1)
        padded = self._translation.anchors.padded(text) if self._is_padded else text
        raw, width = padded.encode(errors="replace"), 3 if self._is_padded else 1
        program = self._compiled if text else self._for_empty_text
        search, size = program.match if self._is_padded else program.search, program.programsize
        weight = size * max(self.groups // _GROUPS_PER_STEP, 1)
        steps = offset = position = 0  # ``offset`` in bytes is ``position`` in characters
        reach = len(raw)
        while True:
            if (steps := steps + reach * weight) > STEPS_MAX:
                message = "this string is too long for this regular expression: use a simpler one"
                raise TooLarge(message, limit=STEPS_MAX)
            charge(_MATCH_WORK + self.groups + reach * weight // 100)
            if (match := search(raw, offset)) is None:
                return
            begin, finish = match.span(1)
            start = position + len(raw[offset:begin].decode()) // width
            groups = [
                it if it is None else it.decode()[width // 2 :: width] for it in match.groups()
            ]
            yield Found(start, position := start + len(groups[0] or ""), groups)
            offset = finish
            if begin == finish:
                if position == len(text):
                    return
                offset += len(text[position].encode(errors="replace")) + width - 1
                position += 1
            reach = len(raw) - offset if self._translation.looks_far else min(size, len(raw))


class _BacktrackingSearcher(Backtracker):
    def find_all(
        self, text: str, charge: Callable[[int], None], matcher: Matcher
    ) -> Iterator[Found]:
        for spans in self.spans(text, charge, matcher, searches=True):
            pairs = zip(spans[::2], spans[1::2], strict=True)
            groups = [None if start < 0 else text[start:end] for start, end in pairs]
            yield Found(spans[0], spans[1], groups)


Searcher: TypeAlias = _LinearSearcher | _BacktrackingSearcher


@lru_cache(maxsize=_CACHED_MAX)
def searcher_of(pattern: str) -> Searcher:
    """Raises CypherError or TooLarge if the pattern is refused."""
    require_short(pattern)
    try:
        return _LinearSearcher(pattern)
    except CypherError:
        return _BacktrackingSearcher(pattern)
