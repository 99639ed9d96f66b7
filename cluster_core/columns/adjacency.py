"""Adjacency lists in compressed sparse row (CSR) form, for one direction of some edges."""

from __future__ import annotations

from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array, Postings, gather

__all__ = ["Adjacency", "PairIndex", "pair_keys"]

_DENSE_SHARE: Final = 8
"""Offsets are kept for each vertex if there is an edge for every so many vertices. Otherwise
thousands of small types would each take memory for all vertices.
"""

_FILTERED_MIN: Final = 1_000
"""From this many lookups on, a filter first rejects most of those that would find nothing."""

_FILTER_BITS_MAX: Final = 25
_WINDOW: Final = 1 << 15
_WINDOW_STRIDE: Final = 40_503


class Adjacency:
    """Edges sorted by their *near* and then their far end. A *place* is a position in that order.

    ``edges`` has the number of the edge at each place, or is the number of the first if they are
    consecutive. ``fars`` has the other end of each edge, by edge number.
    """

    def __init__(self, nears: Array, edges: Array | int, fars: Array) -> None:
        self._edges = edges
        self._nears: Array | None = None
        self._offsets: Array | None = None
        self._low = int(nears[0]) - 1 if len(nears) else 0
        self.count: Final = len(nears)
        self.size_bytes = 0
        if isinstance(edges, int):
            self._fars = fars[edges : edges + len(nears)]
        else:
            self._fars = fars.take(edges)
            self.size_bytes += edges.nbytes + self._fars.nbytes
        if len(nears) and nears[-1] - self._low <= _DENSE_SHARE * len(nears):
            # The first and the last list are empty, and stand for all vertices out of range.
            counts = np.bincount(nears - self._low, minlength=int(nears[-1]) - self._low + 2)
            self._offsets = np.concatenate([[0], counts.cumsum()]).astype(np.int32)
            self.size_bytes += self._offsets.nbytes
        else:
            self._nears = nears.astype(np.int64)
            self.size_bytes += self._nears.nbytes

    def ranges(self, vertices: Array) -> tuple[Array, Array]:
        """Return the first place and the degree of each vertex."""
        if self._offsets is None:
            assert self._nears is not None
            return Postings(self._nears).ranges(vertices, vertices)
        lists = vertices - self._low
        starts = self._offsets[:-1].take(lists, mode="clip").astype(np.int64)
        return starts, self._offsets[1:].take(lists, mode="clip") - starts

    def edges(self, places: Array) -> Array:
        return places + self._edges if isinstance(self._edges, int) else gather(self._edges, places)

    def fars(self, places: Array) -> Array:
        return gather(self._fars, places)


class PairIndex:
    """Finds edges by both ends. Places are those of the outgoing :class:`Adjacency`.

    A binary search costs ten times as much as a Bloom filter of one hash, so two of those come
    first. In a batch, one end usually repeats. The filter for that end maps its pairs to a small
    window, which stays in the processor's cache.
    """

    def __init__(self, sources: Array, targets: Array) -> None:
        self._pairs = Postings(np.sort(pair_keys(sources, targets)))
        size = 1 << min(len(sources).bit_length() + 3, _FILTER_BITS_MAX)
        self._filters = np.zeros(size, np.bool_), np.zeros(size, np.bool_)
        for bits, ends in zip(self._filters, ((sources, targets), (targets, sources)), strict=True):
            bits[_filter_places(ends[0].astype(np.int64), ends[1], size)] = True
        self.size_bytes: Final = self._pairs.size_bytes + 2 * size

    def ranges(self, sources: Array, targets: Array) -> tuple[Array, Array, Array]:
        """Return the indexes of some pairs, with their first places and numbers of edges.

        The other pairs have no edges.
        """
        if len(sources) < _FILTERED_MIN:
            keys = pair_keys(sources, targets)
            return np.arange(len(keys)), *self._pairs.ranges(keys, keys)
        side = int(_repeats(targets) > _repeats(sources))
        bits, ends = self._filters[side], (sources, targets)
        likely = bits.take(_filter_places(ends[side], ends[1 - side], len(bits))).nonzero()[0]
        bits, ends = self._filters[1 - side], (sources.take(likely), targets.take(likely))
        likely = likely[bits.take(_filter_places(ends[1 - side], ends[side], len(bits)))]
        keys, known = pair_keys(sources.take(likely), targets.take(likely)), self._pairs.keys
        is_found = known.take(known.searchsorted(keys), mode="clip") == keys
        keys = keys[is_found]
        return likely[is_found], *self._pairs.ranges(keys, keys)


def _repeats(numbers: Array) -> int:
    sample = numbers[:_FILTERED_MIN]
    return int(np.count_nonzero(sample[1:] == sample[:-1]))


def _filter_places(repeating: Array, other: Array, size: int) -> Array:
    places = repeating * _WINDOW_STRIDE
    places += other & (_WINDOW - 1)
    places &= size - 1
    return places


def pair_keys(first: Array, second: Array) -> Array:
    """Combine two 32-bit numbers into one key that sorts by the first and then the second."""
    keys = first.astype(np.int64)
    keys <<= 32
    keys |= second
    return keys
