"""HNSW graph: approximate nearest neighbours from usearch, which the caller scores again.

usearch releases the interpreter lock, but runs one call at a time on an index. Changes are
therefore made in steps of a few milliseconds, and a waiting search goes before the next step. Each
call uses only the calling thread, which also makes the graph deterministic.

Saving and loading do hold the interpreter lock, for about a millisecond per megabyte. To bound that
pause, a large graph is split by key into *segments*, which are all searched.
"""

from collections.abc import Iterator
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.primitives.similarity import COSINE, Similarity

if TYPE_CHECKING:
    from usearch.index import Index

__all__ = ["Graph", "GraphOptions"]

_QUANTIZED_DIMENSIONS_MIN: Final = 64
"""With fewer dimensions, neighbours can be closer than the rounding error, and little is saved."""
SEGMENT_BYTES: Final = 128 << 20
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
    """A graph of vectors under small integer keys. One thread may change it while others search."""

    def __init__(self, dimensions: int, options: GraphOptions) -> None:
        self._dimensions, self._options = dimensions, options
        self._type, width = "f32", 4
        if options.is_quantized and dimensions >= _QUANTIZED_DIMENSIONS_MIN:
            self._type, width = ("i8", 1) if options.similarity is COSINE else ("bf16", 2)
        self.resolution: Final = 1e-2 if width < 4 or options.similarity is COSINE else 1e-5
        """Rounding blurs much smaller distances than this share of a vector's length."""
        self._segments: list[Index] = []
        self._lock = _FairLock()
        self.node_bytes: Final = _NODE_BYTES + 8 * options.m + width * dimensions
        self._segment_keys = SEGMENT_BYTES // self.node_bytes
        self._candidate_us = 1 + width * dimensions * options.m / 8_000
        self.step_size: Final = 1 + int(_STEP_US / (self._candidate_us * options.ef_construction))

    @property
    def is_busy(self) -> bool:
        return self._lock.held.locked()

    def cost(self, count: int) -> float:
        """Estimate the microseconds that finding ``count`` neighbours takes."""
        return self._candidate_us * count * len(self._segments)

    def add(self, keys: Array, vectors: Array) -> None:
        vectors = self._encoded(vectors)
        for segment, places in self._steps(keys, self.step_size):
            with self._lock:
                segment.add(keys[places], vectors[places], threads=1)

    def remove(self, keys: Array) -> None:
        for segment, places in self._steps(keys, _REMOVALS_PER_STEP):
            with self._lock:
                segment.remove(keys[places], threads=1)

    def nearest(self, vector: Array, count: int) -> Array:
        """Return the keys of up to ``count`` neighbours from each segment, nearest first."""
        encoded, found = self._encoded(vector), []
        for segment in self._segments:
            with self._lock:
                found.append(segment.search(encoded, count, threads=1))
        if len(found) == 1:
            return found[0].keys.view(np.int64)
        keys = np.concatenate([EMPTY, *(it.keys.view(np.int64) for it in found)])
        distances = np.concatenate([EMPTY, *(it.distances for it in found)])
        nearest: Array = keys.take(distances.argsort())
        return nearest

    def nearest_to_each(self, vectors: Array, count: int) -> Array:
        """Return a row of keys for each vector, as :meth:`nearest` would. A gap is -1."""
        encoded, keys, distances = self._encoded(vectors), [], []
        for segment in self._segments:
            with self._lock:
                found = segment.search(encoded, count, threads=1)
            # For a single vector, usearch returns only the matches, and no counts.
            counts = np.reshape(getattr(found, "counts", len(found)), (-1, 1))
            is_found = np.arange(found.keys.shape[-1]) < counts
            keys.append(np.where(is_found, found.keys.view(np.int64), -1))
            distances.append(np.where(is_found, found.distances, np.inf))
        order = np.hstack(distances).argsort(axis=1, kind="stable")
        return np.take_along_axis(np.hstack(keys), order, axis=1)

    def save(self, stem: Path) -> None:
        for number, segment in enumerate(self._segments):
            with self._lock:
                content = segment.save()  # to memory, so that a slow disk adds no pause
            assert content is not None
            stem.with_suffix(f".{number}.usearch").write_bytes(content)

    def load(self, stem: Path, keys: Array) -> None:
        """Read a saved graph. Raises ValueError unless it holds exactly ``keys``."""
        for number in np.unique(keys // self._segment_keys).tolist():
            segment, file = self._segment(number), stem.with_suffix(f".{number}.usearch")
            own = keys[keys // self._segment_keys == number]
            expected = segment.ndim, segment.dtype, len(own)
            try:
                segment.load(file.read_bytes())
            except RuntimeError as error:
                raise ValueError(f"cannot read {file}: {error}") from error
            found = segment.ndim, segment.dtype, len(segment)
            if found != expected or not np.all(segment.contains(own)):
                raise ValueError(f"{file} does not match the saved vectors")

    def _steps(self, keys: Array, size: int) -> Iterator[tuple[Index, Array]]:
        """Yield segments, each with the positions of up to ``size`` of its keys."""
        numbers = keys // self._segment_keys
        for number in np.unique(numbers).tolist():
            places = (numbers == number).nonzero()[0]
            for begin in range(0, len(places), size):
                yield self._segment(number), places[begin : begin + size]

    def _segment(self, number: int) -> Index:
        from usearch.index import Index

        while len(self._segments) <= number:
            segment = Index(
                ndim=self._dimensions,
                metric="cos" if self._options.similarity is COSINE else "l2sq",
                dtype=self._type,
                connectivity=max(self._options.m, 2),  # the least that usearch accepts
                expansion_add=max(self._options.ef_construction, self._options.m),
                expansion_search=1,  # a search is as wide as the number of results it asks for
            )
            self._segments.append(segment)
        return self._segments[number]

    def _encoded(self, vectors: Array) -> Array:
        if self._type != "i8":
            return vectors.clip(-_COMPONENT_MAX, _COMPONENT_MAX)
        # usearch would scale by the norm, which leaves a long vector about four bits a component.
        scaled: Array = np.rint(vectors * (127 / np.abs(vectors).max(axis=-1, keepdims=True)))
        return scaled.astype(np.int8)
