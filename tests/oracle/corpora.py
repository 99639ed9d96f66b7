"""The corpora. Each is a function from a random generator to cases, in random order."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from tests.oracle import clauses, fuzzed, libraries, patterns, queries, schema
from tests.oracle.cases import Case

__all__ = ["CORPORA", "sample"]

CORPORA: Final[dict[str, tuple[Callable[[random.Random], Iterable[Case]], int]]] = {
    "patterns": (patterns.cases, 2),
    "reads": (queries.reads, 6),
    "writes": (queries.writes, 3),
    "transactions": (queries.transactions, 3),
    "clauses": (clauses.cases, 3),
    "schema": (schema.cases, 1),
    "fuzzed": (fuzzed.cases, 1),
    "libraries": (libraries.cases, 2),
}
"""Each with its weight in a sample."""


def sample(names: Sequence[str], seed: int, count: int) -> dict[str, list[Case]]:
    """Draw cases until they have ``count`` distinct statements, or the corpora end."""
    sources = {name: iter(CORPORA[name][0](random.Random(f"{name} {seed}"))) for name in names}
    drawn: dict[str, list[Case]] = {name: [] for name in names}
    shares, seen = dict.fromkeys(names, 0.0), set()
    while sources and len(seen) < count:
        name = min(sources, key=shares.get)
        if (case := next(sources[name], None)) is None:
            del sources[name]
        elif new := set(map(repr, case.statements)) - seen:
            seen |= new
            shares[name] += len(new) / CORPORA[name][1]
            drawn[name].append(case)
    return drawn
