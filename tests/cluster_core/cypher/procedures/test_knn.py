"""Tests of ``gds.knn`` on one server, against a model and beside other features."""

import asyncio
import tracemalloc
from collections.abc import AsyncIterator
from random import Random
from threading import Event
from typing import Any

import pytest
import pytest_asyncio

from cluster_core.algorithms import knn, property_similarity
from cluster_core.algorithms.steps import Steps, run_steps
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.algo import jobs
from cluster_core.errors import Forbidden, KotobaError, TooLarge
from tests.cluster_core.algorithms.knn_model import Node, require_nearest
from tests.cluster_core.cypher.procedures.test_gds import client_with, edges_of, row_of
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node
from tests.seeds import reported_seed

pytestmark = pytest.mark.asyncio(loop_scope="module")

STREAM = "CALL gds.knn.stream('g', $config)"
STORED = f"""{STREAM} YIELD node1, node2, similarity
    RETURN gds.util.asNode(node1).i, gds.util.asNode(node2).i, similarity"""
CLUSTERS = """UNWIND range(0, 29) AS i
    CREATE (:N {i: i, v: [100.0 * (i % 3) + sin(i), cos(i)]})"""
BY_DISTANCE = {"nodeProperties": {"v": "EUCLIDEAN"}, "topK": 7}
WAVES = """UNWIND range(1, $nodes) AS i
    RETURN gds.graph.project('g', i, null, {sourceNodeProperties: {x: sin(i),
        v: [j IN range(1, $width) | sin(i * j)], tags: [j IN range(1, $width) | i % j]}})"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server() -> AsyncIterator[KotobaCluster]:
    async with single_node(ClusterConfig(partition_count=2)) as node:
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def node(server: KotobaCluster) -> AsyncIterator[KotobaCluster]:
    yield server
    await rows_of(server, "CALL gds.graph.drop('g', false)")
    await rows_of(server, "MATCH (n) DETACH DELETE n")


async def project(node: KotobaCluster, nodes: list[Node]) -> None:
    """The ``nodeId`` of a node is its position."""
    statement = """UNWIND range(0, size($nodes) - 1) AS i
        RETURN gds.graph.project('g', i, null, {sourceNodeProperties: $nodes[i]})"""
    await rows_of(node, statement, nodes=nodes)


async def project_clusters(node: KotobaCluster) -> None:
    await rows_of(node, CLUSTERS)
    await rows_of(node, "CALL gds.graph.project('g', {N: {properties: 'v'}}, '*')")


def random_nodes(random: Random, size: int) -> list[Node]:
    """They have ties, missing numbers, repeated items, and vectors without a direction."""
    vectors = [[0.0] * 3, [0.1] * 3]
    vectors += ([random.gauss(0, 2) for _ in range(3)] for _ in range(size))
    return [
        {
            "age": random.choice([None, *range(-5, 40)]) if at else 1,
            "height": random.choice([None, 1.5, random.random()]) if at else 1.5,
            "v": vectors[at] if at < 2 else random.choice(vectors),
            "tags": random.choices(range(-2, 7), k=random.randrange(6)),
        }
        for at in range(size)
    ]


@pytest.mark.parametrize(
    ("given", "metrics"),
    [
        ("age", {"age": "LONG_PROPERTY_METRIC"}),
        ({"height": "cosine"}, {"height": "DOUBLE_PROPERTY_METRIC"}),
        (["v"], {"v": "COSINE"}),
        ({"v": "euclidean"}, {"v": "EUCLIDEAN"}),
        ([{"v": "PEARSON"}], {"v": "PEARSON"}),
        ("tags", {"tags": "JACCARD"}),
        ({"tags": "OVERLAP"}, {"tags": "OVERLAP"}),
        (
            ["age", "age", {"v": "PEARSON", "tags": "DEFAULT"}],
            {"age": "LONG_PROPERTY_METRIC", "v": "PEARSON", "tags": "JACCARD"},
        ),
    ],
)
@pytest.mark.parametrize(("size", "top", "cutoff"), [(2, 1, 0), (9, 2**62, 0), (80, 4, 0.31)])
async def test_the_neighbours_are_those_of_the_model(
    node: KotobaCluster,
    monkeypatch: pytest.MonkeyPatch,
    given: Any,
    metrics: dict[str, str],
    size: int,
    top: int,
    cutoff: float,
) -> None:
    monkeypatch.setattr(property_similarity, "STEP_ITEMS", 500)
    await project(node, nodes := random_nodes(Random(reported_seed()), size))
    config = {"nodeProperties": given, "topK": top, "similarityCutoff": cutoff}
    require_nearest(
        pairs := await rows_of(node, STREAM, config=config), nodes, metrics, top, cutoff
    )
    stats = await row_of(node, "CALL gds.knn.stats('g', $config)", config=config)
    assert (stats["nodesCompared"], stats["similarityPairs"]) == (size, len(pairs))
    assert stats["configuration"]["nodeProperties"] == metrics


async def test_the_scores_are_those_in_the_manual_of_gds(node: KotobaCluster) -> None:
    ages, numbers = (24, 73, 24, 48, 67), ([1, 3], [1, 2, 3], [3], [2, 4], [1, 5])
    vectors = [1.0, 3.0], [2.1, 1.6], [1.5, 3.1], [0.6, 0.2], [1.8, 2.7]
    people = zip(ages, numbers, vectors, strict=True)
    await project(node, [{"age": age, "n": n, "v": v} for age, n, v in people])
    config = {"nodeProperties": [{"v": "EUCLIDEAN"}, "age", {"n": "OVERLAP"}], "topK": 1}
    _, seconds, scores = zip(*await rows_of(node, STREAM, config=config), strict=True)
    assert seconds == (2, 2, 0, 1, 1)
    expected = 0.8874315534, 0.4674429487, 0.8874315534, 0.2887113179, 0.3700361866
    assert scores == pytest.approx(expected)


@pytest.mark.parametrize("metric", ["COSINE", "EUCLIDEAN", "PEARSON"])
async def test_equal_vectors_pass_a_cutoff_of_1(node: KotobaCluster, metric: str) -> None:
    random = Random(reported_seed())
    await project(node, 3 * [{"v": [random.random() for _ in range(37)]} for _ in range(20)])
    config = {"nodeProperties": {"v": metric}, "similarityCutoff": 1, "topK": 1}
    pairs = await rows_of(node, STREAM, config=config)
    assert all(first != second for first, second, _ in pairs)
    assert [(a, b % 20, score) for a, b, score in pairs] == [(at, at % 20, 1) for at in range(60)]


async def test_the_defaults_are_those_of_gds(node: KotobaCluster) -> None:
    await project_clusters(node)
    stats = await row_of(node, "CALL gds.knn.stats('g', {nodeProperties: 'v', concurrency: 4})")
    defaults = {"topK": 10, "sampleRate": 0.5, "deltaThreshold": 0.001, "maxIterations": 100}
    defaults |= {"randomJoins": 10, "perturbationRate": 0, "similarityCutoff": 0}
    assert stats["configuration"].items() >= (defaults | {"initialSampler": "UNIFORM"}).items()
    assert (stats["similarityPairs"], stats["nodePairsConsidered"]) == (300, 30 * 29)
    assert (stats["ranIterations"], stats["didConverge"]) == (1, True)


async def test_all_modes_give_the_same_pairs(node: KotobaCluster) -> None:
    await project_clusters(node)
    expected = sorted(await rows_of(node, STORED, config=BY_DISTANCE))
    for mode in ("write", "mutate"):
        config = BY_DISTANCE | {f"{mode}RelationshipType": "NEAR", f"{mode}Property": "s"}
        row = await row_of(node, f"CALL gds.knn.{mode}('g', $config)", config=config)
        assert row["relationshipsWritten"] == len(expected) == 210
        assert row["similarityDistribution"]["max"] == max(pair[2] for pair in expected)
    assert await edges_of(node, "g", "s") == expected
    assert sorted(await rows_of(node, "MATCH (a)-[r:NEAR]->(b) RETURN a.i, b.i, r.s")) == expected


@pytest.mark.parametrize("name", ["wcc", "louvain", "leiden"])
async def test_the_added_relationships_reveal_the_clusters(node: KotobaCluster, name: str) -> None:
    await project_clusters(node)
    config = BY_DISTANCE | {"mutateRelationshipType": "NEAR", "mutateProperty": "s"}
    await rows_of(node, "CALL gds.knn.mutate('g', $config)", config=config)
    column = "componentId" if name == "wcc" else "communityId"
    statement = f"""CALL gds.{name}.stream('g',
            {{relationshipTypes: ['NEAR'], relationshipWeightProperty: 's'}})
        YIELD nodeId, {column} WITH {column}, collect(gds.util.asNode(nodeId).i % 3) AS members
        RETURN members ORDER BY members"""
    assert await rows_of(node, statement) == [[[cluster] * 10] for cluster in range(3)]


@pytest.mark.parametrize(
    ("call", "metric"),
    [
        ("fastRP.mutate('g', {mutateProperty: 'p', embeddingDimension: 16})", "COSINE"),
        ("fastRP.mutate('g', {mutateProperty: 'p', embeddingDimension: 16})", "EUCLIDEAN"),
        (
            "louvain.mutate('g', {mutateProperty: 'p', includeIntermediateCommunities: true})",
            "JACCARD",
        ),
        *(
            (f"{name}.mutate('g', {{mutateProperty: 'p'}})", "DEFAULT")
            for name in ("wcc", "scc", "kcore", "degree")
        ),
    ],
)
async def test_the_result_of_another_algorithm_can_be_compared(
    node: KotobaCluster, call: str, metric: str
) -> None:
    await rows_of(node, "UNWIND range(0, 69) AS i RETURN gds.graph.project('g', i, i * i % 70)")
    await rows_of(node, f"CALL gds.{call}")
    values = """CALL gds.graph.nodeProperty.stream('g', 'p') YIELD nodeId, propertyValue
        RETURN propertyValue ORDER BY nodeId"""
    nodes = [{"p": value} for (value,) in await rows_of(node, values)]
    pairs = await rows_of(node, STREAM, config={"nodeProperties": {"p": metric}})
    require_nearest(pairs, nodes, {"p": metric}, 10)


async def test_labels_select_the_nodes_and_fewer_than_two_have_no_pairs(
    node: KotobaCluster,
) -> None:
    await rows_of(node, "CREATE (:A {i: 0, v: [1.0]}), (:A {i: 1, v: [4.0]}), (:B {v: [1.0, 2.0]})")
    await rows_of(node, "CREATE (:C)")
    await rows_of(node, "CREATE INDEX FOR (n:D) ON n.v")
    labels = {label: {"properties": "v"} for label in "ABD"} | {"C": {}}
    await rows_of(node, "CALL gds.graph.project('g', $labels, '*')", labels=labels)
    pairs = await rows_of(node, STORED, config=BY_DISTANCE | {"nodeLabels": ["A"]})
    assert sorted(pairs) == [[0, 1, 0.25], [1, 0, 0.25]]
    for label in "BD":
        config = BY_DISTANCE | {"writeRelationshipType": "R", "writeProperty": "s"}
        row = await row_of(node, "CALL gds.knn.write('g', $c)", c=config | {"nodeLabels": label})
        assert (row["relationshipsWritten"], row["nodesCompared"]) == (0, 0)
    for pair, message in (("AB", "`v` differ in length"), ("AC", "lacks the property `v`")):
        with pytest.raises(CypherError, match=message):
            await rows_of(node, STREAM, config=BY_DISTANCE | {"nodeLabels": [*pair]})


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"nodeProperties": None}, "needs the option `nodeProperties`"),
        ({"nodeProperties": []}, "at least one property"),
        ({"nodeProperties": 1}, "`nodeProperties` takes"),
        ({"nodeProperties": [["v"]]}, "takes names, or maps"),
        ({"nodeProperties": {"v": None}}, "takes names, or maps"),
        ({"nodeProperties": "w"}, "no node property `w`: it has age, height, tags, v"),
        ({"nodeProperties": {"v": "MANHATTAN"}}, "are COSINE, EUCLIDEAN"),
        ({"nodeProperties": {"v": "JACCARD"}}, "lists of floats, .* not JACCARD"),
        ({"nodeProperties": {"tags": "COSINE"}}, "lists of integers, .* not COSINE"),
        ({"topK": 0}, "at least 1"),
        ({"sampleRate": 0}, "above 0"),
        ({"similarityCutoff": 1.1}, "from 0 to 1"),
        ({"deltaThreshold": -1}, "from 0 to 1"),
        ({"perturbationRate": 2}, "from 0 to 1"),
        ({"maxIterations": 0}, "at least 1"),
        ({"randomJoins": -1}, "at least 0"),
        ({"initialSampler": "other"}, "UNIFORM, RANDOMWALK"),
        ({"topN": 1}, "did you mean `topK`"),
    ],
)
async def test_a_mistake_is_explained(node: KotobaCluster, config: Node, message: str) -> None:
    await project(node, random_nodes(Random(0), 5))
    with pytest.raises(CypherError, match=message):
        await rows_of(node, STREAM, config={"nodeProperties": "v", **config})


async def test_each_database_has_its_own_neighbours(node: KotobaCluster) -> None:
    await project_clusters(node)
    await node.create_database("shop")
    shop = node.database("shop")
    await rows_of(shop, "CREATE (:N {v: [0.0]}), (:N {v: [1.0]})")
    await rows_of(shop, "CALL gds.graph.project('g', {N: {properties: 'v'}}, '*')")
    config = BY_DISTANCE | {"writeRelationshipType": "NEAR", "writeProperty": "s"}
    await rows_of(shop, "CALL gds.knn.write('g', $config)", config=config)
    assert await rows_of(shop, "MATCH ()-[r]->() RETURN r.s") == [[0.5], [0.5]]
    assert await rows_of(node, "MATCH ()-[r]->() RETURN r.s") == []
    await node.drop_database("shop")


async def test_a_reader_uses_only_its_own_graphs_and_cannot_write(node: KotobaCluster) -> None:
    await project_clusters(node)
    reader = client_with("ada", "access", "read")
    for mode in ("stream", "stats", "mutate"):
        program = (await node.prepare_cypher(f"CALL gds.knn.{mode}('g', $c)")).program
        program.requirements.authorize(reader.principal, "neo4j")
    program = (await node.prepare_cypher("CALL gds.knn.write('g', $c)")).program
    with pytest.raises(Forbidden):
        program.requirements.authorize(reader.principal, "neo4j")
    for mode in ("stats", "stats.estimate"):
        with pytest.raises(CypherError, match="does not exist"):
            await row_of(node, f"CALL gds.knn.{mode}('g', $c)", reader, c=BY_DISTANCE)


class Pause:
    """Holds an algorithm after its first steps, while it keeps yielding."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.reached, self.released, self.has_finished = Event(), Event(), False
        monkeypatch.setattr(jobs, "run_steps", lambda steps: run_steps(self._held(steps)))

    def _held(self, steps: Steps[Any]) -> Steps[Any]:
        yield from (next(steps) for _ in range(2))
        self.reached.set()
        while not self.released.wait(0.001):
            yield 10_000
        result = yield from steps
        self.has_finished = True
        return result


