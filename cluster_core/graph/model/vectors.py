"""``VECTOR`` values: 1 to 4,096 finite numbers of one coordinate type, packed little-endian.

A vector has one representation, so equal vectors have equal bytes, and therefore equal CIDs. Two
vectors of different coordinate types are never equal, and a vector never equals a list.
"""

import struct
from collections.abc import Callable, Sequence
from math import isfinite
from typing import Any, Final

__all__ = [
    "COORDINATE_FORMATS",
    "DIMENSION_MAX",
    "FLOAT_TYPES",
    "CoordinateOverflow",
    "VectorValue",
    "vector_type_name",
]

DIMENSION_MAX: Final = 4096

COORDINATE_FORMATS: Final = {
    "INTEGER8": "b",
    "INTEGER16": "h",
    "INTEGER32": "i",
    "INTEGER64": "q",
    "FLOAT32": "f",
    "FLOAT64": "d",
}
"""The coordinate types in ascending order, each with its format for ``struct`` and numpy."""

_WIDTHS: Final = {name: struct.calcsize(f"<{code}") for name, code in COORDINATE_FORMATS.items()}
_RANKS: Final = {name: rank for rank, name in enumerate(COORDINATE_FORMATS)}
FLOAT_TYPES: Final = frozenset(("FLOAT32", "FLOAT64"))


class CoordinateOverflow(ValueError):
    """A number is outside the range of a coordinate type."""


class VectorValue:
    """An immutable vector: ``VectorValue.of("FLOAT32", [1.0, 2.5])``.

    The constructor takes the packed coordinates, which ``numpy.frombuffer(vector.data,
    vector.dtype)`` reads without a copy. Both raise ValueError. Like ``Link``, this is a plain
    class so that msgspec encodes it as an extension type.
    """

    __slots__ = ("coordinate_type", "data")

    def __init__(self, coordinate_type: str, data: bytes) -> None:
        width = _width_of(coordinate_type)
        if type(data) is not bytes or len(data) % width:
            raise ValueError(f"{coordinate_type} coordinates must be packed in {width} bytes each")
        _check_dimension(len(data) // width)
        if coordinate_type in FLOAT_TYPES:
            data = _normalized(coordinate_type, data)
        self.coordinate_type: Final = coordinate_type
        self.data: Final = data

    @classmethod
    def of(cls, coordinate_type: str, coordinates: Sequence[float]) -> VectorValue:
        """Pack numbers. A float type rounds them; an integer type accepts only integers."""
        _width_of(coordinate_type)
        _check_dimension(len(coordinates))
        is_float = coordinate_type in FLOAT_TYPES
        if not set(map(type, coordinates)) <= ({int, float} if is_float else {int}):
            wanted = "numbers" if is_float else "integers"
            raise ValueError(f"{coordinate_type} coordinates must be {wanted}")
        try:
            data = struct.pack(_layout(coordinate_type, len(coordinates)), *coordinates)
        except struct.error, OverflowError:
            raise CoordinateOverflow(
                f"a coordinate is outside the range of {coordinate_type}"
            ) from None
        return cls(coordinate_type, data)

    @property
    def dimension(self) -> int:
        return len(self.data) // _WIDTHS[self.coordinate_type]

    @property
    def dtype(self) -> str:
        """The numpy type of :attr:`data`, such as ``<f``."""
        return f"<{COORDINATE_FORMATS[self.coordinate_type]}"

    @property
    def is_float(self) -> bool:
        return self.coordinate_type in FLOAT_TYPES

    def to_list(self) -> list[Any]:
        """Return the coordinates as integers or floats. The conversion is exact."""
        return list(struct.unpack(_layout(self.coordinate_type, self.dimension), self.data))

    def order(self) -> bytes:
        """Return the sort key: by coordinate type, then dimension, then coordinate by coordinate.

        Each coordinate is big-endian with its sign bit flipped. A negative float has its other
        bits flipped too. The bit operations work on all coordinates at once, as one integer.
        """
        width, dimension = _WIDTHS[self.coordinate_type], self.dimension
        swapped = bytearray(len(self.data))
        for byte in range(width):
            swapped[byte::width] = self.data[width - 1 - byte :: width]
        bits = int.from_bytes(swapped)
        signs = int.from_bytes(b"\x80".ljust(width, b"\0") * dimension)
        if self.is_float:
            negative = bits & signs
            bits ^= negative - (negative >> (8 * width - 1))
        head = struct.pack(">BH", _RANKS[self.coordinate_type], dimension)
        return head + (bits ^ signs).to_bytes(len(swapped))

    def text(self, number_text: Callable[[Any], str] = repr) -> str:
        """Format the vector as the Cypher expression that builds it."""
        coordinates = ", ".join(map(number_text, self.to_list()))
        return f"vector([{coordinates}], {self.dimension}, {_cypher_name(self.coordinate_type)})"

    def __len__(self) -> int:
        return self.dimension

    def __eq__(self, other: object) -> bool:
        return (
            type(other) is VectorValue
            and self.coordinate_type == other.coordinate_type
            and self.data == other.data
        )

    def __hash__(self) -> int:
        return hash((self.coordinate_type, self.data))

    def __repr__(self) -> str:
        return self.text()


def vector_type_name(coordinate_type: str | None, dimension: int | None) -> str:
    """Return a type's normalized name: ``VECTOR<FLOAT32 NOT NULL>(3)``. None stands for any."""
    coordinates = "" if coordinate_type is None else f"<{_cypher_name(coordinate_type)}>"
    return f"VECTOR{coordinates}" if dimension is None else f"VECTOR{coordinates}({dimension})"


def _cypher_name(coordinate_type: str) -> str:
    return f"{coordinate_type.removesuffix('64')} NOT NULL"


def _width_of(coordinate_type: object) -> int:
    if type(coordinate_type) is not str or coordinate_type not in _WIDTHS:
        raise ValueError(f"the coordinate type must be one of {', '.join(_WIDTHS)}")
    return _WIDTHS[coordinate_type]


def _check_dimension(dimension: int) -> None:
    if not 0 < dimension <= DIMENSION_MAX:
        raise ValueError(f"a vector must have 1 to {DIMENSION_MAX} coordinates, not {dimension}")


def _layout(coordinate_type: str, dimension: int) -> str:
    return f"<{dimension}{COORDINATE_FORMATS[coordinate_type]}"


def _normalized(coordinate_type: str, data: bytes) -> bytes:
    """Replace -0.0 by 0.0, and refuse NaN and infinity.

    The most significant byte of each float rules all three out, so few vectors are unpacked.
    """
    width = _WIDTHS[coordinate_type]
    highest = data[width - 1 :: width]
    if 0x80 not in highest and 0x7F not in highest and 0xFF not in highest:
        return data
    layout = _layout(coordinate_type, len(highest))
    floats = struct.unpack(layout, data)
    if not all(map(isfinite, floats)):
        raise ValueError("a coordinate must not be NaN or infinite")
    return struct.pack(layout, *(number + 0.0 for number in floats))
