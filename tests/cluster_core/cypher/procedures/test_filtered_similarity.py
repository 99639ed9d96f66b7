"""Tests of ``gds.knn.filtered`` and ``gds.nodeSimilarity.filtered`` against all pairs."""

from random import Random

import pytest

from cluster_core.algorithms import knn
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import TooLarge
from tests.cluster_core.algorithms.knn_model import require_nearest
from tests.cluster_core.cypher.procedures import test_knn
from tests.cluster_core.cypher.procedures.test_gds import edges_of, row_of
from tests.cluster_core.cypher.procedures.test_knn import (
    WAVES,
    project,
    random_nodes,
    require_bounded,
)
from tests.cluster_core.cypher.town import rows_of
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed

pytestmark = pytest.mark.asyncio(loop_scope="module")
server, node = test_knn.server, test_knn.node

KNN = "CALL gds.knn.filtered.stream('g', $config)"
SIMILAR = "CALL gds.nodeSimilarity.filtered.stream('g', $config)"
BY_I = "YIELD node1, node2 RETURN gds.util.asNode(node1).i, gds.util.asNode(node2).i"
SHOP = """CREATE (a:Buyer {i: 1, size: 10}), (b:Buyer {i: 2, size: 11}),
    (c:Shoe {i: 3, size: 13}), (d:Shoe {i: 4, size: 8}), (e:Shop {i: 5, size: 0}),
    (f:Shop {i: 6, size: 0}), (a)-[:AT]->(e), (b)-[:AT]->(e), (b)-[:AT]->(f), (c)-[:AT]->(f),
    (d)-[:AT]->(e)"""
BUYERS_TO_SHOES = {"sourceNodeFilter": "Buyer", "targetNodeFilter": "Shoe", "topK": 1}
OPTIONS = {"knn": {"nodeProperties": "size"}, "nodeSimilarity": {}}


async def project_shop(node):
    await rows_of(node, SHOP)
    labels = "['Buyer', 'Shoe', 'Shop']"
    await rows_of(node, f"CALL gds.graph.project('g', {labels}, 'AT', {{nodeProperties: 'size'}})")


