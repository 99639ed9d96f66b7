"""The known differences of values that a server chooses: ids, names and approximations.

One row often has several, so rows are compared after all masks that apply to their statement.
"""

import re
from functools import partial
from typing import Final

import pytest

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
)
"""A subject, a pattern for statements, and a substitution in the text of their rows."""
_MARGINS: Final = (
    ("Stored numbers", r"(?i)embedding|properties\(|vector", 1e-7),
    ("Search", r"vector\.query\w+\([^;]*$", 5e-3),
)
"""A subject, a pattern for statements, and the relative error of their floats."""


def _masked(rows, statement: str, masks) -> list[tuple[str, list[float]]]:
    texts = [*map(repr, rows)]
    for _, statements, pattern, replacement in masks:
        if re.search(statements, statement):
            texts = [re.sub(pattern, replacement, text) for text in texts]
    return sorted(
        (re.sub(_FLOAT, "float", text), [*map(float, re.findall(_FLOAT, text))])
        for text in filter(None, texts)
    )


def _agrees(masks, statements: str, margin: float, difference: Difference) -> bool:
    _, case, statement, *answers = difference
    is_program = case.topic and len(case.statements) > 1  # no other case returns such values
    if not (is_program and re.search(statements, statement.text)):
        return False
    theirs, ours = (_masked(answer.rows, statement.text, masks) for answer in answers)
    return ours == [(text, pytest.approx(floats, rel=margin, abs=0)) for text, floats in theirs]


_RULES: Final = (
    *((mask[0], partial(_agrees, _MASKS[:end], "", 0)) for end, mask in enumerate(_MASKS, 1)),
    *((subject, partial(_agrees, _MASKS, *rest)) for subject, *rest in _MARGINS),
)
KNOWN: Final = tuple(
    Known(subject, aspect, rule)
    for subject, rule in _RULES
    for aspect in ("rows", "graph", "schema")
)
