"""Byte matrices: many byte strings as the rows of one numpy array, with fields as column ranges.

Slicing or joining a string costs 0.1 µs in Python, and a restore does it dozens of times per edge.
On a matrix it costs 0.01 µs per row. Each call has microseconds of overhead, so this pays off from
a few hundred rows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib import import_module
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

__all__ = [
    "Column",
    "Matrix",
    "chosen",
    "cut",
    "matrix_of",
    "np",
    "numbers_in",
    "passing",
    "places_by",
    "rows_passing",
    "side_by_side",
    "sizes_of",
    "strings_in",
    "written",
]


class _Numpy:
    """Imports numpy lazily: that takes 0.1 s and 12 MB, and most servers never run a restore."""

    def __getattr__(self, name: str) -> Any:
        setattr(self, name, found := getattr(import_module("numpy"), name))
        return found


if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray
else:
    np = _Numpy()

Matrix: TypeAlias = "NDArray[np.uint8]"
Column: TypeAlias = "NDArray[Any]"
"""One value per row."""

_T = TypeVar("_T")


def matrix_of(strings: Sequence[bytes], width: int) -> Matrix:
    """Build a matrix of the first ``width`` bytes of each string, padded with zeros."""
    return np.array(strings, f"S{width}").view(np.uint8).reshape(-1, width)


def strings_in(matrix: Matrix) -> list[bytes]:
    strings: list[bytes] = matrix.view(f"V{matrix.shape[1]}")[:, 0].tolist()
    return strings


def numbers_in(matrix: Matrix) -> Column:
    """Read rows of 2 or 8 bytes as big-endian integers."""
    size = matrix.shape[1]
    return matrix.view(f">u{size}")[:, 0].astype(f"u{size}")


def written(numbers: Column, size: int) -> Matrix:
    """The inverse of :func:`numbers_in`."""
    return numbers.astype(f">u{size}").view(np.uint8).reshape(-1, size)


def cut(matrix: Matrix, *sizes: int) -> list[Matrix]:
    """Slice leading fields of the given sizes."""
    return [matrix[:, begin:end] for begin, end in pairwise(accumulate(sizes, initial=0))]


def side_by_side(*fields: Matrix | bytes) -> Matrix:
    """Concatenate fields. A ``bytes`` field is repeated in every row."""
    count = next(len(field) for field in fields if not isinstance(field, bytes))
    parts = [np.frombuffer(one, np.uint8) if isinstance(one, bytes) else one for one in fields]
    sizes = [part.shape[-1] for part in parts]
    matrix = np.empty((count, sum(sizes)), np.uint8)
    for field, part in zip(cut(matrix, *sizes), parts, strict=True):
        field[:] = part
    return matrix


def sizes_of(strings: Sequence[bytes]) -> Column:
    return np.fromiter(map(len, strings), np.intp, len(strings))


def passing(strings: list[bytes], passes: Callable[[bytes], bool]) -> Column:
    """Return a mask of the strings that pass, testing each distinct string once."""
    failing = {string for string in dict.fromkeys(strings) if not passes(string)}
    if not failing:
        return np.ones(len(strings), bool)
    return np.array([string not in failing for string in strings])


def rows_passing(matrix: Matrix, passes: Callable[[bytes], bool]) -> Column:
    """Like :func:`passing`, with a shortcut for when all rows are equal."""
    if (matrix == matrix[0]).all():
        return np.full(len(matrix), passes(matrix[0].tobytes()))
    return passing(strings_in(matrix), passes)


def places_by(numbers: Column) -> Iterator[tuple[int, Column]]:
    """Yield each distinct nonzero number with its positions. The numbers must be small."""
    occurring: Iterable[int] = np.bincount(numbers).nonzero()[0].tolist()
    return ((number, np.flatnonzero(numbers == number)) for number in occurring if number)


def chosen(items: list[_T], places: Column) -> list[_T]:
    """Select ``items`` at ``places``, which must be ascending."""
    return items if len(places) == len(items) else [items[at] for at in places.tolist()]
