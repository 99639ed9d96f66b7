"""Corpus: composed spellings of conditions, in which null, NaN and mixed types decide."""

import random
from collections.abc import Iterator

from tests.cluster_core.cypher.optimizer.forum import SCHEMA, creation
from tests.cluster_core.cypher.optimizer.spellings import awkward, keyed_pair
from tests.oracle.cases import Case, Graph

__all__ = ["cases"]


def cases(chance: random.Random) -> Iterator[Case]:
    graph = Graph((creation(2),), SCHEMA)
    while True:
        for statement in (awkward(chance), awkward(chance), keyed_pair(chance)[1]):
            yield Case((statement,), graph, None)
