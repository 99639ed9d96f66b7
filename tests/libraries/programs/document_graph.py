"""LightRAG: indexes recipes into a graph, retrieves context from it, and deletes a document."""

import asyncio

import numpy as np
from kitchen import DIMENSIONS, INGREDIENTS, RECIPES, embedding, query
from lightrag import LightRAG, QueryParam
from lightrag.utils import EmbeddingFunc, Tokenizer


class Utf8:
    """A tokenizer that needs no downloaded vocabulary."""

    def encode(self, text, **kwargs):
        return list(text.encode())

    def decode(self, tokens):
        return bytes(tokens).decode(errors="ignore")


async def embed(texts, **kwargs):
    return np.array(list(map(embedding, texts)))


async def extract(prompt, system_prompt=None, **kwargs):
    """Answer as a language model would for the recipe in the prompt."""
    records = []
    for dish, method in RECIPES.items():
        if method in f"{system_prompt}{prompt}":
            records.append(f"entity|{dish}|dish|{method}")
            for name in (name.title() for name in INGREDIENTS if name in method):
                records.append(f"entity|{name}|ingredient|{name} is an ingredient")
                records.append(f"relation|{dish}|{name}|uses|{dish} uses {name}")
    return "\n".join([*(record.replace("|", "<|#|>") for record in records), "<|COMPLETE|>"])


async def main():
    rag = LightRAG(
        working_dir="storage",
        graph_storage="Neo4JStorage",  # reads the login from the environment
        llm_model_func=extract,
        embedding_func=EmbeddingFunc(DIMENSIONS, embed),
        tokenizer=Tokenizer("utf-8", Utf8()),
    )
    await rag.initialize_storages()  # creates its own database
    await rag.ainsert(list(RECIPES.values()), ids=list(RECIPES))
    with_butter = """USE `chunk-entity-relation`
        MATCH ({entity_id: 'Butter'})--(d) RETURN d.entity_id AS dish ORDER BY dish"""
    assert query(with_butter) == [("Risotto",), ("Shortbread",)]

    local = QueryParam(mode="local", ll_keywords=["basil"], enable_rerank=False)
    context = (await rag.aquery_data("What can I make with basil?", local))["data"]
    facts = {relationship["description"] for relationship in context["relationships"]}
    assert facts == {"Pesto uses Basil", "Pesto uses Garlic"}

    subgraph = await rag.get_knowledge_graph("Rice", max_depth=2)
    entities = {node.properties["entity_id"] for node in subgraph.nodes}
    assert entities == {"Rice", "Risotto", "Stock", "Butter"}

    await rag.adelete_by_doc_id("Risotto")
    assert query(with_butter) == [("Shortbread",)]
    await rag.finalize_storages()


asyncio.run(main())
