"""Batches: the rows that operators pass to each other, stored by column or by row.

Reads of the column cache produce a :class:`ColumnBatch`. Reads of the store, writes and procedures
handle one Python object at a time, and produce a :class:`RowBatch`. Both have the same methods, so
the relational operators exist once.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Sequence
from itertools import chain, islice, repeat
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.runtime.context import Row, Rows
from cluster_core.cypher.runtime.vectors import Objects, Scalar, Vector, concatenated
from cluster_core.cypher.values import Datum

__all__ = ["Batch", "ColumnBatch", "RowBatch", "joined"]

_CHAIN_MAX: Final = 8


class Batch(ABC):
    """Rows with one value per slot. The operator that holds a batch owns it and may set slots."""

    __slots__ = ()

    @abstractmethod
    def __len__(self) -> int: ...

    @abstractmethod
    def column(self, slot: int) -> Vector: ...

    @abstractmethod
    def first(self, slot: int) -> Datum:
        """Return a value of the first row."""

    @abstractmethod
    def set(self, slot: int, vector: Vector) -> None: ...

    @abstractmethod
    def take(self, indexes: Array) -> Batch:
        """Return the rows at distinct ``indexes``. They may be shared with this batch."""

    @abstractmethod
    def slice(self, begin: int, end: int | None) -> Batch:
        """Like :meth:`take`, for a range."""

    @abstractmethod
    def copy(self) -> Batch: ...

    @abstractmethod
    def rows(self) -> Rows: ...

    @abstractmethod
    def columnar(self) -> ColumnBatch: ...

    def where(self, mask: Array) -> Batch:
        return self if mask.all() else self.take(mask.nonzero()[0])

    def slices(self, size: int) -> Iterator[Batch]:
        if len(self) <= size:
            return iter([self] if len(self) else ())
        return (self.slice(begin, begin + size) for begin in range(0, len(self), size))


class RowBatch(Batch):
    __slots__ = ("_rows",)

    def __init__(self, rows: Rows) -> None:
        self._rows = rows

    def __len__(self) -> int:
        return len(self._rows)

    def column(self, slot: int) -> Objects:
        return Objects([row[slot] for row in self._rows])

    def first(self, slot: int) -> Datum:
        return self._rows[0][slot]

    def set(self, slot: int, vector: Vector) -> None:
        for row, value in zip(self._rows, vector.values(), strict=True):
            row[slot] = value

    def take(self, indexes: Array) -> RowBatch:
        return RowBatch(list(map(self._rows.__getitem__, indexes.tolist())))

    def slice(self, begin: int, end: int | None) -> RowBatch:
        return RowBatch(self._rows[begin:end])

    def copy(self) -> RowBatch:
        return RowBatch([row.copy() for row in self._rows])

    def rows(self) -> Rows:
        return self._rows

    def columnar(self) -> ColumnBatch:
        rows = self._rows
        if len(rows) == 1:
            return ColumnBatch.filled(rows[0], 1)
        columns: dict[int, Vector] = {
            slot: Objects(list(values))
            for slot, values in enumerate(zip(*rows, strict=True))
            if any(value is not None for value in values)
        }
        return ColumnBatch(len(rows), len(rows[0]), columns)


class _Selection:
    """Indexes into a vector, or into the result of an ``earlier`` selection from it."""

    __slots__ = ("depth", "earlier", "indexes")

    def __init__(self, indexes: Array, earlier: _Selection | None = None) -> None:
        self.indexes = indexes
        self.earlier = earlier
        self.depth: int = 0 if earlier is None else earlier.depth + 1
        if self.depth > _CHAIN_MAX:
            self.resolved()

    def resolved(self) -> Array:
        """Return the indexes into the vector itself."""
        if self.earlier is not None:
            self.indexes, self.earlier, self.depth = self.earlier.at(self.indexes), None, 0
        return self.indexes

    def at(self, places: Array) -> Array:
        """Return ``resolved()[places]``, composing the shorter arrays first."""
        if self.earlier is None or len(places) >= len(self.indexes):
            return self.resolved().take(places)
        return self.earlier.at(self.indexes.take(places))


class ColumnBatch(Batch):
    """A batch of vectors. An absent slot is null.

    Columns are materialized late: :meth:`take` only notes the indexes, and a column is gathered
    when it is read. Most columns of a join are never read again, or only for a few rows.
    """

    __slots__ = ("_columns", "_length", "_pending", "width")

    def __init__(self, length: int, width: int, columns: dict[int, Vector]) -> None:
        self._length = length
        self.width: Final = width
        self._columns = columns
        self._pending: dict[int, tuple[Vector, _Selection]] = {}

    @classmethod
    def filled(cls, row: Row, length: int) -> ColumnBatch:
        """Return ``length`` copies of ``row``."""
        values = ((slot, value) for slot, value in enumerate(row) if value is not None)
        return cls(length, len(row), {slot: Scalar(value, length) for slot, value in values})

    def __len__(self) -> int:
        return self._length

    @property
    def slots(self) -> list[int]:
        return [*self._columns, *self._pending]

    def column(self, slot: int) -> Vector:
        if (pending := self._pending.pop(slot, None)) is not None:
            self._columns[slot] = pending[0].take(pending[1].resolved())
        vector = self._columns.get(slot)
        return Scalar(None, self._length) if vector is None else vector

    def first(self, slot: int) -> Datum:
        vector = self.column(slot)
        return vector.value if type(vector) is Scalar else vector.take(np.arange(1)).values()[0]

    def set(self, slot: int, vector: Vector) -> None:
        assert len(vector) == self._length
        self._pending.pop(slot, None)
        self._columns[slot] = vector

    def take(self, indexes: Array) -> ColumnBatch:
        """Here the indexes may repeat."""
        taken = ColumnBatch(len(indexes), self.width, {})
        selections: dict[_Selection | None, _Selection] = {None: _Selection(indexes)}
        for slot, vector in self._columns.items():
            if type(vector) is Scalar:
                taken._columns[slot] = vector.take(indexes)
            else:
                taken._pending[slot] = vector, selections[None]
        for slot, (vector, earlier) in self._pending.items():
            if earlier not in selections:
                selections[earlier] = _Selection(indexes, earlier)
            taken._pending[slot] = vector, selections[earlier]
        return taken

    def slice(self, begin: int, end: int | None) -> ColumnBatch:
        return self.take(np.arange(*slice(begin, end).indices(self._length)))

    def copy(self) -> ColumnBatch:
        return self.only(None)

    def only(self, slots: Collection[int] | None) -> ColumnBatch:
        """Return a copy in which the other slots are null. None stands for all slots."""
        kept = self.slots if slots is None else slots
        columns = {slot: self._columns[slot] for slot in kept if slot in self._columns}
        copy = ColumnBatch(self._length, self.width, columns)
        copy._pending = {slot: self._pending[slot] for slot in kept if slot in self._pending}
        return copy

    def projected(self, slots: Sequence[int]) -> ColumnBatch:
        """Return a copy whose slot ``i`` is slot ``slots[i]`` of this batch."""
        copy = ColumnBatch(self._length, len(slots), {})
        for place, slot in enumerate(slots):
            if slot in self._pending:
                copy._pending[place] = self._pending[slot]
            elif slot in self._columns:
                copy._columns[place] = self._columns[slot]
        return copy

    def rows(self) -> Rows:
        """Return new rows. Changing them does not change the batch."""
        columns: list[Sequence[object] | Iterator[None]] = [repeat(None)] * self.width
        for slot in self.slots:
            columns[slot] = self.column(slot).values()
        rows = zip(*columns, strict=False) if columns else repeat(())
        return list(map(list, islice(rows, self._length)))

    def columnar(self) -> ColumnBatch:
        return self


def joined(batches: Sequence[Batch]) -> Batch:
    """Concatenate batches. The result is stored by row only if all of them are."""
    batches = [it for it in batches if len(it)]
    if len(batches) == 1:
        return batches[0]
    if all(type(it) is RowBatch for it in batches):
        return RowBatch(list(chain.from_iterable(it.rows() for it in batches)))
    parts = [it.columnar() for it in batches]
    slots = dict.fromkeys(slot for part in parts for slot in part.slots)
    columns = {slot: concatenated([part.column(slot) for part in parts]) for slot in slots}
    return ColumnBatch(sum(map(len, parts)), parts[0].width, columns)
