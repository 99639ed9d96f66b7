"""Tests of the ``gds.*`` procedures on one server: projections, modes, the catalog and limits."""

import asyncio
import math
from contextlib import closing
from random import Random

import networkx as nx
import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.security.principals import Principal
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.procedures.algo.table import BY_NODE
from cluster_core.errors import Conflict, Forbidden, TooLarge
from cluster_core.graph.model.events import Change, Resolved
from cluster_core.scan.plan import FindNodes
from tests.cluster_core.cypher.town import STORAGES, TOWN, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

_random = Random(3)
EDGES = [[_random.randrange(16), _random.randrange(16), _random.randint(1, 5)] for _ in range(50)]
EDGES += [EDGES[0], [1, 2, 7], [2, 1, 6]]
WEIGHTED = {"relationshipWeightProperty": "w"}
NUMBER = "gds.util.asNode(nodeId).i"


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["cache", pytest.param("store", marks=pytest.mark.full)],
)
async def server(request):
    config = ClusterConfig(partition_count=2, storage=STORAGES[request.param])
    async with single_node(config) as node:
        await rows_of(node, TOWN)
        await rows_of(node, "UNWIND range(0, 17) AS i CREATE (:N {i: i, v: [i, 0.5]})")
        connect = """UNWIND $rows AS row MATCH (a:N {i: row[0]}), (b:N {i: row[1]})
            CREATE (a)-[:R {w: row[2], minus: -row[2]}]->(b)"""
        await rows_of(node, connect, rows=EDGES)
        yield node


@pytest_asyncio.fixture(loop_scope="module")
async def node(server):
    """It has the graph ``g``. Afterwards, all graphs are dropped and their memory is free."""
    project = "CALL gds.graph.project('g', {N: {properties: ['i', 'v']}}, {R: {properties: 'w'}})"
    await rows_of(server, project)
    yield server
    drop = "CALL gds.graph.list() YIELD graphName AS name WITH collect(name) AS names"
    await rows_of(server, f"{drop} CALL gds.graph.drop(names) YIELD graphName RETURN graphName")
    assert not server.node.default._named_graphs._parts


async def row_of(node, statement, client=None, **parameters):
    result = await node.execute_cypher(statement, parameters, client=client, timeout_ms=60_000)
    (row,) = result.rows
    return dict(zip(result.columns, row, strict=True))


async def edges_of(node, graph, key):
    statement = """CALL gds.graph.relationshipProperty.stream($graph, $key)
        YIELD sourceNodeId AS a, targetNodeId AS b, propertyValue
        RETURN gds.util.asNode(a).i, gds.util.asNode(b).i, propertyValue"""
    return sorted(await rows_of(node, statement, graph=graph, key=key))


def client_with(name, *privileges):
    principal = Principal(name, f"user:{name}", (), {"neo4j": frozenset(privileges)}, is_user=True)
    return ClientInfo(name, principal.id, is_admin=False, principal=principal)


@pytest.mark.parametrize("algorithm", BY_NODE, ids=lambda algorithm: algorithm.name)
async def test_all_modes_give_the_values_of_the_algo_procedure(node, algorithm):
    name, column = algorithm.name, next(iter(algorithm.columns))
    config = WEIGHTED if "relationshipWeightProperty" in algorithm.options else {}
    config = config | ({"embeddingDimension": 4} if name == "fastRP" else {})
    config |= {"tolerance": 0} if name == "pageRank" else {}
    direct = f"CALL algo.{name}($config) YIELD node, {column} RETURN node.i, {column}"
    own = {"nodeLabels": "N"} | ({"maxIterations": 19} if name == "pageRank" else {})
    expected = await rows_of(node, direct, config=config | own)
    if name == "betweenness":  # algo.* ignores parallel relationships
        await rows_of(node, "CALL gds.graph.drop('g')")
        types = {"R": {"properties": "w", "aggregation": "MIN"}}
        await rows_of(node, "CALL gds.graph.project('g', 'N', $types)", types=types)
    edges = len({tuple(edge[:2]) for edge in EDGES} if name == "betweenness" else EDGES)
    stream = (
        f"CALL gds.{name}.stream('g', $config) YIELD nodeId, {column} RETURN {NUMBER}, {column}"
    )
    if name == "eigenvector":  # GDS iterates differently
        expected = await rows_of(node, stream, config=config)
    assert await rows_of(node, stream, config=config) == expected
    stats = await row_of(node, f"CALL gds.{name}.stats('g', $config)", config=config)
    for mode in ("mutate", "write"):
        given = config | {f"{mode}Property": "result"}
        row = await row_of(node, f"CALL gds.{name}.{mode}('g', $config)", config=given)
        assert row["nodePropertiesWritten"] == 18
        assert all(row[key] == stats[key] for key in algorithm.summary)
        assert given.items() <= row["configuration"].items()
    mutated = "CALL gds.graph.nodeProperty.stream('g', 'result') YIELD nodeId, propertyValue"
    assert await rows_of(node, f"{mutated} RETURN {NUMBER}, propertyValue") == expected
    written = "MATCH (n:N) WITH n, n.result AS result REMOVE n.result RETURN n.i, result"
    assert dict(await rows_of(node, written)) == dict(expected)
    estimate = await row_of(node, f"CALL gds.{name}.stats.estimate('g', $config)", config=config)
    assert (estimate["relationshipCount"], estimate["bytesMax"] > 1_000) == (edges, True)


