"""Property columns: the values of one property for the rows of a table, decoded on demand.

A column is a tagged union, with a type tag and 64 bits for each row. A row is decoded when it is
first read, so a short statement never pays for a whole column, and one value of another type slows
down only the batch that it is in. Strings are dictionary-encoded. Lists, bytes and long strings are
decoded on every read instead, because as Python objects they take several times their stored size.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import repeat
from types import NoneType
from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array
from cluster_core.graph.model.values import Value

__all__ = [
    "BOOLEAN",
    "FLOAT",
    "INTEGER",
    "NULL",
    "OBJECT",
    "STRING",
    "STRING_CHARACTERS_MAX",
    "UNCACHED",
    "UNDECODED",
    "PropertyColumn",
]

UNDECODED, NULL, INTEGER, FLOAT, BOOLEAN, STRING, OBJECT, UNCACHED = range(8)

STRING_CHARACTERS_MAX: Final = 1_000
"""Longer strings are ``UNCACHED``."""

_TAGS: Final = {
    NoneType: NULL,
    int: INTEGER,
    float: FLOAT,
    bool: BOOLEAN,
    str: STRING,
    list: UNCACHED,
    bytes: UNCACHED,
}
_VALUE_BYTES: Final = 9
_STRING_BYTES: Final = 100
"""The dictionary's overhead for a string."""
_OBJECT_BYTES: Final = 200


class PropertyColumn:
    """The decoded values of one property. A decoded row never changes."""

    def __init__(self, capacity: int) -> None:
        self.tags: Final[Array] = np.zeros(capacity, np.uint8)
        self.data: Final[Array] = np.zeros(capacity, np.int64)
        """An integer, the bits of a float, 0 or 1, or an index into the strings or the objects."""
        self.strings: Final[list[str | None]] = [None]
        self.codes: Final[dict[str, int]] = {}
        self._objects: list[Value] = []
        self.size_bytes = 0
        self.tags[0] = NULL

    def fill(self, rows: Array, values: Sequence[Value]) -> None:
        """Store the ``values`` of ``rows``. Rows that are decoded already stay as they are."""
        tags = np.frombuffer(bytearray(map(_TAGS.get, map(type, values), repeat(OBJECT))), np.uint8)
        texts = (tags == STRING).nonzero()[0]
        lengths = np.fromiter(map(len, filter(str.__instancecheck__, values)), np.int64)  # type: ignore[arg-type]
        tags[texts[lengths > STRING_CHARACTERS_MAX]] = UNCACHED
        tags[self.tags.take(rows) != UNDECODED] = UNDECODED
        for tag in set(tags.tolist()) - {UNDECODED}:
            chosen = (tags == tag).nonzero()[0]
            self.tags[rows.take(chosen)] = tag
            self.size_bytes += len(chosen)
            if tag not in (NULL, UNCACHED):
                some = map(values.__getitem__, chosen.tolist())
                self.data[rows.take(chosen)] = self._encoded(tag, some)
                self.size_bytes += (_VALUE_BYTES - 1) * len(chosen)

    def _encoded(self, tag: int, values: Iterable[Value]) -> Array:
        if tag == FLOAT:
            return np.fromiter(values, np.float64).view(np.int64)
        if tag == STRING:
            values = map(self._code_of, values)  # type: ignore[arg-type]
        elif tag == OBJECT:
            first = len(self._objects)
            self._objects += values
            self.size_bytes += _OBJECT_BYTES * (len(self._objects) - first)
            values = range(first, len(self._objects))
        return np.fromiter(values, np.int64)

    def _code_of(self, text: str) -> int:
        code = self.codes.setdefault(text, len(self.strings))
        if code == len(self.strings):
            self.strings.append(text)
            self.size_bytes += _STRING_BYTES + text.__sizeof__()
        return code

    def values(self, tag: int, data: Array) -> list[Value]:
        """Return the Python values for entries of :attr:`data` that all have ``tag``."""
        if tag in (STRING, OBJECT):
            known: Sequence[Value] = self.strings if tag == STRING else self._objects
            return list(map(known.__getitem__, data.tolist()))
        typed = data.view(np.float64) if tag == FLOAT else data != 0 if tag == BOOLEAN else data
        values: list[Value] = typed.tolist()
        return values
