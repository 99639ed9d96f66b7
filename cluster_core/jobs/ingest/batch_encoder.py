"""Vectorized encoding of *usual* rows: first versions with at most a kilobyte of properties.

Nearly all rows of a large graph are usual. The row-by-row path (``segment_loader.pairs_of``) calls
a dozen functions per row and is several times slower. Any row that is not clearly usual is left to
that path, which also reports errors.

This module mirrors, in numpy, the ENTITY, OUT and IN keys of ``storage/keys.py`` and the
first-version records of ``graph/model/records.py``. Sizes and constants come from those modules;
only the field order is repeated. ``test_keys_of_rows.py`` checks that both paths give the same
bytes.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from operator import add
from typing import Any, Final, NamedTuple

from libipld import decode_dag_cbor, encode_dag_cbor

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES
from cluster_core.graph.model.blocks import NONCE_BYTES
from cluster_core.graph.model.records import (
    DIGEST_BYTES,
    EDGE,
    EDGE_FIXED,
    LABELS_LENGTH,
    VERTEX,
    VERTEX_BLOCK,
)
from cluster_core.graph.model.values import are_all_scalar, are_simple
from cluster_core.jobs.archive.column_pages import ColumnPage
from cluster_core.jobs.archive.rows import are_properties, is_label
from cluster_core.jobs.archive.segments import FirstVersionBatch
from cluster_core.jobs.ingest.byte_matrix import (
    Column,
    Matrix,
    chosen,
    cut,
    matrix_of,
    np,
    numbers_in,
    passing,
    places_by,
    rows_in,
    rows_passing,
    side_by_side,
    sizes_of,
    strings_in,
    written,
)
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.storage.keys import ENTITY, GROUP_BYTES, IN, LABEL_END, OUT, TIMESTAMP_BYTES

__all__ = ["LABEL_BYTES_MAX", "BatchEncoder", "Edges", "label_in", "labels_in"]

LABEL_BYTES_MAX: Final = 255
"""The limit on the encoded size of all labels of an entity together."""

_ENCODED_BYTES_MAX: Final = 1 << 10
_EMPTY_TEXT: Final = 0x60
_SHORT_TEXT_MAX: Final = 23
"""CBOR stores a length up to this in a string's first byte, and a longer one in the second."""
_EDGE_BYTES: Final = sum(map(len, EDGE_FIXED)) + NONCE_BYTES + 2 * DIGEST_BYTES
"""The size of an edge's block without its label and properties."""
_NO_VERTEX: Final = (b"", b"", b"")


class Edges(NamedTuple):
    """The fields of first-version edges whose encoded labels have the same length."""

    label: Matrix
    nonce: Matrix
    source: Matrix
    target: Matrix

    @property
    def text(self) -> Matrix:
        """The labels without their CBOR headers."""
        is_short = self.label.shape[1] <= 1 + _SHORT_TEXT_MAX
        return self.label[:, 1 if is_short else 2 :]

    def only(self, which: Column) -> Edges:
        return self if which.all() else Edges(*(field[which] for field in self))

    def block_fields(self) -> list[Matrix | bytes]:
        """Return the fields of the blocks up to the properties."""
        return _among_fixed(EDGE_FIXED, self)

    def record_heads(self) -> Matrix:
        """Return the records up to the properties (mirrors ``records.first_record``)."""
        label, *rest = self
        return side_by_side(bytes((EDGE,)), *rest, LABELS_LENGTH.pack(label.shape[1]), label)

    def entries(self, table: bytes, names: Matrix) -> tuple[Matrix | bytes, ...]:
        """Return the OUT or IN key fields without group and timestamp (as ``keys.out_edge``)."""
        near, far = (self.source, self.target) if table == OUT else (self.target, self.source)
        near, far, edge = near[:, :ID_BYTES], far[:, :ID_BYTES], names[:, :ID_BYTES]
        return table, near, self.text, LABEL_END, far, edge


def _among_fixed[T](fixed: Iterable[T], fields: Iterable[T]) -> list[T]:
    """Interleave the fixed parts of a block with its fields, starting and ending with fixed."""
    first, *rest = fixed
    return [first, *chain(*zip(fields, rest, strict=True))]


