"""Tests of ``gds.allShortestPaths.stream``, against NetworkX."""

from random import Random

import networkx as nx
import pytest

from cluster_core.algorithms import all_pairs
from cluster_core.errors import KotobaError
from tests.cluster_core.cypher.procedures import test_knn
from tests.cluster_core.cypher.town import rows_of
from tests.seeds import reported_seed

pytestmark = pytest.mark.asyncio(loop_scope="module")
server, node = test_knn.server, test_knn.node

PROJECT = """UNWIND $edges AS e RETURN gds.graph.project('g', e[0], e[1],
    {relationshipProperties: {w: e[2]}}, {undirectedRelationshipTypes: $undirected})"""
STREAM = "CALL gds.allShortestPaths.stream('g', {relationshipWeightProperty: $weight})"


@pytest.mark.parametrize("is_directed", [True, False])
@pytest.mark.parametrize("weight", [None, "w"])
async def test_the_distances_are_those_of_networkx(node, monkeypatch, weight, is_directed):
    """As in GDS, a node is paired with itself only if there are weights."""
    monkeypatch.setattr(all_pairs, "_PAGE_PAIRS", 64)
    random = Random(reported_seed())
    edges = [[*random.choices(range(0, 300, 3), k=2), random.randrange(5)] for _ in range(130)]
    await rows_of(node, PROJECT, edges=edges, undirected=[] if is_directed else ["*"])
    graph = nx.MultiDiGraph() if is_directed else nx.MultiGraph()
    graph.add_weighted_edges_from(edges, "w")
    expected = [
        [source, target, distance]
        for source, distances in nx.shortest_path_length(graph, weight=weight)
        for target, distance in distances.items()
        if weight or source != target
    ]
    rows = await rows_of(node, STREAM, weight=weight)
    assert sorted(rows) == sorted(expected)
    assert {tuple(map(type, row)) for row in rows} == {(int, int, float)}


@pytest.mark.parametrize("weight", [None, "w"])
async def test_a_limit_or_a_timeout_ends_the_search(node, weight):
    """All 100 million pairs would take minutes."""
    star = [[0, leaf, 1] for leaf in range(10_000)]
    await rows_of(node, PROJECT, edges=star, undirected=["*"])
    before = node.node.memory.used_bytes["statements"]
    rows = await rows_of(node, f"{STREAM} YIELD distance RETURN distance LIMIT 3", weight=weight)
    assert len(rows) == 3
    with pytest.raises(KotobaError, match=r"(?i)time"):
        await node.execute_cypher(
            f"{STREAM} YIELD distance RETURN max(distance)", {"weight": weight}, timeout_ms=50
        )
    assert node.node.memory.used_bytes["statements"] == before
