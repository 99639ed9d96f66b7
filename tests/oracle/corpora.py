"""The corpora. Each is a function from a random generator to cases, in random order."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from tests.oracle import (
    clauses,
    equivalents,
    functions,
    fuzzed,
    libraries,
    newer_clauses,
    newer_functions,
    patterns,
    queries,
    schema,
)
from tests.oracle.cases import Case
from tests.oracle.variants import varied

__all__ = ["CORPORA", "corpora_for", "sample"]

CORPORA: Final[dict[str, tuple[Callable[[random.Random], Iterable[Case]], int]]] = {
    "patterns": (varied(patterns.cases, 30), 20),
    "reads": (varied(queries.reads, 30), 50),
    "writes": (varied(queries.writes, 8), 12),
    "transactions": (varied(queries.transactions, 8), 12),
    "clauses": (clauses.cases, 15),
    "functions": (functions.cases, 30),
    "schema": (schema.cases, 1),
    "fuzzed": (fuzzed.cases, 1),
    "libraries": (libraries.cases, 5),
    "equivalents": (equivalents.cases, 1),
    "clauses-25": (newer_clauses.cases, 30),
    "functions-25": (newer_functions.cases, 30),
    "search-25": (newer_clauses.searches, 5),
}
"""Each with its weight in a sample."""


def corpora_for(version: str) -> list[str]:
    """Return the corpora that a release of Neo4j understands. The 5.x series lacks Cypher 25."""
    return [name for name in CORPORA if not (version.startswith("5.") and name.endswith("-25"))]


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
