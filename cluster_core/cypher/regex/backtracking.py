"""Backtracking with a time limit, for the patterns that RE2 cannot run. It uses ``regex``.

``matcher.py`` decides where a match runs. The library's timeout alone would not bound the work:

- It reads the clock once in 256 operations, each of which may scan the whole text. So only a short
  text is matched on the event loop.
- Compiling has no timeout, and copies a repeated part once for each required repetition. So the
  size of the result is bounded first.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from time import thread_time
from typing import Any, Final, NamedTuple

from cluster_core.cypher.regex import charsets
from cluster_core.cypher.regex.charsets import CharSet
from cluster_core.cypher.regex.linear import Found
from cluster_core.cypher.regex.translation import LOOK_AROUND, parse_for_backtracking, refusal

__all__ = ["Backtracker"]

_SCAN_MAX: Final = 1 << 13
"""Characters of the text times members of the largest class, for which 256 scans take 3 ms."""
_MEMBERS_MAX: Final = 2_000
"""Groups and members of classes in a pattern. Each takes the library about 30 µs to parse."""
_NODES_MAX: Final = 10_000
"""The same after repetitions are copied. Each takes about 200 bytes."""
_RANGES_MAX: Final = 40
"""A class of more ranges is written with general categories, which the library looks up at once."""
_CATEGORIES: Final = ("L", "Lu", "Ll", "Lo", "M", "Mn", "N", "Nd", "P", "S")
_GROUPS: Final = ("(", "(?:", "(?>", *LOOK_AROUND)
_REQUIRED: Final = re.compile(r"\+|\{([0-9]+)|[*?]")


class Backtracker:
    """A compiled pattern. Raises CypherError if the pattern is refused."""

    slice_s: Final = 0.001
    """Its time on the event loop."""

    def __init__(self, pattern: str) -> None:
        parts, self.names, work = parse_for_backtracking(pattern)
        whole = (writer := _Writer()).alternatives(iter(parts))
        self._program = _compiled(whole.text)
        length = _SCAN_MAX // max(writer.widest, writer.members // 8, 2)
        self._sliced_length_max = max(length, min(4 * length, 256))
        self.groups: int = self._program.groups
        self.work: int = 2 * work + 30 * writer.members + whole.nodes
        """The microseconds that compiling took."""

    def fits_slice(self, text: str) -> bool:
        return len(text) <= self._sliced_length_max

    def matches(self, text: str, end_s: float) -> bool:
        """Raises TimeoutError at the thread time ``end_s``."""
        return self._program.fullmatch(text, concurrent=False, timeout=_left_s(end_s)) is not None

    def find_all(self, text: str, end_s: float) -> Iterator[Found]:
        """Yield the matches from left to right. Raises TimeoutError like :meth:`matches`."""
        search, position = self._program.search, 0
        while position <= len(text):
            if (match := search(text, position, concurrent=False, timeout=_left_s(end_s))) is None:
                return
            start, end = match.span()
            yield start, end, [match[0], *match.groups()]
            position = end + (start == end)


def _left_s(end_s: float) -> float:
    if (left_s := end_s - thread_time()) <= 0:
        raise TimeoutError
    return left_s


def _compiled(text: str) -> Any:
    """Only the flag of the whole pattern decides which letters a backreference folds. Under ASCII,
    each group must turn Unicode on again."""
    import regex

    if (folds_ascii := "(?ia:" in text) and "(?iu:" in text:
        raise refusal("backreferences that ignore case must all have (?u), or none")
    flags = regex.VERSION0 | (regex.ASCII if folds_ascii else regex.UNICODE)
    try:
        return regex.compile(f"(?:{text})".replace("(?:", "(?u:"), flags)
    except (regex.error, RecursionError) as error:
        raise refusal(getattr(error, "msg", "its groups are nested too deeply")) from None
    finally:
        regex.purge()  # the library's own cache would keep 500 patterns


class _Piece(NamedTuple):
    text: str
    nodes: int
    """Its size once it is compiled."""
    may_be_empty: bool


class _Writer:
    """Writes parsed parts in the library's syntax, and bounds their size."""

    def __init__(self) -> None:
        self.members = 0
        self.widest = 0

    def alternatives(self, parts: Iterator[str | CharSet]) -> _Piece:
        """Consume ``parts`` up to the end of the current group."""
        branches: list[list[_Piece]] = [[]]
        while (part := next(parts, ")")) != ")":
            if part == "|":
                branches.append([])
            elif isinstance(part, str) and (required := _REQUIRED.match(part)):
                count = int(required[1] or required[0] == "+")
                branches[-1].append(_repeated(branches[-1].pop(), part, count))
            else:
                branches[-1].append(self._atom(part, parts))
        nodes = sum(piece.nodes for branch in branches for piece in branch)
        if nodes > _NODES_MAX or self.members > _MEMBERS_MAX:
            raise refusal("it is too large: shorten it, or lower its minimum counts")
        text = "|".join("".join(piece.text for piece in branch) for branch in branches)
        may_be_empty = any(all(piece.may_be_empty for piece in branch) for branch in branches)
        return _Piece(text, nodes + len(branches), may_be_empty)

    def _atom(self, part: str | CharSet, rest: Iterator[str | CharSet]) -> _Piece:
        if not isinstance(part, str):
            text, size = _class(part)
            self.members, self.widest = self.members + size, max(self.widest, size)
            return _Piece(text, size, may_be_empty=False)
        self.members += (size := 1 + len(part) // 4)
        if part not in _GROUPS:  # an anchor, or a backreference, which is equally long everywhere
            return _Piece(part, size, may_be_empty=r"\g<" not in part)
        inner = self.alternatives(rest)
        return _Piece(
            f"{part}{inner.text})", inner.nodes, inner.may_be_empty or part in LOOK_AROUND
        )


def _repeated(piece: _Piece, quantifier: str, required: int) -> _Piece:
    if required > 1 and piece.may_be_empty:  # Java stops after an empty iteration
        raise refusal("a part that may be empty cannot have a minimum count")
    nodes = (required + 1) * piece.nodes
    return _Piece(piece.text + quantifier, nodes, piece.may_be_empty or not required)


@lru_cache(maxsize=64)
def _class(chars: CharSet) -> tuple[str, int]:
    """Return the shorter of a class and its negation, and the number of its members."""
    forms = (("", _members(chars)), ("^", _members(charsets.complement(chars))))
    sign, members = min((form for form in forms if form[1]), key=lambda form: len(form[1]))
    return f"[{sign}{''.join(members)}]", len(members)


def _members(chars: CharSet) -> list[str]:
    members = []
    for name in _CATEGORIES:
        if len(chars) > _RANGES_MAX:
            category = charsets.named(name, ignore_case=False, unicode=False)
            if charsets.includes(chars, category):
                chars = charsets.intersection(chars, charsets.complement(category))
                members.append(rf"\p{{{name}}}")
    return members + [rf"\U{low:08x}" + rf"-\U{high:08x}" * (low < high) for low, high in chars]
