"""Tests of JSON queries for paths."""

from collections.abc import Sequence
from typing import cast

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.errors import (
    InvalidRequest,
    TooLarge,
)
from cluster_core.scan.plan import (
    ShortestPath,
)
from cluster_core.scan.results import (
    PathRow,
)
from tests.cluster_core.query.shapes import chain, star
from tests.cluster_core.query.two_nodes import TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


async def test_a_depth_limit_may_leave_only_a_heavier_path_with_fewer_edges(
    cluster: TwoNodes,
) -> None:
    """The lightest way to the middle has too many edges to go on from there."""
    a, b, c, d, e = (cluster.add_vertex() for _ in range(5))
    cluster.add_edge("K", a, b, w=1)
    cluster.add_edge("K", b, c, w=1)
    cluster.add_edge("K", a, c, w=5)
    cluster.add_edge("K", c, d, w=1)
    cluster.add_edge("K", d, e, w=1)
    lengths = []
    for max_depth in (4, 3, 2):
        query = ShortestPath(source=a, target=e, weight="w", max_depth=max_depth)
        lengths.append([cast("PathRow", row).length for row in (await cluster.ask(query)).rows])
    assert lengths == [[4], [7], []]


async def test_expanding_a_vertex_again_is_nearly_free(cluster: TwoNodes) -> None:
    """Each vertex of the chain leads to the hub as well: the fewer edges, the heavier."""
    hub, _ = star(cluster, 400)
    vertices = chain(cluster, 10)
    for hops, vertex in enumerate(vertices):
        cluster.add_edge("K", vertex, hub, n=40 - 3 * hops)
    target = cluster.add_vertex()
    cluster.add_edge("K", vertices[0], target, n=50)
    for ray in cluster.graph.edges.copy():
        if cluster.graph.edges[ray].source == hub:
            cluster.update(ray, n=100)
    query = ShortestPath(source=vertices[0], target=target, weight="n")
    result = await cluster.ask(query, limits=LimitConfig(query_held_max=500))
    assert [cast("PathRow", row).length for row in result.rows] == [50]
    assert result.statistics.scanned < 1_500


async def test_only_the_lightest_of_parallel_edges_is_kept(cluster: TwoNodes) -> None:
    a, b, c = (cluster.add_vertex() for _ in range(3))
    edges = [cluster.add_edge("K", a, b, n=abs(70 - n)) for n in range(150)]
    cluster.add_edge("K", b, c, n=1)
    query = ShortestPath(source=a, target=c, weight="n")
    (row,) = (await cluster.ask(query, limits=LimitConfig(query_held_max=10))).rows
    path = cast("PathRow", row)
    assert (path.length, path.edges[0].digest) == (1, edges[70])


async def test_a_path_with_weights_holds_no_more_edges_than_its_bound(cluster: TwoNodes) -> None:
    hub, edges = star(cluster, 300)
    query = ShortestPath(source=hub, target=cluster.graph.edges[edges[9]].target, weight="n")
    assert (await cluster.ask(query, limits=LimitConfig(query_held_max=400))).rows
    with pytest.raises(TooLarge, match="query_held_max") as caught:
        await cluster.ask(query, limits=LimitConfig(query_held_max=200))
    assert caught.value.extra == {"limit": 200, "name": "query_held_max"}


@pytest.mark.slow
async def test_a_prefetched_hub_is_read_only_if_the_search_reaches_it(
    cluster: TwoNodes,
) -> None:
    hub, _ = star(cluster, 3_000)
    source, middle, target = (cluster.add_vertex() for _ in range(3))
    cluster.add_edge("K", source, middle, w=2)
    cluster.add_edge("K", middle, target, w=2)
    limits = LimitConfig(query_scanned_max=5_000)
    query = ShortestPath(source=source, target=target, weight="w")
    to_hub = cluster.add_edge("K", source, hub, w=5)
    result = await cluster.ask(query, limits=limits)
    assert [cast("PathRow", row).length for row in result.rows] == [4]
    assert result.statistics.scanned < 3_000
    cluster.update(to_hub, w=3)
    with pytest.raises(TooLarge, match="query_scanned_max"):
        await cluster.ask(query, limits=limits)


async def test_a_weighted_search_prefetches_the_next_vertices(
    cluster: TwoNodes,
) -> None:
    hub, edges = star(cluster, 100)
    target = cluster.add_vertex()
    for edge in edges:
        cluster.add_edge("K", cluster.graph.edges[edge].target, target, n=200)
    cluster.alpha.requests = 0
    query = ShortestPath(source=hub, target=target, weight="n")
    (row,) = (await cluster.ask(query)).rows
    assert cast("PathRow", row).length == 200
    assert cluster.alpha.requests <= 8


