"""Vectorized parsing of payloads: finds properties in the CBOR of many records at once.

All records are walked in lockstep, one map entry in each step, so a step costs a few array
operations however many records there are. Numbers, booleans and strings are read this way. A record
is *odd* if a wanted value has another type, or if the walk would be slower than decoding it: when
it passes a long list, or few other records take as many steps. The caller decodes those singly.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import Array, take_bytes
from cluster_core.columns.tables.properties import BOOLEAN, FLOAT, INTEGER, STRING, UNDECODED
from cluster_core.graph.model.blocks import decode_items, decode_properties, encode_label
from cluster_core.graph.model.records import (
    BLOCK_OFFSET,
    LABELS_LENGTH,
    VERTEX,
    VERTEX_RECORD_HEAD,
    record_properties,
)
from cluster_core.graph.model.values import Value

__all__ = ["PayloadScan", "Scalars"]

LOCKSTEP_ROWS_MIN: Final = 32
"""A step for fewer records costs more than decoding them."""
_ITEMS_MAX: Final = (32, 4, 4, 0)
"""By depth, the most items of a list or map that is passed. A point in a list has three levels."""
_GROUP_SHARE: Final = 8
"""The search for equal shapes ends at a group with under one in so many of the records left."""
_LABELS: Final = sum(VERTEX_RECORD_HEAD)
_WORD: Final = 8
_END: Final = 0xFF
"""No value begins with this byte."""
_NEGATIVE, _BYTES, _TEXT, _LIST, _MAP, _TAG = range(1, 7)
_FALSE, _TRUE, _DOUBLE = 0xF4, 0xF5, 0xFB

# By the first byte of a value:
_MAJOR, _INFO = np.divmod(np.arange(256), 32)
_HEAD_BYTES: Final = np.array([1] * 24 + [2, 3, 5, 9, 0, 0, 0, 0]).take(_INFO)
_IS_STRING: Final = (_MAJOR == _BYTES) | (_MAJOR == _TEXT)
_IS_NESTED: Final = (_MAJOR >= _LIST) & (_MAJOR <= _TAG)
_SIZES: Final = np.where(_IS_STRING, (1 + _INFO) * (_HEAD_BYTES == 1), _HEAD_BYTES * ~_IS_NESTED)
"""The size of the value, or 0 if that byte does not tell it."""
_TAGS: Final = np.select([_MAJOR <= _NEGATIVE, _MAJOR == _TEXT], [INTEGER, STRING], UNDECODED)
_TAGS[[_FALSE, _TRUE, _DOUBLE]] = BOOLEAN, BOOLEAN, FLOAT


class Scalars(NamedTuple):
    """Values of one type, with the indexes of their records."""

    tag: int
    chosen: Array
    values: Array | list[str]
    """Strings, or the data of a property column."""


class PayloadScan:
    """The payloads at ``starts`` in ``blocks``: records of vertices, or properties of edges."""

    def __init__(self, blocks: list[bytes], starts: Array, lengths: Array, *, of_vertices: bool):
        self._content = b"".join([*blocks, bytes([_END]) * 4 * _WORD])
        self._lost = len(self._content) - 2 * _WORD
        """The offset at which a walk ends that has given up."""
        self._bytes = np.frombuffer(self._content, np.uint8)
        self._words: Array = np.ndarray(len(self._bytes) - _WORD + 1, ">u8", self._bytes, 0, (1,))
        self._starts, self._lengths, self._of_vertices = starts, lengths, of_vertices
        self._maps = self._vertex_maps(starts) if of_vertices else starts

    def decode(self, index: int) -> dict[str, Value]:
        start = self._starts.item(index)
        payload = self._content[start : start + self._lengths.item(index)]
        return record_properties(payload) if self._of_vertices else decode_properties(payload)

    def read(self, names: Sequence[str]) -> tuple[Array, list[list[Scalars]]]:
        """Return a mask of the odd records, and the values of each property in the others."""
        is_odd, found = self._find(self._maps, names)
        tags = _TAGS.take(self._bytes.take(found))
        is_odd |= ((tags == UNDECODED) & (found != 0)).any(axis=0)
        tags[(found == 0) | is_odd] = UNDECODED
        return is_odd, [list(self._scalars(*it)) for it in zip(tags, found, strict=True)]

    def _scalars(self, tags: Array, offsets: Array) -> Iterator[Scalars]:
        for tag in (np.bincount(tags)[1:].nonzero()[0] + 1).tolist():
            at = offsets.take(chosen := (tags == tag).nonzero()[0])
            first, argument, body = self._heads(at)
            if tag == STRING:
                items = take_bytes(self._content, at, body + argument - at)
                yield Scalars(tag, chosen, decode_items(items, len(at)))
            elif tag == INTEGER:
                yield Scalars(tag, chosen, np.where(first >> 5 == _NEGATIVE, ~argument, argument))
            else:
                yield Scalars(tag, chosen, argument if tag == FLOAT else first == _TRUE)

    def shapes(self) -> Iterator[Array]:
        """Yield large groups of records with the same keys, whose values have the same types."""
        left = (self._maps != self._lost).nonzero()[0]
        while len(left) >= LOCKSTEP_ROWS_MIN:
            yield (group := self._like_first(left))
            if len(group) * _GROUP_SHARE < len(left):
                return
            left = np.setdiff1d(left, group, assume_unique=True)

    def _like_first(self, rows: Array) -> Array:
        _, counts, at = self._heads(self._maps.take(rows))
        is_same: Array = counts == counts[0]
        rows, at = rows[is_same], at[is_same]
        for _ in range(counts[0]):
            values = self._skip(at)
            tags = _TAGS.take(self._bytes.take(values))
            if len(rows) < LOCKSTEP_ROWS_MIN or tags[0] == UNDECODED:
                return rows[:1]
            is_same = self._match(at, self._content[at[0] : values[0]]) & (tags == tags[0])
            rows, at = rows[is_same], self._skip(values[is_same])
        return rows

    def _vertex_maps(self, starts: Array) -> Array:
        """A first version has its properties after the labels, and a later one in its block."""
        label_bytes = self._words[starts + _LABELS - LABELS_LENGTH.size] >> np.uint64(48)
        maps: Array = starts + _LABELS + label_bytes.astype(np.int64)
        if len(later := (self._bytes.take(starts) != VERTEX).nonzero()[0]):
            is_odd, (found,) = self._find(starts.take(later) + BLOCK_OFFSET, ["properties"])
            maps[later] = np.where(is_odd | (found == 0), self._lost, found)
        return maps

    def _find(self, maps: Array, names: Sequence[str]) -> tuple[Array, Array]:
        """Return a mask of the odd maps, and for each name the offsets of its values, or 0."""
        found, is_odd = np.zeros((len(names), len(maps)), np.int64), maps == self._lost
        rows, keys = (~is_odd).nonzero()[0], list(map(encode_label, names))
        _, entries, at = self._heads(maps.take(rows))
        rows, at, entries = (it[entries > 0] for it in (rows, at, entries))
        missing = np.full(len(rows), len(names))
        while len(rows) >= LOCKSTEP_ROWS_MIN:
            values = self._skip(at)
            for offsets, key in zip(found, keys, strict=True):
                if (is_key := self._match(at, key)).any():
                    offsets[rows[is_key]] = values[is_key]
                    missing -= is_key
            entries -= 1
            is_odd[rows[is_lost := values == self._lost]] = True
            if not (goes_on := (entries > 0) & (missing > 0) & ~is_lost).all():
                rows, values, entries, missing = (
                    it[goes_on] for it in (rows, values, entries, missing)
                )
            at = self._skip(values)
        is_odd[rows] = True
        return is_odd, found

    def _match(self, at: Array, key: bytes) -> Array:
        """Return a mask of the offsets at which ``key`` is. Its first bytes have its length."""
        mask: Array = self._bytes.take(at) == key[0]
        for begin in range(1, len(key), _WORD):
            if not len(places := at[mask]):
                break
            shift = np.uint64(8 * (_WORD - len(word := key[begin : begin + _WORD])))
            mask[mask] = self._words[places + begin] >> shift == np.uint64(int.from_bytes(word))
        return mask

    def _heads(self, at: Array) -> tuple[Array, Array, Array]:
        """Return the first byte of each value, its argument, and the offset after its head."""
        first = self._bytes.take(at)
        sizes, argument = _HEAD_BYTES.take(first), _INFO.take(first)
        if len(long := (sizes > 1).nonzero()[0]):
            shifts = (8 * (_WORD + 1 - sizes.take(long))).astype(np.uint64)
            argument[long] = (self._words[at.take(long) + 1] >> shifts).view(np.int64)
        return first, argument, at + sizes

    def _skip(self, at: Array, depth: int = 0) -> Array:
        """Return the offset after each value."""
        sizes = _SIZES.take(self._bytes.take(at))
        ends: Array = at + sizes
        if len(rest := (sizes == 0).nonzero()[0]):
            first, argument, body = self._heads(at.take(rest))
            majors = _MAJOR.take(first)
            items = np.select(
                [majors == _LIST, majors == _MAP, majors == _TAG], [argument, 2 * argument, 1]
            )
            body += argument * _IS_STRING.take(first)
            is_lost = (items > _ITEMS_MAX[depth]) | (_HEAD_BYTES.take(first) == 0)
            body[is_lost], items[is_lost] = self._lost, 0
            while len(inside := (items > 0).nonzero()[0]) >= LOCKSTEP_ROWS_MIN:
                body[inside] = self._skip(body.take(inside), depth + 1)
                items -= 1
            body[inside] = self._lost
            ends[rest] = body
        return ends
