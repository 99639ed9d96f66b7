"""Vectors: the values of one variable or expression for all rows of a batch.

A vector is immutable. The typed ones wrap numpy arrays, and become Python objects only when
:meth:`Vector.values` is called. :class:`Objects` can hold any values, so every operator works on
every vector, and is fast on the typed ones.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from itertools import chain, pairwise
from types import NoneType
from typing import Final

import numpy as np

from cluster_core.columns.arrays import Array, gather
from cluster_core.columns.table import Table
from cluster_core.columns.view import GraphView
from cluster_core.cypher.operators import truth
from cluster_core.cypher.values import Datum, Node, Relationship

__all__ = [
    "REPEATED_ROWS_MIN",
    "Coded",
    "Entities",
    "Nodes",
    "Numbers",
    "Objects",
    "RelationshipLists",
    "Relationships",
    "Repeated",
    "Scalar",
    "Strings",
    "Vector",
    "concatenated",
    "integers",
    "narrowed",
    "objects_in",
    "truths",
]

REPEATED_ROWS_MIN: Final = 64
"""Fewer rows are not searched for repeated values."""

_PADDING_MAX: Final = 16
"""Lists that padding would enlarge by a greater factor are kept as Python objects."""
_DTYPES: Final = {int: np.int64, float: np.float64, bool: np.bool_}


class Vector(ABC):
    __slots__ = ()

    @abstractmethod
    def __len__(self) -> int: ...

    @abstractmethod
    def take(self, indexes: Array) -> Vector:
        """Return the values at ``indexes``."""

    @abstractmethod
    def values(self) -> list[Datum]:
        """Return the Python values. The list must not be changed."""

    @abstractmethod
    def nulls(self) -> Array | None:
        """Return a mask of the nulls, or None if it is known that there are none."""


class Scalar(Vector):
    """The same value in every row."""

    __slots__ = ("length", "value")

    def __init__(self, value: Datum, length: int) -> None:
        self.value: Final = value
        self.length: Final = length

    def __len__(self) -> int:
        return self.length

    def take(self, indexes: Array) -> Scalar:
        return Scalar(self.value, len(indexes))

    def values(self) -> list[Datum]:
        return [self.value] * self.length

    def nulls(self) -> Array | None:
        return np.ones(self.length, np.bool_) if self.value is None else None


class Objects(Vector):
    """Any values, as Python objects."""

    __slots__ = ("items",)

    def __init__(self, items: list[Datum]) -> None:
        self.items: Final = items

    def __len__(self) -> int:
        return len(self.items)

    def take(self, indexes: Array) -> Objects | Repeated:
        if len(indexes) >= max(REPEATED_ROWS_MIN, 2 * len(self.items)):
            return Repeated(self, indexes)
        return Objects(list(map(self.items.__getitem__, indexes.tolist())))

    def values(self) -> list[Datum]:
        return self.items

    def nulls(self) -> Array:
        return np.array([it is None for it in self.items], np.bool_)


class Repeated(Vector):
    """A few Python objects that many rows share, as after a join: ``base[indexes]``."""

    __slots__ = ("base", "indexes")

    def __init__(self, base: Objects, indexes: Array) -> None:
        self.base: Final = base
        self.indexes: Final = indexes

    def __len__(self) -> int:
        return len(self.indexes)

    def take(self, indexes: Array) -> Objects | Repeated:
        return self.base.take(self.indexes.take(indexes))

    def values(self) -> list[Datum]:
        return list(map(self.base.items.__getitem__, self.indexes.tolist()))

    def nulls(self) -> Array:
        return self.base.nulls().take(self.indexes)


class Numbers(Vector):
    """Integers, floats or booleans, as the array's type says. The data of a null is arbitrary."""

    __slots__ = ("data", "mask")

    def __init__(self, data: Array, mask: Array | None = None) -> None:
        self.data: Final = data
        self.mask: Final = mask

    def __len__(self) -> int:
        return len(self.data)

    def take(self, indexes: Array) -> Numbers:
        mask = None if self.mask is None else self.mask.take(indexes)
        return Numbers(self.data.take(indexes), mask)

    def values(self) -> list[Datum]:
        data = self.data if self.mask is None else np.where(self.mask, None, self.data)  # type: ignore[call-overload]
        values: list[Datum] = data.tolist()
        return values

    def nulls(self) -> Array | None:
        return self.mask


class Coded(Vector):
    """Values that are identified by integer codes, where 0 is null."""

    __slots__ = ("codes",)

    def __init__(self, codes: Array) -> None:
        self.codes: Final = codes

    def __len__(self) -> int:
        return len(self.codes)

    @abstractmethod
    def with_codes(self, codes: Array) -> Vector:
        """Return other values of the same domain."""

    @property
    @abstractmethod
    def domain(self) -> object:
        """Codes of two vectors are comparable if these are the same object."""

    def take(self, indexes: Array) -> Vector:
        return self.with_codes(self.codes.take(indexes))

    def nulls(self) -> Array | None:
        return None if self.codes.all() else self.codes == 0


