"""Filter properties of a vector index: a sorted secondary index over its rows, for each property.

A search pre-filters: its conditions narrow the mask of visible rows, so it returns ``limit`` hits
whenever so many rows match. Values are held as order keys (``graph/model/ordering.py``), in which
every condition is a set of key ranges. A missing property has the key of null.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import Final

import msgspec
import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.values import Value
from cluster_core.search.conditions import Condition

__all__ = ["Filters", "Keys"]

Keys = tuple[bytes, ...]
"""The order keys of an entity's filter properties."""

_KEY_BYTES: Final = 40
"""The header of a key's object."""
_RANGE_US: Final = 8
_ROWS_PER_US: Final = 500


class _SortedRows:
    """The rows of an index, sorted by the key of one property. Any thread may call it."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._keys: list[bytes] = []
        """By row. That of a removed row is empty."""
        self._sorted: Array = EMPTY
        """The rows that are not removed. The array is replaced, never changed."""
        self._key_bytes = 0

    def __len__(self) -> int:
        return len(self._keys)

    @property
    def size_bytes(self) -> int:
        return 8 * len(self._keys) + (8 + _KEY_BYTES) * len(self._sorted) + self._key_bytes

    def add(self, first_row: int, keys: Sequence[bytes]) -> None:
        with self._lock:
            self._keys += [b""] * (first_row - len(self._keys))
            self._keys += keys
            rows = sorted(range(first_row, len(self._keys)), key=self._keys.__getitem__)
            places = [self._place_of(self._keys[row]) for row in rows]
            self._sorted = np.insert(self._sorted, places, rows)
            self._key_bytes += sum(map(len, keys))

    def remove(self, rows: Array) -> None:
        with self._lock:
            self._sorted = self._sorted[np.isin(self._sorted, rows, invert=True)]
            for row in rows.tolist():
                self._key_bytes -= len(self._keys[row])
                self._keys[row] = b""

    def between(self, begin: bytes, end: bytes) -> Array:
        """Return the rows with ``begin <= key < end``."""
        with self._lock:
            return self._sorted[self._place_of(begin) : self._place_of(end)]

    def _place_of(self, key: bytes) -> int:
        return bisect_left(self._sorted.data, key, key=self._keys.__getitem__)

    def save(self, file: Path) -> None:
        with self._lock:
            content = self._keys.copy(), self._sorted.data
        file.write_bytes(msgspec.msgpack.encode(content))

    def load(self, file: Path, row_count: int) -> None:
        keys, rows = msgspec.msgpack.decode(file.read_bytes(), type=tuple[list[bytes], bytes])
        saved = np.frombuffer(rows, np.int64)
        self._keys, self._sorted = keys[:row_count], saved[saved < row_count]
        self._key_bytes = sum(map(len, self._keys))


class Filters:
    """The filter properties of one index. Its methods follow those of a ``Structure``."""

    def __init__(self, properties: Sequence[str]) -> None:
        self._columns = {name: _SortedRows() for name in properties}

    @property
    def size_bytes(self) -> int:
        return sum(column.size_bytes for column in self._columns.values())

    def keys_of(self, properties: Mapping[str, Value]) -> Keys:
        return tuple(order_key(properties.get(name)) for name in self._columns)

    def check(self, where: Sequence[Condition]) -> None:
        """Raise InvalidRequest unless all conditions are on filter properties."""
        for name, _ in where:
            if name not in self._columns:
                raise InvalidRequest(f"`{name}` is not a filter property of the index")

    def add(self, first_row: int, entries: Sequence[Keys]) -> None:
        for at, column in enumerate(self._columns.values()):
            column.add(first_row, [keys[at] for keys in entries])

    def remove(self, rows: Array) -> None:
        for column in self._columns.values():
            column.remove(rows)

    def cost(self, where: Sequence[Condition]) -> int:
        return sum(
            _RANGE_US * len(ranges) + len(self._columns[name]) // _ROWS_PER_US
            for name, ranges in where
        )

    def narrowed(self, is_visible: Array, where: Sequence[Condition]) -> Array:
        """Return the mask of the visible rows that meet all conditions."""
        for name, ranges in where:
            column = self._columns[name]
            found = [column.between(begin, end) for begin, end in ranges]
            # Rows may be added meanwhile, so the length is read afterwards.
            is_match = np.zeros(max(len(column), len(is_visible)), np.bool_)
            for rows in found:
                is_match[rows] = True
            is_visible = is_visible & is_match[: len(is_visible)]
        return is_visible

    def matches(self, keys: Keys, where: Sequence[Condition]) -> bool:
        """Return True if an entry that has no row meets all conditions."""
        by_name = dict(zip(self._columns, keys, strict=True))
        return all(condition.holds_for(by_name[condition.property]) for condition in where)

    def save(self, folder: Path) -> None:
        for at, column in enumerate(self._columns.values()):
            column.save(folder / f"{at}.filter")

    def load(self, folder: Path, row_count: int) -> None:
        for at, column in enumerate(self._columns.values()):
            column.load(folder / f"{at}.filter", row_count)