async def test_page_rank_gives_the_score_in_the_manual_of_gds(node):
    links = [[0, 1], [0, 2], [0, 3], *([page, 0] for page in range(1, 8))]
    links += [[3, page] for page in range(4, 8)]
    project = "UNWIND $links AS link RETURN gds.graph.project('site', link[0], link[1])"
    await rows_of(node, project, links=links)
    stats = await row_of(node, "CALL gds.pageRank.stats('site')")
    assert (stats["ranIterations"], stats["didConverge"]) == (20, False)
    assert stats["centralityDistribution"]["max"] == pytest.approx(3.215681999884452, abs=1e-12)
    stats = await row_of(node, "CALL gds.pageRank.stats('site', {tolerance: 0.1})")
    assert stats["centralityDistribution"]["max"] == pytest.approx(1.5812450669583336, abs=1e-12)


async def test_eigenvector_centrality_gives_the_scores_in_the_manual_of_gds(node):
    links = [[0, 1, 0.2], [0, 2, 0.6], [0, 3, 0.2], [3, 0, 0.8]]
    links += [[page, 0, 1] for page in (1, 2, 4, 5, 6, 7)] + [[3, i, 0.05] for i in range(4, 8)]
    await project_numbers(node, links)
    for config, score in (
        ({}, 0.7465574981728249),
        (WEIGHTED, 0.8328163407319487),
        ({"tolerance": 0.1}, 0.7108273818583551),
        ({"sourceNodes": [4, 5]}, 0.7465645391567868),
    ):
        assert (await streamed(node, "eigenvector", config))[0] == pytest.approx(score, abs=1e-12)


async def test_seeds_and_weights_decide_the_label_that_a_node_takes(node):
    await project_numbers(node, [[0, 1, 3], [0, 2, 1], [3, 4, 1]], [1, 8, 7, 1, 9])
    seeded = {"seedProperty": "p"}
    assert await streamed(node, "labelPropagation", seeded) == [7, 8, 7, 9, 9]
    assert (await streamed(node, "labelPropagation", seeded | WEIGHTED))[0] == 8
    assert (await streamed(node, "labelPropagation", seeded | {"nodeWeightProperty": "p"}))[0] == 8
    assert await streamed(node, "labelPropagation", {"consecutiveIds": True}) == [0, 0, 1, 2, 2]


async def test_cores_count_parallel_relationships_and_clustering_does_not(node):
    await project_numbers(node, [[0, 1], [1, 2], [2, 0], [2, 3], [3, 2]], [1, 0, -1, 0])
    assert await streamed(node, "kcore", {}) == [2, 2, 2, 2]
    assert await streamed(node, "localClusteringCoefficient", {}) == [1, 1, 1 / 3, 0]
    known = await streamed(node, "localClusteringCoefficient", {"triangleCountProperty": "p"})
    assert known == pytest.approx([1, 0, math.nan, 0], nan_ok=True)


async def test_an_undirected_projection_gives_the_results_of_networkx(node):
    projection = {"R": {"orientation": "undirected", "aggregation": "SINGLE"}}
    await rows_of(node, "CALL gds.graph.project('u', 'N', $types)", types=projection)
    graph = nx.Graph(edge[:2] for edge in EDGES)
    graph.add_nodes_from(range(18))
    for name, expected in (
        ("degree", dict(graph.degree)),
        ("betweenness", nx.betweenness_centrality(graph, normalized=False)),
    ):
        statement = f"CALL gds.{name}.stream('u') YIELD nodeId, score RETURN {NUMBER}, score"
        assert dict(await rows_of(node, statement)) == pytest.approx(expected)
    triangles = await row_of(node, "CALL gds.triangleCount.stats('u')")
    assert triangles["globalTriangleCount"] == sum(nx.triangles(graph).values()) // 3
    corners = """CALL gds.triangles('u') YIELD nodeA, nodeB, nodeC
        RETURN [n IN gds.util.asNodes([nodeA, nodeB, nodeC]) | n.i]"""
    cliques = sorted(sorted(nodes) for nodes in nx.enumerate_all_cliques(graph) if len(nodes) == 3)
    assert sorted(sorted(row[0]) for row in await rows_of(node, corners)) == cliques
    components = await row_of(node, "CALL gds.scc.stats('u')")
    assert components["componentCount"] == nx.number_connected_components(graph)
    statement = """CALL gds.leiden.stream('u') YIELD nodeId, communityId
        WITH communityId, collect(gds.util.asNode(nodeId).i) AS members RETURN collect(members)"""
    modularity = nx.community.modularity(graph, await value_of(node, statement))
    stats = await row_of(node, "CALL gds.leiden.stats('u')")
    assert stats["modularity"] == pytest.approx(modularity)


async def test_relationship_properties_are_renamed_reversed_and_aggregated(node):
    both = {"properties": {"w": "w", "m": {"property": "minus"}, "x": {"defaultValue": 2}}}
    merged = {
        "total": {"property": "w", "aggregation": "SUM"},
        "count": {"property": "*", "aggregation": "COUNT"},
    }
    for name, details in (("both", both), ("merged", {"properties": merged})):
        types = {"BACK": {"type": "R", "orientation": "REVERSE", **details}}
        await rows_of(node, "CALL gds.graph.project($name, 'N', $types)", name=name, types=types)
    assert await edges_of(node, "both", "m") == sorted([b, a, -w] for a, b, w in EDGES)
    assert await edges_of(node, "both", "w") == sorted([b, a, w] for a, b, w in EDGES)
    assert {row[2] for row in await edges_of(node, "both", "x")} == {2}
    weights = {(b, a): [edge[2] for edge in EDGES if edge[:2] == [a, b]] for a, b, _ in EDGES}
    for key, reduce in (("total", sum), ("count", len)):
        expected = sorted([*ends, reduce(values)] for ends, values in weights.items())
        assert await edges_of(node, "merged", key) == expected


