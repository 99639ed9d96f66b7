"""Tests of points in statements: as values, properties, index entries and unique keys."""

from collections.abc import AsyncIterator
from contextlib import closing

import pytest
import pytest_asyncio

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import AlreadyExists
from cluster_core.graph.model.events import Change
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Date
from cluster_core.scan.plan import Comparison, FindNodes
from tests.cluster_core.cypher.town import STORAGES, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

GRID = [Point(7203, x, y) for x in range(10) for y in range(10)]
ORIGIN = "point({x: 0, y: 0})"


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request: pytest.FixtureRequest) -> AsyncIterator[KotobaCluster]:
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await rows_of(node, "UNWIND $all AS at CREATE (:Site {at: at})", all=GRID * 2)
        await rows_of(node, "CREATE (:Site {at: 'nowhere'}), (:Raw {latitude: 2, longitude: 1})")
        yield node


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("RETURN point({x: 1, y: null})", None),
        (f"RETURN {ORIGIN} IS :: POINT AND [{ORIGIN}] IS :: PROPERTY VALUE", True),
        ("MATCH (n:Raw) RETURN point(n)", Point(4326, 1, 2)),
        ("WITH point({longitude: 1, latitude: 2, z: 3}) AS p RETURN p.height + p['Y']", 5.0),
        ("RETURN toString(point({x: 1, y: 1e9}))", "point({x: 1.0, y: 1.0E9, crs: 'cartesian'})"),
        (f"RETURN valueType([{ORIGIN}])", "LIST<POINT NOT NULL> NOT NULL"),
        (f"RETURN {ORIGIN} = point({{x: 0.0, y: -0.0}})", True),
        (f"RETURN {ORIGIN} = point({{longitude: 0, latitude: 0}})", False),
        (f"RETURN {ORIGIN} < point({{x: 1, y: 1}})", None),
        (f"MATCH (s:Site) WHERE s.at > {ORIGIN} RETURN count(*)", 0),
        (f"MATCH (s:Site {{at: {ORIGIN}}}) RETURN count(*)", 2),
        (f"MATCH (s:Site) WHERE s.at IN [{ORIGIN}, 1] RETURN count(*)", 2),
        (f"MATCH (s:Site) WHERE point.distance(s.at, {ORIGIN}) <= 1 RETURN count(*)", 6),
        (f"MATCH (s:Site) WHERE point.withinBBox({ORIGIN}, s.at, s.at) RETURN count(*)", 2),
        ("MATCH (s:Site) RETURN count(DISTINCT s.at)", 101),
        ("MATCH (s:Site) WITH s.at AS at, count(*) AS n WHERE n = 2 RETURN count(*)", 100),
        ("MATCH (a:Site), (b:Site) WHERE a.at = b.at RETURN count(*)", 401),
        ("MATCH (s:Site) RETURN s.at ORDER BY s.at DESC SKIP 3 LIMIT 1", Point(7203, 9, 8)),
        ("MATCH (s:Site) RETURN min(s.at)", Point(7203, 0, 0)),
    ],
)
async def test_a_statement_returns_the_expected_value(node, statement, expected) -> None:
    assert await value_of(node, statement) == expected


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("point({latitude: 91, longitude: 0})", r"point\(\): latitude must be from -90 to 90"),
        (f"{ORIGIN}.z", "a cartesian point has no component 'z'"),
        (f"{ORIGIN}.latitude", "a cartesian point has no component 'latitude'"),
        (f"point.distance({ORIGIN}, 'here')", "takes a point, not a string"),
    ],
)
async def test_an_invalid_expression_is_refused(node, expression, message) -> None:
    with pytest.raises(CypherError, match=message):
        await rows_of(node, f"RETURN {expression}")


async def test_points_sort_by_system_between_lists_and_temporal_values(node) -> None:
    ordered = [[1], Point(4326, 9, 9), Point(4979, 0, 0, 0), *GRID[9:11], Date(0), "a"]
    statement = "UNWIND $all AS one WITH one ORDER BY one RETURN collect(one)"
    assert await value_of(node, statement, all=ordered[::-1]) == ordered


async def test_a_point_can_be_indexed_and_unique(node) -> None:
    await rows_of(node, "CREATE CONSTRAINT FOR (w:Well) REQUIRE w.at IS UNIQUE")
    await rows_of(node, "CREATE INDEX FOR (w:Well) ON (w.pipes)")
    await rows_of(node, "CALL db.awaitIndexes(60)")
    for longitude in (-170, 190):
        merge = "MERGE (w:Well {at: point({longitude: $x, latitude: 0})}) SET w.pipes = $pipes"
        await rows_of(node, merge, x=longitude, pipes=GRID[:2])
    with pytest.raises(AlreadyExists):
        await rows_of(node, "CREATE (:Well {at: $at})", at=Point(4326, -170, 0))
    where = Comparison("pipes", "eq", GRID[:2])
    found = await node.execute_query(FindNodes(labels=("Well",), where=where))
    assert (len(found.rows), found.statistics.index) == (1, "Well.pipes")


async def test_a_retry_gets_the_stored_points(node) -> None:
    statement = f"CREATE (n:Once {{at: {ORIGIN}}}) RETURN n, point({{x: rand(), y: 0}})"
    (first,), (again,) = [
        (await node.execute_cypher(statement, idempotency_key="once")).rows for _ in range(2)
    ]
    assert (again[0].properties, again[1]) == ({"at": GRID[0]}, first[1])


async def test_the_change_feed_has_stored_points(node) -> None:
    events = node.subscribe_events(("Change",), labels=("Buoy",), entities=True, since=node.now())
    with closing(events):
        await rows_of(node, "CREATE (:Buoy {at: $at})", at=GRID[1])
        change = await anext(one async for one in events if isinstance(one, Change))
    assert change.entity.properties == {"at": GRID[1]}
