"""The corpora. Each is a function from a random generator to cases, in random order."""

import random
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from tests.oracle import (
    batches,
    clauses,
    commands,
    equivalents,
    functions,
    fuzzed,
    joins,
    libraries,
    newer_clauses,
    newer_functions,
    patterns,
    queries,
    schema,
    spellings,
)
from tests.oracle.cases import Case
from tests.oracle.variants import varied

__all__ = ["CORPORA", "corpora_for", "sample", "texts_of"]

CORPORA: Final[dict[str, tuple[Callable[[random.Random], Iterable[Case]], int]]] = {
    "patterns": (varied(patterns.cases, 2), 15),
    "reads": (varied(queries.reads, 2), 25),
    "writes": (varied(queries.writes, 1), 15),
    "transactions": (queries.transactions, 8),
    "batches": (batches.cases, 15),
    "joins": (joins.cases, 12),
    "equivalents": (equivalents.cases, 5),
    "spellings": (spellings.cases, 5),
    "fuzzed": (fuzzed.cases, 3),
    "schema": (schema.cases, 2),
    "commands": (commands.cases, 2),
    "clauses": (clauses.cases, 12),
    "functions": (functions.cases, 12),
    "libraries": (libraries.cases, 5),
    "clauses-25": (newer_clauses.cases, 30),
    "functions-25": (newer_functions.cases, 30),
    "search-25": (newer_clauses.searches, 5),
}
"""Each with its share of the texts of a sample."""


def corpora_for(version: str) -> list[str]:
    """Return the corpora that a release of Neo4j understands. The 5.x series lacks Cypher 25."""
    return [name for name in CORPORA if not (version.startswith("5.") and name.endswith("-25"))]


def texts_of(cases: Iterable[Case]) -> set[str]:
    return {statement.text for case in cases for statement in case.statements}


def sample(names: Sequence[str], seed: int, count: int) -> dict[str, list[Case]]:
    """Draw cases until they have ``count`` distinct texts, or the corpora end.

    A text that recurs with other parameters or on another graph is drawn, but does not count.
    """
    sources = {name: iter(CORPORA[name][0](random.Random(f"{name} {seed}"))) for name in names}
    drawn: dict[str, list[Case]] = {name: [] for name in names}
    shares, seen, texts = dict.fromkeys(names, 0.0), set(), set()
    while sources and len(texts) < count:
        name = min(sources, key=shares.get)
        if (case := next(sources[name], None)) is None:
            del sources[name]
        elif (key := repr(case)) not in seen:
            seen.add(key)
            texts |= (new := texts_of([case]) - texts)
            shares[name] += len(new) / CORPORA[name][1]
            drawn[name].append(case)
    return drawn