async def test_labels_types_and_properties_are_listed_and_filtered(node):
    nodes = {"Person": {"properties": {"age": {"defaultValue": 0}}}, "Place": "City"}
    await rows_of(node, "CALL gds.graph.project('t', $nodes, ['KNOWS', 'LIVES_IN'])", nodes=nodes)
    listed = await row_of(node, "CALL gds.graph.list('t')")
    assert (listed["nodeCount"], listed["relationshipCount"], listed["density"]) == (5, 6, 0.3)
    assert listed["schema"]["nodes"] == {"Person": {"age": "Integer"}, "Place": {}}
    assert listed["degreeDistribution"]["max"] == 3
    config = {"nodeLabels": ["Person"], "mutateProperty": "known", "orientation": "REVERSE"}
    await rows_of(node, "CALL gds.degree.mutate('t', $config)", config=config)
    statement = """MATCH (n:Person|City) RETURN n.name, gds.util.nodeProperty('t', n, 'age'),
        gds.util.nodeProperty('t', id(n), 'known', 'Person') ORDER BY n.name"""
    expected = [["Ada", 36, 1], ["Bob", 25, 1], ["Cy", 51, 2], ["Di", 0, 0], ["Rome", None, None]]
    assert await rows_of(node, statement) == expected
    statement = """CALL gds.graph.nodeProperties.stream('t', ['age', 'known'], '*', $config)
        YIELD nodeProperty, nodeLabels RETURN nodeProperty, nodeLabels, count(*)"""
    rows = await rows_of(node, statement, config={"listNodeLabels": True})
    assert rows == [["age", ["Person"], 4], ["known", ["Person"], 4]]
    await rows_of(node, "CALL gds.graph.nodeProperties.write('t', [{known: 'fame'}])")
    assert await value_of(node, "MATCH (n:Person) RETURN sum(n.fame)") == 4
    dropped = await row_of(node, "CALL gds.graph.nodeProperties.drop('t', ['known'])")
    assert dropped["propertiesRemoved"] == 4
    dropped = await row_of(node, "CALL gds.graph.relationships.drop('t', 'KNOWS')")
    assert dropped["deletedRelationships"] == 4
    statement = "CALL gds.graph.relationships.stream('t') YIELD relationshipType AS t RETURN t"
    assert await rows_of(node, statement) == [["LIVES_IN"]] * 2


async def test_the_aggregating_function_builds_the_same_graph(node):
    statement = """MATCH (a:N) OPTIONAL MATCH (a)-[r:R]->(b)
        WITH gds.graph.project('c', a, b, {
            sourceNodeLabels: labels(a), targetNodeLabels: true, relationshipType: type(r),
            sourceNodeProperties: a {.i, .v}, targetNodeProperties: b {.i, .v},
            relationshipProperties: r {.w}}) AS graph
        RETURN 1"""
    await rows_of(node, statement)
    native, aggregated = [
        await row_of(node, "CALL gds.graph.list($name)", name=name) for name in "gc"
    ]
    assert aggregated["configuration"]["query"] == statement
    assert native["schemaWithOrientation"] == aggregated["schemaWithOrientation"]
    config = WEIGHTED | {
        "embeddingDimension": 8,
        "featureProperties": ["i", "v"],
        "propertyRatio": 0.5,
    }
    embed = "CALL gds.fastRP.stream($name, $config)"
    first, second = [await rows_of(node, embed, name=name, config=config) for name in "gc"]
    assert (
        first
        == second
        != await rows_of(node, embed, name="g", config=config | {"propertyRatio": 0})
    )


@pytest.mark.parametrize("integer_ids", [False, True])
async def test_two_queries_build_the_same_graph(node, integer_ids):
    queries = {
        "nodes": "MATCH (n:N) WHERE n.i < $end RETURN id(n) AS id, labels(n) AS labels, n.i AS i",
        "edges": "MATCH (a)-[r:R]->(b) RETURN id(a) AS source, id(b) AS target, "
        "type(r) AS type, r.w AS w",
    }
    project = """CALL gds.graph.project.cypher($name, $nodes, $edges,
        {parameters: {end: $end}, validateRelationships: $end > 16})
        YIELD nodeQuery, nodeCount, relationshipCount AS edges RETURN nodeQuery, nodeCount, edges"""
    for name, end in (("all", 18), ("some", 8)):
        given = queries | {"name": name, "end": end}
        result = await node.execute_cypher(project, given, integer_ids=integer_ids)
        edges = sorted(edge for edge in EDGES if max(edge[:2]) < end)
        assert result.rows == [[queries["nodes"], end, len(edges)]]
        assert await edges_of(node, name, "w") == edges
    config = {"nodeLabels": ["N"], "relationshipTypes": ["R"], "writeProperty": "d"}
    assert (await row_of(node, "CALL gds.degree.write('all', $c)", c=config))[
        "nodePropertiesWritten"
    ] == 18
    assert await value_of(node, "MATCH (n:N) WITH n, n.d AS d REMOVE n.d RETURN sum(d)") == len(
        EDGES
    )


