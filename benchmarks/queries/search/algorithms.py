"""PageRank and components on the Cypher benchmark's graph, beside scipy on a ready matrix.

The graph does not change, so Kotoba reuses the arrays of its first call, which is not timed.
scipy's matrices are built and normalized beforehand. The timed statement sums the value of every
node, so it has no rows to send.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import accumulate
from typing import Any, Final

import numpy as np
from scipy.sparse import csr_array, diags_array
from scipy.sparse.csgraph import connected_components

from benchmarks.harness.cypher.shop import Table, generate
from benchmarks.queries.search.bench import Bench, Measurement, Operation
from cluster_core.columns.primitives.arrays import Array

__all__ = ["adjacency_matrix", "measure", "run"]

_DAMPING: Final = 0.85
_ITERATIONS: Final = 20
_TOLERANCE: Final = 1e-7
_TOP: Final = 10

_RANKED: Final = {
    "score": "RETURN score ORDER BY score",
    "componentId": "WITH componentId, count(*) AS size RETURN size ORDER BY size",
}


def run(bench: Bench) -> Iterator[Measurement]:
    """A bulk load needs an empty cluster, so there is only one size."""
    tables = generate(bench.scale)
    bench.database.load(tables)
    bench.database.restart()
    yield from measure(bench, adjacency_matrix(tables), "Customer")


def adjacency_matrix(tables: Sequence[Table]) -> Any:
    counts = {table.name: len(table.rows) for table in tables if not table.ends}
    firsts = dict(zip(counts, accumulate(counts.values(), initial=0), strict=False))
    parts = [
        np.array([row[:2] for row in table.rows]) + [firsts[label] for label in table.ends]
        for table in tables
        if table.ends
    ]
    sources, targets = np.concatenate(parts).astype(np.int32).T
    return csr_array((np.ones(len(sources)), (sources, targets)), shape=[sum(counts.values())] * 2)


def measure(bench: Bench, matrix: Any, label: str) -> Iterator[Measurement]:
    """``label`` has a constraint on ``id``. Each answer is checked against scipy's."""
    transitions = (diags_array(_DAMPING / np.maximum(matrix.sum(axis=1), 1)) @ matrix).T.tocsr()

    def components(connection: str) -> Array:
        labels: Array = connected_components(matrix, connection=connection)[1]
        return labels

    cases: list[tuple[str, str, Callable[[], Array], Callable[[Array], Array]]] = [
        ("pageRank", "score", partial(_pagerank, transitions), np.asarray),
        ("wcc", "componentId", partial(components, "weak"), np.bincount),
        ("scc", "componentId", partial(components, "strong"), np.bincount),
    ]
    for name, column, library, ranked in cases:
        call = f"CALL algo.{name}() YIELD {column}"
        best = bench.database.execute(f"{call} {_RANKED[column]} DESC LIMIT {_TOP}", {})
        np.testing.assert_allclose(np.ravel(best), np.sort(ranked(library()))[::-1][:_TOP])
        ours = partial(bench.database.execute, f"{call} RETURN sum({column})", {})
        times = bench.compare(_repeated(ours), _repeated(library), label, _TOP)
        yield Measurement(f"algo.{name}", matrix.nnz, *times)


def _repeated(operation: Callable[[], object]) -> Operation:
    return lambda _run: operation()


def _pagerank(transitions: Any) -> Array:
    increase = np.full(transitions.shape[0], 1 - _DAMPING)
    scores = increase.copy()
    for _ in range(_ITERATIONS):
        increase = transitions @ increase
        scores += increase
        if increase.max() <= _TOLERANCE:
            break
    return scores
