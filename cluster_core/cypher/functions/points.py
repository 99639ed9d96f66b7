"""Spatial functions: construction of points, distance and bounding box."""

from collections.abc import Callable
from functools import cached_property
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.model.spatial import Point, distance, is_within_box

__all__ = ["TABLE"]


class _OfPoints(Function):
    """A function that returns null for an argument that turns out not to be a point.

    A predicate on a property therefore skips other types, with or without an index.
    """

    @cached_property
    def call(self) -> Callable[..., Datum]:
        body = self.body
        return lambda *values: body(*values) if set(map(type, values)) == {Point} else None


def _point(source: Datum) -> Point | None:
    entries = source if type(source) is dict else source.current_properties()
    if None in entries.values():
        return None
    try:
        return Point.from_map(entries)
    except ValueError as error:
        raise argument_error(f"point(): {error}") from None


TABLE: Final = (
    Function("point", (Kind.MAP | Kind.ELEMENT,), Kind.POINT, body=_point, reads_records=True),
    _OfPoints(
        "point.distance",
        (Kind.POINT,) * 2,
        Kind.FLOAT,
        body=distance,
        argument_names=("from", "to"),
    ),
    _OfPoints(
        "point.withinBBox",
        (Kind.POINT,) * 3,
        Kind.BOOLEAN,
        body=is_within_box,
        argument_names=("point", "lowerLeft", "upperRight"),
    ),
)