async def test_the_queries_of_a_projection_only_read_the_database_of_their_caller(node):
    reader, project = (
        client_with("ada", "access", "read"),
        "CALL gds.graph.project.cypher('x', $n, $r)",
    )
    none = "UNWIND [] AS i RETURN i AS source, i AS target"
    await node.create_database("shop")
    for query, client, message in (
        ("CREATE (n:N) RETURN id(n) AS id", None, "cannot write"),
        ("CALL apoc.cypher.doIt('CREATE ()', {}) YIELD value RETURN 1 AS id", None, "cannot write"),
        ("USE shop MATCH (n) RETURN id(n) AS id", None, "another database"),
        ("SHOW USERS YIELD user RETURN 1 AS id", reader, "(?i)admin|privilege|another database"),
    ):
        for queries in ({"n": query, "r": none}, {"n": "RETURN 1 AS id", "r": query}):
            with pytest.raises((CypherError, Forbidden), match=message):
                await row_of(node, project, client, **queries)
    queries = {"n": "MATCH (n) RETURN id(n) AS id", "r": none}
    await rows_of(node.database("shop"), "CREATE ()")
    assert (await row_of(node.database("shop"), project, **queries))["nodeCount"] == 1
    await node.drop_database("shop")
    assert (await row_of(node, project, reader, **queries))["nodeCount"] > 18
    needs = (await node.prepare_cypher(project, queries)).program.requirements
    needs.authorize(reader.principal, "neo4j")
    with pytest.raises(Forbidden):
        needs.authorize(client_with("bob", "access").principal, "neo4j")


async def test_graphs_can_be_made_of_numbers_one_for_each_group(node):
    statement = """UNWIND [['a', 7, 3], ['b', 1, 2], ['a', 3, 5], ['a', 9, null]] AS row
        WITH row[0] AS name, gds.graph.project(row[0], row[1], row[2], {}, $config) AS graph
        RETURN name, graph.nodeCount, graph.relationshipCount"""
    config = {"undirectedRelationshipTypes": ["*"]}
    assert await rows_of(node, statement, config=config) == [["a", 4, 4], ["b", 2, 2]]
    assert await rows_of(node, "CALL gds.degree.stream('a')") == [[3, 2], [5, 1], [7, 1], [9, 0]]
    path = await row_of(
        node, "CALL gds.shortestPath.dijkstra.stream('a', {sourceNode: 5, targetNode: 7})"
    )
    assert (path["nodeIds"], path["path"]) == ([5, 3, 7], None)
    assert await value_of(node, "MATCH (n:Unused) RETURN gds.graph.project('e', n)") is None


async def test_a_projection_is_a_snapshot(node):
    transaction = node.begin_cypher()
    await transaction.run("CREATE (:S {i: 1})-[:R]->(:S {i: 2})-[:R]->(:S {i: 3})")
    await transaction.run("CALL gds.graph.project('s', {S: {properties: 'i'}}, 'R')")
    await transaction.run("CALL gds.degree.write('s', {writeProperty: 'first'})")
    await transaction.commit()
    assert await value_of(node, "MATCH (n:S) RETURN sum(n.first)") == 2
    await rows_of(node, "MATCH (n:S {i: 2}) DETACH DELETE n CREATE (:S {i: 4})")
    statement = f"""CALL gds.degree.stream('s') YIELD nodeId, score
        RETURN gds.util.nodeProperty('s', nodeId, 'i') AS i, {NUMBER}, score ORDER BY i"""
    assert await rows_of(node, statement) == [[1, 1, 1], [2, None, 1], [3, 3, 0]]
    written = await row_of(node, "CALL gds.degree.write('s', {writeProperty: 'second'})")
    assert written["nodePropertiesWritten"] == 2
    await rows_of(node, "MATCH (n:S) DELETE n")


async def test_similar_pairs_become_relationships(node):
    pairs = """CALL gds.nodeSimilarity.stream('g', {topK: 2}) YIELD node1, node2, similarity
        RETURN gds.util.asNode(node1).i, gds.util.asNode(node2).i, similarity"""
    expected = sorted(await rows_of(node, pairs))
    for mode in ("write", "mutate"):
        config = {"topK": 2, f"{mode}RelationshipType": "LIKE", f"{mode}Property": "s"}
        row = await row_of(node, f"CALL gds.nodeSimilarity.{mode}('g', $config)", config=config)
        assert row["relationshipsWritten"] == len(expected) > 0
    assert await edges_of(node, "g", "s") == expected
    await rows_of(node, "CALL gds.graph.relationship.write('g', 'LIKE', 's')")
    written = "MATCH (a)-[r:LIKE]->(b) WITH a, b, r, r.s AS s DELETE r RETURN a.i, b.i, s"
    assert sorted(await rows_of(node, written)) == sorted(2 * expected)
    config = {"relationshipType": "LIKE", "mutateRelationshipType": "BOTH", "aggregation": "MAX"}
    row = await row_of(
        node, "CALL gds.graph.relationships.toUndirected('g', $config)", config=config
    )
    assert row["relationshipsWritten"] == 2 * len({frozenset(pair[:2]) for pair in expected})