class Strings(Coded):
    """Dictionary-encoded strings. Each string has one code, and ``dictionary[0]`` is None."""

    __slots__ = ("dictionary", "lookup")

    def __init__(self, codes: Array, dictionary: list[str | None], lookup: dict[str, int]) -> None:
        super().__init__(codes)
        self.dictionary: Final = dictionary
        self.lookup: Final = lookup

    @classmethod
    def of(cls, texts: Sequence[str | None]) -> Strings:
        """Encode computed strings with a dictionary of their own."""
        dictionary = list(dict.fromkeys(chain([None], texts)))
        lookup: dict[Datum, int] = dict(zip(dictionary, range(len(dictionary)), strict=True))
        codes = np.fromiter(map(lookup.__getitem__, texts), np.int64, len(texts))
        return cls(codes, dictionary, lookup)

    @property
    def is_computed(self) -> bool:
        """True if the dictionary belongs to the statement, and not to the column cache."""
        return None in self.lookup

    def take(self, indexes: Array) -> Strings:
        taken = self.with_codes(self.codes.take(indexes))
        if self.is_computed and 2 * len(indexes) < len(self.dictionary):
            return Strings.of(taken.values())  # a few rows must not keep all strings alive
        return taken

    def with_codes(self, codes: Array) -> Strings:
        return Strings(codes, self.dictionary, self.lookup)

    @property
    def domain(self) -> object:
        return self.dictionary

    def values(self) -> list[Datum]:
        return list(map(self.dictionary.__getitem__, self.codes.tolist()))


class Entities(Coded):
    """Nodes or relationships, by their numbers in the column cache."""

    __slots__ = ("_rows", "view")

    def __init__(self, numbers: Array, view: GraphView) -> None:
        super().__init__(numbers)
        self.view: Final = view
        self._rows: Array | None = None

    def with_codes(self, codes: Array) -> Entities:
        return type(self)(codes, self.view)

    @property
    @abstractmethod
    def table(self) -> Table: ...

    @property
    def domain(self) -> object:
        return self.table

    def rows(self) -> Array:
        """Return the rows of the visible versions, for reading their labels or properties."""
        if self._rows is None:
            self._rows = self.view.rows(self.table, self.codes)
        return self._rows

    def _with_nulls(self, values: list[Datum]) -> list[Datum]:
        for index in (self.codes == 0).nonzero()[0].tolist():
            values[index] = None
        return values


class Nodes(Entities):
    __slots__ = ()

    @property
    def table(self) -> Table:
        return self.view.vertices

    def values(self) -> list[Datum]:
        return self._with_nulls(list(map(Node, self.table.ids(self.codes))))


class Relationships(Entities):
    __slots__ = ()

    @property
    def table(self) -> Table:
        return self.view.edges

    def ends(self, *, sources: bool) -> Nodes:
        generation = self.view.generation
        ends = generation.source if sources else generation.target
        return Nodes(gather(ends, self.codes), self.view)

    def types(self) -> list[Datum]:
        names = self.table.kinds.names
        return [names[kind][0] if kind else None for kind in self.table.kind[self.codes].tolist()]

    def values(self) -> list[Datum]:
        sources, targets = self.ends(sources=True).values(), self.ends(sources=False).values()
        ids = self.table.ids(self.codes)
        return self._with_nulls(list(map(Relationship, ids, self.types(), sources, targets)))


class RelationshipLists(Vector):
    """Lists of relationships, as one row of edge numbers each, padded with zeros at the end."""

    __slots__ = ("mask", "numbers", "view")

    def __init__(self, numbers: Array, view: GraphView, mask: Array | None = None) -> None:
        self.mask: Final = mask
        self.numbers: Final = numbers
        self.view: Final = view

    def __len__(self) -> int:
        return len(self.numbers)

    def take(self, indexes: Array) -> RelationshipLists:
        mask = None if self.mask is None else self.mask.take(indexes)
        return RelationshipLists(self.numbers.take(indexes, axis=0), self.view, mask)

    def values(self) -> list[Datum]:
        flat = Relationships(self.numbers[self.numbers != 0], self.view).values()
        ends = np.count_nonzero(self.numbers, axis=1).cumsum().tolist()
        lists: list[Datum] = [flat[begin:end] for begin, end in pairwise([0, *ends])]
        for index in () if self.mask is None else self.mask.nonzero()[0].tolist():
            lists[index] = None
        return lists

    def nulls(self) -> Array | None:
        return self.mask


