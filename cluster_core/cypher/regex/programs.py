"""Compiled regular expressions, and the choice of their engine.

Patterns are Java's, translated for RE2 (``linear.py``). Only one that RE2 cannot run, such as one
with look-around or backreferences, goes to ``backtracking.py``.
"""

from contextlib import suppress
from functools import lru_cache
from typing import Final, TypeAlias

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex.backtracking import Backtracker
from cluster_core.cypher.regex.linear import Linear
from cluster_core.errors import TooLarge

__all__ = ["PATTERN_LENGTH_MAX", "REFUSAL_WORK", "Program", "program_of"]

PATTERN_LENGTH_MAX: Final = 4_096
REFUSAL_WORK: Final = 20_000
_CACHED_MAX: Final = 64

Program: TypeAlias = Linear | Backtracker


@lru_cache(maxsize=_CACHED_MAX)
def program_of(pattern: str, *, searching: bool) -> Program | str:
    """Compile a pattern, or return why it is refused: that is cached too, since many rows may
    meet it before the error is raised. Raises TooLarge."""
    if len(pattern) > PATTERN_LENGTH_MAX:
        message = f"a regular expression may have at most {PATTERN_LENGTH_MAX} characters"
        raise TooLarge(message, limit=PATTERN_LENGTH_MAX)
    with suppress(CypherError):
        return Linear(pattern, searching=searching)
    try:
        return Backtracker(pattern)
    except CypherError as error:
        return error.detail