async def test_shortest_paths_are_streamed_written_and_added(node):
    graph = nx.MultiDiGraph()
    graph.add_weighted_edges_from(EDGES)
    expected = nx.single_source_dijkstra_path_length(graph, 1)
    call = "MATCH (n:N {i: 1}) CALL gds.allShortestPaths.dijkstra"
    given = "sourceNode: n, relationshipWeightProperty: 'w'"
    statement = f"""{call}.stream('g', {{{given}}}) YIELD index, totalCost, nodeIds, costs, path
        RETURN last(nodes(path)).i, totalCost, nodes(path) = gds.util.asNodes(nodeIds)
            AND [hop IN relationships(path) | [type(hop), hop.cost]] =
                [i IN range(1, length(path)) | ['PATH_' + index, costs[i] - costs[i - 1]]], path"""
    rows = await rows_of(node, statement)
    assert {row[0]: row[1] for row in rows if row[2]} == expected
    for mode, more in (("write", ", writeCosts: true"), ("mutate", "")):
        config = f"{{{given}, {mode}RelationshipType: 'PATH'{more}}}"
        await rows_of(node, f"{call}.{mode}('g', {config}) YIELD relationshipsWritten RETURN 1")
    assert {b: cost for _, b, cost in await edges_of(node, "g", "totalCost")} == expected
    written = "MATCH ()-[r:PATH]->(b) WITH b, r, r.costs AS costs DELETE r RETURN b.i, costs[-1]"
    assert dict(await rows_of(node, written)) == expected


async def project_numbers(node, edges, values=()):
    """Make the graph ``x`` of sources, targets and weights. ``values`` are the property ``p``."""
    statement = """UNWIND $edges AS e RETURN gds.graph.project('x', e[0], e[1], {
        sourceNodeProperties: {p: $values[e[0]]}, targetNodeProperties: {p: $values[e[1]]},
        relationshipProperties: {w: coalesce(e[2], 1)}})"""
    await rows_of(node, statement, edges=edges, values=list(values))


async def streamed(node, name, config):
    return [row[1] for row in await rows_of(node, f"CALL gds.{name}.stream('x', $c)", c=config)]


@pytest.mark.parametrize("config", [{}, WEIGHTED])
async def test_betweenness_counts_each_parallel_relationship(node, config):
    await project_numbers(node, [[0, 1]] * 3 + [[1, 3], [0, 2], [2, 3]])
    assert await streamed(node, "betweenness", config) == [0, 0.75, 0.25, 0]
    assert await rows_of(node, "CALL gds.triangles('x')") == []


async def test_negative_weights_are_skipped_or_refused(node):
    await project_numbers(node, [[0, 1, 2], [0, 2, -5]])
    assert await streamed(node, "degree", WEIGHTED) == [2, 0, 0]
    assert await streamed(node, "pageRank", WEIGHTED) == pytest.approx([0.15, 0.2775, 0.15])
    assert await streamed(node, "wcc", WEIGHTED | {"threshold": 1}) == [0, 0, 2]
    with pytest.raises(CypherError, match="not -5"):
        await streamed(node, "allShortestPaths.dijkstra", WEIGHTED | {"sourceNode": 0})


async def test_option_names_ignore_case(node):
    project = "CALL gds.graph.project('x', 'N', {S: {TYPE: 'R', Orientation: 'UNDIRECTED'}})"
    assert (await row_of(node, project))["relationshipCount"] == 2 * len(EDGES)
    stats = await row_of(node, "CALL gds.pageRank.stats('x', {maxiterations: 3})")
    assert stats["ranIterations"] == stats["configuration"]["maxIterations"] == 3


@pytest.mark.parametrize("name", ["wcc", "louvain", "leiden"])
async def test_groups_inherit_their_seeds(node, name):
    triangles = [[first + i, first + (i + 1) % 3] for first in (0, 3, 6) for i in range(3)]
    await project_numbers(node, triangles, [42, 42, None, 9, 7, 9])
    assert await streamed(node, name, {"seedProperty": "p"}) == [42] * 3 + [7] * 3 + [49] * 3


@pytest.mark.parametrize("name", ["louvain", "leiden"])
@pytest.mark.parametrize("seeds", [[5, 5, 5, 8, 8, 8], [8, 5, 5, 5, 8, 8]])
async def test_seeds_decide_between_equally_good_communities(node, name, seeds):
    await project_numbers(node, [[i, (i + 1) % 6] for i in range(6)], seeds)
    assert await streamed(node, name, {"seedProperty": "p"}) == seeds


async def test_the_larger_part_of_a_split_component_keeps_its_seed(node):
    await project_numbers(node, [[0, 1], [2, 3], [3, 4]], [5] * 5)
    assert await streamed(node, "wcc", {"seedProperty": "p"}) == [6, 6, 5, 5, 5]


async def test_only_changed_seeds_are_written(node):
    await rows_of(node, "CREATE (:S {p: 4})-[:T]->(:S)")
    await rows_of(node, "CALL gds.graph.project('x', {S: {properties: 'p'}}, 'T')")
    row = await row_of(node, "CALL gds.wcc.write('x', {seedProperty: 'p', writeProperty: 'p'})")
    values = await rows_of(node, "MATCH (n:S) WITH n, n.p AS p DETACH DELETE n RETURN p")
    assert (row["nodePropertiesWritten"], values) == (1, [[4], [4]])


@pytest.mark.parametrize("item", [3, 0.5])
async def test_lists_may_differ_in_length(node, item):
    await rows_of(node, "CREATE (:S {p: [1, 2, $item]}), (:S {p: [$item]})", item=item)
    await rows_of(node, "CALL gds.graph.project('x', {S: {properties: 'p'}}, [])")
    assert sorted(await streamed(node, "graph.nodeProperty", "p"), key=len) == [
        [item],
        [1, 2, item],
    ]
    await rows_of(node, "CALL gds.graph.nodeProperties.write('x', {p: 'q'})")
    same = "MATCH (n:S) WHERE n.q = n.p = gds.util.nodeProperty('x', n, 'p') DELETE n RETURN 1"
    assert len(await rows_of(node, same)) == 2
    with pytest.raises(CypherError, match="differ in length"):
        await streamed(node, "fastRP", {"embeddingDimension": 4, "featureProperties": ["p"]})


