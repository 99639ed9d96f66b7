"""Tests of points: construction, geometry and encodings."""

import math

import msgspec
import pytest
from cbor2 import dumps
from hypothesis import given

from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.blocks import decode_properties, encode_properties
from cluster_core.graph.model.spatial import EARTH_RADIUS_M, Point, distance, is_within_box
from cluster_core.graph.model.values import Value, message_decoder, value_from_json
from cluster_core.jobs.archive.rows import are_properties
from tests.cluster_core.graph.strategies import points


@pytest.mark.parametrize(
    ("entries", "fields"),
    [
        ({"x": 1, "y": 2, "name": "ignored"}, (7203, 1, 2)),
        ({"X": 1, "Y": 2, "Z": 3}, (9157, 1, 2, 3)),
        ({"latitude": 2, "longitude": 1}, (4326, 1, 2)),
        ({"latitude": 2, "longitude": 1, "height": 3}, (4979, 1, 2, 3)),
        ({"latitude": 2, "longitude": 1, "z": 3}, (4979, 1, 2, 3)),
        ({"x": 1, "y": 2, "crs": "WGS-84-2D", "srid": 4326}, (4326, 1, 2)),
        ({"x": 1, "y": 2, "height": 3, "srid": 4979}, (4979, 1, 2, 3)),
        ({"latitude": 90, "longitude": 181}, (4326, -179, 90)),
        ({"latitude": -90, "longitude": -540}, (4326, -180, -90)),
        ({"x": 181, "y": 91}, (7203, 181, 91)),
    ],
)
def test_the_keys_of_a_map_determine_the_point(entries, fields) -> None:
    assert Point.from_map(entries).order() == fields


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        ({"x": 1, "latitude": 2}, "needs x and y, or longitude and latitude"),
        ({"longitude": 1, "crs": "wgs-84"}, "needs longitude and latitude"),
        ({"longitude": 1, "latitude": 2, "crs": "cartesian"}, "needs x and y"),
        ({"longitude": 1, "latitude": 90.1}, "latitude must be from -90 to 90"),
        ({"x": math.nan, "y": 1}, "x must be finite"),
        ({"longitude": math.inf, "latitude": 1}, "longitude must be finite"),
        ({"x": "1", "y": 2}, "x must be a number"),
        ({"x": 1, "y": True}, "y must be a number"),
        ({"x": 1, "y": 2, "z": 3, "crs": "cartesian"}, "has 2 coordinates, not 3"),
        ({"x": 1, "y": 2, "crs": "mercator"}, "crs must be one of"),
        ({"x": 1, "y": 2, "srid": [1]}, "srid must be one of"),
        ({"x": 1, "y": 2, "crs": "wgs-84", "srid": 7203}, "has srid 4326"),
    ],
)
def test_an_invalid_map_is_refused(entries, message) -> None:
    with pytest.raises(ValueError, match=message):
        Point.from_map(entries)


def test_geographic_distances_follow_great_circles() -> None:
    degree = EARTH_RADIUS_M * math.pi / 180
    assert distance(Point(4326, 179.5, 0), Point(4326, -179.5, 0)) == pytest.approx(degree)
    assert distance(Point(4326, 0, 8), Point(4326, 180, -8)) == pytest.approx(180 * degree)
    assert distance(Point(4979, 5, 5, 10), Point(4979, 5, 5, 40)) == 30
    assert distance(Point(4326, 0, 0), Point(7203, 0, 0)) is None


@given(points, points)
def test_a_distance_is_symmetric_and_never_nan(one: Point, other: Point) -> None:
    assert distance(one, one) == 0
    assert distance(one, other) == pytest.approx(distance(other, one))


def test_only_a_geographic_box_crosses_the_180th_meridian() -> None:
    def inside(srid: int, west: float, east: float) -> list[int]:
        box = Point(srid, west, 0), Point(srid, east, 1)
        return [x for x in (-180, -170, 0, 170, 180) if is_within_box(Point(srid, x, 1), *box)]

    assert inside(4326, 170, -175) == [-180, 170, 180]
    assert inside(4326, -175, 170) == [-170, 0, 170]
    assert inside(7203, 170, -175) == []
    assert is_within_box(Point(4326, 0, 0), Point(4326, -1, 1), Point(4326, 1, -1)) is False
    assert is_within_box(Point(9157, 0, 0, 2), Point(9157, 0, 0, 0), Point(9157, 1, 1, 1)) is False
    assert is_within_box(Point(7203, 0, 0), Point(4326, 0, 0), Point(4326, 1, 1)) is None


def test_equal_points_have_equal_bytes() -> None:
    alike = Point(4326, 0, 0), Point(4326, -0.0, -0.0), Point(4326, -360, 0.0)
    assert len({encode_properties({"at": one}) for one in alike}) == 1


@pytest.mark.parametrize("value", [[7203, 1.0, 2.0], "point({x: 1, y: 2})", b"\xa1\x65point"])
def test_no_other_value_is_read_as_a_point(value: Value) -> None:
    properties = {"point": value}
    assert decode_properties(encode_properties(properties)) == properties


@pytest.mark.parametrize("fields", [[4326, 200.0, 0.0], [4326, 0.0, 91.0], [1, 0.0, 0.0], [], "a"])
def test_a_damaged_encoding_is_refused(fields) -> None:
    assert not are_properties(dumps({"at": {"point": fields}}))


@pytest.mark.parametrize("payload", [b"", b"\x01", b"\x90", b"\x93\x01\x02\x03"])
def test_a_damaged_message_is_refused(payload: bytes) -> None:
    with pytest.raises(msgspec.ValidationError):
        message_decoder(Value)(msgspec.msgpack.encode(msgspec.msgpack.Ext(44, payload)))


@pytest.mark.parametrize(
    "fields",
    [None, {"x": 1, "y": 2}, {"srid": 7203, "x": 1, "y": 2, "z": 3}, {"srid": 1, "x": 1, "y": 2}],
)
def test_invalid_json_is_refused(fields) -> None:
    with pytest.raises(InvalidRequest, match="at: invalid point: "):
        value_from_json({"/": {"point": fields}}, "at")
