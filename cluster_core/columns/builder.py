"""Builder of a generation's base, from the records of one snapshot."""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from itertools import accumulate
from typing import Final

import numpy as np

from cluster_core.columns.adjacency import pair_keys
from cluster_core.columns.arrays import VECTOR_ROWS, Array, Postings, compute, spread
from cluster_core.columns.generation import Generation
from cluster_core.columns.statistics import EdgeEnds
from cluster_core.columns.table import Kinds, Table
from cluster_core.common.types import ID_BYTES, Timestamp
from cluster_core.graph.records import (
    EDGE,
    EDGE_RECORD_HEAD,
    KIND_MASK,
    LABELS_LENGTH,
    VERTEX,
    VERTEX_RECORD_HEAD,
    record_labels,
    split_edge,
)

__all__ = ["Builder"]

TAIL_SHARE: Final = 4
"""The tail may grow to the size of the base divided by this."""
TAIL_ROWS_MIN: Final = 256

_BATCH_BYTES: Final = 16 << 20
"""The stored size of the rows of one batch, which makes batches of large vertices shorter."""
_BATCH_ROWS_MIN: Final = 1_000
_ROW_BYTES: Final = 44

_SOURCE, _TARGET, _EDGE_LABELS = list(accumulate(EDGE_RECORD_HEAD))[1:4]
_VERTEX_LABELS: Final = sum(VERTEX_RECORD_HEAD[:-1])
"""Offsets in the record of a first version. The labels begin with their length."""
_WORD: Final = ID_BYTES
_KINDS_PER_PAGE: Final = 16
"""The records of so many types or label sets of a page are read as arrays, any others singly."""


class _Page:
    """Records, joined in one array."""

    def __init__(self, records: list[bytes]) -> None:
        self.records = records
        self.joined = np.frombuffer(b"".join([*records, bytes(_WORD)]), np.uint8)
        self.words: Array = np.ndarray(len(self.joined) - _WORD + 1, "<u8", self.joined, 0, (1,))
        """The eight bytes at each offset."""
        self.lengths = np.fromiter(map(len, records), np.int64, len(records))
        self.starts = self.lengths.cumsum() - self.lengths

    def by_labels(self, left: Array, offset: int) -> Iterator[Array]:
        """Yield groups of the first versions ``left`` that have the same labels at ``offset``."""
        for _ in range(_KINDS_PER_PAGE):
            if not len(left):
                return
            sample = self.records[left[0]]
            end = offset + LABELS_LENGTH.size + LABELS_LENGTH.unpack_from(sample, offset)[0]
            same, starts = np.arange(len(left)), self.starts.take(left)
            # The first word has the length, so later words lie within the records that remain.
            for begin in range(offset, end, _WORD):
                part = sample[begin : min(begin + _WORD, end)]
                found = self.words[starts.take(same) + begin] & np.uint64((1 << 8 * len(part)) - 1)
                same = same[found == int.from_bytes(part, "little")]
            yield left.take(same)
            left = np.delete(left, same)


class _Rows:
    """The vertices or the edges collected so far, in the order of their arrival."""

    def __init__(self) -> None:
        self.kinds = Kinds()
        self.kind = array("i")
        self.length = array("i")
        self.ids = bytearray()
        self.payloads = bytearray()

    def add(self, ids: Array, kinds: Array, lengths: Array, payloads: bytes) -> None:
        self.ids += ids.tobytes()
        self.kind.frombytes(kinds.astype(np.int32).tobytes())
        self.length.frombytes(lengths.astype(np.int32).tobytes())
        self.payloads += payloads

    def table(self, order: Array, tail_rows: int) -> Table:
        """Return a table of the rows that ``order`` lists, which must be sorted by kind."""
        table = Table(self.kinds, 1 + len(order), tail_rows, self.payloads)
        base, lengths = slice(1, table.base_end), np.frombuffer(self.length, np.int32)
        table.id[base] = np.frombuffer(self.ids, np.uint64).take(order)
        table.kind[base] = np.frombuffer(self.kind, np.int32).take(order)
        table.length[base] = lengths.take(order)
        table.start[base] = (lengths.cumsum(dtype=np.int64) - lengths).take(order)
        codes = np.arange(len(self.kinds.names) + 1, dtype=np.int32)
        table.bounds = table.kind[: table.base_end].searchsorted(codes).tolist()
        return table


