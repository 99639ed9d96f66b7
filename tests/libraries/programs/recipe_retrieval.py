"""neo4j-graphrag: builds a knowledge graph from recipes, and retrieves from it."""

import asyncio
import json

from kitchen import DIMENSIONS, INGREDIENTS, RECIPES, connect, embedding, query
from neo4j_graphrag.embeddings import Embedder
from neo4j_graphrag.experimental.pipeline.kg_builder import SimpleKGPipeline
from neo4j_graphrag.indexes import create_fulltext_index, create_vector_index
from neo4j_graphrag.llm import LLMInterface, LLMResponse
from neo4j_graphrag.message_history import Neo4jMessageHistory
from neo4j_graphrag.retrievers import HybridRetriever, Text2CypherRetriever, VectorCypherRetriever


class IngredientEmbedder(Embedder):
    def embed_query(self, text):
        return embedding(text)


class ScriptedModel(LLMInterface):
    def __init__(self, response):
        super().__init__("scripted")
        self.response = LLMResponse(content=response)

    def invoke(self, *args, **kwargs):
        return self.response

    async def ainvoke(self, *args, **kwargs):
        return self.response


def extraction(dish, method):
    """Return the graph that a language model would find in a recipe."""
    used = [name for name in INGREDIENTS if name in method]
    labels = {dish: "Dish"} | dict.fromkeys(used, "Ingredient")
    nodes = [
        {"id": name, "label": label, "properties": {"name": name}} for name, label in labels.items()
    ]
    uses = [{"type": "USES", "start_node_id": dish, "end_node_id": name} for name in used]
    return json.dumps({"nodes": nodes, "relationships": uses})


def first_column(retriever, text, **options):
    result = retriever.get_search_results(query_text=text, **options)
    return [record[0] for record in result.records]


embedder = IngredientEmbedder()
with connect() as driver:
    for dish, method in RECIPES.items():
        model = ScriptedModel(extraction(dish, method))
        pipeline = SimpleKGPipeline(model, driver, embedder, schema="FREE", from_file=False)
        asyncio.run(pipeline.run_async(text=method))
    shared = "MATCH (i:Ingredient)<-[:USES]-(d) WITH i, count(d) AS n WHERE n > 1 RETURN i.name, n"
    assert query(shared) == [("butter", 2)], "entity resolution must merge the two nodes"

    create_vector_index(driver, "taste", "Chunk", "embedding", DIMENSIONS, "cosine")
    create_fulltext_index(driver, "method", "Chunk", ["text"])
    query("CALL db.awaitIndexes()")
    to_dish = "MATCH (node)<-[:FROM_CHUNK]-(d:Dish) RETURN d.name"
    by_vector = VectorCypherRetriever(driver, "taste", to_dish, embedder)
    assert first_column(by_vector, "flour and sugar", top_k=1) == ["Shortbread"]
    hybrid = HybridRetriever(driver, "taste", "method", embedder, return_properties=["text"])
    chunks = first_column(hybrid, "stir garlic", top_k=2)
    assert {chunk["text"] for chunk in chunks} == {RECIPES["Pesto"], RECIPES["Risotto"]}

    model = ScriptedModel("MATCH (d:Dish)-[:USES]->({name: 'basil'}) RETURN d.name")
    by_cypher = Text2CypherRetriever(driver, model)
    assert "(:Dish)-[:USES]->(:Ingredient)" in by_cypher.neo4j_schema
    assert first_column(by_cypher, "What needs basil?") == ["Pesto"]

    history = Neo4jMessageHistory("orders", driver)
    orders = [{"role": "user", "content": dish} for dish in RECIPES]
    history.add_messages(orders)
    assert history.messages == orders