def narrowed(vector: Vector) -> Vector:
    """Return :class:`Numbers` instead if all values are numbers or booleans of one type."""
    if type(vector) is Scalar and (dtype := _DTYPES.get(type(vector.value))):
        return Numbers(np.full(vector.length, vector.value, dtype))
    if type(vector) is Repeated and type(base := narrowed(vector.base)) is Numbers:
        return base.take(vector.indexes)
    if type(vector) is Objects:
        kinds = set(map(type, vector.items))
        if len(kinds) == 1 and (dtype := _DTYPES.get(kinds.pop())):
            return Numbers(np.array(vector.items, dtype))
    return vector


def objects_in(vector: Vector) -> list[Datum]:
    """Return the Python objects that ``vector`` keeps alive."""
    if type(vector) is Scalar:
        return [vector.value]
    if type(vector) is Strings:
        return vector.dictionary if vector.is_computed else []
    base = vector.base if type(vector) is Repeated else vector
    return base.items if type(base) is Objects else []


def integers(vector: Vector) -> Array:
    """Return the data of a vector of the runtime's own counts or indexes."""
    typed = narrowed(vector)
    assert type(typed) is Numbers
    return typed.data


def truths(vector: Vector) -> tuple[Array, Array | None]:
    """Return masks of the true and the null values. Raises a type error for a non-boolean."""
    vector = narrowed(vector) if type(vector) is Repeated else vector
    if type(vector) is Numbers and vector.data.dtype == np.bool_:
        return (vector.data if vector.mask is None else vector.data & ~vector.mask), vector.mask
    if type(vector) is Scalar:
        return np.full(len(vector), bool(truth(vector.value))), vector.nulls()
    values = list(map(truth, vector.values()))
    return np.array(values, np.bool_), Objects(values).nulls() if None in values else None


def concatenated(vectors: Sequence[Vector]) -> Vector:
    """Join vectors, keeping their type if all have the same one or are null."""
    if len(vectors) == 1:
        return vectors[0]
    first = next((it for it in vectors if not _is_null(it)), vectors[0])
    if all(type(it) is type(first) is Scalar and it.value is first.value for it in vectors):
        return Scalar(first.values()[0] if len(first) else None, sum(map(len, vectors)))
    if all(type(it) is Scalar and type(it.value) in (str, NoneType) for it in vectors):
        texts = Strings.of([it.value for it in vectors if type(it) is Scalar])
        return texts.with_codes(texts.codes.repeat(list(map(len, vectors))))
    if isinstance(first, Coded):
        if all(_is_null(it) or _shares_domain(it, first) for it in vectors):
            codes = [it.codes if isinstance(it, Coded) else _zeros(it) for it in vectors]
            return first.with_codes(np.concatenate(codes))
    elif type(first) is RelationshipLists:
        if (lists := _joined_lists(vectors, first.view)) is not None:
            return lists
    elif (numbers := _joined_numbers(list(map(narrowed, vectors)))) is not None:
        return numbers
    return Objects(list(chain.from_iterable(it.values() for it in vectors)))


def _joined_lists(vectors: Sequence[Vector], view: GraphView) -> RelationshipLists | None:
    if not all(type(it) is RelationshipLists or _is_null(it) for it in vectors):
        return None
    parts = [it.numbers if type(it) is RelationshipLists else _zeros(it)[:, None] for it in vectors]
    count, length = sum(map(len, parts)), max(it.shape[1] for it in parts)
    size = count + sum(it.size for it in parts)
    if count * length > _PADDING_MAX * size:
        return None
    numbers, end = np.zeros((count, length), np.int64), 0
    for part in parts:
        numbers[end : end + len(part), : part.shape[1]] = part
        end += len(part)
    return RelationshipLists(numbers, view, _joined_nulls(vectors))


def _joined_numbers(vectors: list[Vector]) -> Numbers | None:
    dtypes = {it.data.dtype for it in vectors if type(it) is Numbers}
    if len(dtypes) != 1 or not all(type(it) is Numbers or _is_null(it) for it in vectors):
        return None
    (dtype,) = dtypes
    data = [it.data if type(it) is Numbers else np.zeros(len(it), dtype) for it in vectors]
    return Numbers(np.concatenate(data), _joined_nulls(vectors))


def _joined_nulls(vectors: Sequence[Vector]) -> Array | None:
    masks = [it.nulls() for it in vectors]
    if all(mask is None for mask in masks):
        return None
    pairs = zip(vectors, masks, strict=True)
    filled = [np.zeros(len(it), np.bool_) if mask is None else mask for it, mask in pairs]
    return np.concatenate(filled)


def _is_null(vector: Vector) -> bool:
    return type(vector) is Scalar and vector.value is None


def _shares_domain(vector: Vector, other: Coded) -> bool:
    return isinstance(vector, Coded) and vector.domain is other.domain


def _zeros(vector: Vector) -> Array:
    return np.zeros(len(vector), np.int64)
