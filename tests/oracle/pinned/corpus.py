"""The cases of a seed."""

import random
from collections.abc import Iterator
from itertools import groupby

from tests.oracle.cases import Case
from tests.oracle.pinned import loaders, migrations, procedures

__all__ = ["cases_of", "texts_of"]


def cases_of(seed: int, count: int) -> list[Case]:
    """Return ``count`` distinct statements, some with several inputs, and the fixed cases."""
    shares = {loaders: count * 4 // 10, migrations: count // 4}
    shares[procedures] = count - sum(shares.values())
    cases = [*procedures.whole_graph_cases()]
    for corpus, share in shares.items():
        name = corpus.__name__.rpartition(".")[2]
        drawn = _distinct(corpus.cases(random.Random(f"{name} {seed}")), share)
        cases += (case._replace(topic=f"{name}: {case.topic}") for case in drawn)
    return cases


def texts_of(case: Case) -> str:
    return "; ".join(statement.text for statement in case.statements)


def _distinct(cases: Iterator[Case], count: int) -> Iterator[Case]:
    seen: set[str] = set()
    for text, inputs in groupby(cases, texts_of):
        if len(seen) == count:
            return
        if text not in seen:
            seen.add(text)
            yield from inputs
