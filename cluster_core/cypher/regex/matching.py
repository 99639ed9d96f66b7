"""The operator ``=~``, which matches a whole text."""

from collections.abc import Callable
from typing import Final

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex import jobs
from cluster_core.cypher.regex.linear import Linear
from cluster_core.cypher.regex.matcher import Matcher
from cluster_core.cypher.regex.programs import PATTERN_LENGTH_MAX, REFUSAL_WORK, program_of

__all__ = ["anchored", "compiling_work", "matches"]

_UNTIMED_STEPS_MAX: Final = 100_000
"""A match of fewer steps is charged its worst case, which is cheaper than reading the clock."""


def matches(text: str, pattern: str, charge: Callable[[int], None], matcher: Matcher) -> bool:
    """Return True if all of ``text`` matches. ``charge`` gets the cost in microseconds.

    Raises SlowMatch, for which the caller must wait.
    """
    if isinstance(program := program_of(pattern, searching=False), str):
        raise CypherError("SemanticError", "InvalidArgumentValue", program)
    if isinstance(program, Linear) and not program.is_padded:
        steps = program.size * len(text) * (1 if text.isascii() else 4)
        if steps <= _UNTIMED_STEPS_MAX:
            charge(3 + steps // 100)
            return program.matches(text)
    return bool(matcher.run(jobs.Job(jobs.match, pattern, text), charge))


def anchored(pattern: str) -> tuple[str, int] | None:
    """Return an RE2 pattern that a search finds exactly in the texts that :func:`matches` accepts,
    and its instructions. Return None if RE2 cannot run the pattern, or needs padded texts."""
    if len(pattern) > PATTERN_LENGTH_MAX:
        return None
    if not isinstance(program := program_of(pattern, searching=False), Linear) or program.is_padded:
        return None
    return rf"\A(?:{program.translation.pattern})\z", program.size


def compiling_work(pattern: str) -> int:
    """Return the worst-case microseconds to compile the pattern when it is not cached."""
    program = program_of(pattern, searching=False)
    return REFUSAL_WORK if isinstance(program, str) else program.work