@lru_cache(maxsize=256)
def label_in(encoded: bytes) -> str | None:
    label: str | None = _decoded(encoded)
    return label if is_label(label) else None


@lru_cache(maxsize=256)
def labels_in(encoded: bytes) -> tuple[str, ...] | None:
    labels = _decoded(encoded)
    are_labels = type(labels) is list and all(map(is_label, labels))
    return tuple(labels) if are_labels and labels == sorted(set(labels)) else None


def _decoded(encoded: bytes) -> Any:
    """Decode a small, canonically encoded value. Returns None for anything else."""
    try:
        content = decode_dag_cbor(encoded) if len(encoded) <= _ENCODED_BYTES_MAX else None
        return content if encode_dag_cbor(content) == encoded else None
    except Exception:  # malicious input can make a decoder raise anything
        return None


class BatchEncoder:
    """Encodes usual rows into ``pairs`` for a cluster of ``count`` partitions."""

    def __init__(self, partitions: Partitions, limits: LimitConfig) -> None:
        self.pairs: list[PairBatch] = []
        self._partitions = partitions
        self._limits = limits
        self._names: set[str] = set()
        """Property names that have already been validated."""

    def add(self, firsts: FirstVersionBatch) -> list[int]:
        """Encode the usual rows and return the positions of the others."""
        blocks, names = firsts.blocks, matrix_of(firsts.names, DIGEST_BYTES)
        times = written(~np.array(firsts.written, np.uint64), TIMESTAMP_BYTES)
        are_small = sizes_of(blocks) <= self._limits.entity_bytes_max
        label_sizes, are_added = _label_sizes(blocks) * are_small, np.zeros(len(blocks), bool)
        for size, at in places_by(label_sizes):
            are_added[at] = self._add_edges(chosen(blocks, at), size, names[at], times[at])
        if len(at := np.flatnonzero(are_small & (label_sizes == 0))):
            are_added[at] = self._add_vertices(chosen(blocks, at), names[at], times[at])
        others: list[int] = np.flatnonzero(~are_added).tolist()
        return others

    def add_columns(self, page: ColumnPage, some: slice) -> list[int]:
        """Encode the usual ones of ``some`` edges of a page. Returns the others' positions."""
        labels, properties = page.labels[some], page.properties[some]
        ids, *fields = (rows_in(column, size)[some] for column, size in page.fixed_columns)
        times = written(~np.full(len(labels), page.written, np.uint64), TIMESTAMP_BYTES)
        sizes, are_added = sizes_of(labels), np.zeros(len(labels), bool)
        are_small = sizes + sizes_of(properties) + _EDGE_BYTES <= self._limits.entity_bytes_max
        for size, at in places_by(sizes * (sizes <= LABEL_BYTES_MAX)):
            edges = Edges(matrix_of(chosen(labels, at), size), *(it.take(at, 0) for it in fields))
            are_added[at] = self._add_fields(
                edges, chosen(properties, at), ids.take(at, 0), times[: len(at)], are_small[at]
            )
        others: list[int] = (some.start + np.flatnonzero(~are_added)).tolist()
        return others

    def _add_edges(self, blocks: list[bytes], size: int, names: Matrix, times: Matrix) -> Column:
        """Encode edges with encoded labels of ``size`` bytes. Returns a mask of the usual ones."""
        sizes = _among_fixed(map(len, EDGE_FIXED), (size, NONCE_BYTES, DIGEST_BYTES, DIGEST_BYTES))
        heads = matrix_of(blocks, width := sum(sizes))
        edges = Edges(*cut(heads, *sizes)[1::2])
        properties = [block[width:] for block in blocks]
        are_whole = (side_by_side(*edges.block_fields()) == heads).all(axis=1)
        return self._add_fields(edges, properties, names, times, are_whole)

    def _add_fields(
        self, edges: Edges, properties: list[bytes], names: Matrix, times: Matrix, among: Column
    ) -> Column:
        """Encode the usual edges of the mask ``among``, and return their mask."""
        are_usual: Column = among & rows_passing(edges.label, self._is_label)
        are_usual &= self._valid(properties)
        at = np.flatnonzero(are_usual)
        edges, names, times = edges.only(are_usual), names.take(at, 0), times.take(at, 0)
        records = list(map(add, strings_in(edges.record_heads()), chosen(properties, at)))
        near, far = self._homes(edges.source), self._homes(edges.target)
        self.pairs += (
            PairBatch.of_fields(near, ENTITY, names[:, :ID_BYTES], times, values=records),
            PairBatch.of_fields(near, *edges.entries(OUT, names), times),
            PairBatch.of_fields(far, *edges.entries(IN, names), times),
        )
        return are_usual

    def _add_vertices(self, blocks: list[bytes], names: Matrix, times: Matrix) -> Column:
        parts = [found.groups() if found else _NO_VERTEX for found in map(VERTEX_BLOCK, blocks)]
        are_usual: Column = passing([part[1] for part in parts], self._are_labels)
        are_usual &= self._valid([part[2] for part in parts])
        at = np.flatnonzero(are_usual)
        names, times = names[at], times[at]
        heads = strings_in(side_by_side(bytes((VERTEX,)), names[:, ID_BYTES:]))
        records = [
            b"".join((head, nonce, LABELS_LENGTH.pack(len(labels)), labels, properties))
            for head, (nonce, labels, properties) in zip(heads, chosen(parts, at), strict=True)
        ]
        ids = names[:, :ID_BYTES]
        self.pairs.append(PairBatch.of_fields(self._homes(ids), ENTITY, ids, times, values=records))
        return are_usual

    def _homes(self, vertices: Matrix) -> Matrix:
        """Return the group prefix of each vertex (mirrors ``Partitions.group_of``)."""
        groups = self._partitions.groups
        return written(numbers_in(vertices[:, :ID_BYTES]) % len(groups) + groups.start, GROUP_BYTES)

    # Checks that an encoded field is usual and within the limits.

    def _is_label(self, encoded: bytes) -> bool:
        return len(encoded) <= self._limits.label_bytes_max and label_in(encoded) is not None

    def _are_labels(self, encoded: bytes) -> bool:
        labels = labels_in(encoded) if len(encoded) <= self._limits.label_bytes_max else None
        return labels is not None and len(labels) <= self._limits.label_count_max

    def _valid(self, properties: list[bytes]) -> Column:
        """Return the mask of :meth:`_are_properties`, in half the time if all are simple."""
        distinct = list(set(properties))
        with suppress(Exception):  # as in _decoded
            if max(map(len, distinct)) <= _ENCODED_BYTES_MAX:
                maps: list[Any] = list(map(decode_dag_cbor, distinct))
                if (
                    are_all_scalar(list(chain.from_iterable(map(dict.values, maps))))
                    and list(map(encode_dag_cbor, maps)) == distinct
                    and max(map(len, maps)) <= self._limits.property_count_max
                    and all(map(self._is_name, set().union(*maps)))
                ):
                    return np.ones(len(properties), bool)
        return passing(properties, self._are_properties)

    def _are_properties(self, encoded: bytes) -> bool:
        properties = _decoded(encoded)
        if type(properties) is not dict or len(properties) > self._limits.property_count_max:
            return False
        if not self._names.issuperset(properties):
            if not all(map(self._is_name, properties)):
                return False
            self._names.update(properties)
        return are_simple(properties) or self._are_values(encoded)

    def _is_name(self, name: str) -> bool:
        return is_label(name) and len(name.encode()) <= self._limits.property_name_bytes_max

    def _are_values(self, encoded: bytes) -> bool:
        """Check properties with lists, dates and the like. Every item takes at least one byte."""
        return len(encoded) <= self._limits.entity_items_max and are_properties(encoded)


def _label_sizes(blocks: list[bytes]) -> Column:
    """Return the declared size of each edge block's encoded label, and 0 for other blocks."""
    head = EDGE_FIXED[0]
    begins, first, second = cut(matrix_of(blocks, len(head) + 2), len(head), 1, 1)
    short = first[:, 0].astype(int) - _EMPTY_TEXT
    sizes = np.where(short <= _SHORT_TEXT_MAX, short + 1, second[:, 0].astype(int) + 2)
    are_edges = begins.view(f"S{len(head)}")[:, 0] == head
    label_sizes: Column = np.where(are_edges & (sizes > 1) & (sizes <= LABEL_BYTES_MAX), sizes, 0)
    return label_sizes
