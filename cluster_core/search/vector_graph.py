"""HNSW graph: approximate nearest neighbours from usearch, which the caller scores again.

usearch releases the interpreter lock, but runs one call at a time on an index. Changes are
therefore made in steps of a few milliseconds, and a waiting search goes before the next step. Each
call uses only the calling thread, which also makes the graph deterministic.
"""

from __future__ import annotations

from pathlib import Path
from threading import Lock
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.columns.similarity import COSINE, Similarity

__all__ = ["Graph", "GraphOptions"]

_QUANTIZED_DIMENSIONS_MIN: Final = 64
"""With fewer dimensions, neighbours can be closer than the rounding error, and little is saved."""
_STEP_US: Final = 4_000
_REMOVALS_PER_STEP: Final = 4_096
_NODE_BYTES: Final = 80
_COMPONENT_MAX: Final = 1e17
"""Larger components could overflow a squared distance."""


class GraphOptions(NamedTuple):
    similarity: Similarity
    is_quantized: bool
    m: int
    ef_construction: int


class _FairLock:
    """A lock that its holder cannot take again ahead of a thread that is waiting for it."""

    def __init__(self) -> None:
        self._next, self.held = Lock(), Lock()

    def __enter__(self) -> None:
        with self._next:
            self.held.acquire()

    def __exit__(self, *_: object) -> None:
        self.held.release()


class Graph:
    """A thread-safe graph of vectors under integer keys."""

    def __init__(self, dimensions: int, options: GraphOptions) -> None:
        from usearch.index import Index

        is_cosine = options.similarity is COSINE
        self._type, width = "f32", 4
        if options.is_quantized and dimensions >= _QUANTIZED_DIMENSIONS_MIN:
            self._type, width = ("i8", 1) if is_cosine else ("bf16", 2)
        self._index = Index(
            ndim=dimensions,
            metric="cos" if is_cosine else "l2sq",
            dtype=self._type,
            connectivity=max(options.m, 2),  # the least that usearch accepts
            expansion_add=options.ef_construction,
            expansion_search=1,  # a search is as wide as the number of results that it asks for
        )
        self._lock = _FairLock()
        self.node_bytes: Final = _NODE_BYTES + 8 * options.m + width * dimensions
        self.candidate_us: Final = 1 + width * dimensions * options.m / 8_000
        """The estimated time of a search, for each candidate that it returns."""
        self.step_size: Final = 1 + int(_STEP_US / (self.candidate_us * options.ef_construction))

    @property
    def is_busy(self) -> bool:
        return self._lock.held.locked()

    def add(self, keys: Array, vectors: Array) -> None:
        vectors = self._encoded(vectors)
        for begin in range(0, len(keys), self.step_size):
            step = slice(begin, begin + self.step_size)
            with self._lock:
                self._index.add(keys[step], vectors[step], threads=1)

    def remove(self, keys: Array) -> None:
        for begin in range(0, len(keys), _REMOVALS_PER_STEP):
            with self._lock:
                self._index.remove(keys[begin : begin + _REMOVALS_PER_STEP].tolist(), threads=1)

    def nearest(self, vector: Array, count: int) -> Array:
        """Return the keys of up to ``count`` neighbours, nearest first."""
        encoded = self._encoded(vector)
        with self._lock:
            keys: Array = self._index.search(encoded, count, threads=1).keys
        return keys.view(np.int64)

    def save(self, file: Path) -> None:
        with self._lock:
            try:
                self._index.save(file)
            except RuntimeError as error:
                raise OSError(f"cannot write {file}: {error}") from error

    def load(self, file: Path, keys: Array) -> None:
        """Read a saved graph. Raises ValueError unless it holds exactly ``keys``."""
        index = self._index
        expected = index.ndim, index.dtype, len(keys)
        try:
            index.load(file)
        except RuntimeError as error:
            raise ValueError(f"cannot read {file}: {error}") from error
        if (index.ndim, index.dtype, len(index)) != expected or not np.all(index.contains(keys)):
            raise ValueError(f"{file} does not match the saved vectors")

    def _encoded(self, vectors: Array) -> Array:
        if self._type != "i8":
            return vectors.clip(-_COMPONENT_MAX, _COMPONENT_MAX)
        # usearch would scale by the norm, which leaves a long vector about four bits a component.
        scaled: Array = np.rint(vectors * (127 / np.abs(vectors).max(axis=-1, keepdims=True)))
        return scaled.astype(np.int8)