async def test_a_list_with_nan_is_missing_and_not_shortened(node):
    await project_numbers(node, [[0, 1], [2, 3]], [[1.0, math.nan], [2.0], []])
    assert await streamed(node, "graph.nodeProperty", "p") == [None, [2.0], None, None]


async def test_breadth_first_search_stops_at_a_depth_or_a_target(node):
    await project_numbers(node, [[0, 1], [0, 1], [0, 2], [1, 4], [2, 3], [3, 0], [5, 0]])
    for config, count in (({}, 5), ({"maxDepth": 1}, 3), ({"targetNodes": [3, 4]}, 4)):
        assert await streamed(node, "bfs", config | {"sourceNode": 0}) == [[0, 1, 2, 4, 3][:count]]
    mutate = "CALL gds.bfs.mutate('x', {sourceNode: 0, mutateRelationshipType: 'B'})"
    assert (await row_of(node, mutate))["relationshipsWritten"] == 4
    statement = """MATCH (n:N {i: 1}) CALL gds.bfs.stream('g', {sourceNode: n}) YIELD nodeIds, path
        RETURN nodes(path) = gds.util.asNodes(nodeIds), type(relationships(path)[0])"""
    assert await rows_of(node, statement) == [[True, "NEXT"]]


async def test_filtered_nodes_get_a_label(node):
    mutate = "CALL gds.graph.nodeLabel.mutate('g', 'Low', {nodeFilter: '-1 < n.i <= 2.5'})"
    row = await row_of(node, mutate)
    assert (row["nodeLabelsWritten"], row["nodeCount"]) == (3, 18)
    config = {"nodeFilter": "n:Low AND NOT n.i = 1 OR n.i >= 17"}
    await rows_of(node, "CALL gds.graph.nodeLabel.write('g', 'X', $config)", config=config)
    assert sorted(await rows_of(node, "MATCH (n:X) REMOVE n:X RETURN n.i")) == [[0], [2], [17]]


async def test_concurrent_mutations_all_take_effect(node):
    mutate = "CALL gds.degree.mutate('g', {mutateProperty: $name})"
    calls = (rows_of(node, mutate, name=name) for name in "abcc")
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert [type(outcome) for outcome in outcomes].count(list) == 3
    schema = (await row_of(node, "CALL gds.graph.list('g')"))["schema"]
    assert set(schema["nodes"]["N"]) == set("abciv")


async def test_a_statement_that_the_server_runs_again_repeats_its_changes(node, monkeypatch):
    stands, refusals = SnapshotReader.stands, [False]

    async def stands_the_second_time(reader):
        return refusals.pop() if refusals else await stands(reader)

    monkeypatch.setattr(SnapshotReader, "stands", stands_the_second_time)
    await rows_of(node, "RETURN 1")
    for statement in (
        "CALL gds.graph.project('again', 'N', 'R')",
        "CALL gds.degree.mutate('again', {mutateProperty: 'd'})",
        "CALL gds.graph.nodeLabel.mutate('again', 'X', {nodeFilter: '*'})",
        "CALL gds.graph.nodeProperties.drop('again', 'd')",
        "CALL gds.graph.relationships.drop('again', 'R')",
        "CALL gds.graph.drop('again')",
    ):
        refusals.append(False)
        assert (len(await rows_of(node, statement)), refusals) == (1, [])
    assert await value_of(node, "RETURN gds.graph.exists('again')") is False


@pytest.mark.usefixtures("brief_locks")
async def test_a_transaction_that_conflicts_can_run_again(node):
    async def attempt(*, is_disturbed):
        transaction = node.begin_cypher(timeout_ms=60_000)
        await transaction.run("CALL gds.graph.project('again', 'N', 'R')")
        for graph in ("again", "g"):
            await transaction.run("CALL gds.degree.mutate($g, {mutateProperty: 'd'})", {"g": graph})
        await transaction.run(
            "MATCH (n:N {i: 0}), (m:N {i: 1}) SET m.visits = coalesce(n.visits, 0) + 1"
        )
        if is_disturbed:
            await rows_of(node, "MATCH (n:N {i: 0}) SET n.visits = 10")
        await transaction.commit()

    with pytest.raises(Conflict):
        await attempt(is_disturbed=True)
    await attempt(is_disturbed=False)
    listed = "CALL gds.graph.list() YIELD graphName, schema RETURN graphName, keys(schema.nodes.N)"
    found = {name: set(keys) for name, keys in await rows_of(node, listed)}
    assert found == {"again": {"d"}, "g": set("div")}
    assert await value_of(node, "MATCH (n:N {i: 1}) RETURN n.visits") == 11


async def test_an_admin_reaches_the_graphs_of_a_dropped_user_and_of_a_namesake(node):
    dropped = client_with("ada", "access", "read")
    namesake = ClientInfo(username="ada", principal=client_with("ada2", "access", "read").principal)
    await row_of(node, "CALL gds.graph.project('own', 'N', [])", dropped)
    await row_of(node, "CALL gds.graph.project('own', 'City', [])", namesake)
    estimate = "CALL gds.wcc.stats.estimate('own', {username: 'ada'})"
    for nodes in (1, 18):
        assert (await row_of(node, estimate))["nodeCount"] == nodes
        drop = "CALL gds.graph.drop('own', true, '', 'ada')"
        assert (await row_of(node, drop))["nodeCount"] == nodes


