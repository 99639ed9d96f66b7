"""Corpus: random patterns on random small graphs, with loops and values of mixed types."""

from __future__ import annotations

import random
from collections.abc import Iterator

from tests.fuzz.matching import graph_by_chance, match_by_chance
from tests.oracle.cases import Case, Graph, single

__all__ = ["cases"]


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        indexes = ("CREATE INDEX a_k FOR (n:A) ON (n.k)",) * chance.randrange(2)
        graph = Graph((graph_by_chance(chance).creation(),), indexes)
        for _ in range(25):
            matches = [match_by_chance(chance, [])]
            if chance.random() < 0.4:
                matches.append(match_by_chance(chance, matches[0].names))
            clauses = " ".join(match.text() for match in matches)
            names = matches[-1].names
            columns = ", ".join(f"{name}.i" for name in names)
            yield single(f"{clauses} RETURN {columns}, count(*)", graph=graph)