WRITE = """CALL gds.knn.write('g',
    {nodeProperties: {v: 'EUCLIDEAN'}, topK: 9, writeRelationshipType: 'NEAR', writeProperty: 's'})
    YIELD relationshipsWritten"""


async def test_a_terminated_call_writes_nothing_and_frees_its_memory(
    node: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await project_clusters(node)
    pause, before = Pause(monkeypatch), node.node.memory.used_bytes["statements"]
    running = asyncio.create_task(rows_of(node, WRITE))
    assert await asyncio.to_thread(pause.reached.wait, 60)
    find = """SHOW TRANSACTIONS YIELD transactionId, currentQuery
        WHERE currentQuery STARTS WITH 'CALL' RETURN transactionId"""
    await rows_of(node, "TERMINATE TRANSACTIONS $id", id=await value_of(node, find))
    with pytest.raises(KotobaError, match="terminated"):
        await running
    assert not pause.has_finished
    assert node.node.memory.used_bytes["statements"] == before
    assert await value_of(node, "MATCH ()-[r]->() RETURN count(r)") == 0


async def test_a_timeout_stops_a_search(node: KotobaCluster) -> None:
    await rows_of(node, WAVES, nodes=10_000, width=2)
    for properties in ("v", ["v", "x", "tags"]):
        with pytest.raises(KotobaError, match=r"(?i)time"):
            await node.execute_cypher(
                "CALL gds.knn.stats('g', {nodeProperties: $p})", {"p": properties}, timeout_ms=10
            )


async def test_a_writer_neither_waits_for_a_search_nor_changes_it(
    node: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await project_clusters(node)
    pause = Pause(monkeypatch)
    running = asyncio.create_task(value_of(node, WRITE))
    assert await asyncio.to_thread(pause.reached.wait, 60)
    await rows_of(node, "MATCH (n:N) SET n.v = [toFloat(n.i), 0.0]")
    await rows_of(node, "MATCH (n:N {i: 0}) DELETE n")
    pause.released.set()
    assert await running == 30 * 9 - 2 * 9
    assert await rows_of(node, "MATCH (a)-->(b) RETURN DISTINCT (a.i - b.i) % 3") == [[0]]


async def test_a_search_beyond_the_memory_limit_is_refused() -> None:
    limits = LimitConfig(cypher_memory_bytes_max=4 << 20)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        await rows_of(node, WAVES, nodes=400, width=1)
        assert len(await rows_of(node, STREAM, config={"nodeProperties": "x", "topK": 1})) == 400
        with pytest.raises(TooLarge, match=r"gds\.knn\.stream needs at least"):
            await rows_of(node, STREAM, config={"nodeProperties": "x", "topK": 399})


@pytest.mark.parametrize("top", [1, 300])
@pytest.mark.parametrize("properties", ["x", {"v": "PEARSON"}, "tags", ["x", "v", "tags"]], ids=str)
async def test_the_estimate_bounds_the_memory(
    node: KotobaCluster, properties: Any, top: int
) -> None:
    await require_bounded(node, "knn", {"nodeProperties": properties, "topK": top})


async def require_bounded(node: KotobaCluster, algorithm: str, config: dict[str, Any]) -> None:
    await rows_of(node, WAVES, nodes=400, width=100)
    estimate = await row_of(node, f"CALL gds.{algorithm}.stats.estimate('g', $c)", c=config)
    await rows_of(node, call := f"CALL gds.{algorithm}.stats('g', $c)", c=config)  # imports scipy
    tracemalloc.start()
    try:
        await rows_of(node, call, c=config)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak <= estimate["bytesMax"] <= 20 * peak


async def test_a_large_graph_is_searched_alike_in_every_run(
    node: KotobaCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(knn, "_PAIRS_PER_CANDIDATE", 1)
    await project(node, nodes := random_nodes(Random(reported_seed()), 150))
    config = {"nodeProperties": "v", "sampleRate": 1, "randomSeed": -7}
    require_nearest(pairs := await rows_of(node, STREAM, config=config), nodes, {"v": "COSINE"}, 10)
    assert await rows_of(node, STREAM, config=config) == pairs
    stats = await row_of(node, "CALL gds.knn.stats('g', $config)", config=config)
    assert stats["nodePairsConsidered"] == 150 * 10
