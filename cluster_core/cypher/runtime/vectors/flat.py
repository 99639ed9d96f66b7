"""Flat vectors: constants, Python objects, numbers and dictionary-encoded strings."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from itertools import chain
from math import inf
from types import NoneType
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.tables.properties import STRING_CHARACTERS_MAX
from cluster_core.cypher.semantics.operators import truth
from cluster_core.cypher.semantics.sizes import ITEM_BYTES, weight
from cluster_core.cypher.values import Datum

__all__ = [
    "REPEATED_ROWS_MIN",
    "VALUE_BYTES",
    "Coded",
    "Numbers",
    "Objects",
    "Repeated",
    "Scalar",
    "Strings",
    "Vector",
    "concatenated",
    "integers",
    "is_null",
    "joined_nulls",
    "narrowed",
    "scattered",
    "truths",
    "typed_values",
]

REPEATED_ROWS_MIN: Final = 64
"""Fewer rows are not searched for repeated values."""
VALUE_BYTES: Final = 9
"""An array element or a reference, and a null flag."""

_DTYPES: Final = {int: np.int64, float: np.float64, bool: np.bool_}


class Vector(ABC):
    __slots__ = ("__weakref__",)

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

    def joined(self, vectors: Sequence[Vector]) -> Vector | None:
        """Concatenate ``vectors``, of which this is one, into a vector of its type if possible."""
        return None

    @property
    def size_bytes(self) -> int:
        """The memory of the vector without its :meth:`children` and :meth:`objects`."""
        return VALUE_BYTES * len(self)

    @property
    def growth_bytes(self) -> int:
        """The further memory of its child, if :meth:`values` keeps the objects that it makes."""
        return 0

    def children(self) -> Sequence[Vector]:
        """Return the vectors that this one consists of. Other vectors may share them."""
        return ()

    def objects(self) -> list[Datum]:
        """Return the Python objects that the vector itself keeps alive."""
        return []

    def key_columns(self) -> list[Array] | None:
        """Return integer arrays such that rows that agree in all of them have identical values."""
        return None

    def weight_max(self, depth: int = 0) -> float:
        """Return an upper bound of each value's weight as an item, ``depth`` levels down.

        It is infinite if the values must be weighed one by one, to check their nesting too.
        """
        return _weight_max(self.objects() or self.values())


def _weight_max(values: list[Datum]) -> float:
    kinds = set(map(type, values))
    if list in kinds or dict in kinds:
        return inf
    if kinds <= {str, NoneType}:
        texts = list(filter(None, values))
        width = 1 if all(map(str.isascii, texts)) else 4
        return ITEM_BYTES + width * max(map(len, texts), default=0)
    return max(map(weight, values))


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

    @property
    def size_bytes(self) -> int:
        return 0

    def objects(self) -> list[Datum]:
        return [self.value]

    def key_columns(self) -> list[Array]:
        return []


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

    def objects(self) -> list[Datum]:
        return self.items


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

    def objects(self) -> list[Datum]:
        return self.base.items

    def key_columns(self) -> list[Array]:
        return [self.indexes]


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

    def joined(self, vectors: Sequence[Vector]) -> Vector | None:
        return _joined_numbers(vectors)

    def key_columns(self) -> list[Array]:
        data = self.data.view(np.int64) if self.data.dtype.kind == "f" else self.data
        return [data] if self.mask is None else [data, self.mask]

    def weight_max(self, depth: int = 0) -> float:
        return ITEM_BYTES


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

    def joined(self, vectors: Sequence[Vector]) -> Vector | None:
        codes = []
        for vector in vectors:
            if isinstance(vector, Coded) and vector.domain is self.domain:
                codes.append(vector.codes)
            elif is_null(vector):
                codes.append(np.zeros(len(vector), np.int64))
            else:
                return None
        return self.with_codes(np.concatenate(codes))

    def key_columns(self) -> list[Array]:
        return [self.codes]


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

    def objects(self) -> list[Datum]:
        return self.dictionary if self.is_computed else []

    def weight_max(self, depth: int = 0) -> float:
        return _weight_max(self.dictionary if len(self.dictionary) < len(self) else self.values())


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


def typed_values(values: list[Datum]) -> Vector:
    """Return a typed vector if possible. Long strings are left to closures, which yield."""
    kinds = set(map(type, values)) - {NoneType}
    if kinds != {str}:
        return narrowed(Objects(values))
    is_short = max(map(len, filter(None, values)), default=0) <= STRING_CHARACTERS_MAX
    return Strings.of(values) if is_short else Objects(values)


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
    plain = (Scalar, Objects, Repeated)
    typed = next((it for it in vectors if type(it) not in plain), None)
    if (joined := _joined_plain(vectors) if typed is None else typed.joined(vectors)) is not None:
        return joined
    return Objects(list(chain.from_iterable(it.values() for it in vectors)))


def scattered(vector: Vector, mask: Array) -> Vector:
    """Return a vector with the values of ``vector`` where ``mask`` is true, and null elsewhere."""
    if not len(vector):
        return Scalar(None, len(mask))
    return concatenated([Scalar(None, 1), vector]).take(mask.cumsum() * mask)


def _joined_plain(vectors: Sequence[Vector]) -> Vector | None:
    values = [it.value for it in vectors if type(it) is Scalar]
    if len(values) == len(vectors):
        if all(value is values[0] for value in values):
            return Scalar(values[0], sum(map(len, vectors)))
        if {str, NoneType}.issuperset(map(type, values)):
            texts = Strings.of(values)
            return texts.with_codes(texts.codes.repeat(list(map(len, vectors))))
    return _joined_numbers(vectors)


def _joined_numbers(vectors: Sequence[Vector]) -> Numbers | None:
    vectors = list(map(narrowed, vectors))
    dtypes = {it.data.dtype for it in vectors if type(it) is Numbers}
    if len(dtypes) != 1 or not all(type(it) is Numbers or is_null(it) for it in vectors):
        return None
    (dtype,) = dtypes
    data = [it.data if type(it) is Numbers else np.zeros(len(it), dtype) for it in vectors]
    return Numbers(np.concatenate(data), joined_nulls(vectors))


def joined_nulls(vectors: Sequence[Vector]) -> Array | None:
    """Return the null mask of the concatenation of ``vectors``."""
    masks = [it.nulls() for it in vectors]
    if all(mask is None for mask in masks):
        return None
    pairs = zip(vectors, masks, strict=True)
    filled = [np.zeros(len(it), np.bool_) if mask is None else mask for it, mask in pairs]
    return np.concatenate(filled)


def is_null(vector: Vector) -> bool:
    """Return True for the constant null."""
    return type(vector) is Scalar and vector.value is None
