"""Tests of JSON queries that return pages."""

from typing import Literal, cast

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.errors import (
    InvalidRequest,
    OutcomeUnknown,
)
from cluster_core.graph.model.entities import Vertex
from cluster_core.scan.cursor import cursor_timestamp, encode_cursor, position_of
from cluster_core.scan.plan import (
    Comparison,
    Direction,
    FindEdges,
    FindNodes,
    Neighbours,
    OrderBy,
    Query,
    ShortestPath,
    Traverse,
)
from cluster_core.scan.results import (
    PathRow,
)
from tests.cluster_core.query.shapes import star
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


@pytest.mark.parametrize(
    "query",
    [
        FindNodes(limit=4),
        FindNodes(limit=4, order_by=(OrderBy("n", descending=True),)),
        FindEdges(limit=4),
    ],
)
async def test_all_pages_read_the_snapshot_of_the_first(cluster: TwoNodes, query: Query) -> None:
    hub, edges = star(cluster, 12)
    assert isinstance(query, FindNodes | FindEdges)
    first = await cluster.ask(query)
    at = cluster.now
    assert first.cursor is not None
    for edge in edges[3:]:
        cluster.update(edge, n=0)
    cluster.delete(hub)
    rows = list(first.rows)
    cursor: str | None = first.cursor
    while cursor is not None:
        following = type(query)(limit=4, order_by=query.order_by, cursor=cursor)
        assert cursor_timestamp(following) == at
        result = await cluster.ask(following, at=at)
        rows += result.rows
        cursor = result.cursor
    then = cluster.snapshots[at]
    expected = then.edges if isinstance(query, FindEdges) else then.vertices
    assert {cast("Vertex", row).digest: row for row in rows} == expected


@pytest.mark.parametrize("cursor", ["", "x", "####", "AAAA", "A" * 100, "é"])
async def test_an_invalid_cursor_is_refused(cluster: TwoNodes, cursor: str) -> None:
    with pytest.raises(InvalidRequest, match="cursor"):
        await cluster.ask(FindNodes(cursor=cursor))


async def test_a_cursor_is_bound_to_its_query_and_timestamp(cluster: TwoNodes) -> None:
    star(cluster, 5)
    cursor = (await cluster.ask(FindNodes(limit=2))).cursor
    await cluster.ask(FindNodes(limit=3, cursor=cursor))
    with pytest.raises(InvalidRequest, match="another query"):
        await cluster.ask(FindNodes(labels=("Ray",), cursor=cursor))
    with pytest.raises(InvalidRequest, match="another query"):
        await cluster.ask(FindEdges(cursor=cursor))
    with pytest.raises(InvalidRequest, match="another point in time"):
        await cluster.ask(FindNodes(cursor=cursor), at=cluster.now - 1)


async def test_a_cursor_names_its_partition_count(cluster: TwoNodes) -> None:
    star(cluster, 5)
    query = FindNodes(limit=2, cursor=(await cluster.ask(FindNodes(limit=2))).cursor)
    position = position_of(query, cluster.now)
    assert position is not None
    assert query.cursor == encode_cursor(query, cluster.now, position, PARTITIONS)
    assert len((await cluster.ask(query)).rows) == 2


@pytest.mark.slow
async def test_a_page_of_a_hub_reads_one_entry_more_than_it_shows(cluster: TwoNodes) -> None:
    hub, _ = star(cluster, 3_000)
    result = await cluster.ask(Neighbours(vertex=hub, limit=5))
    assert len(result.rows) == 5
    assert result.cursor is not None
    assert result.statistics.scanned < 200


@pytest.mark.slow
@pytest.mark.parametrize("return_", ["nodes", "edges"])
@pytest.mark.parametrize("where_node", [None, Comparison("n", "ge", 5)])
async def test_a_traversal_reads_little_more_of_a_hub_than_it_shows(
    cluster: TwoNodes, return_: Literal["nodes", "edges"], where_node: Comparison | None
) -> None:
    hub, _ = star(cluster, 3_000)
    leaf = cluster.add_vertex(n=7)
    cluster.add_edge("K", leaf, hub)
    cluster.update(hub, n=8)
    for start, max_depth in ((hub, 1), (leaf, 2), (leaf, 4)):
        query = Traverse(
            start=(start,), max_depth=max_depth, limit=5, return_=return_, where_node=where_node
        )
        result = await cluster.ask(query)
        assert (len(result.rows), result.bound) == (5, "limit")
        assert result.statistics.scanned < 700


@pytest.mark.slow
async def test_a_traversal_stops_in_the_middle_of_a_hub_at_its_bounds(cluster: TwoNodes) -> None:
    hub, _ = star(cluster, 3_000)
    query = Traverse(start=(hub,), max_depth=1, limit=10_000)
    result = await cluster.ask(query, limits=LimitConfig(query_visited_max=100))
    assert (len(result.rows), result.bound) == (99, "visited")
    assert result.statistics.scanned < 3_500
    cluster.alpha.delay = cluster.rpc["beta"].delay = 0.2
    with pytest.raises(OutcomeUnknown, match="timeout_ms"):
        await cluster.ask(query, timeout=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("direction", ["out", "in", "both"])
async def test_a_path_does_not_read_a_hub_to_its_end(
    cluster: TwoNodes, direction: Direction
) -> None:
    """Whichever end it is, and where it lies between them: the other side has few edges."""
    hub, edges = star(cluster, 3_000)
    near = cluster.graph.edges[edges[7]].target
    end = cluster.add_vertex()
    cluster.add_edge("K", near, end)
    for source, target, length in ((hub, end, 2), (hub, near, 1)):
        ends = (target, source) if direction == "in" else (source, target)
        query = ShortestPath(source=ends[0], target=ends[1], direction=direction)
        result = await cluster.ask(query)
        assert [cast("PathRow", row).length for row in result.rows] == [length]
        assert result.statistics.scanned < 700
