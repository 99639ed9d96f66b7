"""``VECTOR`` values: numbers of one coordinate type, which the database stores in that type."""

from array import array
from collections.abc import Iterable
from math import isfinite
from typing import Any, Final, Literal, TypeAlias

from kotoba_client.extras import require

__all__ = ["DTYPES", "CoordinateType", "Vector"]

CoordinateType: TypeAlias = Literal[
    "INTEGER8", "INTEGER16", "INTEGER32", "INTEGER64", "FLOAT32", "FLOAT64"
]

DTYPES: Final[dict[CoordinateType, str]] = {
    "INTEGER8": "int8",
    "INTEGER16": "int16",
    "INTEGER32": "int32",
    "INTEGER64": "int64",
    "FLOAT32": "float32",
    "FLOAT64": "float64",
}
"""The name of each coordinate type in numpy and Arrow."""
_TYPE_CODES: Final = dict(zip(DTYPES, "bhiqfd", strict=True))


class Vector:
    """A vector: ``Vector([0.5, 1.5], "FLOAT32")``. A plain list or array is stored as a list.

    ``coordinates`` may be an array or a column. ``FLOAT32`` rounds them. Raises ValueError if the
    type cannot hold one. The class is no sequence, or pandas would spread it over several cells.
    """

    __slots__ = ("_coordinates", "coordinate_type")

    def __init__(self, coordinates: Iterable[float], coordinate_type: CoordinateType) -> None:
        if coordinate_type not in DTYPES:
            raise ValueError(f"the coordinate type must be one of {', '.join(DTYPES)}")
        numbers = coordinates.tolist() if hasattr(coordinates, "tolist") else list(coordinates)
        try:
            packed: array[Any] = array(_TYPE_CODES[coordinate_type], numbers)
        except (OverflowError, TypeError) as error:
            raise ValueError(f"a coordinate is not of type {coordinate_type}: {error}") from None
        if not all(map(isfinite, packed)):
            raise ValueError(f"a coordinate is NaN, or outside the range of {coordinate_type}")
        self.coordinate_type: Final = coordinate_type
        self._coordinates: Final = packed

    @property
    def dimension(self) -> int:
        return len(self._coordinates)

    def to_list(self) -> list[Any]:
        """Return the coordinates as integers or floats."""
        return self._coordinates.tolist()

    def to_numpy(self) -> Any:
        """Return the coordinates as a new array of their type."""
        return require("numpy", "pandas").array(self._coordinates, DTYPES[self.coordinate_type])

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Vector)
            and self.coordinate_type == other.coordinate_type
            and self._coordinates == other._coordinates
        )

    def __hash__(self) -> int:
        return hash((self.coordinate_type, *self._coordinates))

    def __repr__(self) -> str:
        return f"Vector({self.to_list()}, {self.coordinate_type!r})"
