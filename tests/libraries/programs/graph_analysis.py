"""graphdatascience: projects who cooks what, analyses it in every mode, and stores the results.

The driver spreads the calls over the servers. Each is also called directly.
"""

import warnings

import pandas as pd
from graphdatascience import GraphDataScience
from kitchen import PASSWORD, URL, USER, query

warnings.simplefilter("error", RuntimeWarning)
gds = GraphDataScience(URL, auth=(USER, PASSWORD))
assert str(gds.server_version()) == "2.13.0"
gds.run_cypher("""
    UNWIND range(0, 7) AS i CREATE (cook:Cook {i: i}) WITH cook, i
    MERGE (dish:Dish {i: i / 4}) CREATE (cook)-[:COOKS {times: i + 1}]->(dish)
""")

cooks = {"COOKS": {"orientation": "UNDIRECTED", "properties": "times"}}
assert gds.graph.project.estimate(["Cook", "Dish"], cooks).node_count == 10
graph, projected = gds.graph.project.native("cooking", ["Cook", "Dish"], cooks, ["i"])
assert (projected.node_count, graph.relationship_count()) == (10, 16)
assert graph.node_properties() == {"Cook": ["i"], "Dish": ["i"]}
assert gds.graph.exists("cooking")

ranks = gds.page_rank.stream(graph, relationship_weight_property="times")
assert "Dish" in gds.util.as_node(int(ranks.sort_values("score").nodeId.iloc[-1])).labels
for name, options in {
    "page_rank": {},
    "betweenness_centrality": {},
    "degree_centrality": {},
    "wcc": {},
    "scc": {},
    "louvain": {},
    "leiden": {},
    "triangle_count": {},
    "fast_rp": {"embedding_dimension": 8},
}.items():
    algorithm = getattr(gds, name)
    assert len(algorithm.stream(graph, **options)) == 10
    assert algorithm.stats(graph, **options).configuration["nodeLabels"] == ["*"]
    assert algorithm.estimate(graph, **options).bytes_max > 0
    assert algorithm.mutate(graph, name, **options).node_properties_written == 10
    assert algorithm.write(graph, name, **options).node_properties_written == 10
assert query("MATCH (n:Dish) RETURN DISTINCT n.degree_centrality, size(n.fast_rp)") == [(4.0, 8)]
assert gds.leiden.stats(graph).community_count == 2

for (address,) in query("""
    CALL dbms.routing.getRoutingTable({}) YIELD servers
    UNWIND servers AS role UNWIND role.addresses AS address RETURN DISTINCT address
"""):
    direct = GraphDataScience(f"bolt://{address}", auth=(USER, PASSWORD))
    table = direct.graph.node_properties.stream(direct.graph.get("cooking"), ["wcc", "louvain"])
    assert (len(table), table.wcc.nunique(), table.louvain.nunique()) == (10, 2, 2)
    direct.close()
assert gds.graph.node_properties.write(graph, {"wcc": "kitchen"}).properties_written == 10
assert gds.graph.node_properties.drop(graph, ["wcc"]).properties_removed == 10

alike = {"node_properties": ["i", {"fast_rp": "EUCLIDEAN"}], "top_k": 2}
assert len(gds.knn.stream(graph, **alike)) == gds.knn.stats(graph, **alike).similarity_pairs == 20
assert gds.knn.estimate(graph, **alike).bytes_max > 0
assert gds.knn.write(graph, "ALIKE", "score", **alike).relationships_written == 20
assert gds.knn.mutate(graph, "ALIKE", "score", **alike).did_converge
assert gds.graph.relationships.drop(graph, "ALIKE").deleted_relationships == 20

sides = {"source_node_filter": "Cook", "target_node_filter": "Dish"}
assert len(gds.knn.filtered.stream(graph, **alike, **sides, seed_target_nodes=True)) == 16
assert gds.knn.filtered.stats(graph, **alike, **sides).similarity_pairs == 16
assert gds.knn.filtered.write(graph, "MAY_COOK", "s", **alike, **sides).relationships_written == 16
assert len(gds.node_similarity.filtered.stream(graph, "Cook", "Cook")) == 24
assert gds.node_similarity.filtered.stats(graph, "Cook", "Cook").similarity_pairs == 24
assert len(gds.all_shortest_paths.stream(graph)) == 40
assert gds.all_shortest_paths.estimate(graph).bytes_max > 0
scale = gds.scale_properties
assert max(scale.stream(graph, ["i"], "MinMax").scaledProperty) == [1.0]
assert scale.stats(graph, ["i"], "Max").scaler_statistics == {"i": {"absMax": [7.0]}}
assert scale.mutate(graph, "log", ["i"], {"type": "Log", "offset": 1}).node_properties_written == 10
assert scale.write(graph, "scaled", ["i"], "StdScore").node_properties_written == 10

first, second = (gds.util.find_node_id(["Cook"], {"i": i}) for i in (0, 1))
dijkstra, weighted = gds.shortest_path.dijkstra, {"relationship_weight_property": "times"}
assert dijkstra.stream(graph, first, [second], **weighted).totalCost.tolist() == [3]
assert dijkstra.write(graph, "REACHES", first, [second], **weighted).relationships_written == 1
assert gds.util.node_property(graph, second, "i") == 1

shared, _ = gds.graph.project.cypher(
    "MATCH (cook:Cook)-[:COOKS]->(dish) RETURN gds.graph.project($name, cook, dish)", name="shared"
)
assert set(gds.node_similarity.stream(shared).similarity) == {1.0}
assert gds.node_similarity.stats(shared).similarity_pairs == 24
assert gds.node_similarity.write(shared, "LIKE", "score", top_k=1).relationships_written == 8
assert gds.node_similarity.mutate(shared, "LIKE", "score").relationships_written == 24
assert len(gds.graph.relationships.stream(shared, ["LIKE"], ["score"])) == 24
assert gds.graph.relationships.write(shared, "LIKE", ["score"]).properties_written == 24
assert gds.graph.relationships.to_undirected(shared, "LIKE", "PEER").relationships_written == 48
assert gds.graph.relationships.drop(shared, "LIKE").deleted_relationships == 24

nodes = pd.DataFrame({"nodeId": [0, 1, 2], "labels": "Pan", "litres": [1.5, 2.0, 4.0]})
edges = pd.DataFrame(
    {"sourceNodeId": [0, 0], "targetNodeId": [1, 2], "relationshipType": "FITS", "gap": [0.5, 2.5]}
)
with gds.graph.construct("pans", nodes, edges) as pans:
    assert pans.node_properties() == {"Pan": ["litres"]}
    degrees = gds.degree_centrality.stream(pans, relationship_weight_property="gap")
    assert dict(zip(degrees.nodeId, degrees.score, strict=True)) == {0: 3, 1: 0, 2: 0}

assert sorted(info.graph_name for info in gds.graph.list()) == ["cooking", "shared"]
assert len(gds.graph.drop([graph, shared])) == 2
assert not graph.exists()
gds.close()
