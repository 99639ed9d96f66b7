"""LlamaIndex: keeps dishes and ingredients in a property graph store."""

from kitchen import INGREDIENTS, PASSWORD, RECIPES, URL, USER, embedding, query
from llama_index.core.graph_stores import EntityNode, Relation
from llama_index.core.vector_stores import VectorStoreQuery
from llama_index.graph_stores.neo4j import Neo4jPropertyGraphStore

store = Neo4jPropertyGraphStore(username=USER, password=PASSWORD, url=URL)
for dish, method in RECIPES.items():
    node = EntityNode(
        label="Dish", name=dish, properties={"method": method}, embedding=embedding(method)
    )
    used = [EntityNode(label="Ingredient", name=name) for name in INGREDIENTS if name in method]
    store.upsert_nodes([node, *used])
    store.upsert_relations(
        [Relation(label="USES", source_id=node.id, target_id=other.id) for other in used]
    )
assert query("MATCH (i:Ingredient) RETURN count(i)") == [(len(INGREDIENTS),)]

triplets = store.get_triplets(entity_names=["Pesto"])
assert sorted(target.name for _, _, target in triplets) == ["basil", "garlic"]
neighbourhood = store.get_rel_map(store.get(ids=["butter"]), depth=1)
assert sorted(source.name for source, _, _ in neighbourhood) == ["Risotto", "Shortbread"]

query("CALL db.awaitIndexes()")
search = VectorStoreQuery(query_embedding=embedding("butter and sugar"), similarity_top_k=2)
nearest, scores = store.vector_query(search)
assert [node.name for node in nearest] == ["Shortbread", "Risotto"]
assert scores[0] > scores[1]

schema = store.get_schema(refresh=True)
assert {"start": "Dish", "type": "USES", "end": "Ingredient"} in schema["relationships"]

store.delete(ids=["Risotto"])
assert query("MATCH (d)-[:USES]->({name: 'butter'}) RETURN d.name") == [("Shortbread",)]
store.close()