class Builder:
    """Collects the versions that are visible at ``timestamp``, in any order."""

    def __init__(self, timestamp: Timestamp) -> None:
        self._timestamp = timestamp
        self._vertices = _Rows()
        self._edges = _Rows()
        self._written = bytearray()
        """The timestamp of each vertex's version."""
        self._ends = bytearray()

    @property
    def rows(self) -> int:
        return len(self._vertices.kind) + len(self._edges.kind)

    @property
    def size_bytes(self) -> int:
        """About the size that the generation's tables will have."""
        return _ROW_BYTES * self.rows + len(self._vertices.payloads) + len(self._edges.payloads)

    def add(self, ids: Array, timestamps: Array, records: list[bytes]) -> None:
        page = _Page(records)
        forms = page.joined.take(page.starts)

        chosen = (forms & KIND_MASK == VERTEX).nonzero()[0]
        kinds = np.zeros(len(records), np.int32)
        for same in page.by_labels((forms == VERTEX).nonzero()[0], _VERTEX_LABELS):
            kinds[same] = self._vertices.kinds.code_of(record_labels(records[same[0]]))
        for index in chosen[kinds.take(chosen) == 0].tolist():
            kinds[index] = self._vertices.kinds.code_of(record_labels(records[index]))
        payloads = b"".join(map(records.__getitem__, chosen.tolist()))
        self._vertices.add(ids[chosen], kinds[chosen], page.lengths[chosen], payloads)
        self._written += timestamps[chosen].tobytes()

        is_left = forms & KIND_MASK == EDGE
        for same in page.by_labels((forms == EDGE).nonzero()[0], _EDGE_LABELS):
            self._add_edges_of_one_type(page, ids.take(same), same)
            is_left[same] = False
        if len(chosen := is_left.nonzero()[0]):
            edges = map(split_edge, map(records.__getitem__, chosen.tolist()))
            labels, ends, properties = zip(*edges, strict=True)
            kinds = np.array([self._edges.kinds.code_of((label,)) for label in labels])
            sizes = np.fromiter(map(len, properties), np.int32)
            self._edges.add(ids[chosen], kinds, sizes, b"".join(properties))
            self._ends += b"".join(ends)

    def _add_edges_of_one_type(self, page: _Page, ids: Array, chosen: Array) -> None:
        """This is :func:`split_edge` on arrays of first versions, and five times as fast."""
        sample = page.records[chosen[0]]
        label, _, properties = split_edge(sample)
        head = len(sample) - len(properties)
        starts, sizes = page.starts.take(chosen), page.lengths.take(chosen) - head
        kinds = np.full(len(chosen), self._edges.kinds.code_of((label,)), np.int32)
        payloads = page.joined.take(spread(starts + head, sizes)[1]).tobytes()
        self._edges.add(ids, kinds, sizes, payloads)
        self._ends += page.words[np.add.outer(starts, (_SOURCE, _TARGET))].tobytes()

    async def finish(self) -> Generation:
        return await compute(self.rows, self._generation)

    def _generation(self) -> Generation:
        tail_rows = max(TAIL_ROWS_MIN, self.rows // TAIL_SHARE)
        order = _stable_order(np.frombuffer(self._vertices.kind, np.int32))
        vertices = self._vertices.table(order, tail_rows)
        vertices.begin[1 : vertices.base_end] = np.frombuffer(self._written, np.int64).take(order)
        ids = vertices.id[1 : vertices.base_end]
        directory = Postings().extended(ids, np.arange(1, vertices.base_end, dtype=np.int32))

        ends = _look_up(directory, np.frombuffer(self._ends, ">u8"))
        sources, targets = ends[0::2], ends[1::2]
        order = ((sources != 0) & (targets != 0)).nonzero()[0]  # see Generation.change_edge
        order = order.take(pair_keys(sources, targets).take(order).argsort())
        kinds = np.frombuffer(self._edges.kind, np.int32)
        order = order.take(_stable_order(kinds.take(order)))

        generation = Generation(self._timestamp, vertices, self._edges.table(order, tail_rows))
        generation.directory, generation.omits_edges = directory, len(order) < len(kinds)
        base = slice(1, generation.edges.base_end)
        generation.source[base], generation.target[base] = sources.take(order), targets.take(order)
        generation.looped = set(np.unique(kinds[sources == targets]).tolist())
        generation.ends = EdgeEnds(vertices, generation.edges, generation.source, generation.target)
        generation.batch_rows = min(map(_batch_rows, (vertices, generation.edges)))
        return generation


def _look_up(directory: Postings, ids: Array) -> Array:
    """Return the numbers of vertices. Searches in nearly sorted order hit the CPU's cache."""
    numbers = np.zeros(len(ids), np.int32)
    low_bits = np.uint64((1 << len(ids).bit_length()) - 1)
    places = ids.astype(np.uint64) & ~low_bits | np.arange(len(ids), dtype=np.uint64)
    places.sort()  # five times as fast as argsort
    for begin in range(0, len(ids), VECTOR_ROWS):
        some = (places[begin : begin + VECTOR_ROWS] & low_bits).view(np.int64)
        numbers[some] = directory.lookup(ids.take(some).astype(np.uint64))
    return numbers


def _stable_order(kinds: Array) -> Array:
    """Sort by kind. numpy uses a radix sort for 16 bits, which is five times as fast."""
    is_short = kinds.max(initial=0) <= np.iinfo(np.uint16).max
    return (kinds.astype(np.uint16) if is_short else kinds).argsort(kind="stable")


def _batch_rows(table: Table) -> int:
    """Return the rows per batch that keep the kind with the largest records within the bound."""
    sizes = np.bincount(table.kind[: table.base_end], table.length[: table.base_end])
    counts = np.diff(table.bounds)[: len(sizes)]
    heavy = sizes > _BATCH_BYTES
    rows = (_BATCH_BYTES * counts[heavy] / sizes[heavy]).min(initial=VECTOR_ROWS)
    return max(int(rows), _BATCH_ROWS_MIN)
