"""Points: the four coordinate reference systems, the immutable value type, and its geometry.

A point is valid and normalized from construction on, so equal points have equal encodings. Invalid
input raises ValueError.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

__all__ = [
    "SYSTEMS",
    "Point",
    "ReferenceSystem",
    "arguments_of",
    "distance",
    "is_within_box",
    "system_named",
]

EARTH_RADIUS_M: Final = 6_378_140.0
"""The radius of the sphere on which geographic distances are measured, as in Neo4j."""

_AXES: Final = ("x", "y", "z")
_GEOGRAPHIC_AXES: Final = ("longitude", "latitude", "height")


class ReferenceSystem(NamedTuple):
    """A coordinate reference system (CRS). ``srid`` is its numeric identifier."""

    srid: int
    name: str
    dimensions: int
    is_geographic: bool


SYSTEMS: Final = {
    system.srid: system
    for system in (
        ReferenceSystem(4326, "wgs-84", 2, is_geographic=True),
        ReferenceSystem(4979, "wgs-84-3d", 3, is_geographic=True),
        ReferenceSystem(7203, "cartesian", 2, is_geographic=False),
        ReferenceSystem(9157, "cartesian-3d", 3, is_geographic=False),
    )
}
_BY_NAME: Final = {it.name: it for it in SYSTEMS.values()} | {"wgs-84-2d": SYSTEMS[4326]}
_BY_SHAPE: Final = {(it.is_geographic, it.dimensions): it for it in SYSTEMS.values()}
_PLACES: Final = {
    srid: {
        axis: place
        for axes in (_AXES, _GEOGRAPHIC_AXES if system.is_geographic else ())
        for place, axis in enumerate(axes[: system.dimensions])
    }
    for srid, system in SYSTEMS.items()
}
"""For each system, the index of each coordinate by its names."""


def system_named(name: object) -> ReferenceSystem:
    """Return the system with this name, in any letter case."""
    if type(name) is not str or name.lower() not in _BY_NAME:
        known = ", ".join(system.name for system in SYSTEMS.values())
        raise ValueError(f"crs must be one of {known}, not {name!r:.40}")
    return _BY_NAME[name.lower()]


def _system_of(srid: object) -> ReferenceSystem:
    if type(srid) is not int or srid not in SYSTEMS:
        raise ValueError(f"srid must be one of {', '.join(map(str, SYSTEMS))}, not {srid!r:.40}")
    return SYSTEMS[srid]


class Point:
    """A position in a coordinate reference system: ``Point(4326, 13.4, 52.5)``.

    Geographic coordinates are longitude and latitude in degrees, then height in metres. A longitude
    beyond ±180 wraps around. Like ``Link``, this is a plain class so that msgspec encodes it as an
    extension type.
    """

    __slots__ = ("coordinates", "srid")

    def __init__(self, srid: int, *coordinates: float) -> None:
        system = _system_of(srid)
        if len(coordinates) != system.dimensions:
            raise ValueError(
                f"a {system.name} point has {system.dimensions} coordinates, not {len(coordinates)}"
            )
        axes = _GEOGRAPHIC_AXES if system.is_geographic else _AXES
        numbers = list(map(_coordinate, axes, coordinates))
        if system.is_geographic:
            if abs(numbers[1]) > 90:
                raise ValueError(f"latitude must be from -90 to 90, not {numbers[1]}")
            if abs(numbers[0]) > 180:
                numbers[0] = _wrapped(numbers[0])
        self.srid: Final = srid
        self.coordinates: Final = tuple(numbers)

    @classmethod
    def from_map(cls, entries: Mapping[str, Any]) -> Point:
        """Build a point from the argument of Cypher's ``point()``."""
        return cls(*arguments_of(entries))

    @property
    def system(self) -> ReferenceSystem:
        return SYSTEMS[self.srid]

    def order(self) -> tuple[float, ...]:
        """Return the SRID and the coordinates: the sort key, and the constructor's arguments."""
        return self.srid, *self.coordinates

    def to_map(self) -> dict[str, float]:
        """Return ``srid``, ``x``, ``y`` and, in three dimensions, ``z``."""
        return dict(zip(("srid", *_AXES), self.order(), strict=False))

    def component(self, name: str) -> float | str:
        """Return a component such as ``latitude``. Names are case-insensitive."""
        if (place := _PLACES[self.srid].get(key := name.lower())) is not None:
            return self.coordinates[place]
        if key not in ("crs", "srid"):
            raise ValueError(f"a {self.system.name} point has no component {name!r:.40}")
        return self.system.name if key == "crs" else self.srid

    def text(self, number_text: Callable[[float], str] = repr) -> str:
        """Format the point as the Cypher expression that builds it."""
        axes = map("{}: {}".format, _AXES, map(number_text, self.coordinates))
        return f"point({{{', '.join(axes)}, crs: '{self.system.name}'}})"

    def __eq__(self, other: object) -> bool:
        return type(other) is Point and self.order() == other.order()

    def __hash__(self) -> int:
        return hash(self.order())

    def __repr__(self) -> str:
        return self.text()


