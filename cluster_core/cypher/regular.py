"""``=~``: regular expressions that cannot stall a node.

They are RE2's, which never backtracks: a match takes at most the length of the text times the size
of the pattern, and that product is bounded. The price is what needs backtracking: looking ahead or
behind, and references to groups.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from cluster_core.cypher.errors import argument_error
from cluster_core.errors import TooLarge

__all__ = ["PATTERN_LENGTH_MAX", "STEPS_MAX", "compiling_work", "matches"]

PATTERN_LENGTH_MAX: Final = 4_096
STEPS_MAX: Final = 32 << 20
"""Bytes of the text times instructions of the pattern; a step takes 10 ns at worst."""
_MEMORY_BYTES_MAX: Final = 512 << 10
"""Of one compiled pattern. The library remembers 128 of them."""


def matches(text: str, pattern: str, charge: Callable[[int], None]) -> bool:
    """Whether all of ``text`` matches. ``charge`` is told before how many microseconds that may
    take."""
    compiled, raw = _compiled(pattern), text.encode(errors="replace")
    steps = len(raw) * compiled.programsize
    if steps > STEPS_MAX:
        sentence = "this string is too long for this regular expression: use a simpler one"
        raise TooLarge(sentence, limit=STEPS_MAX)
    charge(3 + steps // 100)
    return compiled.fullmatch(raw) is not None


def compiling_work(pattern: str) -> int:
    """Microseconds at worst, for a pattern that is not remembered."""
    return _compiled(pattern).programsize + 30 * len(pattern)  # type: ignore[no-any-return]


@lru_cache(maxsize=64)
def _compiled(pattern: str) -> Any:
    import re2

    if len(pattern) > PATTERN_LENGTH_MAX:
        sentence = f"a regular expression may have {PATTERN_LENGTH_MAX} characters"
        raise TooLarge(sentence, limit=PATTERN_LENGTH_MAX)
    options = re2.Options()
    options.max_mem, options.log_errors, options.never_capture = _MEMORY_BYTES_MAX, False, True
    # Java's flag for the cases of all alphabets, which RE2 knows anyway.
    written = pattern.replace("(?iu)", "(?i)").replace("(?ui)", "(?i)")
    try:
        return re2.compile(written.encode(errors="replace"), options)
    except re2.error as error:
        why = error.args[0].decode(errors="replace")[:200]
        sentence = f"this regular expression is refused: {why}"
        if re.search(r"\(\?<?[=!]|\\[1-9]", pattern):
            sentence += "; none can look around, or refer back to a group"
        raise argument_error(sentence) from None
