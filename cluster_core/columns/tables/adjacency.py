"""Adjacency lists in compressed sparse row (CSR) form, for one direction of some edges."""

from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, Postings, gather

__all__ = ["Adjacency", "PairIndex", "pair_keys"]

_DENSE_SHARE: Final = 8
"""Offsets are kept for each vertex if there is an edge for every so many vertices. Otherwise
thousands of small types would each take memory for all vertices.
"""

_FILTERED_MIN: Final = 1_000
"""From this many lookups on, a filter first rejects most of those that would find nothing."""

_PART_EDGES: Final = 1 << 16
"""Temporary arrays are made for so many edges at a time."""

_FILTER_BITS_MAX: Final = 28
_WINDOW: Final = 1 << 15
_WINDOW_STRIDE: Final = 40_503


class Adjacency:
    """Edges sorted by their *near* and then their far end. A *place* is a position in that order.

    It is made from the result of :meth:`arrays`, which a data file can hold.
    """

    def __init__(self, arrays: Sequence[Array]) -> None:
        bounds, self._edges, self._fars, self._offsets, self._nears = arrays
        self._low, self._first_edge = bounds.tolist()
        self.count: Final = len(self._fars)
        self.size_bytes: Final = sum(it.nbytes for it in arrays)

    @staticmethod
    def arrays(nears: Array, fars: Array, first_edge: int, *, is_sorted: bool) -> list[Array]:
        """Index consecutive edges, given their ends."""
        edges = EMPTY
        if is_sorted:
            fars = fars.copy()
        else:
            nears, fars, edges = _sorted_by_ends(nears, fars)
            edges += first_edge
        low = int(nears[0]) - 1 if len(nears) else 0
        bounds = np.array([low, first_edge])
        if not len(nears) or nears[-1] - low > _DENSE_SHARE * len(nears):
            return [bounds, edges, fars, EMPTY, nears.astype(np.int64)]
        # The first and the last list are empty, and stand for all vertices out of range.
        offsets = np.zeros(int(nears[-1]) - low + 3, np.int32)
        for part in _parts(len(nears)):
            first = int(nears[part.start])
            degrees = np.bincount(nears[part] - first)
            offsets[first - low + 1 :][: len(degrees)] += degrees
        return [bounds, edges, fars, offsets.cumsum(dtype=np.int32, out=offsets), EMPTY]

    def of_edges(self, mask: Array) -> Adjacency:
        """Return the lists of some edges, given a flag for each from the first on."""
        edges = self.edges(np.arange(self.count))
        kept = mask.take(edges - self._first_edge)
        offsets = np.concatenate([[0], kept.cumsum()]).take(self._offsets).astype(np.int32)
        nears = self._nears[kept] if len(self._nears) else EMPTY
        bounds = np.array([self._low, self._first_edge])
        return Adjacency([bounds, edges[kept].astype(np.int32), self._fars[kept], offsets, nears])

    def ranges(self, vertices: Array) -> tuple[Array, Array]:
        """Return the first place and the degree of each vertex."""
        if not len(self._offsets):
            return Postings(self._nears).ranges(vertices, vertices)
        lists = vertices - self._low
        starts = self._offsets[:-1].take(lists, mode="clip").astype(np.int64)
        return starts, self._offsets[1:].take(lists, mode="clip") - starts

    def span(self, vertex: int) -> list[int]:
        """Return the first place of one vertex, and the place after its last."""
        index = vertex - self._low
        bounds = self._offsets[max(index, 0) : max(index + 2, 0)]
        if not len(self._offsets):
            bounds = self._nears.searchsorted((vertex, vertex + 1))
        return bounds.tolist() if len(bounds) == 2 else [0, 0]

    def edges(self, places: Array) -> Array:
        return gather(self._edges, places) if len(self._edges) else places + self._first_edge

    def fars(self, places: Array) -> Array:
        return gather(self._fars, places)


class PairIndex:
    """Finds edges by both ends. Places are those of the outgoing :class:`Adjacency`.

    A binary search costs ten times as much as a Bloom filter of one hash, so two of those come
    first. In a batch, one end usually repeats. The filter for that end maps its pairs to a small
    window, which stays in the processor's cache.
    """

    def __init__(self, arrays: Sequence[Array]) -> None:
        self._pairs, self._filters = Postings(arrays[0]), arrays[1:]
        self.size_bytes: Final = sum(it.nbytes for it in arrays)

    @staticmethod
    def arrays(sources: Array, targets: Array) -> list[Array]:
        size = 1 << min(len(sources).bit_length() + 3, _FILTER_BITS_MAX)
        filters = np.zeros(size, np.bool_), np.zeros(size, np.bool_)
        for bits, ends in zip(filters, ((sources, targets), (targets, sources)), strict=True):
            for part in _parts(len(sources)):
                bits[_filter_places(ends[0][part].astype(np.int64), ends[1][part], size)] = True
        keys = pair_keys(sources, targets)
        keys.sort()
        return [keys, *filters]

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


def _parts(count: int) -> Iterator[slice]:
    return (slice(begin, min(begin + _PART_EDGES, count)) for begin in range(0, count, _PART_EDGES))


def _sorted_by_ends(nears: Array, fars: Array) -> tuple[Array, Array, Array]:
    """Return both ends and the index of each edge, in the order of the near and the far end.

    Sorting keys that contain the index is several times as fast as an ``argsort`` of all edges, and
    is done in place. It leaves the far ends of a single type in order already.
    """
    keys = pair_keys(nears, np.arange(len(nears), dtype=np.int32))
    keys.sort()
    indexes = keys.astype(np.int32)
    keys >>= 32
    nears = keys.astype(np.int32)
    del keys
    fars, end = fars[indexes], 0  # ``take`` would copy the indexes to 64 bits
    for part in _parts(len(nears)):
        lists = slice(end, end := int(nears.searchsorted(nears[part.stop - 1], "right")))
        pairs = pair_keys(nears[lists], fars[lists])
        if (pairs[1:] < pairs[:-1]).any():
            order = pairs.argsort()
            fars[lists], indexes[lists] = fars[lists].take(order), indexes[lists].take(order)
    return nears, fars, indexes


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
