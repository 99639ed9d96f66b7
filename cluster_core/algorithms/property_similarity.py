"""Similarity of nodes by one property: a number, a list of floats or a list of integers.

The formulas are those of Neo4j's Graph Data Science. A score ranges from 0 to 1, and is 0 where its
formula is undefined. Each pair is scored on its own in double precision, so a score is symmetric,
does not depend on its batch, and is exactly 1 for equal values.

``score_all`` compares with the first ``targets`` nodes, which by default are all.
"""

from collections.abc import Iterator
from typing import Final, TypeAlias

import numpy as np

from cluster_core.algorithms.steps import STEP_ITEMS, Steps, array_work
from cluster_core.columns.primitives.arrays import Array

__all__ = ["Measure", "Multisets", "Numbers", "Vectors", "pages"]

_FAR: Final = 1e17
"""A coordinate beyond all others, whose square is finite in single precision."""
_CENTRE_SAMPLE: Final = 64


def pages(count: int, items_each: int) -> Iterator[slice]:
    """Split ``count`` rows into the slices that one step handles."""
    size = max(STEP_ITEMS // max(items_each, 1), 1)
    return (slice(begin, begin + size) for begin in range(0, count, size))


def _defined(scores: Array) -> Array:
    scores[~np.isfinite(scores)] = 0
    return scores.clip(0, 1, out=scores)


class Numbers:
    """``1 / (1 + |a - b|)``."""

    def __init__(self, values: Array, is_missing: Array, targets: int | None = None) -> None:
        self.values: Final = values
        self._targets = np.arange(len(values[:targets]))
        self._is_known = ~is_missing

    def score_all(self, nodes: Array) -> Steps[Array]:
        """Return a row for each of ``nodes``, with its score against every target."""
        yield array_work(len(nodes) * len(self._targets))
        return self.score(nodes, self._targets[None])

    @np.errstate(all="ignore")
    def score(self, nodes: Array, others: Array) -> Array:
        """Score each of ``nodes`` against its row of ``others``."""
        first, second = self.values[nodes, None], self.values[others]
        distances = np.maximum(first, second) - np.minimum(first, second)
        if distances.dtype.kind == "i":
            distances = distances.view(np.uint64)  # undoes an overflow
        return _defined((self._is_known[nodes, None] & self._is_known[others]) / (1.0 + distances))


class Vectors:
    """``(1 + cosine) / 2``, the same of Pearson's correlation, or ``1 / (1 + distance)``."""

    METRICS: Final = ("COSINE", "EUCLIDEAN", "PEARSON")

    @np.errstate(all="ignore")
    def __init__(self, values: Array, metric: str, targets: int | None = None) -> None:
        if metric == "PEARSON":
            values = values - values[:, :1]  # makes a constant vector exactly 0
            values -= values.mean(axis=1, keepdims=True)
        self.values: Final = values
        self.dimensions: Final[int] = values.shape[1]
        self._is_angular = metric != "EUCLIDEAN"
        self._squares = np.vecdot(values, values)
        self._targets, self._target_squares = values[:targets], self._squares[:targets]
        sample = values[:: 1 + len(values) // _CENTRE_SAMPLE]
        self._centre = np.nan_to_num(np.median(sample, axis=0))

    def score_all(self, nodes: Array) -> Steps[Array]:
        """Return a row for each of ``nodes``, with its score against every target."""
        from scipy.spatial.distance import cdist

        own, scores = self.values[nodes], np.empty((len(nodes), len(self._targets)))
        for page in pages(len(self._targets), max(self.dimensions, len(nodes))):
            if self._is_angular:
                squares = self._squares[nodes, None], self._target_squares[page]
                scores[:, page] = _by_angle(own[:, None], self._targets[page], *squares)
            else:
                scores[:, page] = _defined(1 / (1 + cdist(own, self._targets[page])))
            yield array_work(scores[:, page].size * (1 + self.dimensions // 32))
        return scores

    @np.errstate(all="ignore")
    def score(self, nodes: Array, others: Array) -> Array:
        """Score each of ``nodes`` against its row of ``others``."""
        first, second = self.values[nodes, None], self.values[others]
        if self._is_angular:
            return _by_angle(first, second, self._squares[nodes, None], self._squares[others])
        second -= first
        return _defined(1 / (1 + np.sqrt(np.vecdot(second, second))))

    @np.errstate(all="ignore")
    def points(self, nodes: Array) -> Array:
        """Return points in single precision, of which the nearer are the more similar.

        A vector without scores, such as one without a direction, is far from all others.
        """
        if self._is_angular:
            points = self.values[nodes] / np.sqrt(self._squares[nodes, None])
        else:
            points = self.values[nodes] - self._centre
        points[~np.isfinite(points).all(axis=1)] = _FAR
        rounded: Array = points.clip(-_FAR, _FAR).astype(np.float32)
        return rounded


@np.errstate(all="ignore")
def _by_angle(first: Array, second: Array, first_squares: Array, second_squares: Array) -> Array:
    return _defined((1 + np.vecdot(first, second) / np.sqrt(first_squares * second_squares)) / 2)


class Multisets:
    """The common items, divided by all items (Jaccard) or by those of the shorter list."""

    METRICS: Final = ("JACCARD", "OVERLAP")

    def __init__(
        self, values: Array, is_padding: Array, metric: str, targets: int | None = None
    ) -> None:
        from scipy.sparse import csr_array

        self._is_overlap = metric == "OVERLAP"
        self._sizes = (~is_padding).sum(axis=1)
        owners = np.arange(len(values)).repeat(self._sizes)
        distinct, items = np.unique(values[~is_padding], return_inverse=True)
        # Each repetition of an item within a list counts as an item of its own.
        keys = np.sort(owners * len(distinct) + items)
        repetitions = np.arange(len(keys)) - keys.searchsorted(keys)
        items = keys - owners * len(distinct) + repetitions * len(distinct)
        distinct, items = np.unique(items, return_inverse=True)
        shape = len(values), len(distinct)
        self._matrix = csr_array((np.ones(len(items)), (owners, items)), shape=shape)
        self._transposed = self._matrix[:targets].T.tocsr()

    def score_all(self, nodes: Array) -> Steps[Array]:
        """Return a row for each of ``nodes``, with its score against every target."""
        common = (self._matrix[nodes] @ self._transposed).toarray()
        yield array_work(common.size + int(common.sum()))
        own, others = self._sizes[nodes, None], self._sizes[: common.shape[1]]
        whole = np.minimum(own, others) if self._is_overlap else own + others - common
        common /= np.maximum(whole, 1)
        scores: Array = common
        return scores


Measure: TypeAlias = Numbers | Vectors | Multisets
