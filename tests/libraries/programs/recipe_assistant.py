"""langchain-neo4j: question answering, hybrid search, chat history and LangGraph checkpoints."""

import operator
from typing import Annotated, TypedDict

from kitchen import PASSWORD, RECIPES, URL, USER, create_menu, embedding, query
from langchain_core.embeddings import Embeddings
from langchain_core.language_models import FakeListChatModel
from langchain_core.messages import AIMessage, HumanMessage
from langchain_neo4j import (
    GraphCypherQAChain,
    Neo4jChatMessageHistory,
    Neo4jGraph,
    Neo4jSaver,
    Neo4jVector,
)
from langgraph.graph import StateGraph


class IngredientEmbeddings(Embeddings):
    def embed_query(self, text):
        return embedding(text)

    def embed_documents(self, texts):
        return list(map(embedding, texts))


class Basket(TypedDict):
    items: Annotated[list[str], operator.add]


create_menu()
graph = Neo4jGraph(URL, USER, PASSWORD)
assert "(:Dish)-[:USES]->(:Ingredient)" in graph.schema
assert "minutes: INTEGER" in graph.schema

statement = "MATCH (d:Dish)-[u:USES]->(i:Ingredient {name: 'butter'}) RETURN sum(u.grams) AS grams"
chain = GraphCypherQAChain.from_llm(
    FakeListChatModel(responses=[statement, "One pack."]),
    graph=graph,
    validate_cypher=True,
    return_intermediate_steps=True,
    allow_dangerous_requests=True,
)
steps = chain.invoke("How much butter do I need?")["intermediate_steps"]
assert steps[-1] == {"context": [{"grams": 240}]}

query(
    "UNWIND keys($recipes) AS name MERGE (d:Dish {name: name}) SET d.method = $recipes[name]",
    recipes=RECIPES,
)
store = Neo4jVector.from_existing_graph(
    IngredientEmbeddings(),
    graph=graph,
    node_label="Dish",
    text_node_properties=["method"],
    embedding_node_property="taste",
    search_type="hybrid",
)
query("CALL db.awaitIndexes()")
[best] = store.similarity_search("rice and stock", k=1)
assert best.metadata == {"name": "Risotto", "minutes": 35}

messages = [HumanMessage("What is for dinner?"), AIMessage("Risotto.")]
Neo4jChatMessageHistory("monday", graph=graph).add_messages(messages)
assert Neo4jChatMessageHistory("monday", graph=graph).messages == messages
assert Neo4jChatMessageHistory("tuesday", graph=graph).messages == []

shopping = StateGraph(Basket).add_node("pack", lambda _: {"items": ["bag"]}).set_entry_point("pack")
for item in ("rice", "basil"):  # the second run continues from the stored checkpoint
    with Neo4jSaver.from_conn_string(URL, USER, PASSWORD) as saver:
        saver.setup()
        basket = shopping.compile(saver).invoke(
            {"items": [item]}, {"configurable": {"thread_id": "market"}}, durability="sync"
        )
assert basket == {"items": ["rice", "bag", "basil", "bag"]}
