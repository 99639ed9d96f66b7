"""Tests that composite, text and point indexes narrow their scans and never change a result."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.graph.model.ordering import order_key
from cluster_core.scan.plan import AllOf, Comparison, FindNodes
from tests.cluster_core.cypher.town import plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 400
LONG = "x" * 600
ODD = [LONG + "tail", LONG + "tall", "a\0b", "", 7, ["17"], True, None]
CREATE = f"""
    UNWIND range($first, {COUNT - 1}, 2) AS i
    WITH {{
        i: i, shelf: i % 4, slot: i / 4, day: date('2020-01-01') + duration({{days: 2 * i}}),
        at: CASE i % 2 WHEN 0 THEN point({{x: i / 4, y: i % 4}})
            ELSE point({{longitude: i - 200, latitude: 60}}) END,
        title: CASE WHEN i < size($odd) THEN $odd[i] ELSE 'no ' + toString(i) + '.' END
    }} AS p
    CREATE (n:Indexed:Plain)-[r:Indexed]->(n)-[s:Plain]->(n) SET n = p, r = p, s = p"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    """Half of the entries come from the backfill, and half from writes."""
    async with single_node(ClusterConfig(partition_count=2)) as node:
        await rows_of(node, CREATE, first=0, odd=ODD)
        for statement in (
            "CREATE INDEX FOR (n:Indexed) ON (n.shelf, n.slot)",
            "CREATE INDEX FOR (n:Indexed) ON (n.title, n.i)",
            "CREATE TEXT INDEX FOR (n:Indexed) ON (n.title)",
            "CREATE INDEX FOR (n:Indexed) ON (n.day)",
            "CREATE POINT INDEX FOR (n:Indexed) ON (n.at)",
            "CALL db.awaitIndexes()",
        ):
            await rows_of(node, statement)
        await rows_of(node, CREATE, first=1, odd=ODD)
        await rows_of(node, "MATCH (n {i: 20})-[r]->() SET n.slot = null, r.slot = null")
        await rows_of(node, "MATCH (n {i: 21}) DETACH DELETE n")
        yield node


@pytest.mark.parametrize("pattern", ["(x:{})", "()-[x:{}]->()"])
@pytest.mark.parametrize(
    ("condition", "count", "scanned_max"),
    [
        ("x.shelf = 1 AND x.slot = 9.0", 1, 10),
        ("x.shelf = 1 AND x.slot = 5", 0, 10),
        ("x.shelf IN [0, 3] AND x.slot > 96", 6, 20),
        ("x.shelf = 0", 100, 250),
        ("x.shelf > 2 AND x.slot = 1", 1, 250),
        ("x.title = $long + 'tail' AND x.i < 5", 1, 10),
        ("x.title = 'no 17.' AND x.i = 17", 1, 10),
        ("x.title STARTS WITH 'no 39'", 11, 30),
        ("x.title CONTAINS '17'", 14, COUNT + 30),
        ("x.title CONTAINS 'tall'", 1, COUNT + 30),
        ("x.title CONTAINS '\\u0000'", 1, 2 * COUNT),
        ("x.title ENDS WITH '17.'", 4, COUNT + 30),
        ("x.title ENDS WITH 'no 17'", 0, COUNT + 30),
        ("x.at = point({x: 3, y: 2})", 1, 10),
        ("point.withinBBox(x.at, point({x: 7, y: 1}), point({x: 9, y: 2}))", 3, 20),
        ("point.distance(point({x: 30, y: 0}), x.at) <= 2", 6, 30),
        ("2 > point.distance(x.at, point({x: 30, y: 0}))", 3, 30),
        ("point.distance(x.at, point({longitude: 1, latitude: 60})) < 230000", 5, 20),
        ("point.distance(x.at, point({longitude: 180, latitude: 60})) < 60000", 3, COUNT + 30),
    ],
)
async def test_an_index_finds_what_a_scan_finds(node, pattern, condition, count, scanned_max):
    # The statement writes nothing, but being a write keeps it from the column cache.
    text = (
        f"MATCH {pattern} WHERE {condition} FOREACH (i IN [] | CREATE ()) RETURN x.i ORDER BY x.i"
    )
    indexed, plain = (text.replace("{}", label) for label in ("Indexed", "Plain"))
    expected = await rows_of(node, plain, long=LONG)
    assert await rows_of(node, indexed, long=LONG) == expected
    assert len(expected) == count
    assert (
        await rows_of(node, indexed.replace("FOREACH (i IN [] | CREATE ())", ""), long=LONG)
        == expected
    )
    (seek, *_) = await plan_of(node, f"PROFILE {indexed}", long=LONG)
    assert seek.name.endswith("IndexSeek")
    assert seek.scanned <= scanned_max


async def paged(node, label, where):
    found, cursor = [], None
    while True:
        page = await node.execute_query(
            FindNodes(labels=(label,), where=where, limit=7, cursor=cursor)
        )
        found += [row.properties["i"] for row in page.rows]
        if (cursor := page.cursor) is None:
            return found


async def test_pages_of_a_range_that_looks_like_one_value_are_complete(node):
    days = await value_of(node, "RETURN [d IN range(0, 600) | date('2020') + duration({days: d})]")
    first, last, *_ = (it for it in days if order_key(it).endswith(b"\xff"))
    between = AllOf((Comparison("day", "gt", first), Comparison("day", "le", last)))
    for where in (Comparison("shelf", "eq", 2), between):
        assert await paged(node, "Indexed", where) == await paged(node, "Plain", where) != []
