"""Builder of a generation's base, from the records of one snapshot."""

from __future__ import annotations

from array import array
from functools import reduce
from itertools import accumulate
from typing import Final

import numpy as np

from cluster_core.columns.adjacency import pair_keys
from cluster_core.columns.arrays import (
    VECTOR_ROWS,
    Array,
    Postings,
    compute,
    gather,
    hashed,
    spread,
)
from cluster_core.columns.generation import Generation
from cluster_core.columns.statistics import EdgeEnds
from cluster_core.columns.table import Kinds, Table
from cluster_core.common.types import ID_BYTES, Timestamp
from cluster_core.graph.model.records import (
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
_MASKS: Final = np.array([(1 << 8 * size) - 1 for size in range(_WORD + 1)], np.uint64)
"""By size: the mask of that many leading bytes of a word."""
_LABEL_WORDS_MAX: Final = 8
"""Records with longer labels are decoded singly."""
_SLOT_BITS: Final = 10


class _Page:
    """Records, joined in one array."""

    def __init__(self, records: list[bytes]) -> None:
        self.records = records
        self.joined = np.frombuffer(b"".join([*records, bytes(_WORD * _LABEL_WORDS_MAX)]), np.uint8)
        self.words: Array = np.ndarray(len(self.joined) - _WORD + 1, "<u8", self.joined, 0, (1,))
        """The eight bytes at each offset."""
        self.lengths = np.fromiter(map(len, records), np.int64, len(records))
        self.starts = self.lengths.cumsum() - self.lengths

    def label_sizes(self, places: Array) -> Array:
        """Return the sizes of the labels at ``places``, including their length fields."""
        high, low = gather(self.joined, places), self.joined.take(places + 1)
        sizes: Array = (high << 8 | low) + LABELS_LENGTH.size
        return sizes

    def kinds(self, chosen: Array, offset: int, kinds: Kinds) -> Array:
        """Return the kinds of first versions, whose labels are at ``offset``.

        Labels are hashed to slots, and one record of each slot is decoded for all that equal it.
        """
        places = self.starts.take(chosen) + offset
        sizes = self.label_sizes(places)
        size_max = min(int(sizes.max(initial=1)), _WORD * _LABEL_WORDS_MAX)
        words = [
            self.words[places + at] & _MASKS.take(sizes - at, mode="clip")
            for at in range(0, size_max, _WORD)
        ]
        slots = hashed(reduce(lambda key, word: key * np.uint64(31) + word, words), _SLOT_BITS)
        samples = np.full(1 << _SLOT_BITS, -1)
        samples[slots] = np.arange(len(chosen))
        same_as = samples.take(slots)
        is_odd = sizes > size_max
        for word in words:
            is_odd |= word != word.take(same_as)
        same_as[is_odd] = odd = is_odd.nonzero()[0]
        decoded = np.concatenate([samples[samples >= 0], odd])
        codes = np.zeros(len(chosen), np.int32)
        codes[decoded] = self.kinds_singly(chosen.take(decoded), kinds)
        return codes.take(same_as)

    def kinds_singly(self, chosen: Array, kinds: Kinds) -> list[int]:
        return [kinds.code_of(record_labels(self.records[it])) for it in chosen.tolist()]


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
        self._add_vertices(page, ids.take(chosen), chosen, forms.take(chosen) == VERTEX)
        self._written += timestamps.take(chosen).tobytes()
        chosen = (forms == EDGE).nonzero()[0]
        self._add_first_edges(page, ids.take(chosen), chosen)
        if len(chosen := ((forms & KIND_MASK == EDGE) & (forms != EDGE)).nonzero()[0]):
            edges = map(split_edge, map(records.__getitem__, chosen.tolist()))
            labels, ends, properties = zip(*edges, strict=True)
            kinds = np.array([self._edges.kinds.code_of((label,)) for label in labels])
            sizes = np.fromiter(map(len, properties), np.int32)
            self._edges.add(ids[chosen], kinds, sizes, b"".join(properties))
            self._ends += b"".join(ends)

    def _add_vertices(self, page: _Page, ids: Array, chosen: Array, is_first: Array) -> None:
        rows, kinds = self._vertices, np.zeros(len(chosen), np.int32)
        kinds[is_first] = page.kinds(chosen[is_first], _VERTEX_LABELS, rows.kinds)
        kinds[~is_first] = page.kinds_singly(chosen[~is_first], rows.kinds)
        payloads = b"".join(map(page.records.__getitem__, chosen.tolist()))
        rows.add(ids, kinds, page.lengths.take(chosen), payloads)

    def _add_first_edges(self, page: _Page, ids: Array, chosen: Array) -> None:
        """This is :func:`split_edge` on arrays of first versions."""
        starts = page.starts.take(chosen)
        heads = _EDGE_LABELS + page.label_sizes(starts + _EDGE_LABELS)
        sizes = page.lengths.take(chosen) - heads
        payloads = page.joined.take(spread(starts + heads, sizes)[1]).tobytes()
        self._edges.add(ids, page.kinds(chosen, _EDGE_LABELS, self._edges.kinds), sizes, payloads)
        ends = np.stack([page.words[starts + _SOURCE], page.words[starts + _TARGET]], axis=1)
        self._ends += ends.tobytes()

    async def finish(self) -> Generation:
        return await compute(self.rows, self._generation)

    def _generation(self) -> Generation:
        tail_rows = max(TAIL_ROWS_MIN, self.rows // TAIL_SHARE)
        order = _stable_order(np.frombuffer(self._vertices.kind, np.int32))
        vertices = self._vertices.table(order, tail_rows)
        vertices.begin[1 : vertices.base_end] = np.frombuffer(self._written, np.int64).take(order)
        ids = vertices.id[1 : vertices.base_end]
        directory = Postings().extended(ids, np.arange(1, vertices.base_end, dtype=np.int32))

        ends = _look_up(vertices, directory, np.frombuffer(self._ends, ">u8"))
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


def _look_up(vertices: Table, directory: Postings, ids: Array) -> Array:
    """Return the numbers of vertices. A hash table finds most, and a binary search the others."""
    bits = len(directory.keys).bit_length() + 2
    slots, numbers = np.zeros(1 << bits, np.int32), np.zeros(len(ids), np.int32)
    slots[hashed(directory.keys, bits)] = directory.items
    for begin in range(0, len(ids), VECTOR_ROWS):
        some = ids[begin : begin + VECTOR_ROWS].astype(np.uint64)
        found = slots.take(hashed(some, bits))
        missed = (vertices.id.take(found) != some).nonzero()[0]
        found[missed] = directory.lookup(some.take(missed))
        numbers[begin : begin + VECTOR_ROWS] = found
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
