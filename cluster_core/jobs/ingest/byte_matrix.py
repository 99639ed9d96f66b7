"""Byte matrices: many byte strings as the rows of one numpy array, with fields as column ranges.

Slicing or joining a string costs 0.1 µs in Python, and a restore does it dozens of times per edge.
On a matrix it costs 0.01 µs per row. Each call has microseconds of overhead, so this pays off from
a few hundred rows.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib import import_module
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any

__all__ = [
    "Column",
    "Matrix",
    "chosen",
    "cut",
    "matrix_of",
    "np",
    "numbers_in",
    "padded_strings_in",
    "passing",
    "places_by",
    "rows_at",
    "rows_in",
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

type Matrix = NDArray[np.uint8]
type Column = NDArray[Any]
"""One value per row."""


def matrix_of(strings: Sequence[bytes], width: int) -> Matrix:
    """Build a matrix of the first ``width`` bytes of each string, padded with zeros."""
    return np.array(strings, f"S{width}").view(np.uint8).reshape(-1, width)


def rows_in(joined: bytes | bytearray, width: int) -> Matrix:
    """View concatenated strings of ``width`` bytes as a matrix."""
    return np.frombuffer(joined, np.uint8).reshape(-1, width)


def rows_at(joined: bytes, begins: Column, width: int) -> Matrix:
    """Build a matrix of the ``width`` bytes at each of the offsets ``begins``."""
    windows: Column = np.ndarray(len(joined) - width + 1, f"V{width}", joined, strides=(1,))
    return windows[begins].view(np.uint8).reshape(-1, width)


def _whole(matrix: Matrix) -> Column:
    """View each row as one item, which numpy copies at once rather than byte by byte."""
    return matrix.view(f"V{matrix.shape[1]}")[:, 0]


def strings_in(matrix: Matrix) -> list[bytes]:
    strings: list[bytes] = _whole(matrix).tolist()
    return strings


def padded_strings_in(matrix: Matrix, sizes: Column) -> list[bytes]:
    """Return the first ``sizes`` bytes, at least one, of each row. Only zeros may follow them."""
    strings: list[bytes] = matrix.view(f"S{matrix.shape[1]}")[:, 0].tolist()
    ends_in_zero = np.flatnonzero(matrix[np.arange(len(matrix)), sizes - 1] == 0)
    for at, size in zip(ends_in_zero.tolist(), sizes[ends_in_zero].tolist(), strict=True):
        strings[at] = strings[at].ljust(size, b"\0")  # numpy took those zeros for padding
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
    parts = [field if isinstance(field, bytes) else bytes(field.shape[1]) for field in fields]
    constants = bytearray().join(parts)
    matrix = rows_in(constants * count, len(constants))
    for place, field in zip(cut(matrix, *map(len, parts)), fields, strict=True):
        if not isinstance(field, bytes) and field.size:
            _whole(place)[:] = _whole(field)
    return matrix


def sizes_of(strings: Sequence[bytes]) -> Column:
    return np.fromiter(map(len, strings), np.intp, len(strings))


def passing(strings: list[bytes], passes: Callable[[bytes], bool]) -> Column:
    """Return a mask of the strings that pass, testing each distinct string once."""
    failing = {string for string in set(strings) if not passes(string)}
    if not failing:
        return np.ones(len(strings), bool)
    return np.array([string not in failing for string in strings])


def rows_passing(matrix: Matrix, passes: Callable[[bytes], bool]) -> Column:
    """Like :func:`passing`, with a shortcut for when all rows are equal."""
    if _whole(matrix).tobytes() == (first := matrix[0].tobytes()) * len(matrix):
        return np.full(len(matrix), passes(first))
    return passing(strings_in(matrix), passes)


def places_by(numbers: Column) -> Iterator[tuple[int, Column]]:
    """Yield each distinct nonzero number with its positions. The numbers must be small."""
    occurring: Iterable[int] = np.bincount(numbers).nonzero()[0].tolist()
    return ((number, np.flatnonzero(numbers == number)) for number in occurring if number)


def chosen[T](items: list[T], places: Column) -> list[T]:
    """Select ``items`` at ``places``, which must be ascending."""
    return items if len(places) == len(items) else [items[at] for at in places.tolist()]
