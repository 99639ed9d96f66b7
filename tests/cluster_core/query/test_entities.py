"""Tests of JSON queries that read entities."""

from typing import cast

import pytest
from msgspec import structs

from cluster_core.common.types import Digest
from cluster_core.errors import (
    HistoryCollected,
    NotFound,
)
from cluster_core.graph.model.blocks import digest_of
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.scan import scatter_gather
from cluster_core.scan.plan import (
    Blocks,
    Count,
    FindEdges,
    FindNodes,
    Get,
    History,
    Neighbours,
    OrderBy,
    Query,
)
from cluster_core.scan.results import (
    BlockRow,
    QueryResult,
    VersionRow,
)
from cluster_core.scan.task_context import PAUSE_AFTER
from tests.cluster_core.query.shapes import SMALL_ANSWERS, star
from tests.cluster_core.query.two_nodes import PARTITIONS, TwoNodes


@pytest.fixture
def cluster() -> TwoNodes:
    return TwoNodes()


async def test_a_version_newer_than_the_read_timestamp_is_invisible(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex(n=1)
    before = cluster.now
    version = cluster.update(vertex, n=2)
    assert (await cluster.ask(Get(cids=(version,)), at=before)).rows == []
    (row,) = (await cluster.ask(Get(cids=(vertex,)), at=before)).rows
    assert cast("Vertex", row).properties == {"n": 1}


async def test_exact_distinguishes_the_first_version_from_the_entity(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex(n=1)
    cluster.update(vertex, n=2)
    (now,) = (await cluster.ask(Get(cids=(vertex,)))).rows
    (first,) = (await cluster.ask(Get(cids=(vertex,), exact=True))).rows
    assert cast("Vertex", now).properties == {"n": 2}
    assert cast("Vertex", first).properties == {"n": 1}
    assert cast("Vertex", first).version == vertex


async def test_an_edge_source_hint_avoids_a_broadcast(
    cluster: TwoNodes,
) -> None:
    source, target = cluster.add_vertex(), cluster.add_vertex()
    edge = cluster.add_edge("K", source, target)
    everywhere = await cluster.ask(Get(cids=(edge,)))
    hinted = await cluster.ask(Get(cids=(edge,), source=source))
    misled = await cluster.ask(Get(cids=(edge,), source=target))
    assert everywhere.rows == hinted.rows == misled.rows == [cluster.graph.edges[edge]]
    assert everywhere.statistics.partitions == PARTITIONS
    assert hinted.statistics.partitions <= 2


async def test_a_block_is_named_by_its_digest(cluster: TwoNodes) -> None:
    source, target = cluster.add_vertex(), cluster.add_vertex()
    edge = cluster.add_edge("K", source, target)
    version = cluster.update(edge, n=1)
    asked = (version, b"?" * 32, edge, source)
    anywhere = await cluster.ask(Blocks(cids=asked))
    assert block_digests(anywhere) == [version, edge, source]
    assert not anywhere.truncated


async def test_blocks_are_looked_up_only_in_their_hinted_partitions(cluster: TwoNodes) -> None:
    source = cluster.add_vertex()
    targets = (cluster.add_vertex() for _ in range(100))
    target = next(one for one in targets if cluster.home(one) != cluster.home(source))
    edge = cluster.add_edge("K", source, target)
    first, last = cluster.update(edge, n=1), cluster.update(source, n=1)
    cluster.update(edge, n=2)
    cluster.delete(source)
    there = Blocks(cids=(first, edge, last, source), sources=(source,) * 4)
    result = await cluster.ask(there)
    assert block_digests(result) == [first, edge, last, source]
    assert result.statistics.partitions == 1
    assert (await cluster.ask(Blocks(cids=(first, edge), sources=(target,) * 2))).rows == []


async def test_a_block_read_waits_for_all_undecided_transactions_of_its_partition(
    cluster: TwoNodes,
) -> None:
    vertex = cluster.add_vertex(n=1)
    version = cluster.update(vertex, n=2)
    home = cluster.home(vertex)
    node = cluster.alpha.serving_node(home)
    await cluster.ask(Blocks(cids=(version,), sources=(vertex,)), node=node)
    assert cluster.rpc[node].settled == [(home, cluster.now, None)]


async def test_a_block_newer_than_the_read_timestamp_is_invisible(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex(n=1)
    before = cluster.now
    version = cluster.update(vertex, n=2)
    for sources in ((), (vertex, vertex)):
        result = await cluster.ask(Blocks(cids=(version, vertex), sources=sources), at=before)
        assert block_digests(result) == [vertex]


@pytest.mark.parametrize("is_hinted", [False, True])
async def test_blocks_beyond_the_response_size_limit_are_left_for_the_next_request(
    cluster: TwoNodes, is_hinted: bool
) -> None:
    hub, edges = star(cluster, 5 * scatter_gather.LOCATED_MAX)
    asked = (*edges, hub, b"?" * 32)
    told: list[Digest] = []
    answers = 0
    while rest := asked[len(told) :]:
        sources = (hub,) * len(rest) if is_hinted else ()
        result = await cluster.ask(Blocks(cids=rest, sources=sources), limits=SMALL_ANSWERS)
        told += block_digests(result)
        answers += 1
        if not result.truncated:
            break
        assert result.bound == "bytes"
    assert told == [*edges, hub]
    assert answers >= 3


async def test_broadcast_entity_lookups_respect_the_response_size_limit(
    cluster: TwoNodes,
) -> None:
    _, edges = star(cluster, 8 * scatter_gather.LOCATED_MAX)
    result = await cluster.ask(Get(cids=tuple(edges)), limits=SMALL_ANSWERS)
    assert (result.truncated, result.bound) == (True, "bytes")
    assert [cast("Edge", row).digest for row in result.rows] == edges[: len(result.rows)]
    assert result.statistics.scanned < len(edges) * PARTITIONS, "nobody looked for the last ones"


def block_digests(result: QueryResult) -> list[Digest]:
    """Return the digests of the blocks in a result."""
    rows = [cast("BlockRow", row) for row in result.rows]
    assert [digest_of(row.block) for row in rows] == [row.digest for row in rows]
    return [row.digest for row in rows]


async def test_expired_versions_are_hidden_regardless_of_gc_progress(cluster: TwoNodes) -> None:
    """Each replica collects in its own time, and all give the same answers."""
    dead, alive = cluster.add_vertex(n=0), cluster.add_vertex(n=0)
    digests = (dead, cluster.update(dead, n=1), alive, cluster.update(alive, n=1))
    latest = cluster.update(alive, n=2)
    cluster.delete(dead)
    cluster.move_horizon(cluster.now)
    for _ in ("nothing", "everything"):
        assert block_digests(await cluster.ask(Blocks(cids=(*digests, latest)))) == [latest]
        for digest in digests[:2]:
            with pytest.raises(NotFound):
                await cluster.ask(History(digest=digest))
        cluster.collect(cluster.now)


async def test_a_history_with_collected_versions_is_flagged(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex(n=0)
    versions = [cluster.update(vertex, n=n) for n in range(1, 5)]
    whole = await cluster.ask(History(digest=vertex))
    assert (len(whole.rows), whole.bound) == (5, None)
    cluster.move_horizon(cluster.now - 1)
    result = await cluster.ask(History(digest=vertex))
    cluster.collect(cluster.now - 1)
    assert (await cluster.ask(History(digest=vertex))).rows == result.rows
    kept = [cast("VersionRow", row).entity for row in result.rows]
    assert [cast("Vertex", entity).version for entity in kept] == versions[:-3:-1]
    assert (result.truncated, result.bound) == (True, "history")
    cut = await cluster.ask(History(digest=vertex, limit=1))
    assert cut.bound == "limit"


@pytest.mark.parametrize(
    "query",
    [
        FindNodes(limit=4),
        FindNodes(limit=4, order_by=(OrderBy("n"),)),
        FindEdges(limit=4),
        Neighbours(vertex=b"", limit=4),
    ],
)
async def test_a_page_of_an_expired_snapshot_is_refused_and_not_truncated(
    cluster: TwoNodes, query: Query
) -> None:
    hub, _ = star(cluster, 12)
    if isinstance(query, Neighbours):
        query = structs.replace(query, vertex=hub)
    first = await cluster.ask(query)
    at = cluster.now
    cluster.delete(hub)
    following = structs.replace(query, cursor=first.cursor)
    cluster.collect(at)
    assert len((await cluster.ask(following, at=at)).rows) == 4
    cluster.collect(at + 1)
    with pytest.raises(HistoryCollected):
        await cluster.ask(following, at=at)


async def test_a_history_is_truncated_at_its_limit_and_flagged(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex()
    versions = [cluster.update(vertex, n=n) for n in range(5)]
    result = await cluster.ask(History(digest=versions[2], limit=3))
    assert [cast("Vertex", row.entity).version for row in result.rows] == versions[:1:-1]  # type: ignore[union-attr]
    assert (result.truncated, result.bound) == (True, "limit")


async def test_a_long_history_is_complete(cluster: TwoNodes) -> None:
    vertex = cluster.add_vertex()
    versions = [vertex] + [cluster.update(vertex, n=n) for n in range(PAUSE_AFTER + 1)]
    result = await cluster.ask(History(digest=vertex, limit=10_000))
    assert [cast("Vertex", row.entity).version for row in result.rows] == versions[::-1]  # type: ignore[union-attr]


async def test_query_time_has_sub_millisecond_resolution(
    cluster: TwoNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    readings = iter((7.0, 7.000_125))
    monkeypatch.setattr(cluster.alpha, "steady_s", lambda: next(readings))
    result = await cluster.ask(Count())
    assert result.statistics.elapsed_ms == pytest.approx(0.125)