def arguments_of(entries: Mapping[str, Any]) -> tuple[Any, ...]:
    """Return the SRID and the coordinates, which are not checked, of the argument of ``point()``.

    Keys are case-insensitive, and unknown ones are ignored. Without ``crs`` or ``srid``, the
    keys of the coordinates determine the system.
    """
    fields = {key.lower(): value for key, value in entries.items()}
    system = _stated_system(fields) if "crs" in fields or "srid" in fields else None
    is_geographic = system.is_geographic if system else "x" not in fields or "y" not in fields
    x, y, z = fields.get("x"), fields.get("y"), fields.get("z")
    if is_geographic:
        if system is None and ("longitude" not in fields or "latitude" not in fields):
            raise ValueError("a point needs x and y, or longitude and latitude")
        x, y, z = fields.get("longitude", x), fields.get("latitude", y), fields.get("height", z)
    coordinates: tuple[Any, ...] = (x, y) if z is None else (x, y, z)
    system = system or _BY_SHAPE[is_geographic, len(coordinates)]
    if x is None or y is None:
        needed = "longitude and latitude" if is_geographic else "x and y"
        raise ValueError(f"a {system.name} point needs {needed}")
    return system.srid, *coordinates


def _stated_system(fields: Mapping[str, Any]) -> ReferenceSystem | None:
    named = system_named(fields["crs"]) if "crs" in fields else None
    numbered = _system_of(fields["srid"]) if "srid" in fields else None
    if named and numbered and named != numbered:
        raise ValueError(f"crs {named.name} has srid {named.srid}, not {numbered.srid}")
    return named or numbered


def _coordinate(axis: str, value: object) -> float:
    if type(value) is not float and (type(value) is not int or value.bit_length() > 64):
        raise ValueError(f"{axis} must be a number, not {value!r:.40}")
    if not math.isfinite(value):
        raise ValueError(f"{axis} must be finite, not {value}")
    return value + 0.0  # also turns -0.0 into 0.0


def _wrapped(longitude: float) -> float:
    rest = math.fmod(longitude, 360) + 0.0
    return rest if abs(rest) <= 180 else rest - math.copysign(360, rest)


def distance(one: Point, other: Point) -> float | None:
    """Return the distance, or None if the systems differ.

    A geographic distance is in metres: the haversine distance on a sphere at the mean height of the
    points, combined with their difference in height.
    """
    if one.srid != other.srid:
        return None
    x1, y1, z1 = (*one.coordinates, 0.0)[:3]
    x2, y2, z2 = (*other.coordinates, 0.0)[:3]
    dz = z2 - z1
    if not one.system.is_geographic:
        dx, dy = x2 - x1, y2 - y1
        return math.sqrt(dx * dx + dy * dy + dz * dz)
    x1, y1, x2, y2 = map(math.radians, (x1, y1, x2, y2))
    across = math.cos(y1) * math.cos(y2) * math.sin((x2 - x1) / 2) ** 2
    haversine = min(math.sin((y2 - y1) / 2) ** 2 + across, 1.0)  # rounding may exceed 1
    angle = 2 * math.atan2(math.sqrt(haversine), math.sqrt(1 - haversine))
    return math.hypot((EARTH_RADIUS_M + (z1 / 2 + z2 / 2)) * angle, dz)


def is_within_box(point: Point, lower_left: Point, upper_right: Point) -> bool | None:
    """Return True if ``point`` is in the box or on its border, or None if the systems differ.

    A geographic box extends east from ``lower_left``, across the 180th meridian if necessary.
    """
    if not point.srid == lower_left.srid == upper_right.srid:
        return None
    lows, own, highs = lower_left.coordinates, point.coordinates, upper_right.coordinates
    west, x, east = lows[0], own[0], highs[0]
    crosses = west > east and point.system.is_geographic
    is_between = (x >= west or x <= east) if crosses else west <= x <= east
    return is_between and lows[1] <= own[1] <= highs[1] and lows[2:] <= own[2:] <= highs[2:]
