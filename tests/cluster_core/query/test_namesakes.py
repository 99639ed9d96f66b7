"""Tests that queries return both of two edges that share an id in different partitions."""

from hashlib import sha256
from typing import Any, cast

import pytest

from cluster_core.common.types import ID_BYTES, Digest, id_of
from cluster_core.graph.model import blocks
from cluster_core.graph.model.entities import Edge
from cluster_core.scan.plan import FindEdges, OrderBy, ShortestPath, Traverse
from cluster_core.scan.results import GraphRow, PathRow, TraversedEdge
from tests.cluster_core.query.two_nodes import TwoNodes

EDGES = 12


class ByNumber:
    """Digests of edges that begin as their property ``n`` says, whatever their source is."""

    def __init__(self, block: bytes) -> None:
        self._block = block

    def digest(self) -> Digest:
        whole, content = sha256(self._block).digest(), blocks.decode_block(self._block)
        if content["kind"] == "node":
            return whole
        return sha256(bytes((content["properties"]["n"],))).digest()[:ID_BYTES] + whole[ID_BYTES:]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> TwoNodes:
    by_number: Any = ByNumber
    monkeypatch.setattr(blocks, "sha256", by_number)
    return TwoNodes()


def namesakes(cluster: TwoNodes) -> tuple[list[Digest], list[Digest]]:
    """Two vertices of different partitions, and their edges to a third one."""
    sources = [cluster.add_vertex(), cluster.add_vertex()]
    while cluster.home(sources[0]) == cluster.home(sources[1]):
        sources[1] = cluster.add_vertex()
    far = cluster.add_vertex()
    edges = [cluster.add_edge("K", each, far, n=n) for each in sources for n in range(EDGES)]
    assert len(set(edges)) == 2 * len(set(map(id_of, edges)))
    return sources, edges


@pytest.mark.parametrize("order_by", [(), (OrderBy("n"),), (OrderBy("n", descending=True),)])
async def test_pages_return_both_edges_with_colliding_ids(
    cluster: TwoNodes, order_by: tuple[OrderBy, ...]
) -> None:
    _, edges = namesakes(cluster)
    told: list[Digest] = []
    cursor = None
    while cursor or not told:
        page = await cluster.ask(FindEdges(order_by=order_by, limit=5, cursor=cursor))
        told += [cast("Edge", row).digest for row in page.rows]
        cursor = page.cursor
    assert sorted(told) == sorted(edges)


async def test_traversals_return_both_edges_with_colliding_ids(cluster: TwoNodes) -> None:
    sources, edges = namesakes(cluster)
    rows = (await cluster.ask(Traverse(start=tuple(sources), return_="edges"))).rows
    assert sorted(cast("TraversedEdge", row).edge.digest for row in rows) == sorted(edges)
    (row,) = (await cluster.ask(Traverse(start=tuple(sources), return_="graph"))).rows
    assert sorted(edge.digest for edge in cast("GraphRow", row).edges) == sorted(edges)


async def test_a_path_uses_the_edge_of_its_own_partition(cluster: TwoNodes) -> None:
    (one, two), _ = namesakes(cluster)
    for weight in (None, "n"):
        query = ShortestPath(source=one, target=two, direction="both", weight=weight)
        (row,) = (await cluster.ask(query)).rows
        assert [edge.source for edge in cast("PathRow", row).edges] == [one, two]