def random_filters(random, size):
    """Yield sources, targets and their options. An empty list is no filter."""
    for counts in ((0, 0), (size // 2, 0), (0, 1), (1, 1), (9, 3), (size - 5, size - 9)):
        sources, targets = (random.sample(range(size), count) for count in counts)
        config = {"sourceNodeFilter": sources * 2, "targetNodeFilter": targets}
        yield sources or range(size), targets or range(size), config


@pytest.mark.parametrize(
    "metrics",
    [
        {"age": "DEFAULT"},
        {"height": "DEFAULT"},
        {"v": "COSINE"},
        {"v": "EUCLIDEAN"},
        {"tags": "JACCARD", "age": "DEFAULT"},
    ],
    ids=str,
)
async def test_each_source_gets_its_nearest_targets(node, monkeypatch, metrics):
    """The larger filters get a shortlist, from sorted numbers or from an index."""
    monkeypatch.setattr(knn, "_PAIRS_PER_CANDIDATE", 1)
    random = Random(reported_seed())
    await project(node, nodes := random_nodes(random, 80))
    for sources, targets, filters in random_filters(random, len(nodes)):
        config = {"nodeProperties": metrics, "topK": 4, "sampleRate": 1, **filters}
        pairs = await rows_of(node, KNN, config=config)
        require_nearest(pairs, nodes, metrics, 4, sources=sources, targets=targets)


@pytest.mark.parametrize(
    "options",
    [{}, {"similarityCutoff": 0}, {"similarityMetric": "COSINE", "degreeCutoff": 3}],
    ids=str,
)
@pytest.mark.parametrize("weight", [None, "w"])
async def test_similar_nodes_are_filtered_before_they_are_ranked(node, options, weight):
    random = Random(reported_seed())
    edges = [[at % 30, random.randrange(30), random.randint(1, 4)] for at in range(80)]
    statement = """UNWIND $edges AS e
        RETURN gds.graph.project('g', e[0], e[1], {relationshipProperties: {w: e[2]}})"""
    await rows_of(node, statement, edges=edges)
    options = options | {"relationshipWeightProperty": weight}
    every = await rows_of(node, "CALL gds.nodeSimilarity.stream('g', $c)", c=options | {"topK": 30})
    for sources, targets, filters in random_filters(random, 30):
        expected = [
            pair
            for source in sorted(sources)
            for pair in [it for it in every if it[0] == source and it[1] in targets][:2]
        ]
        assert await rows_of(node, SIMILAR, config=options | filters | {"topK": 2}) == expected


@pytest.mark.parametrize("algorithm", OPTIONS)
async def test_a_filter_is_a_label_or_nodes_or_their_ids(node, algorithm):
    await project_shop(node)
    for source in ("b", "[b]", "gds.util.asNodes([b])", "[elementId(b)]"):
        statement = f"""MATCH (b {{i: 2}}), (d {{i: 4}}) CALL gds.{algorithm}.filtered.stream('g',
            apoc.map.merge($c, {{sourceNodeFilter: {source}, targetNodeFilter: d}})) {BY_I}"""
        assert await rows_of(node, statement, c=OPTIONS[algorithm]) == [[2, 4]]
    config = OPTIONS[algorithm] | BUYERS_TO_SHOES
    statement = f"CALL gds.{algorithm}.filtered.stream('g', $c) {BY_I}"
    assert dict(await rows_of(node, statement, c=config)).keys() == {1, 2}
    assert await rows_of(node, statement, c=config | {"nodeLabels": ["Buyer", "Shop"]}) == []
    assert await rows_of(node, statement, c=config | {"nodeLabels": ["Shoe", "Shop"]}) == []


@pytest.mark.parametrize(("algorithm", "compared"), [("knn", 6), ("nodeSimilarity", 2)])
async def test_all_modes_give_the_same_pairs(node, algorithm, compared):
    await project_shop(node)
    call, config = f"CALL gds.{algorithm}.filtered", OPTIONS[algorithm] | BUYERS_TO_SHOES
    pairs = sorted(await rows_of(node, f"{call}.stream('g', $c) {BY_I}", c=config))
    stats = await row_of(node, f"{call}.stats('g', $c)", c=config)
    assert (stats["nodesCompared"], stats["similarityPairs"]) == (compared, 2)
    for mode in ("mutate", "write"):
        names = {f"{mode}RelationshipType": "FITS", f"{mode}Property": "s"}
        await row_of(node, f"{call}.{mode}('g', $c)", c=config | names)
    assert sorted(await rows_of(node, "MATCH (a)-[:FITS]->(b) RETURN a.i, b.i")) == pairs
    await rows_of(node, "CALL gds.graph.relationships.drop('g', 'AT')")
    assert [edge[:2] for edge in await edges_of(node, "g", "s")] == pairs


async def test_seeding_lifts_the_cutoff_for_filtered_targets(node):
    await project_shop(node)
    config = OPTIONS["knn"] | BUYERS_TO_SHOES | {"similarityCutoff": 0.9}
    assert await rows_of(node, KNN, config=config) == []
    config["seedTargetNodes"] = True
    assert sorted(await rows_of(node, f"{KNN} {BY_I}", config=config)) == [[1, 4], [2, 3]]
    assert await rows_of(node, KNN, config=config | {"targetNodeFilter": []}) == []


async def test_only_the_nodes_that_pass_a_filter_need_a_vector(node):
    await project(node, [{"v": [1.0]}, {"v": None}, {"v": [2.0]}])
    config = {"nodeProperties": "v", "sourceNodeFilter": 2, "targetNodeFilter": 0}
    assert await rows_of(node, KNN, config=config) == [[2, 0, 1.0]]


@pytest.mark.parametrize(
    ("given", "message"),
    [("Hat", "no label `Hat`"), (-5, "not in the graph"), (True, "targetNodeFilter")],
)
async def test_a_wrong_filter_is_explained(node, given, message):
    await project_shop(node)
    with pytest.raises(CypherError, match=message):
        await rows_of(node, SIMILAR, config={"targetNodeFilter": given})


async def test_the_estimate_bounds_the_memory(node):
    config = {"nodeProperties": ["x", "v", "tags"], "targetNodeFilter": [*range(2, 400)]}
    await require_bounded(node, "knn.filtered", config)


async def test_a_filter_saves_work_and_memory():
    limits = LimitConfig(cypher_memory_bytes_max=8 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        await rows_of(node, WAVES, nodes=400, width=1)
        config = {"nodeProperties": "x", "topK": 399}
        with pytest.raises(TooLarge):
            await rows_of(node, KNN, config=config)
        for name in ("sourceNodeFilter", "targetNodeFilter"):
            statement = "CALL gds.knn.filtered.stats('g', $c)"
            stats = await row_of(node, statement, c=config | {name: [1, 2]})
            assert stats["nodePairsConsidered"] == stats["similarityPairs"] == 2 * 399
