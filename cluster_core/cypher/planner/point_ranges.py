"""Index ranges for spatial predicates: ``point.withinBBox`` and a limit on ``point.distance``.

An index orders points by SRID and then by x. A region therefore lies within one range of it: the
strip between the region's least and greatest x. The filter after the scan checks the predicate.
"""

import math
import sys
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, TypeAlias

from cluster_core.cypher.parser.expressions import Binary, Call, Expression, ListOf
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.spatial import EARTH_RADIUS_M, Point

__all__ = ["Region", "regions_in"]

_FLOAT_MAX: Final = sys.float_info.max
_MARGIN: Final = 1e-6
"""A radius grows by this share and by this amount, far more than a distance's rounding error."""

_Range: TypeAlias = tuple[Point, Point]


class Region(NamedTuple):
    """A predicate that holds only if ``subject`` is in a range that depends on ``arguments``."""

    subject: Expression
    arguments: ListOf
    range_of: Callable[..., _Range | None]
    """Takes the values of ``arguments``. Returns None if they have unsuitable types."""

    def first(self, values: list[Datum]) -> Point | None:
        return found[0] if (found := self.range_of(*values)) else None

    def last(self, values: list[Datum]) -> Point | None:
        return found[1] if (found := self.range_of(*values)) else None


def regions_in(predicate: Expression) -> Iterator[Region]:
    """Yield each reading of ``predicate`` as a region."""
    match predicate:
        case Call("point.withinbbox", [subject, lower_left, upper_right]):
            yield Region(subject, ListOf([lower_left, upper_right]), _box_range)
        case Binary("<" | "<=", Call("point.distance", [one, other]), radius) | Binary(
            ">" | ">=", radius, Call("point.distance", [one, other])
        ):
            yield Region(one, ListOf([other, radius]), _circle_range)
            yield Region(other, ListOf([one, radius]), _circle_range)


def _box_range(lower_left: Datum, upper_right: Datum) -> _Range | None:
    if type(lower_left) is not Point or type(upper_right) is not Point:
        return None
    if lower_left.system.is_geographic and lower_left.coordinates[0] > upper_right.coordinates[0]:
        return _strip(lower_left, math.inf)  # the box crosses the 180th meridian
    return lower_left, upper_right


def _circle_range(centre: Datum, radius: Datum) -> _Range | None:
    if type(centre) is not Point or type(radius) not in (int, float) or math.isnan(radius):
        return None
    radius = max(radius, 0) * (1 + _MARGIN) + _MARGIN
    if not centre.system.is_geographic:
        return _strip(centre, radius)
    if centre.system.dimensions == 3:  # far below the surface, any angle is a short distance
        return _strip(centre, math.inf)
    sine = math.sin(min(radius / EARTH_RADIUS_M, math.pi / 2))
    ratio = sine / math.cos(math.radians(centre.coordinates[1]))
    includes_pole = ratio >= 1 - _MARGIN
    return _strip(centre, math.inf if includes_pole else math.degrees(math.asin(ratio)))


def _strip(centre: Point, reach: float) -> _Range:
    """Return a range with all points of the centre's system whose x is within ``reach`` of it."""
    west, east = centre.coordinates[0] - reach, centre.coordinates[0] + reach
    others = [_FLOAT_MAX] * (centre.system.dimensions - 1)
    if centre.system.is_geographic:
        others[0] = 90
        if west <= -180 or east >= 180:
            west, east = -180, 180
    first = Point(centre.srid, max(west, -_FLOAT_MAX), *(-it for it in others))
    return first, Point(centre.srid, min(east, _FLOAT_MAX), *others)
