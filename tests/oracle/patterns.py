"""Corpus: random patterns on random small graphs, with loops and values of mixed types."""

import random
import re
from collections.abc import Iterator
from typing import Final

from tests.fuzz.matching import graph_by_chance, match_by_chance
from tests.oracle.cases import Case, Graph, single

__all__ = ["cases"]

_ORDERS_DURATIONS: Final = re.compile(r"(duration\('\w+'\)|\w+\.k) [<>]= (duration\(|\w+\.k)")
"""``<=`` of equal durations is a known difference. Its effect on a match cannot be checked."""


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        indexes = ("CREATE INDEX a_k FOR (n:A) ON (n.k)",) * chance.randrange(2)
        graph = Graph((graph_by_chance(chance).creation(),), indexes)
        for _ in range(25):
            matches = [match_by_chance(chance, [])]
            if chance.random() < 0.4:
                matches.append(match_by_chance(chance, matches[0].names))
            clauses = " ".join(match.text() for match in matches)
            if "duration(" in graph.data[0] and _ORDERS_DURATIONS.search(clauses):
                continue
            names = matches[-1].names
            columns = ", ".join(f"{name}.i" for name in names)
            yield single(f"{clauses} RETURN {columns}, count(*)", graph=graph)
