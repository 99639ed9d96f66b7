"""Regular expression matching (``=~``) in bounded time, so that it cannot stall a server.

Patterns are Java's, translated for RE2 (``regex/``). RE2 never backtracks: a match takes at most
the length of the text times the size of the pattern, and that product is bounded. Only a pattern
that RE2 cannot run, such as one with look-around or backreferences, goes to ``backtracking.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex.backtracking import Backtracker
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.regex.translation import Translation, refusal, translate
from cluster_core.errors import TooLarge

__all__ = [
    "PATTERN_LENGTH_MAX",
    "REFUSAL_WORK",
    "STEPS_MAX",
    "anchored",
    "compiled",
    "compiling_work",
    "matches",
    "require_short",
]

PATTERN_LENGTH_MAX: Final = 4_096
STEPS_MAX: Final = 32 << 20
"""Bytes of the text times instructions of the pattern; a step takes 10 ns at worst."""
_MEMORY_BYTES_MAX: Final = 2 << 20
"""The memory limit of one compiled pattern."""
_CACHED_MAX: Final = 32
REFUSAL_WORK: Final = 20_000
_PADDING_WORK: Final = 1
"""Microseconds to pad one character."""


def matches(text: str, pattern: str, charge: Callable[[int], None], matcher: Matcher) -> bool:
    """Return True if all of ``text`` matches. ``charge`` first gets the cost in microseconds.

    Raises SlowMatch, for which the caller must wait.
    """
    if isinstance(found := _translated(pattern), str):
        raise CypherError("SemanticError", "InvalidArgumentValue", found)
    if isinstance(found, Backtracker):
        return found.matches(text, charge, matcher)
    translation, program = found
    if translation.anchors.need_padding:
        charge(_PADDING_WORK * len(text))
        text = translation.anchors.padded(text)
    raw = text.encode(errors="replace")
    steps = len(raw) * program.programsize
    if steps > STEPS_MAX:
        message = "this string is too long for this regular expression: use a simpler one"
        raise TooLarge(message, limit=STEPS_MAX)
    charge(3 + steps // 100)
    if not text and translation.anchors.line_start is not None:
        return _matches_empty_text(translation.for_empty_text())
    return program.fullmatch(raw) is not None


def anchored(pattern: str) -> tuple[str, int] | None:
    """Return an RE2 pattern that a search finds exactly in the texts that :func:`matches` accepts,
    and its instructions. Return None if RE2 cannot run the pattern, or needs padded texts."""
    if len(pattern) > PATTERN_LENGTH_MAX:
        return None
    if not isinstance(found := _translated(pattern), tuple) or found[0].anchors.need_padding:
        return None
    return rf"\A(?:{found[0].pattern})\z", found[1].programsize


def compiling_work(pattern: str) -> int:
    """Return the worst-case microseconds to compile the pattern when it is not cached."""
    if isinstance(found := _translated(pattern), str):
        return REFUSAL_WORK
    if isinstance(found, Backtracker):
        return found.work
    translation, program = found
    return int(program.programsize) + translation.work + 30 * len(pattern)


@lru_cache(maxsize=_CACHED_MAX)
def _translated(pattern: str) -> tuple[Translation, Any] | Backtracker | str:
    """Compile a pattern, or return why it is refused: that is cached too, since many rows may
    meet it before the error is raised."""
    require_short(pattern)
    with suppress(CypherError):
        translation = translate(pattern)
        return translation, compiled(translation.pattern)
    try:
        return Backtracker(pattern)
    except CypherError as error:
        return error.detail


@lru_cache(maxsize=_CACHED_MAX)
def _matches_empty_text(pattern: str) -> bool:
    return compiled(pattern).fullmatch(b"") is not None


def require_short(pattern: str) -> None:
    if len(pattern) > PATTERN_LENGTH_MAX:
        message = f"a regular expression may have at most {PATTERN_LENGTH_MAX} characters"
        raise TooLarge(message, limit=PATTERN_LENGTH_MAX)


def compiled(pattern: str, *, captures: bool = False) -> Any:
    """Compile a translated pattern with RE2."""
    import re2

    options = re2.Options()
    options.max_mem, options.log_errors = _MEMORY_BYTES_MAX, False
    options.never_capture = not captures
    try:
        return re2.compile(pattern.encode(), options)
    except re2.error as error:
        raise refusal(error.args[0].decode(errors="replace")[:200]) from None
    finally:
        re2.purge()  # the library's own cache would keep 128 patterns
