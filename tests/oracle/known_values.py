"""The known differences of values that a server chooses: ids, names and approximations.

One row often has several, so rows are compared after all masks that apply to their statement.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Final

from tests.oracle.comparison import Difference, Known

__all__ = ["KNOWN"]

_FLOAT: Final = r"\b\d+\.\d+\b"
_INSTANT: Final = r"\{'\$DateTime': [^}]*}"
_MASKS: Final = (
    ("Ids", r"elementId\(", r"'(\d:[-\w]{36}:\d+|bafy\w{55})'", "id"),
    ("Indexes", "INDEX|CONSTRAINT", r"\b(index|constraint|unique)_\w+", "name"),
    ("Indexes", "^SHOW (INDEXES|CONSTRAINTS)", r"^\[\d+,", "[id,"),
    ("Indexes", r"^\s*SHOW INDEXES", ".*'LOOKUP'.*", ""),
    ("Indexes", "^SHOW INDEXES", rf"(None|{_INSTANT}), \d+, {_INSTANT}", "None, None, None"),
    (
        "`labels()`",
        r"labels\(",
        r"(?<=\[)'\w+'(, '\w+')+(?=])",
        lambda m: str(sorted(m[0].split(", "))),
    ),
    ("Search", r"vector\.query\w+\([^;]*$", _FLOAT, lambda m: f"{float(m[0]):.2f}"),
    (
        "Stored numbers",
        "(?i)embedding|properties\\(|vector",
        _FLOAT,
        lambda m: f"{float(m[0]):.6g}",
    ),
)
"""A subject, a pattern for statements, and a substitution in the text of their rows."""


def _agrees(difference: Difference, masks) -> bool:
    def masked(row) -> str:
        text = repr(row)
        for _, statements, pattern, replacement in masks:
            if re.search(statements, difference.statement.text):
                text = re.sub(pattern, replacement, text)
        return text

    answers = difference.neo4j, difference.kotoba
    theirs, ours = (sorted(filter(None, map(masked, answer.rows))) for answer in answers)
    return theirs == ours


def _explains(masks, difference: Difference) -> bool:
    """Only programs of libraries return such values."""
    is_program = difference.case.topic and len(difference.case.statements) > 1
    return bool(is_program) and _agrees(difference, masks)


KNOWN: Final = tuple(
    Known(subject, aspect, partial(_explains, _MASKS[:count]))
    for count, (subject, *_) in enumerate(_MASKS, 1)
    for aspect in ("rows", "graph", "schema")
)