@pytest.mark.parametrize(("weights", "length"), [([3], 3), ([(1 << 63) - 1], (1 << 63) - 1)])
async def test_integer_weights_give_an_integer_length(
    cluster: TwoNodes, weights: list[int], length: int
) -> None:
    found = await length_of_chain(cluster, weights)
    assert (found, type(found)) == (length, int)


async def test_a_length_beyond_64_bits_is_a_float(cluster: TwoNodes) -> None:
    found = await length_of_chain(cluster, [(1 << 63) - 1] * 3)
    assert (found, type(found)) == (3 * 2.0**63, float)


async def test_nan_is_no_weight(cluster: TwoNodes) -> None:
    with pytest.raises(InvalidRequest, match="negative or not a number"):
        await length_of_chain(cluster, [1.0, float("nan")])


async def test_a_non_finite_length_is_an_error(cluster: TwoNodes) -> None:
    with pytest.raises(InvalidRequest, match="the weights of the lightest path") as caught:
        await length_of_chain(cluster, [1e308, 1e308])
    assert [problem["where"] for problem in caught.value.extra["errors"]] == ["weight"]


async def length_of_chain(cluster: TwoNodes, weights: Sequence[float]) -> float:
    vertices = [cluster.add_vertex() for _ in range(len(weights) + 1)]
    for near, far, weight in zip(vertices, vertices[1:], weights, strict=False):
        cluster.add_edge("K", near, far, w=weight)
    query = ShortestPath(source=vertices[0], target=vertices[-1], weight="w")
    (row,) = (await cluster.ask(query)).rows
    return cast("PathRow", row).length


async def test_an_invalid_weight_matters_only_if_the_search_reaches_it(
    cluster: TwoNodes,
) -> None:
    source, middle, aside, target = (cluster.add_vertex() for _ in range(4))
    cluster.add_edge("K", source, middle, w=1)
    last = cluster.add_edge("K", middle, target, w=1)
    cluster.add_edge("K", source, aside, w=4)
    cluster.add_edge("K", aside, target, w="heavy")
    query = ShortestPath(source=source, target=target, weight="w")
    (row,) = (await cluster.ask(query)).rows
    assert cast("PathRow", row).length == 2
    cluster.update(last, w=9)
    with pytest.raises(InvalidRequest, match="edge bafyrei"):
        await cluster.ask(query)


@pytest.mark.parametrize("inward", [False, True])
async def test_a_non_numeric_weight_is_not_sent_between_servers(
    cluster: TwoNodes, monkeypatch: pytest.MonkeyPatch, inward: bool
) -> None:
    a, b = cluster.add_vertex(), cluster.add_vertex()
    while cluster.alpha.serving_node(cluster.home(a)) == "alpha":
        a = cluster.add_vertex()
    cluster.add_edge("K", a, b, w="x" * 100_000)
    answers: list[bytes] = []
    run_remote = cluster.alpha.run_remote

    async def recorded(node: str, task: bytes) -> bytes:
        answers.append(await run_remote(node, task))
        return answers[-1]

    monkeypatch.setattr(cluster.alpha, "run_remote", recorded)
    ends = {"source": b, "target": a, "direction": "in"} if inward else {"source": a, "target": b}
    with pytest.raises(InvalidRequest, match="negative or not a number"):
        await cluster.ask(ShortestPath(weight="w", **ends))
    assert answers
    # The last one is read to say in the error which edge it is.
    assert max(map(len, answers[:-1])) < 1_000


@pytest.mark.parametrize("weight", [-1, "heavy", True])
async def test_an_invalid_weight_is_refused_and_its_edge_named(
    cluster: TwoNodes, weight: int | str
) -> None:
    a, b = cluster.add_vertex(), cluster.add_vertex()
    cluster.add_edge("K", a, b, w=weight)
    with pytest.raises(InvalidRequest, match="edge bafyrei"):
        await cluster.ask(ShortestPath(source=a, target=b, weight="w"))


async def test_a_path_from_a_vertex_to_itself_is_the_vertex(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex()
    cluster.add_edge("K", vertex, vertex)
    for weight in (None, "w"):
        query = ShortestPath(source=vertex, target=vertex, weight=weight)
        (row,) = (await cluster.ask(query)).rows
        assert row == PathRow(nodes=[cluster.graph.vertices[vertex]], edges=[], length=0)
