"""``gds.knn``: the ten nearest neighbours of each of many clustered vectors, beside usearch.

Both are measured once, in CPU time. Kotoba's is that of all servers during ``gds.knn.mutate``.
usearch builds an index with the same precision and settings in one thread, and searches for every
vector at the least width that reaches the wanted recall. Finding that width is not counted.
"""

import time
from collections.abc import Iterator
from contextlib import closing
from typing import Final

import numpy as np
from usearch.index import Index

from benchmarks.harness.cypher.database import Http
from benchmarks.harness.usage import cpu_s
from benchmarks.queries.search.bench import Bench, Measurement
from benchmarks.queries.search.vectors import clustered
from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.procedures.algo.knn import INDEX

__all__ = ["run"]

_VECTORS: Final = 100_000
_DIMENSIONS: Final = 128
_TOP: Final = 10
_RECALL: Final = 0.95
_SAMPLE: Final = 500
_BATCH: Final = 1_000
_TIMEOUT_MS: Final = 3_600_000
_WIDTHS: Final = (16, 24, 32, 48, 64, 128, 256)

_LOAD: Final = "UNWIND $rows AS row CREATE (:Chunk {id: row.id, embedding: row.embedding})"
_PROJECT: Final = """MATCH (n:Chunk)
    RETURN gds.graph.project('g', n.id, null, {sourceNodeProperties: n {.embedding}}).nodeCount"""
_KNN: Final = f"""CALL gds.knn.mutate('g', {{nodeProperties: 'embedding', topK: {_TOP},
    mutateRelationshipType: 'NEAR', mutateProperty: 'score'}}) YIELD relationshipsWritten"""
_FOUND: Final = f"""CALL gds.graph.relationships.stream('g') YIELD sourceNodeId, targetNodeId
    WHERE sourceNodeId < {_SAMPLE}
    RETURN sourceNodeId, collect(targetNodeId) ORDER BY sourceNodeId"""


def run(bench: Bench) -> Iterator[Measurement]:
    sizes, database = bench.sizes(_VECTORS), bench.database
    vectors = clustered(sizes[-1], seed=1, dimensions=_DIMENSIONS)
    database.start()
    for loaded, size in zip([0, *sizes], sizes, strict=False):
        rows = ({"id": at, "embedding": vectors[at].tolist()} for at in range(loaded, size))
        bench.load(_LOAD, rows, _BATCH)
        database.execute(_PROJECT, {})
        nearest = _nearest(vectors[:size])
        library_s, library_recall = _library(vectors[:size], nearest)
        before_s = sum(cpu_s(database.cluster))
        with closing(Http(next(iter(database.cluster.nodes.values())).address)) as server:
            server.post("/v1/cypher", {"statement": _KNN, "timeout_ms": _TIMEOUT_MS})
        ours_s = sum(cpu_s(database.cluster)) - before_s
        recall = _recall(nearest, np.array([found for _, found in database.execute(_FOUND, {})]))
        database.execute("CALL gds.graph.drop('g') YIELD graphName", {})
        note = f"CPU time; recall {recall:.3f}; usearch's {library_recall:.3f}"
        yield Measurement("gds.knn, top 10", size, 1_000 * ours_s, 0, 1_000 * library_s, note)


def _nearest(vectors: Array) -> Array:
    """Return the exact neighbours of the first vectors."""
    scores = vectors[:_SAMPLE] @ vectors.T
    np.fill_diagonal(scores, -np.inf)
    top = min(_TOP, len(vectors) - 1)
    return np.argpartition(scores, -top)[:, -top:].copy()


def _recall(nearest: Array, found: Array) -> float:
    return float(np.mean([np.isin(*rows) for rows in zip(nearest, found, strict=True)]))


def _library(vectors: Array, nearest: Array) -> tuple[float, float]:
    """Return the CPU seconds and the recall. Each vector also finds itself."""
    index = Index(
        ndim=_DIMENSIONS,
        dtype="f32",
        connectivity=INDEX.m,
        expansion_add=INDEX.ef_construction,
        expansion_search=1,
    )
    began_s = time.thread_time()
    index.add(np.arange(len(vectors)), vectors, threads=1)
    build_s = time.thread_time() - began_s
    for width in _WIDTHS:
        found = index.search(vectors[:_SAMPLE], width, threads=1).keys[:, : 1 + _TOP]
        if (recall := _recall(nearest, found)) >= _RECALL:
            break
    began_s = time.thread_time()
    index.search(vectors, width, threads=1)
    return build_s + time.thread_time() - began_s, recall
