"""``SEARCH`` among the matches of a pattern: the ten nearest of the chunks that an owner has.

An owner has one chunk of 2, of 100 or of 10,000, and each run takes the next owner. The time is
compared with the sum of two others, which run in turn with it: counting the pattern's chunks, and a
search without the pattern. numpy ranks the owner's vectors exactly.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final

import numpy as np

from benchmarks.queries.search.bench import Bench, Measurement
from benchmarks.queries.search.vectors import clustered
from cluster_core.columns.primitives.arrays import Array

__all__ = ["run"]

_VECTORS: Final = 100_000
_DIMENSIONS: Final = 384
_QUERIES: Final = 200
_TOP: Final = 10
_BATCH: Final = 500
_STRIDES: Final = (10_000, 100, 2)
"""An owner has every so-manyth chunk. Its id is the stride plus the id of its first chunk."""
_OWNERS_MAX: Final = 20
"""The owners of one stride."""

_LOAD: Final = """UNWIND $rows AS row CREATE (n:Chunk {id: row.id, embedding: row.embedding})
    WITH n, row UNWIND row.owners AS id MATCH (owner:Owner {id: id}) CREATE (owner)-[:OWNS]->(n)"""
_INDEX: Final = f"""CREATE VECTOR INDEX chunks FOR (n:Chunk) ON n.embedding
    OPTIONS {{indexConfig: {{`vector.dimensions`: {_DIMENSIONS}}}}}"""
_PATTERN: Final = "MATCH (:Owner {id: $owner})-[:OWNS]->(n:Chunk)"
_SEARCH: Final = f"SEARCH n IN (VECTOR INDEX chunks FOR $vector LIMIT {_TOP}) RETURN n.id"
_STATEMENTS: Final = (
    f"{_PATTERN} {_SEARCH}",
    f"{_PATTERN} RETURN count(DISTINCT n)",
    f"MATCH (n:Chunk) {_SEARCH}",
)


def run(bench: Bench) -> Iterator[Measurement]:
    sizes, database, loaded = bench.sizes(_VECTORS), bench.database, 0
    vectors = clustered(sizes[-1], seed=1, dimensions=_DIMENSIONS)
    database.start()
    database.constrain("Chunk")
    database.constrain("Owner")
    owners = (it + first for it in _STRIDES for first in range(min(it, _OWNERS_MAX)))
    bench.load("UNWIND $rows AS id CREATE (:Owner {id: id})", owners, _BATCH)
    for size in sizes:
        database.execute("DROP INDEX chunks IF EXISTS", {})
        bench.load(_LOAD, (_chunk(it, vectors[it]) for it in range(loaded, size)), _BATCH)
        database.execute(_INDEX, {})
        bench.wait_for_indexes()
        loaded = size
        yield from (_measure(bench, vectors[:size], stride) for stride in _STRIDES)


def _chunk(number: int, vector: Array) -> dict[str, object]:
    owners = [it + number % it for it in _STRIDES if number % it < _OWNERS_MAX]
    return {"id": number, "embedding": vector.tolist(), "owners": owners}


def _measure(bench: Bench, vectors: Array, stride: int) -> Measurement:
    queries = clustered(_QUERIES, seed=2, dimensions=_DIMENSIONS)
    owners, listed = min(stride, _OWNERS_MAX, len(vectors)), queries.tolist()

    def execute(statement: str, run: int) -> list[int]:
        parameters: dict[str, object] = {"owner": stride + run % owners}
        if "$vector" in statement:
            parameters["vector"] = listed[run % _QUERIES]
        return [row[0] for row in bench.database.execute(statement, parameters)]

    def exact(run: int) -> Array:
        scores = vectors[run % owners :: stride] @ queries[run % _QUERIES]
        ids: Array = run % owners + stride * scores.argsort()[-_TOP:]
        return ids

    filtered, *parts = (partial(execute, statement) for statement in _STATEMENTS)
    recall = np.mean([np.isin(exact(run), filtered(run)).mean() for run in range(_QUERIES)])
    filtered_ms, pattern_ms, search_ms = bench.medians_ms(filtered, *parts)
    note = (
        f"recall {recall:.3f}; {filtered_ms / (pattern_ms + search_ms):.2f} of the pattern "
        f"({pattern_ms:.2f} ms) and an unfiltered search ({search_ms:.2f} ms); beside numpy"
    )
    times = bench.compare(filtered, exact, "Chunk", len(vectors))
    return Measurement(f"SEARCH by a pattern in {100 / stride:g} %", len(vectors), *times, note)
