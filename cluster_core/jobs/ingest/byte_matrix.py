"""Many strings of bytes as one matrix of numpy, each a row: a field of all is then some columns.

To cut a field out of a string, or to join some, takes Python a tenth of a microsecond, and a
restore does it some dozens of times for each edge. To a row of a matrix it is done in a hundredth.
Each call takes microseconds, though: it pays from some hundred rows on.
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
    """Loaded at its first use: it takes a tenth of a second and 12 MB, and most starts of a node
    see no restore."""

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
"""One thing of each row."""

_T = TypeVar("_T")


def matrix_of(strings: Sequence[bytes], width: int) -> Matrix:
    """Of their beginnings; shorter ones are filled with zeros."""
    return np.array(strings, f"S{width}").view(np.uint8).reshape(-1, width)


def strings_in(matrix: Matrix) -> list[bytes]:
    strings: list[bytes] = matrix.view(f"V{matrix.shape[1]}")[:, 0].tolist()
    return strings


def numbers_in(matrix: Matrix) -> Column:
    """Of rows with 2 or 8 bytes, the highest first."""
    size = matrix.shape[1]
    return matrix.view(f">u{size}")[:, 0].astype(f"u{size}")


def written(numbers: Column, size: int) -> Matrix:
    """The inverse of :func:`numbers_in`."""
    return numbers.astype(f">u{size}").view(np.uint8).reshape(-1, size)


def cut(matrix: Matrix, *sizes: int) -> list[Matrix]:
    """Its first fields."""
    return [matrix[:, begin:end] for begin, end in pairwise(accumulate(sizes, initial=0))]


def side_by_side(*fields: Matrix | bytes) -> Matrix:
    """Those that are bytes stand in every row."""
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
    """Of each whether it does. Many are the same, and each is asked once."""
    failing = {string for string in dict.fromkeys(strings) if not passes(string)}
    if not failing:
        return np.ones(len(strings), bool)
    return np.array([string not in failing for string in strings])


def rows_passing(matrix: Matrix, passes: Callable[[bytes], bool]) -> Column:
    """As :func:`passing`. Often all are the same."""
    if (matrix == matrix[0]).all():
        return np.full(len(matrix), passes(matrix[0].tobytes()))
    return passing(strings_in(matrix), passes)


def places_by(numbers: Column) -> Iterator[tuple[int, Column]]:
    """Each that occurs and is not 0, with where it does. They are small."""
    occurring: Iterable[int] = np.bincount(numbers).nonzero()[0].tolist()
    return ((number, np.flatnonzero(numbers == number)) for number in occurring if number)


def chosen(items: list[_T], places: Column) -> list[_T]:
    """``places`` ascend."""
    return items if len(places) == len(items) else [items[at] for at in places.tolist()]
