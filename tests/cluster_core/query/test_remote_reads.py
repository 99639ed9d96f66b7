"""Tests of JSON queries that read from another server."""

import pytest

from cluster_core.errors import (
    NoLeader,
    Unreachable,
)
from cluster_core.scan import scatter_gather
from cluster_core.scan.host import ReadAgain, ReadPoint
from cluster_core.scan.plan import (
    Comparison,
    Count,
    FindNodes,
    Get,
    Neighbours,
    Query,
    ShortestPath,
    Traverse,
)
from tests.cluster_core.query.shapes import star
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


async def test_a_hop_sends_one_request_to_each_other_server(cluster: TwoNodes) -> None:
    hub = next(each for each, _ in (star(cluster, 40) for _ in range(1)))
    cluster.alpha.requests = 0
    await cluster.ask(Traverse(start=(hub,), max_depth=1, limit=100))
    # Whether the start exists, its edges, the rows: each of them a request at most.
    assert cluster.alpha.requests <= 3
    cluster.alpha.requests = 0
    await cluster.ask(Count())
    assert cluster.alpha.requests == 1


async def test_hubs_and_wide_frontiers_are_read_in_pieces(
    cluster: TwoNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, edges = star(cluster, 60)
    for edge in edges[::3]:
        cluster.add_edge("L", cluster.graph.edges[edge].target, hub)
    query = Traverse(start=(hub,), direction="both", max_depth=2, limit=200)
    where_edge = Comparison("n", "ge", 5)
    queries = [
        query,
        Traverse(start=(hub,), direction="both", max_depth=2, limit=200, return_="edges"),
        Traverse(start=(hub,), direction="both", max_depth=2, limit=200, where_edge=where_edge),
    ]
    whole = [(await cluster.ask(each)).rows for each in queries]
    monkeypatch.setattr(scatter_gather, "CHUNK", 7)
    monkeypatch.setattr(scatter_gather, "ENTRIES_MAX", 1)
    assert [(await cluster.ask(each)).rows for each in queries] == whole
    assert [len(rows) for rows in whole] == [60, 80, 55]


async def test_a_replica_waits_until_it_has_applied_the_read_point(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex()
    home = cluster.home(vertex)
    serving = cluster.rpc[cluster.alpha.serving_node(home)]
    await cluster.ask(Get(cids=(vertex,)), point=ReadPoint(cluster.now, {home: 7}))
    assert serving.waited == [(home, 7)]
    assert serving.settled == [(home, cluster.now, [vertex])]


async def test_a_replica_replaced_during_catch_up_fails_the_read(
    cluster: TwoNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The new one may have applied less."""
    star(cluster, 5)

    async def replace_it(_partition: int, _index: int) -> None:
        cluster.alpha.replica += 1

    monkeypatch.setattr(cluster.alpha, "wait_applied", replace_it)
    everywhere = dict.fromkeys(range(PARTITIONS), 7)
    with pytest.raises(NoLeader):
        await cluster.ask(Count(), point=ReadPoint(cluster.now, everywhere))


async def test_an_eventual_read_uses_the_applied_state(cluster: TwoNodes) -> None:
    hub, edges = star(cluster, 5)
    point = ReadPoint(cluster.now, skip_intents=True)
    queries: list[Query] = [
        FindNodes(),
        Get(cids=(edges[0],)),
        Traverse(start=(hub,), where_edge=Comparison("n", "ge", 0)),
        ShortestPath(source=hub, target=cluster.graph.edges[edges[0]].target),
        Neighbours(vertex=hub),
        Count(),
    ]
    for query in queries:
        assert (await cluster.ask(query, point=point)).rows
    assert all(node.settled == [] for node in cluster.rpc.values())


@pytest.mark.parametrize("name", ["alpha", "beta"])
async def test_a_transaction_that_committed_later_restarts_the_whole_query(
    cluster: TwoNodes, name: str
) -> None:
    star(cluster, 5)
    cluster.rpc[name].fault = ReadAgain(cluster.now + 5)
    with pytest.raises(ReadAgain) as again:
        await cluster.ask(Count())
    assert again.value.timestamp == cluster.now + 5


async def test_a_failing_server_fails_the_query_with_its_own_error(cluster: TwoNodes) -> None:
    star(cluster, 5)
    cluster.rpc["beta"].fault = Unreachable("beta is gone")
    with pytest.raises(Unreachable, match="beta is gone"):
        await cluster.ask(FindNodes())
