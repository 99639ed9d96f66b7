"""Value index: the rows of some kinds of vertices or edges, sorted by one property.

It serves equality, ``IN`` and joins on numbers and strings, and ranges and ordering on numbers. It
lists versions, visible or not, so a reader keeps only the rows that its snapshot sees.

Numbers are keyed as floats. Rounding preserves their order, so a lookup of an integer beyond 2^53
finds a superset, which the filter after it narrows. Strings are keyed by their dictionary codes,
or by a hash if they have none, which also finds a superset.
"""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array, Postings
from cluster_core.columns.tables.properties import FLOAT, INTEGER, STRING, PropertyColumn

__all__ = ["IndexPart", "ValueIndex"]


class IndexPart(NamedTuple):
    """The index entries of the base, or of the tail."""

    numbers: Postings = Postings()
    strings: Postings = Postings()
    others: Array = EMPTY
    """The rows that lack the property, or have NaN or any other value than a number."""

    def extended(self, rows: Array, tags: Array, data: Array) -> IndexPart:
        """Return a copy with more rows, given their entries in the property column."""
        is_float, is_string = tags == FLOAT, tags == STRING
        keys = np.where(is_float, data.view(np.float64), data)
        is_number = (is_float & ~np.isnan(keys)) | (tags == INTEGER)
        return IndexPart(
            self.numbers.extended(keys[is_number], rows[is_number]),
            self.strings.extended(data[is_string], rows[is_string]),
            np.concatenate([self.others, rows[~is_number]]),
        )

    @classmethod
    def of(cls, arrays: Sequence[Array]) -> IndexPart:
        return cls(Postings(*arrays[:2]), Postings(*arrays[2:4]), arrays[4])

    def arrays(self) -> list[Array]:
        return [*self.numbers, *self.strings, self.others]

    @property
    def size_bytes(self) -> int:
        return self.numbers.size_bytes + self.strings.size_bytes + self.others.nbytes


class ValueIndex:
    """An index over ``column``, with which it is evicted because it holds its dictionary codes."""

    def __init__(self, column: PropertyColumn, base: IndexPart, end: int, pending: Array) -> None:
        self.column = column
        self.base = base
        self._base_bytes = base.size_bytes
        self.tail = IndexPart()
        self.end = end
        """The rows below this one are indexed, or pending."""
        self.pending = pending
        """The foreign rows that are not indexed yet, ascending. A view adds those that it sees."""
        self.entering = asyncio.Lock()
        """Held while pending rows are added."""
        self.own_keys: dict[str, int] = {}
        """In an overlay's copy: the keys of the strings that only its transaction has written."""

    def key_of(self, text: str) -> int:
        return self.own_keys.get(text) or self.column.key_of(text)

    def replace_base(self, base: IndexPart) -> None:
        self.base, self._base_bytes = base, base.size_bytes

    def rows_of(self, value: float | str) -> Array:
        """Return the rows that are listed under the key of a number or a string."""
        key = self.key_of(value) if isinstance(value, str) else float(value)
        found = EMPTY
        for part in (self.base, self.tail):
            keys, rows = part.strings if isinstance(value, str) else part.numbers
            if len(keys):
                listed = rows[keys.searchsorted(key) : keys.searchsorted(key, "right")]
                found = np.concatenate([found, listed]) if len(found) else listed
        return found

    def last_row(self, value: object) -> int:
        """Return the last row that is listed under the key of a number or a string, or 0."""
        for part in (self.tail, self.base):
            key: float
            if type(value) is str:
                (keys, rows), key = part.strings, self.column.key_of(value)
            elif type(value) is int or type(value) is float:
                (keys, rows), key = part.numbers, float(value)
            else:
                break
            if (end := keys.searchsorted(key, "right")) and keys[end - 1] == key:
                return int(rows[end - 1])
        return 0

    @property
    def size_bytes(self) -> int:
        return self._base_bytes + self.tail.size_bytes + self.pending.nbytes
