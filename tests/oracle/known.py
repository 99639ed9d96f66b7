"""The known differences, each with its row of "What differs from Neo4j"."""

from typing import Final

from tests.oracle import known_functions, known_statements, known_values
from tests.oracle.comparison import Difference, Known

__all__ = ["KNOWN", "subject_of"]

KNOWN: Final[tuple[Known, ...]] = (
    *known_functions.KNOWN,
    *known_statements.KNOWN,
    *known_values.KNOWN,
)


def subject_of(difference: Difference) -> str | None:
    """Return the documented reason for a difference, or None if there is none."""
    for subject, aspect, applies in KNOWN:
        if aspect == difference.aspect and applies(difference):
            return subject
    return None
