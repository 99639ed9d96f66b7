"""``=~``: regular expressions that cannot stall a node.

They are RE2's, which never backtracks: a match takes at most the length of the text times the size
of the pattern, and that product is bounded. The price is what needs backtracking: looking ahead or
behind, and references to groups.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.values import Datum
from cluster_core.errors import TooLarge

__all__ = ["PATTERN_LENGTH_MAX", "STEPS_MAX", "matches"]

PATTERN_LENGTH_MAX: Final = 4_096
STEPS_MAX: Final = 32 << 20
"""Bytes of the text times instructions of the pattern; a step takes 10 ns at worst."""
_MEMORY_BYTES_MAX: Final = 512 << 10
"""Of one compiled pattern. The library remembers 128 of them."""


def matches(text: Datum, pattern: Datum) -> bool | None:
    """Whether all of ``text`` matches; null unless both are strings."""
    if type(text) is not str or type(pattern) is not str:
        return None
    compiled, raw = _compiled(pattern), text.encode(errors="replace")
    if len(raw) * compiled.programsize > STEPS_MAX:
        sentence = (
            "this string is too long for this regular expression: use CONTAINS or a simpler one"
        )
        raise TooLarge(sentence, limit=STEPS_MAX)
    return compiled.fullmatch(raw) is not None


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
        sentence = f"this is no regular expression of RE2, which cannot look around or back: {why}"
        raise argument_error(sentence) from None