async def test_a_graph_belongs_to_its_user_and_its_database(node):
    reader, other = (client_with(name, "access", "read") for name in ("ada", "bob"))
    for statement in (
        "CALL gds.graph.project('g', 'City', [])",
        "CALL gds.degree.mutate('g', {mutateProperty: 'd'})",
    ):
        program = (await node.prepare_cypher(statement)).program
        program.requirements.authorize(reader.principal, "neo4j")
        assert program.access == "read"
        await row_of(node, statement, reader)
    assert (await row_of(node, "CALL gds.graph.list()", reader))["nodeCount"] == 1
    with pytest.raises(CypherError, match="does not exist"):
        await row_of(node, "CALL gds.graph.drop('g', true, '', 'ada')", other)
    for statement, client in (
        ("CALL gds.degree.write('g', {writeProperty: 'd'})", reader),
        ("CALL gds.graph.nodeProperties.write('g', 'd')", reader),
        ("CALL gds.graph.nodeLabel.write('g', 'X', {nodeFilter: '*'})", reader),
        ("RETURN gds.util.asNode(1)", client_with("ada", "access")),
        ("RETURN gds.graph.project('x', 1, 2)", client_with("ada", "access")),
    ):
        program = (await node.prepare_cypher(statement)).program
        with pytest.raises(Forbidden):
            program.requirements.authorize(client.principal, "neo4j")
    assert (await row_of(node, "CALL gds.graph.drop('g', true, '', 'ada')"))["nodeCount"] == 1
    await node.create_database("shop")
    assert await rows_of(node.database("shop"), "CALL gds.graph.list()") == []
    await node.drop_database("shop")


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("CALL gds.graph.project('g', '*', '*')", "already exists"),
        (
            "UNWIND [1, 2] AS i CALL (i) { RETURN gds.graph.project('x', i) AS g } RETURN g",
            "already exists",
        ),
        ("CALL gds.graph.project(' ', '*', '*')", "1 to 256 characters"),
        ("CALL gds.graph.project('x', [], '*')", "cannot be empty"),
        ("CALL gds.graph.project('x', 'N', {R: {orientaton: 'REVERSE'}})", "mean `orientation`"),
        ("CALL gds.graph.project('x', 'N', 'R', {nodeProperties: 'j'})", "no projected node"),
        ("CALL gds.graph.project('x', 'City', [], {nodeProperties: 'name'})", "must be a number"),
        ("CALL gds.graph.project('x', 'Person', '*', {validateRelationships: true})", "an end"),
        ("RETURN gds.graph.project('x', null, 1)", "source must be a node"),
        ("RETURN gds.graph.project('x', 1, 2, {type: 'R'})", "`dataConfig` must be"),
        ("RETURN gds.graph.project(DISTINCT 'x', 1, 2)", "no DISTINCT"),
        ("CALL gds.graph.project.cypher('x', 'RETURN 1 AS i', '')", "lacks the column `id`"),
        ("CALL gds.graph.project.cypher('x', 'RETURN null AS id', '')", "must be an id"),
        ("CALL gds.graph.project.cypher('x', 'UNWIND [] AS id RETURN id', '')", "no nodes"),
        (
            "CALL gds.graph.project.cypher('x', 'RETURN 1 AS id', "
            "'RETURN 1 AS source, 2 AS target')",
            "`validateRelationships`",
        ),
        ("CALL gds.labelPropagation.stream('g', {nodeWeightProperty: 'v'})", "must be a number"),
        ("CALL gds.pageRank.stream('x')", "`x` does not exist on database `neo4j`"),
        ("CALL gds.graph.drop('x')", "does not exist"),
        ("CALL gds.pageRank.write('g')", "needs the option `writeProperty`"),
        ("CALL gds.pageRank.mutate('g', {mutateProperty: 'i'})", "already exists"),
        ("CALL gds.pageRank.stream('g', {orientation: 'REVERSE'})", "no option `orientation`"),
        ("CALL gds.pageRank.stream('g', {nodeLabels: ['Person']})", "no label `Person`: it has N"),
        ("CALL gds.degree.stream('g', {relationshipWeightProperty: 'minus'})", "no `R` property"),
        ("CALL gds.louvain.stream('g', {seedProperty: 'v'})", "must have integers"),
        ("CALL gds.wcc.stream('g', {seedProperty: 'i', consecutiveIds: true})", "not both"),
        ("CALL algo.wcc({seedProperty: 'i'})", "needs a named graph"),
        ("CALL gds.graph.nodeLabel.mutate('g', 'N', {nodeFilter: '*'})", "already exists"),
        ("CALL gds.graph.nodeLabel.write('g', 'X', {nodeFilter: 'n.v > 1'})", "of numbers"),
        ("CALL gds.graph.nodeLabel.write('g', 'X', {nodeFilter: 'n:N RETURN 1'})", "not valid"),
        ("CALL gds.shortestPath.dijkstra.stream('g', {sourceNode: 1})", "`targetNodes`"),
        ("CALL gds.allShortestPaths.dijkstra.stream('g', {sourceNode: 1})", "not in the graph"),
    ],
)
async def test_a_mistake_is_explained(node, statement, message):
    with pytest.raises(CypherError, match=message):
        await rows_of(node, statement)


