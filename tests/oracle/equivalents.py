"""Corpus: the equivalent forms with which the optimizer is tested."""

import random
import re
from collections.abc import Iterator
from typing import Final

from tests.cluster_core.cypher.optimizer.forms import family
from tests.cluster_core.cypher.optimizer.forum import SCHEMA, creation
from tests.oracle.cases import Case, Graph

__all__ = ["cases"]

_COMMUNITIES: Final = 5
_LEFT_OUT: Final = re.compile(
    r"apoc\.| IS :: |6 / \w+\.score >|\.id (= |IN \[[^]]*)\w+\.mixed| WITH \* SKIP 1 "
)
"""Neo4j has no APOC, may evaluate a predicate before the clause that keeps it from failing,
returns a key as 1.0 if an index has found the stored 1 by that value, and may skip the wrong rows
if they were sorted in an earlier clause.
"""


def cases(chance: random.Random) -> Iterator[Case]:
    graph = Graph((creation(_COMMUNITIES),), SCHEMA)
    while True:
        for form in family(chance, size=3).forms:
            if not _LEFT_OUT.search(form.text):
                yield Case((form,), graph, "ROLLBACK" if form.may_write else None)
