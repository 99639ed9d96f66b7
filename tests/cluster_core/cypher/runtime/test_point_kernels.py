"""Tests that the kernels of points give the row-wise result, or decline."""

from math import nan

import pytest

from cluster_core.cypher.runtime.expressions.kernels.points import TABLE
from cluster_core.cypher.runtime.vectors import Maps, Objects, Scalar
from cluster_core.graph.model.spatial import Point
from tests.cluster_core.cypher.kernel_checks import is_computed


@pytest.mark.parametrize(
    ("entries", "is_valid"),
    [
        ({"x": [1, 2], "Y": [-0.0, 2.5]}, True),
        (
            {"longitude": [181.5, -180.0], "latitude": 90, "height": [1, 2], "name": ["a", "b"]},
            True,
        ),
        ({"x": [1, 2], "y": [3, 4], "crs": "WGS-84"}, True),
        ({"x": [1, 2], "y": [3, 91], "srid": 4326}, False),
        ({"x": [1, 2], "y": 1, "srid": [4326, 7203]}, False),
        ({"x": [1, 2], "y": 1, "name": ["a", None]}, False),
        ({"x": [1, 2], "y": 1, "z": None}, False),
        ({"x": [1.0, nan], "y": 1}, False),
        ({"x": [True, False], "y": 1}, False),
        ({"x": [1, 2]}, False),
    ],
)
async def test_points_are_made_from_maps(entries, is_valid):
    vectors = {
        key: Objects(it) if type(it) is list else Scalar(it, 2) for key, it in entries.items()
    }
    assert await is_computed(TABLE, "point", Maps(vectors, 2)) == is_valid


async def test_a_component_is_read_if_every_point_has_it():
    points = Objects([Point(4979, 1, 2, 3), Point(7203, 4, 5)])
    for name in ("X", "y", "srid", "crs", "z", "latitude"):
        is_shared = name not in ("z", "latitude")
        assert await is_computed(TABLE, ".", points, Scalar(name, 2)) == is_shared