async def test_the_plain_functions(server):
    names = "cosine", "pearson", "jaccard", "overlap", "euclideanDistance", "euclidean"
    calls = ", ".join(f"gds.similarity.{name}([3, 4, 0], [4, 3.0, null])" for name in names)
    expected = [24 / 25, 23 / 26, 2 / 3, 1, math.sqrt(2), 1 / (1 + math.sqrt(2))]
    assert await rows_of(server, f"RETURN {calls}") == [pytest.approx(expected)]
    assert await value_of(server, "RETURN gds.similarity.jaccard([], [])") == 1
    statement = "RETURN gds.util.isFinite(gds.util.NaN()), gds.util.isInfinite(gds.util.infinity())"
    assert await rows_of(server, statement) == [[False, True]]
    listed = await rows_of(server, "CALL gds.list('gds.version') YIELD type RETURN type")
    assert sorted(listed) == [["function"], ["procedure"]]


async def test_similarities_add_from_left_to_right(server):
    statement = """WITH [0.1, 0.2, 0.3] AS v
        RETURN gds.similarity.cosine(v, [1, 1, 1]), gds.similarity.pearson(v, [1, 2, 4])"""
    assert await rows_of(server, statement) == [[0.9258200997725516, 0.9819805060619653]]


async def test_graphs_are_refused_beyond_their_share_of_memory():
    limits = LimitConfig(cypher_memory_bytes_max=1 << 20)
    project = "RETURN gds.graph.project($name, 1, 2, {sourceNodeProperties: {v: range(1, 20000)}})"
    async with single_node(ClusterConfig(partition_count=1, limits=limits)) as node:
        for number in range(13):
            await rows_of(node, project, name=str(number))
        assert node.node.memory.used_bytes["named_graphs"] > 13 * 320_000
        with pytest.raises(TooLarge, match=r"drop one with gds\.graph\.drop"):
            await rows_of(node, project, name="more")
        await rows_of(node, "CALL gds.graph.drop('0')")
        await rows_of(node, project, name="more")
        config = {"embeddingDimension": 64, "featureProperties": ["v"], "propertyRatio": 1}
        with pytest.raises(TooLarge, match=r"too much memory: gds\.fastRP\.stats needs at least"):
            await rows_of(node, "CALL gds.fastRP.stats('more', $config)", config=config)


async def test_a_leading_write_commits_batches_and_any_other_is_atomic():
    limits = LimitConfig(statement_changes_max=8)
    async with single_node(ClusterConfig(partition_count=2, limits=limits)) as node:
        for _ in range(3):
            await rows_of(node, "CREATE (hub:N) FOREACH (i IN [1, 2, 3] | CREATE (:N)-[:R]->(hub))")
        await rows_of(node, "CALL gds.graph.project('g', 'N', {R: {orientation: 'UNDIRECTED'}})")
        await rows_of(node, "CALL gds.degree.mutate('g', {mutateProperty: 'm'})")
        write = """CALL gds.degree.write('g', {writeProperty: $name}) YIELD nodePropertiesWritten
            MATCH (n) RETURN nodePropertiesWritten, sum(n[$name])"""
        assert await rows_of(node, write, name="a") == [[12, 18]]
        for call, created, properties in (
            ("graph.nodeProperties.write('g', 'm')", 0, 12),
            ("graph.relationship.write('g', 'R')", 18, 0),
            ("nodeSimilarity.write('g', {writeRelationshipType: 'S', writeProperty: 's'})", 18, 18),
        ):
            counted = (await node.execute_cypher(f"CALL gds.{call}")).operations
            assert (counted.relationships_created, counted.properties_set) == (created, properties)
        assert await value_of(node, "MATCH (n) WHERE n.m = n.a RETURN count(*)") == 12

        transaction = node.begin_cypher()
        assert (await transaction.run(write, {"name": "b"})).rows == [[12, 18]]
        with pytest.raises(TooLarge):
            await transaction.run(write, {"name": "c"})
        with pytest.raises(TooLarge):
            await rows_of(node, f"MATCH (first) WITH first LIMIT 1 {write}", name="c")
        assert await rows_of(node, "MATCH (n) RETURN count(n.b), count(n.c)") == [[12, 0]]


async def test_named_graphs_stay_out_of_backups_exports_and_change_feeds():
    """A backup has the segments of ``archive_page``, and an export the results of queries."""
    async with single_node(ClusterConfig(partition_count=1)) as node:
        await rows_of(node, "CREATE (:N)-[:R]->(:N)")
        begin = node.now()
        await rows_of(node, "CALL gds.graph.project('g', 'N', 'R')")
        await rows_of(node, "CALL gds.degree.mutate('g', {mutateProperty: 'd'})")
        end = node.now()
        exported = await node.execute_query(FindNodes())
        assert [dict(row.properties) for row in exported.rows] == [{}, {}]
        marker = await node.execute_cypher("CREATE (:Marker)")
        changes = []
        with closing(node.subscribe_events(("Change",), entities=True, since=begin)) as events:
            async for event in events:
                if isinstance(event, Change):
                    changes.append(event.entity.labels)
                elif isinstance(event, Resolved) and event.timestamp >= marker.timestamp:
                    break
        assert [list(labels) for labels in changes] == [["Marker"]]
        assert (await node.archive_page(0, after=begin, upto=end)).is_empty
        assert not (await node.archive_page(0, after=end, upto=marker.timestamp)).is_empty
