"""Graphiti: remembers facts from a conversation, finds them, and forgets an episode."""

import asyncio
from datetime import UTC, datetime

from graphiti_core import Graphiti
from graphiti_core.cross_encoder import CrossEncoderClient
from graphiti_core.driver.neo4j_driver import Neo4jDriver
from graphiti_core.embedder import EmbedderClient
from graphiti_core.llm_client import LLMClient, LLMRuntime, LLMTransport
from kitchen import PASSWORD, URL, USER, embedding, query

GROUP = "kitchen"


class IngredientEmbedder(EmbedderClient):
    async def create(self, input_data):
        return embedding("".join(input_data))

    async def create_batch(self, input_data_list):
        return list(map(embedding, input_data_list))


class KeepOrder(CrossEncoderClient):
    async def rank(self, query, passages):
        return [(passage, 1.0) for passage in passages]


class ScriptedModel(LLMClient):
    """Extracts ``sentence``, which has three words, and answers other prompts with empty lists."""

    sentence = ""

    async def _generate_response(self, messages, response_model=None, *args, **kwargs):
        subject, verb, target = self.sentence.split()
        edge = {
            "source_entity_name": subject,
            "relation_type": verb.upper(),
            "target_entity_name": target,
            "fact": self.sentence,
        }
        known = {
            "extracted_entities": [{"name": n, "entity_type_id": 0} for n in (subject, target)],
            "edges": [edge],
        }
        fields = response_model.model_fields.items()
        return {name: known.get(name, []) for name, field in fields if field.is_required()}


async def main():
    model = ScriptedModel(config=None)
    memory = Graphiti(
        Neo4jDriver(URL, USER, PASSWORD),
        llm_runtime=LLMRuntime(LLMTransport(model).model("scripted")),
        embedder=IngredientEmbedder(),
        cross_encoder=KeepOrder(),
    )
    await memory.build_indices_and_constraints()
    query("CALL db.awaitIndexes()")
    sentences, episodes = ["Risotto needs rice", "Pesto needs basil"], []
    for day, sentence in enumerate(sentences, start=1):
        model.sentence, time = sentence, datetime(2024, 5, day, tzinfo=UTC)
        added = await memory.add_episode(f"day {day}", sentence, "chat", time, group_id=GROUP)
        episodes.append(added.episode)

    earlier = await memory.retrieve_episodes(
        datetime(2024, 5, 1, 12, tzinfo=UTC), group_ids=[GROUP]
    )
    assert [episode.content for episode in earlier] == sentences[:1]
    found = await memory.search("Which dish has basil?", group_ids=[GROUP])
    assert found.edges[0].fact == "Pesto needs basil"

    await memory.remove_episode(episodes[1].uuid, GROUP)
    facts = query("MATCH (a:Entity)-[r:RELATES_TO]->(b) RETURN a.name, r.name, b.name")
    assert facts == [("Risotto", "NEEDS", "rice")]
    await memory.close()


if __name__ == "__main__":
    asyncio.run(main())
