"""Variants of a case: its constants become parameters, which take other values.

Planning is nearly all of Neo4j's cost, and it plans the variants of a case only once.
"""

import ast
import random
import re
from collections.abc import Iterator
from typing import Final

from tests.oracle.cases import Case, Statement

__all__ = ["varied"]

_LITERAL_SHARE: Final = 0.15
_STRINGS: Final = ("Al", "Bo", "Zoë", "Oslo", "Rome", "red", "bob ", "lo")
_CONSTANT: Final = re.compile(
    r"(?:(?<=[=<>:+,-] )|(?<=[(\[])(?<!range\())\d+\b(?![.)])|(?<=[=<>+-] )\d+(?=\))"
    r"|'(?:Al|Oslo|red)'"
)
"""A name, or an integer that is no divisor, row count, path length, or start or step of a range.

Neo4j's ``range(3, 2, 2)`` is not empty.
"""


def varied(corpus, count: int):
    """Return a corpus in which most cases are replaced by ``count`` variants."""

    def cases(chance: random.Random) -> Iterator[Case]:
        for case in corpus(chance):
            if chance.random() < _LITERAL_SHARE:
                yield case
                continue
            for _ in range(count):
                statements = tuple(_variant(chance, statement) for statement in case.statements)
                yield case._replace(statements=statements)

    return cases


def _variant(chance: random.Random, statement: Statement) -> Statement:
    given = dict(statement.parameters or {})

    def extracted(constant: re.Match[str]) -> str:
        given[name := f"p{len(given)}"] = ast.literal_eval(constant[0])
        return f"${name}"

    text = _CONSTANT.sub(extracted, statement.text)
    parameters = {name: _similar(chance, value) for name, value in given.items()}
    return Statement(text, parameters, statement.ordered)


def _similar(chance: random.Random, value):
    match value:
        case int():
            return chance.choice((value, value, *range(7)))
        case str():
            return chance.choice(_STRINGS)
        case list():
            return [_similar(chance, item) for item in value]
        case dict():
            return {key: _similar(chance, item) for key, item in value.items()}
    return value
