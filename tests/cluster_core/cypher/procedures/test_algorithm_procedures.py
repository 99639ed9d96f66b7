"""Tests of the ``algo.*`` procedures: what they read, their options, and their limits."""

import asyncio
from random import Random

import networkx as nx
import numpy as np
import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.algo import jobs
from cluster_core.cypher.procedures.algo.options import Selection
from cluster_core.cypher.procedures.algo.subgraph import checked_weights
from cluster_core.cypher.runtime.vectors import Nodes
from cluster_core.errors import Conflict, KotobaError, TooLarge
from tests.cluster_core.cypher.town import STORAGES, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 30
_random = Random(1)
EDGES = [
    [_random.randrange(27), _random.randrange(27), _random.choice("RRST"), _random.randint(1, 4)]
    for _ in range(110)
]
EDGES += [*EDGES[:9], [4, 4, "R", 0.5], [1, 2, "R", 3], [1, 7, "S", 1]]
SELECTED = {"nodeLabels": ["A", "B", "Unused"], "relationshipTypes": ["R", "S", "R"]}
WEIGHTED = {**SELECTED, "relationshipWeightProperty": "w"}


def reference(kind=nx.MultiDiGraph):
    """The graph that ``SELECTED`` selects. A simple graph keeps the lightest parallel edge."""
    graph = kind()
    graph.add_nodes_from(it for it in range(COUNT) if it % 5)
    for a, b, name, weight in sorted(EDGES, key=lambda it: -it[3]):
        if a in graph and b in graph and name != "T":
            graph.add_edge(a, b, weight=weight)
    return graph


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=STORAGES)
async def node(request):
    """In the cache, a part of the graph is in the base, and later changes are in the tail."""
    labels = [["C"], ["A"], ["B"], ["A", "B"], ["A", "C"]]
    create = "UNWIND $rows AS row CREATE (:$(row[1]) {i: row[0]})"
    connect = """UNWIND $rows AS row MATCH (a {i: row[0]}), (b {i: row[1]})
        CREATE (a)-[:$(row[2]) {w: row[3]}]->(b)"""
    config = ClusterConfig(partition_count=4, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await rows_of(node, "CREATE INDEX FOR (n:Unused) ON n.i")
        await rows_of(node, create, rows=[[it, labels[it % 5]] for it in range(20)] + [[99, "A"]])
        early = [it for it in EDGES if max(it[:2]) < 20]
        await rows_of(node, connect, rows=[*([*it[:3], -it[3]] for it in early), [1, 99, "R", 1]])
        await rows_of(node, "MATCH (n {i: 1}) REMOVE n:A")
        await rows_of(node, "CALL algo.wcc()")
        await rows_of(node, "MATCH (n {i: 1}), (m {i: 99}) SET n:A DETACH DELETE m")
        await rows_of(node, "MATCH ()-[r]->() SET r.w = -r.w")
        await rows_of(node, create, rows=[[it, labels[it % 5]] for it in range(20, COUNT)])
        await rows_of(node, connect, rows=[it for it in EDGES if max(it[:2]) >= 20])
        yield node


async def by_node(node, name, column, config):
    statement = f"CALL algo.{name}($config) YIELD node, {column} RETURN node.i, {column}"
    return dict(await rows_of(node, statement, config=config))


def groups_of(names):
    return {frozenset(it for it in names if names[it] == name) for name in names.values()}


@pytest.mark.parametrize("orientation", ["NATURAL", "reverse"])
async def test_page_rank(node, orientation):
    sources = await value_of(node, "MATCH (n) WHERE n.i IN [1, 2] RETURN collect(elementId(n))")
    config = {"maxIterations": 99, "tolerance": 0, "dampingFactor": 0.5, "sourceNodes": sources}
    scores = await by_node(
        node, "pageRank", "score", WEIGHTED | config | {"orientation": orientation}
    )
    graph = reference() if orientation == "NATURAL" else reference().reverse()
    expected = nx.pagerank(graph, 0.5, {1: 1, 2: 1}, tol=1e-12)
    total = sum(scores.values())
    assert {it: score / total for it, score in scores.items()} == pytest.approx(expected, abs=1e-9)


async def test_betweenness(node):
    config = WEIGHTED | {"orientation": "UNDIRECTED"}
    expected = nx.betweenness_centrality(reference(nx.Graph), normalized=False, weight="weight")
    assert await by_node(node, "betweenness", "score", config) == pytest.approx(expected)
    sampled = [
        await by_node(
            node, "betweenness", "score", config | {"samplingSize": 9, "samplingSeed": it}
        )
        for it in (-1, -1, 2)
    ]
    assert sampled[0] == sampled[1] != sampled[2]
    assert 0 < sum(sampled[0].values()) < sum(expected.values())


async def test_components(node):
    strong = await by_node(node, "scc", "componentId", SELECTED | {"consecutiveIds": True})
    assert groups_of(strong) == set(map(frozenset, nx.strongly_connected_components(reference())))
    assert set(strong.values()) == set(range(len(groups_of(strong))))
    heavy = nx.Graph((a, b) for a, b, w in reference().edges(data="weight") if w > 3 and a != b)
    config = WEIGHTED | {"threshold": 3, "minComponentSize": 2}
    weak = await by_node(node, "wcc", "componentId", config)
    assert groups_of(weak) == set(map(frozenset, nx.connected_components(heavy)))


async def test_triangles_and_communities(node):
    graph = reference(nx.Graph)
    assert await by_node(node, "triangleCount", "triangleCount", SELECTED) == nx.triangles(graph)
    communities = await by_node(node, "louvain", "communityId", WEIGHTED)
    assert nx.community.modularity(reference(nx.MultiGraph), groups_of(communities)) > 0.3
    column = "intermediateCommunityIds"
    assert set((await by_node(node, "louvain", column, WEIGHTED)).values()) == {None}
    config = WEIGHTED | {"includeIntermediateCommunities": True}
    levels = await by_node(node, "louvain", column, config)
    assert {it: ids[-1] for it, ids in levels.items()} == communities


async def test_degree_leiden_and_embeddings(node):
    config = WEIGHTED | {"orientation": "REVERSE"}
    expected = dict(reference().in_degree(weight="weight"))
    assert await by_node(node, "degree", "score", config) == expected
    communities = await by_node(node, "leiden", "communityId", WEIGHTED)
    assert nx.community.modularity(reference(nx.MultiGraph), groups_of(communities)) > 0.3
    config = SELECTED | {"embeddingDimension": 64, "iterationWeights": [2]}
    for number, vector in (await by_node(node, "fastRP", "embedding", config)).items():
        length = 2 if reference().out_degree(number) else 0
        assert (len(vector), np.linalg.norm(vector)) == (64, pytest.approx(length))


async def test_node_similarity(node):
    statement = "CALL algo.nodeSimilarity($config) YIELD node1, node2, similarity"
    config = SELECTED | {"topK": COUNT}
    rows = await rows_of(node, f"{statement} RETURN node1.i, node2.i, similarity", config=config)
    sets = {number: set(neighbours) for number, neighbours in reference().adjacency()}
    assert {(a, b): similarity for a, b, similarity in rows} == {
        (a, b): len(sets[a] & sets[b]) / len(sets[a] | sets[b])
        for a in sets
        for b in sets
        if a != b and sets[a] & sets[b]
    }


async def test_a_scaler_rescales_the_ranks(node):
    scores = await by_node(node, "pageRank", "score", {"scaler": "MinMax"})
    assert (min(scores.values()), max(scores.values())) == (0, 1)
    scores = await by_node(node, "pageRank", "score", {"scaler": "L1Norm"})
    assert sum(scores.values()) == pytest.approx(1)


DIJKSTRA = """MATCH (n {i: 1}) CALL algo.dijkstra(apoc.map.merge($config, {sourceNode: n}))
    YIELD targetNode, totalCost, costs, path"""


@pytest.mark.parametrize("orientation", ["NATURAL", "REVERSE", "UNDIRECTED"])
async def test_dijkstra_yields_stored_paths(node, orientation):
    rows = await rows_of(
        node,
        f"""{DIJKSTRA} RETURN targetNode.i, totalCost, costs, [it IN nodes(path) | it.i],
        [it IN relationships(path) | [startNode(it).i, endNode(it).i, type(it), it.w]]""",
        config=WEIGHTED | {"orientation": orientation},
    )
    graphs = {"NATURAL": reference(), "REVERSE": reference().reverse()}
    graph = graphs.get(orientation, reference(nx.Graph))
    assert {it[0]: it[1] for it in rows} == nx.single_source_dijkstra_path_length(graph, 1)
    for target, total, costs, nodes, edges in rows:
        assert (nodes[0], nodes[-1], costs[0], costs[-1]) == (1, target, 0, total)
        for hop, edge in enumerate(edges):
            assert edge in EDGES
            assert (set(edge[:2]), edge[3]) == (
                set(nodes[hop : hop + 2]),
                costs[hop + 1] - costs[hop],
            )


async def test_dijkstra_yields_only_the_reachable_targets(node):
    statement = """MATCH (a {i: 1}), (b {i: 2}), (c {i: 29})
        CALL algo.dijkstra({sourceNode: a, targetNodes: [c, b, null, b]}) YIELD index, targetNode
        RETURN index, targetNode.i"""
    assert await rows_of(node, statement) == [[0, 2]]
    assert await rows_of(node, statement.replace("s: [c, b, null, b]", ": null")) == []


@pytest.mark.parametrize("config", [{}, WEIGHTED])
@pytest.mark.parametrize(
    "statement",
    [
        "CALL algo.pageRank($config) YIELD node, score RETURN node.i, score",
        "CALL algo.betweenness($config) YIELD node, score RETURN node.i, score",
        "CALL algo.wcc($config) YIELD node, componentId RETURN node.i, componentId",
        "CALL algo.louvain($config) YIELD node, communityId RETURN node.i, communityId",
        f"{DIJKSTRA} RETURN [it IN relationships(path) | elementId(it)]",
    ],
)
async def test_the_cache_and_the_store_give_identical_rows(node, monkeypatch, statement, config):
    rows = await rows_of(node, statement, config=config)
    monkeypatch.setattr(SnapshotStore, "wants_columns", lambda *_: False)
    assert await rows_of(node, statement, config=config) == rows != []


async def test_a_top_k_makes_no_object_for_the_other_nodes(node, monkeypatch):
    monkeypatch.setattr(Nodes, "values", None)
    statement = """UNWIND [1, 2] AS round CALL algo.pageRank() YIELD node, score
        RETURN round, node.i ORDER BY score DESC, round LIMIT 2"""
    scores = await by_node(node, "pageRank", "score", None)
    assert await rows_of(node, statement) == [[it, max(scores, key=scores.get)] for it in (1, 2)]


async def test_an_empty_selection_has_no_rows(node):
    for name in (
        "pageRank",
        "betweenness",
        "wcc",
        "scc",
        "louvain",
        "triangleCount",
        "degree",
        "leiden",
        "nodeSimilarity",
        *("eigenvector", "closeness", "labelPropagation", "kcore", "localClusteringCoefficient"),
    ):
        assert await rows_of(node, f"CALL algo.{name}({{nodeLabels: 'Unused'}})") == []
    scores = await by_node(node, "pageRank", "score", {"relationshipTypes": []})
    assert scores == pytest.approx(dict.fromkeys(range(COUNT), 0.15))


@pytest.mark.parametrize("weight", [None, "w"])
async def test_a_transaction_sees_its_own_writes(node, weight):
    transaction = node.begin_cypher()
    await transaction.run(
        """MATCH (a {i: 28}), (b {i: 29}), (c {i: 2})
        CREATE (a)-[:R {w: 1}]->(:A {i: 50})-[:S {w: 1}]->(b) DETACH DELETE c"""
    )
    result = await transaction.run(
        """MATCH (n {i: 28}) CALL algo.dijkstra({sourceNode: n, relationshipWeightProperty: $w})
        YIELD path RETURN [it IN nodes(path) | it.i], [it IN relationships(path) | it.w]""",
        {"w": weight},
    )
    assert result.rows == [[[28], []], [[28, 50], [1]], [[28, 50, 29], [1, 1]]]
    result = await transaction.run("CALL algo.wcc() YIELD node RETURN node.i")
    assert {it for (it,) in result.rows} == {*range(COUNT), 50} - {2}
    transaction.rollback()


@pytest.mark.parametrize(
    "update", ["SET node.s = score", "CALL (*) { SET node.s = score } IN TRANSACTIONS OF 7 ROWS"]
)
async def test_scores_can_be_stored(node, update):
    await rows_of(node, f"CALL algo.pageRank($config) YIELD node, score {update}", config=WEIGHTED)
    stored = await rows_of(node, "MATCH (n:A|B) WITH n, n.s AS s REMOVE n.s RETURN n.i, s")
    assert dict(stored) == await by_node(node, "pageRank", "score", WEIGHTED)


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("is_repeated", [False, True])
@pytest.mark.usefixtures("brief_locks")
async def test_the_subgraph_is_in_the_read_set(storage, is_repeated):
    config = ClusterConfig(partition_count=2, storage=STORAGES[storage])
    total = "CALL algo.pageRank($config) YIELD score WITH sum(score * score) AS total"
    async with single_node(config) as node:
        await rows_of(node, "CREATE (:A {i: 1})<-[:S {w: 1}]-(:A)-[:R {w: 1}]->(:A {i: 2})")
        for label in ("B", "Unused"):
            await rows_of(node, f"CREATE INDEX FOR (n:{label}) ON n.i")
        for change in (
            "CREATE (:A)",
            "MATCH ()-[r:R]->() SET r.w = 5",
            "MATCH (a:A {i: 1}), (b:A {i: 2}) CREATE (b)-[:R {w: 1}]->(a)",
            "MATCH (:A {i: 2})-[r:R]->() DELETE r",
            "MATCH (a:A {i: 2}) REMOVE a:A",
        ):
            if is_repeated:
                await rows_of(node, f"{total} RETURN total", config=WEIGHTED)
            transaction = node.begin_cypher()
            await transaction.run(f"{total} CREATE (:Result) RETURN total", {"config": WEIGHTED})
            await rows_of(node, change)
            with pytest.raises(Conflict):
                await transaction.commit()


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("algo.pageRank({dampinFactor: 0.5})", "did you mean `dampingFactor`"),
        ("algo.scc({orientation: 'REVERSE'})", "no option `orientation`: use concurrency, "),
        ("algo.pageRank({dampingFactor: 1})", "at least 0 and less than 1, not 1"),
        ("algo.pageRank({tolerance: 0.0 / 0})", "not nan"),
        ("algo.pageRank({maxIterations: 0})", "at least 1"),
        ("algo.pageRank({maxIterations: '9'})", "`maxIterations` takes"),
        ("algo.pageRank({orientation: 'BOTH'})", "NATURAL, REVERSE, UNDIRECTED"),
        ("algo.pageRank({sourceNodes: [1.5]})", "or its id"),
        ("algo.wcc({nodeLabels: ['A', 'a']})", "no node has the label `a`"),
        ("algo.wcc({relationshipTypes: 'A'})", "no relationship has the type `A`"),
        ("gds.graph.project('g', ['A', 'R'], '*')", "no node has the label `R`"),
        ("gds.graph.project('g', {A: {label: 'Z'}}, '*')", "no node has the label `Z`"),
        ("gds.graph.project('g', '*', ['*', 'Q'])", "no relationship has the type `Q`"),
        ("gds.graph.project('g', 'A', {R: {type: 'r'}})", "no relationship has the type `r`"),
        ("algo.wcc({nodeLabels: [1]})", "list of strings"),
        ("algo.wcc({threshold: 1})", "needs `relationshipWeightProperty`"),
        ("algo.wcc({relationshipWeightProperty: 'x'})", "no weight `x`: set `defaultWeight`"),
        ("algo.betweenness({relationshipWeightProperty: 'x', defaultWeight: 0})", "above 0"),
        ("algo.dijkstra({})", "needs the option `sourceNode`"),
        ("algo.dijkstra({sourceNode: n, targetNode: n, targetNodes: []})", "not both"),
        ("algo.dijkstra({sourceNode: n, nodeLabels: 'B'})", "none of the `nodeLabels`"),
        ("algo.nodeSimilarity({topK: 1, bottomK: 2})", "not both"),
        ("algo.fastRP({})", "needs the option `embeddingDimension`"),
        ("algo.fastRP({embeddingDimension: 2, featureProperties: ['i']})", "need a named graph"),
        ("gds.alpha.scc.write('g')", "leave out the tier"),
        ("gds.node2vec.stream('g')", "only a part of GDS"),
        ("algo.wcc(graph.names())", "no composite databases"),
        ("genai.vector.encodeBatch([], 'p', {})", "compute embeddings in the application"),
        ("dbms.security.createUser('a', 'b')", "CREATE USER"),
    ],
)
async def test_a_mistake_is_explained(node, call, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(node, f"MATCH (n {{i: 1}}) CALL {call} RETURN 1")


@pytest.mark.parametrize(
    ("weight", "message"),
    [
        ("-1", "not -1"),
        ("1e200", "not 1e.200"),
        *((it, "not a number") for it in ("'1'", "true", "[1]")),
    ],
)
async def test_a_bad_weight_is_refused_if_it_is_selected(node, weight, message):
    await rows_of(node, f"CREATE (:X)-[:R {{w: {weight}}}]->(:X)")
    try:
        assert await by_node(node, "pageRank", "score", WEIGHTED)
        for default in (None, 1):
            config = WEIGHTED | {"nodeLabels": "X", "defaultWeight": default}
            with pytest.raises(CypherError, match=message):
                await by_node(node, "pageRank", "score", config)
    finally:
        await rows_of(node, "MATCH (x:X) DETACH DELETE x")


@pytest.mark.parametrize(("literal", "shown"), [("0.0 / 0", "nan"), ("1.0 / 0", "inf")])
async def test_a_weight_that_is_not_finite_is_refused_everywhere(node, literal, shown):
    with pytest.raises(CypherError, match=f"`w` .* not {shown}"):
        await rows_of(
            node,
            f"MATCH ()-[r:R]->() SET r.w = {literal} WITH count(*) AS changed "
            "CALL algo.pageRank($options) YIELD score RETURN score",
            options=WEIGHTED,
        )
    with pytest.raises(CypherError, match=f"`defaultWeight` must be .* not {shown}"):
        await by_node(node, "pageRank", "score", WEIGHTED | {"defaultWeight": float(shown)})
    weights = np.array([np.nan, float(shown)])  # the store reads a missing weight as NaN
    with pytest.raises(CypherError, match=f"`w` .* not {shown}"):
        checked_weights(Selection(None, None, "w", 1.0), weights, np.array([True, False]))


async def test_memory_is_counted_before_the_algorithm_starts(monkeypatch):
    limits = LimitConfig(cypher_memory_bytes_max=1 << 19)
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        await rows_of(node, "UNWIND range(1, 150) AS i CREATE ()-[:R]->()")
        assert len(await rows_of(node, "CALL algo.wcc() YIELD componentId")) == 300
        monkeypatch.setattr(jobs, "run_steps", None)
        with pytest.raises(TooLarge, match=r"betweenness needs at least [\d,]+ bytes.* 524,288;"):
            await rows_of(node, "CALL algo.betweenness()")


async def test_an_algorithm_may_take_the_memory_of_all_statements():
    limits = LimitConfig(cypher_memory_bytes_max=1 << 19)
    config = ClusterConfig(partition_count=1, limits=limits, algorithms_use_free_memory=True)
    async with single_node(config) as node:
        await rows_of(node, "UNWIND range(1, 150) AS i CREATE ()-[:R]->()")
        embed = "CALL algo.fastRP({embeddingDimension: $size}) YIELD node RETURN count(*)"
        assert await rows_of(node, embed, size=64) == [[300]]
        with pytest.raises(TooLarge, match="2,097,152"):
            await rows_of(node, embed, size=256)
        with pytest.raises(TooLarge, match="too much memory"):
            await rows_of(node, "UNWIND range(1, 20000) AS i RETURN size(collect(toString(i)))")


async def test_a_timeout_and_terminate_stop_an_algorithm(node):
    endless = """CALL algo.pageRank({orientation: 'UNDIRECTED', dampingFactor: 0.999999999999,
        maxIterations: 1000000000000, tolerance: 0})"""
    with pytest.raises(KotobaError, match=r"(?i)time"):
        await node.execute_cypher(endless, timeout_ms=50)
    running = asyncio.create_task(rows_of(node, endless))
    find = (
        "SHOW TRANSACTIONS YIELD transactionId, currentQuery WHERE currentQuery STARTS WITH 'CALL'"
    )
    while not (found := await rows_of(node, find)):
        assert not running.done()
    await rows_of(node, "TERMINATE TRANSACTIONS $id", id=found[0][0])
    with pytest.raises(KotobaError, match="terminated"):
        await running
