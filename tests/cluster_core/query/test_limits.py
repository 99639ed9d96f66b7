"""Tests of JSON queries at their limits."""

from typing import cast

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.errors import (
    InvalidRequest,
    TooLarge,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.scan.plan import (
    Comparison,
    Count,
    FindEdges,
    FindNodes,
    Get,
    Neighbours,
    OrderBy,
    Query,
    ShortestPath,
    Traverse,
)
from cluster_core.scan.results import (
    CountRow,
    GraphRow,
    PathRow,
    TraversedEdge,
)
from tests.cluster_core.query.shapes import SMALL_ANSWERS, chain, star
from tests.cluster_core.query.two_nodes import TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


@pytest.mark.parametrize("query", [FindNodes(), FindEdges()])
async def test_a_scan_that_ends_early_resumes_at_its_cursor(
    cluster: TwoNodes, query: Query
) -> None:
    assert isinstance(query, FindNodes | FindEdges)
    star(cluster, 300)
    limits = LimitConfig(query_scanned_max=100)
    rows: list[object] = []
    cursor, bounds = None, set()
    for _ in range(200):
        result = await cluster.ask(type(query)(cursor=cursor), limits=limits)
        rows += result.rows
        bounds.add(result.bound)
        cursor = result.cursor
        if cursor is None:
            break
    graph = cluster.graph
    entities: list[Vertex | Edge] = list(graph.vertices.values())
    if isinstance(query, FindEdges):
        entities = list(graph.edges.values())
    assert rows == sorted(entities, key=lambda each: (cluster.home_of(each), each.digest))
    assert "scanned" in bounds


async def test_an_ordered_scan_that_ends_early_has_no_cursor(cluster: TwoNodes) -> None:
    star(cluster, 300)
    limits = LimitConfig(query_scanned_max=100)
    result = await cluster.ask(FindNodes(order_by=(OrderBy("n"),)), limits=limits)
    assert (result.cursor, result.truncated, result.bound) == (None, True, "scanned")


async def test_a_count_that_ends_early_is_a_lower_bound(cluster: TwoNodes) -> None:
    star(cluster, 300)
    result = await cluster.ask(Count(), limits=LimitConfig(query_scanned_max=100))
    assert 0 < cast("CountRow", result.rows[0]).count < 301
    assert result.bound == "scanned"


@pytest.mark.parametrize(
    ("query", "why"),
    [
        (Count(group_by="@colour"), "'@colour' is unknown; use the name of a property, @label"),
        (Count(of="nodes", group_by="@target"), "only edges have a target; use of: edges"),
    ],
)
async def test_an_invalid_grouping_is_refused(cluster: TwoNodes, query: Count, why: str) -> None:
    with pytest.raises(InvalidRequest, match=why):
        await cluster.ask(query)


async def test_grouping_by_endpoint_ignores_an_index_on_a_property_of_that_name(
    cluster: TwoNodes,
) -> None:
    hub, _ = star(cluster, 3)
    cluster.finish_index(cluster.begin_index("K", "@source"))
    result = await cluster.ask(Count(of="edges", label="K", group_by="@source"))
    assert result.rows == [CountRow(count=3, group=cid_text(hub))]


async def test_too_many_groups_are_an_error(cluster: TwoNodes) -> None:
    star(cluster, 30)
    limits = LimitConfig(query_rows_max=10)
    with pytest.raises(TooLarge, match="query_rows_max"):
        await cluster.ask(Count(labels=("Ray",), group_by="n"), limits=limits)


@pytest.mark.parametrize("indexed", [False, True])
async def test_groups_of_too_many_bytes_are_an_error(cluster: TwoNodes, indexed: bool) -> None:
    """Those of one node, or of all of them together; without their values on the way."""
    for n in range(12):
        cluster.add_vertex("L", text=f"{n}" + "x" * 400)
    if indexed:
        cluster.finish_index(cluster.begin_index("L", "text"))
    query = Count(labels=("L",), group_by="text")
    assert len((await cluster.ask(query)).rows) == 12
    for size_max in (1_000, 4_000):
        with pytest.raises(TooLarge, match="query_bytes_max"):
            await cluster.ask(query, limits=LimitConfig(query_bytes_max=size_max))


@pytest.mark.parametrize("order_by", [(), (OrderBy("n"),)])
async def test_pages_end_before_the_byte_limit(
    cluster: TwoNodes, order_by: tuple[OrderBy, ...]
) -> None:
    for n in range(40):
        cluster.add_vertex(n=n, text="x" * 1_000)
    limits = SMALL_ANSWERS
    rows: list[object] = []
    cursor = None
    while True:
        result = await cluster.ask(FindNodes(order_by=order_by, cursor=cursor), limits=limits)
        assert len(result.rows) <= 6
        rows += result.rows
        cursor = result.cursor
        if cursor is None:
            break
        assert result.bound == "bytes"
    if order_by:
        assert [cast("Vertex", row).properties["n"] for row in rows] == list(range(40))
    assert {cast("Vertex", row).digest for row in rows} == set(cluster.graph.vertices)


async def test_rows_of_any_kind_end_before_the_byte_limit(cluster: TwoNodes) -> None:
    hub = cluster.add_vertex()
    far = [cluster.add_vertex(text="x" * 1_000) for _ in range(20)]
    for each in far:
        cluster.add_edge("K", hub, each, text="x" * 1_000)
    limits = SMALL_ANSWERS
    queries: list[Query] = [Get(cids=tuple(far)), Traverse(start=(hub,))]
    for query in queries:
        result = await cluster.ask(query, limits=limits)
        assert 0 < len(result.rows) <= 6
        assert (result.truncated, result.bound) == (True, "bytes")
    rows: list[object] = []
    cursor = None
    while True:
        result = await cluster.ask(Neighbours(vertex=hub, cursor=cursor), limits=limits)
        rows += result.rows
        cursor = result.cursor
        if cursor is None:
            break
    assert [cast("Edge", row).target for row in rows] == sorted(far)


async def test_a_traversal_visits_no_more_than_its_bound(cluster: TwoNodes) -> None:
    hub, _ = star(cluster, 50)
    limits = LimitConfig(query_visited_max=20)
    result = await cluster.ask(Traverse(start=(hub,), max_depth=2), limits=limits)
    assert len(result.rows) == 19
    assert (result.truncated, result.bound) == (True, "visited")
    edges = await cluster.ask(Traverse(start=(hub,), max_depth=2, return_="edges"), limits=limits)
    assert len(edges.rows) == 19
    assert edges.bound == "visited"


async def test_a_traversal_follows_no_more_edges_than_its_bound(cluster: TwoNodes) -> None:
    """Many edges between few vertices, in one hop and in several."""
    a, b = cluster.add_vertex(), cluster.add_vertex()
    for _ in range(30):
        cluster.add_edge("K", a, b)
        cluster.add_edge("K", b, a)
    for depth, visited_max in ((1, 20), (2, 50)):
        query = Traverse(start=(a,), max_depth=depth, return_="edges")
        result = await cluster.ask(query, limits=LimitConfig(query_visited_max=visited_max))
        assert len({cast("TraversedEdge", row).edge.digest for row in result.rows}) == visited_max
        assert (result.truncated, result.bound) == (True, "visited")
    assert not (await cluster.ask(query, limits=LimitConfig(query_visited_max=60))).truncated


@pytest.mark.slow
async def test_a_traversal_reads_no_more_than_its_bound(cluster: TwoNodes) -> None:
    hub, _ = star(cluster, 2_000)
    limits = LimitConfig(query_scanned_max=500)
    result = await cluster.ask(Traverse(start=(hub,)), limits=limits)
    assert (result.truncated, result.bound) in {(True, "scanned"), (True, "limit")}
    assert result.statistics.scanned < 1_000


async def test_a_counting_traversal_ignores_the_limit_and_stops_only_at_a_bound(
    cluster: TwoNodes,
) -> None:
    hub, _ = star(cluster, 300)
    for min_depth, count in ((0, 301), (1, 300), (2, 0)):
        query = Traverse(start=(hub,), min_depth=min_depth, max_depth=2, limit=1, return_="count")
        result = await cluster.ask(query)
        assert (result.rows, result.bound) == ([CountRow(count=count)], None)
    query = Traverse(start=(hub,), return_="count")
    result = await cluster.ask(query, limits=LimitConfig(query_visited_max=100))
    assert (result.rows, result.bound) == ([CountRow(count=99)], "visited")
    result = await cluster.ask(query, limits=LimitConfig(query_scanned_max=100))
    assert 0 < cast("CountRow", result.rows[0]).count < 300
    assert (result.truncated, result.bound) == (True, "scanned")


async def test_a_graph_result_includes_all_start_vertices_despite_limit_and_filter(
    cluster: TwoNodes,
) -> None:
    vertices = [cluster.add_vertex(n=n) for n in range(3)]
    query = Traverse(
        start=tuple(vertices), return_="graph", limit=1, where_node=Comparison("n", "eq", 7)
    )
    result = await cluster.ask(query)
    nodes = [cluster.graph.vertices[each] for each in vertices]
    assert (result.rows, result.bound) == ([GraphRow(nodes=nodes, edges=[])], None)


async def test_a_graph_truncated_by_bytes_has_no_dangling_edge(cluster: TwoNodes) -> None:
    hub = cluster.add_vertex()
    for n in range(20):
        cluster.add_edge("K", hub, cluster.add_vertex(text="x" * 1_000), n=n)
    result = await cluster.ask(Traverse(start=(hub,), return_="graph"), limits=SMALL_ANSWERS)
    row = cast("GraphRow", result.rows[0])
    assert {end for edge in row.edges for end in (edge.source, edge.target)} == {
        node.digest for node in row.nodes
    }
    assert 1 <= len(row.edges) < 6
    assert (result.truncated, result.bound) == (True, "bytes")


@pytest.mark.parametrize("weight", [None, "n"])
async def test_a_path_search_that_hits_a_bound_is_an_error_not_an_empty_result(
    cluster: TwoNodes, weight: str | None
) -> None:
    vertices = chain(cluster, 30)
    query = ShortestPath(source=vertices[0], target=vertices[-1], max_depth=40, weight=weight)
    (row,) = (await cluster.ask(query)).rows
    assert cast("PathRow", row).length == 29
    with pytest.raises(TooLarge, match="query_visited_max"):
        await cluster.ask(query, limits=LimitConfig(query_visited_max=10))
    with pytest.raises(TooLarge, match="query_scanned_max"):
        await cluster.ask(query, limits=LimitConfig(query_scanned_max=15))
