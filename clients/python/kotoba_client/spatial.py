"""Points in geographic and Cartesian coordinate reference systems."""

from typing import Final

__all__ = ["Point"]

_WGS84, _WGS84_3D, _CARTESIAN, _CARTESIAN_3D = 4326, 4979, 7203, 9157


class Point:
    """A point: ``Point(3, 4)`` is Cartesian, and :meth:`wgs84` builds a geographic one.

    ``srid`` identifies the coordinate reference system. It is a plain class because msgspec would
    serialize a Struct or dataclass by field.
    """

    __slots__ = ("srid", "x", "y", "z")

    def __init__(
        self, x: float, y: float, z: float | None = None, *, srid: int | None = None
    ) -> None:
        self.x: Final = float(x)
        self.y: Final = float(y)
        self.z: Final = None if z is None else float(z)
        self.srid: Final = srid or (_CARTESIAN if z is None else _CARTESIAN_3D)

    @classmethod
    def wgs84(cls, *, longitude: float, latitude: float, height: float | None = None) -> Point:
        """Build a geographic point. The arguments become ``x``, ``y`` and ``z``."""
        return cls(longitude, latitude, height, srid=_WGS84 if height is None else _WGS84_3D)

    def to_dict(self) -> dict[str, float]:
        """Return ``srid``, ``x``, ``y`` and, in three dimensions, ``z``."""
        fields = {"srid": self.srid, "x": self.x, "y": self.y}
        return fields if self.z is None else fields | {"z": self.z}

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Point) and self.to_dict() == other.to_dict()

    def __hash__(self) -> int:
        return hash((self.srid, self.x, self.y, self.z))

    def __repr__(self) -> str:
        return f"Point({', '.join(f'{name}={value}' for name, value in self.to_dict().items())})"
