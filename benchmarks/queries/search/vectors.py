"""Vector search: the ten nearest of clustered vectors, beside usearch and beside numpy.

usearch has its default precision, and the same graph settings and search width as the index.

A filter keeps one tenant of 2, of 100 or of 10,000, and each run takes the next tenant. Its time is
compared with that of the same statement without a filter, which runs in turn with it.
"""

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import numpy as np
from usearch.index import Index

from benchmarks.harness.cypher.database import Refused
from benchmarks.queries.search.bench import Bench, Measurement
from cluster_core.columns.primitives.arrays import Array
from cluster_core.search.vector_space import SEARCH_WIDTH

__all__ = ["clustered", "run"]

_VECTORS: Final = 100_000
_DIMENSIONS: Final = 768
_CLUSTERS: Final = 200
_QUERIES: Final = 200
_TOP: Final = 10
_BATCH: Final = 500
_FILL_ATTEMPTS_MAX: Final = 5
_TENANTS: Final = {"half": 2, "percent": 100, "few": 10_000}
"""The number of values of each filter property."""

_LOAD: Final = f"""UNWIND $rows AS row CREATE (:Chunk {{id: row.id, embedding: row.embedding,
    {", ".join(f"{name}: row.id % {count}" for name, count in _TENANTS.items())}}})"""
_INDEX: Final = f"""CREATE VECTOR INDEX chunks FOR (n:Chunk) ON n.embedding
    WITH [{", ".join(f"n.{name}" for name in _TENANTS)}]
    OPTIONS {{indexConfig: {{`vector.dimensions`: {_DIMENSIONS}}}}}"""
_SEARCH: Final = f"""CALL db.index.vector.queryNodes('chunks', {_TOP}, $vector) YIELD node, score
    RETURN node.id, score"""
_FILTERED: Final = f"""MATCH (n:Chunk)
    SEARCH n IN (VECTOR INDEX chunks FOR $vector {{}} LIMIT {_TOP}) SCORE AS score
    RETURN n.id, score"""
_SCAN: Final = f"""MATCH (n:Chunk)
    RETURN n.id, vector.similarity.cosine(n.embedding, $vector) AS score
    ORDER BY score DESC LIMIT {_TOP}"""


def clustered(count: int, seed: int, dimensions: int = _DIMENSIONS) -> Array:
    """Return unit vectors around fixed centres, with as much noise as distance from the origin."""
    centres = np.random.default_rng(0).standard_normal((_CLUSTERS, dimensions), np.float32)
    random = np.random.default_rng(seed)
    vectors = random.standard_normal((count, dimensions), np.float32)
    vectors += centres[random.integers(_CLUSTERS, size=count)]
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors


def run(bench: Bench) -> Iterator[Measurement]:
    sizes, database = bench.sizes(_VECTORS), bench.database
    vectors = clustered(sizes[-1], seed=1)
    library = Index(ndim=_DIMENSIONS, expansion_add=100, expansion_search=SEARCH_WIDTH)
    database.start()
    database.constrain("Chunk")
    for size in sizes:
        new, began = range(len(library), size), time.monotonic()
        database.execute("DROP INDEX chunks IF EXISTS", {})
        bench.load(_LOAD, ({"id": it, "embedding": vectors[it].tolist()} for it in new), _BATCH)
        bench.say(f"Loaded {len(new):,} vectors in {time.monotonic() - began:.1f} s")
        began = time.monotonic()
        database.execute(_INDEX, {})
        bench.wait_for_indexes()
        bench.say(f"Indexed {size:,} vectors in {time.monotonic() - began:.1f} s")
        library.add(np.array(new), vectors[new.start : size])
        _fill_cache(bench, vectors[0])
        yield from _measure(bench, vectors[:size], library)
        yield from (_measure_filter(bench, vectors[:size], name) for name in _TENANTS)


def _fill_cache(bench: Bench, query: Array) -> None:
    """The first exact search copies all vectors into the column cache, and may time out."""
    began = time.monotonic()
    for attempts_left in reversed(range(_FILL_ATTEMPTS_MAX)):
        try:
            bench.database.execute(_SCAN, {"vector": query.tolist()})
            break
        except Refused as error:
            if not (attempts_left and str(error).startswith("504 ")):
                raise
    bench.say(f"Answered the first exact search in {time.monotonic() - began:.1f} s")


def _measure(bench: Bench, vectors: Array, library: Index) -> Iterator[Measurement]:
    queries, top = clustered(_QUERIES, seed=2), min(_TOP, len(vectors))
    parameters = [{"vector": query} for query in queries.tolist()]

    def ours(statement: str) -> Callable[[int], list[int]]:
        execute = bench.database.execute
        return lambda run: [row[0] for row in execute(statement, parameters[run % _QUERIES])]

    def approximate(run: int) -> Array:
        return library.search(queries[run % _QUERIES], top, threads=1).keys

    def exact(run: int) -> Array:
        return np.argpartition(vectors @ queries[run % _QUERIES], -top)[-top:]

    def recall(search: Callable[[int], Array | list[int]]) -> float:
        return float(np.mean([np.isin(search(run), it) for run, it in enumerate(nearest)]))

    nearest = list(map(exact, range(_QUERIES)))
    note = f"recall {recall(ours(_SEARCH)):.3f}; usearch's {recall(approximate):.3f}"
    for name, statement, bare, remark in (
        ("vector index, top 10", _SEARCH, approximate, note),
        ("ORDER BY similarity, top 10", _SCAN, exact, "exact; beside numpy"),
    ):
        times = bench.compare(ours(statement), bare, "Chunk", len(vectors))
        yield Measurement(name, len(vectors), *times, remark)


def _measure_filter(bench: Bench, vectors: Array, name: str) -> Measurement:
    queries, tenants = clustered(_QUERIES, seed=2), min(_TENANTS[name], len(vectors))
    listed = queries.tolist()

    def search(where: str, run: int) -> list[int]:
        parameters = {"vector": listed[run % _QUERIES], "tenant": run % tenants}
        return [row[0] for row in bench.database.execute(_FILTERED.format(where), parameters)]

    def exact(run: int) -> Array:
        scores = vectors[run % tenants :: tenants] @ queries[run % _QUERIES]
        ids: Array = run % tenants + tenants * scores.argsort()[-_TOP:]
        return ids

    filtered = partial(search, f"WHERE n.{name} = $tenant")
    recall = np.mean([np.isin(exact(run), filtered(run)).mean() for run in range(_QUERIES)])
    filtered_ms, unfiltered_ms = bench.medians_ms(filtered, partial(search, ""))
    note = f"recall {recall:.3f}; {filtered_ms / unfiltered_ms:.2f} of unfiltered; beside numpy"
    times = bench.compare(filtered, exact, "Chunk", len(vectors))
    title = f"SEARCH in {100 / _TENANTS[name]:g} %, top 10"
    return Measurement(title, len(vectors), *times, note)
