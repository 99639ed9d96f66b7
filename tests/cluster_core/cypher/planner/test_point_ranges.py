"""Tests that spatial predicates use an index, and that its range has all their matches."""

import random

import pytest
from hypothesis import given

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.parser.expressions import Binary, Call, Slot
from cluster_core.cypher.planner.point_ranges import regions_in
from cluster_core.graph.model.spatial import Point, distance
from tests.cluster_core.cypher.town import STORAGES, plan_of, rows_of, value_of
from tests.cluster_core.graph.strategies import points
from tests.cluster_core.single_node import single_node

CIRCLE, _ = regions_in(Binary("<=", Call("point.distance", [Slot(0), Slot(1)]), Slot(2)))


def _require_in_range(centre: Point, other: Point) -> None:
    first, last = CIRCLE.range_of(centre, distance(centre, other))
    assert first.order() <= other.order() <= last.order(), (centre, other)


@given(points, points)
def test_the_range_of_a_circle_has_its_border(centre: Point, other: Point) -> None:
    dimensions = centre.system.dimensions
    x, y, *rest = *other.coordinates, 0.0
    y = max(-90, min(y, 90)) if centre.system.is_geographic else y
    _require_in_range(centre, Point(centre.srid, *(x, y, *rest)[:dimensions]))


def test_the_range_of_a_circle_has_its_border_near_the_poles_and_the_180th_meridian() -> None:
    chance = random.Random(0)
    for _ in range(3_000):
        x, y = chance.choice((0, 179.9, 180)), chance.choice((0, 60, 89.9, 90 - 1e-12, 90))
        dx, dy = (chance.uniform(-1, 1) * 10 ** chance.randint(-14, 2) for _ in range(2))
        _require_in_range(Point(4326, x, y), Point(4326, x + dx, max(-90, min(y + dy, 90))))


PREDICATES = [
    "point.distance(s.at, $a) < 1200000",
    "1200000.0 >= point.distance($west, s.at)",
    "point.distance(s.at, $a) > 1200000",
    "point.distance(s.at, point({x: 0, y: 0})) <= 1",
    "point.distance(s.at, $a) < $text",
    "point.distance(s.at, $text) < 1",
    "point.withinBBox(s.at, $a, $b)",
    "point.withinBBox(s.at, $b, $west)",
    "point.withinBBox(s.at, $a, null)",
    "NOT point.withinBBox(s.at, $a, $b)",
]


@pytest.mark.parametrize("storage", STORAGES)
async def test_an_index_narrows_spatial_predicates_and_keeps_their_results(storage: str) -> None:
    places = [Point(4326, x, y) for x in range(-180, 180, 10) for y in (0, 10, 80)]
    places += [Point(7203, 0, 1), "nowhere"]
    given = {"a": Point(4326, 0, 0), "b": Point(4326, 20, 10), "west": Point(4326, -179, 10)}
    given["text"] = "a"
    async with single_node(ClusterConfig(partition_count=2, storage=STORAGES[storage])) as node:
        await rows_of(node, "CREATE POINT INDEX FOR (s:Site) ON (s.at)")
        await rows_of(node, "CALL db.awaitIndexes(60)")
        await rows_of(node, "UNWIND $all AS at CREATE (:Site {at: at})", all=places)
        for predicate in PREDICATES:
            plain = f"UNWIND $all AS at WITH {{at: at}} AS s WHERE {predicate} RETURN count(*)"
            expected = await value_of(node, plain, all=places, **given)
            match = f"MATCH (s:Site) WHERE {predicate}"
            assert await value_of(node, f"{match} RETURN count(*)", **given) == expected, predicate
            assert len(await rows_of(node, f"{match} RETURN s", **given)) == expected, predicate
        join = "MATCH (a:Site), (s:Site) WHERE point.distance(a.at, s.at) < 1 RETURN count(*)"
        assert await value_of(node, join) == len(places) - 1
        near = f"MATCH (s:Site) WHERE {PREDICATES[0]} RETURN s"
        assert any("IndexSeek" in it.name for it in await plan_of(node, f"EXPLAIN {near}"))
        assert (await node.execute_cypher(near, given)).scanned < len(places) / 2
