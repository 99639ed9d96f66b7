"""Versioned rows of the column cache: one table for vertices and one for edges.

A row is one version of an entity, and the entity's *number* is the row of its first version. Row 0
is a sentinel that stands for null and for an entity that does not exist.

The base rows come first, clustered by *kind*: a vertex's set of labels, or an edge's type. A later
version is appended to the tail and linked to its predecessor; a deletion is a version of kind 0.
Nothing that a reader at an earlier timestamp sees is ever overwritten.

Arrays are allocated zeroed at their final capacity, and 0 means "none" in all of them. The
operating system therefore provides memory only for the parts that are written.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array, gather
from cluster_core.common.types import ID_BYTES, EntityId, Timestamp

__all__ = ["TAIL_ROW_BYTES", "Kind", "Kinds", "Table", "as_ids"]

Kind = tuple[str, ...]
"""The labels of a vertex, or the type of an edge."""

_BASE_ROW_BYTES: Final = 24
TAIL_ROW_BYTES: Final = 200
"""A tail row has all its fields, a dictionary entry, and entries in the indexes of the tail."""


def as_ids(words: Array) -> list[EntityId]:
    ids: list[EntityId] = words.astype(">u8").view(f"V{ID_BYTES}").tolist()
    return ids


class Kinds:
    """Assigns consecutive codes to kinds. Code 0 is that of a deletion."""

    def __init__(self) -> None:
        self.names: list[Kind] = [()]
        self.codes: dict[Kind, int] = {}
        self._types: list[str | None] = [None]
        self._type_codes: dict[str, int] = {}

    def code_of(self, kind: Kind) -> int:
        if (code := self.codes.get(kind)) is None:
            code = self.codes[kind] = len(self.names)
            self.names.append(kind)
        return code

    def dictionary(self) -> tuple[list[str | None], dict[str, int]]:
        """For the kinds of edges: return the type of each code, and the code of each type."""
        for (name,) in self.names[len(self._types) :]:
            self._type_codes[name] = len(self._types)
            self._types.append(name)
        return self._types, self._type_codes


class Table:
    """The versions of all vertices, or of all edges."""

    def __init__(self, kinds: Kinds, base_end: int, tail_rows: int, payloads: bytearray) -> None:
        self.kinds: Final = kinds
        self.base_end: Final = base_end
        self.end = base_end
        self.capacity: Final = base_end + tail_rows
        self.bounds: list[int] = [0, 1]
        """The base rows of kind ``k`` are ``bounds[k]`` up to ``bounds[k + 1]``."""
        self.id: Final[Array] = np.zeros(self.capacity, np.uint64)
        self.kind: Final[Array] = np.zeros(self.capacity, np.int32)
        self.begin: Final[Array] = np.zeros(self.capacity, np.int64)
        self.previous: Final[Array] = np.zeros(self.capacity, np.int32)
        self.first: Final[Array] = np.zeros(self.capacity, np.int32)
        """For a tail row, its entity's number."""
        self.newest: Final[Array] = np.zeros(self.capacity, np.int32)
        """For a number, its newest row if it has several."""
        self.start: Final[Array] = np.zeros(self.capacity, np.int64)
        self.length: Final[Array] = np.zeros(self.capacity, np.int32)
        self._payloads = payloads
        self.has_updates = False
        """True if some entity has more than one row."""
        self.left: set[int] = set()
        """The kinds that a base entity has left, by deletion or a change of labels."""
        self.relabelled: dict[int, None] = {}
        """The base entities that have had another kind than in the base, other than 0."""

    @property
    def size_bytes(self) -> int:
        tail = TAIL_ROW_BYTES * (self.end - self.base_end)
        return _BASE_ROW_BYTES * self.base_end + tail + len(self._payloads)

    def append(self, number: int, id: int, begin: Timestamp, kind: int, payload: bytes) -> int:
        """Add a version of the entity ``number``, or of a new one if that is 0. Return its number.

        ``begin`` must be above the entity's other versions, and above every reader's timestamp.
        """
        row, self.end = self.end, self.end + 1
        self.id[row], self.kind[row], self.begin[row] = id, kind, begin
        self.start[row], self.length[row] = len(self._payloads), len(payload)
        self._payloads += payload
        self.first[row] = number or row
        if not number:
            return row
        self.previous[row] = self.newest[number] or number
        self.newest[number], self.has_updates = row, True
        if number < self.base_end and kind != self.kind[number]:
            self.left.add(int(self.kind[number]))
            if kind:
                self.relabelled[number] = None
        return number

    def is_deleted(self, number: int) -> bool:
        """True if the newest version is a deletion."""
        return not self.kind[self.newest[number] or number]

    def rows_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        """Return the rows that are visible at ``timestamp``, of entities that exist by then."""
        if not self.has_updates:
            return numbers
        newest = self.newest.take(numbers)
        updated = (newest != 0).nonzero()[0]  # several times as fast on booleans
        if not len(updated):
            return numbers
        rows = numbers.copy()
        rows[updated] = newest.take(updated)
        while len(updated := updated[self.begin.take(rows.take(updated)) > timestamp]):
            rows[updated] = self.previous.take(rows.take(updated))
        return rows

    def kinds_at(self, numbers: Array, timestamp: Timestamp) -> Array:
        """Return the kinds at ``timestamp``; 0 for entities that do not exist then."""
        rows = self.rows_at(numbers, timestamp)
        kinds: Array = self.kind.take(rows)
        if self.end > self.base_end and len(rows) and rows.max() >= self.base_end:
            kinds[self.begin.take(rows) > timestamp] = 0
        return kinds

    def numbers_of(self, rows: Array) -> Array:
        return np.where(rows < self.base_end, rows, gather(self.first, rows))

    def created(self, since: int) -> Array:
        """Return the entities whose first row is at ``since`` or later in the tail."""
        found: Array = (self.previous[since : self.end] == 0).nonzero()[0] + since
        return found

    def base_ranges(self, wanted: Array) -> Iterator[tuple[int, int]]:
        """Yield the maximal ranges of base rows whose kinds the mask ``wanted`` selects."""
        begin = end = 0
        for kind in wanted[: len(self.bounds) - 1].nonzero()[0].tolist():
            if self.bounds[kind] != end:
                if begin < end:
                    yield begin, end
                begin = self.bounds[kind]
            end = self.bounds[kind + 1]
        if begin < end:
            yield begin, end

    def ids(self, numbers: Array) -> list[EntityId]:
        return as_ids(self.id.take(numbers))

    def payloads(self, rows: Array) -> list[bytes]:
        """Return the records of vertices, or the encoded properties of edges."""
        starts = self.start.take(rows)
        spans = zip(starts.tolist(), (starts + self.length.take(rows)).tolist(), strict=True)
        with memoryview(self._payloads) as payloads:
            return [payloads[begin:end].tobytes() for begin, end in spans]
