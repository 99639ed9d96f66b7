"""Tests ``POST /v1/search`` and the Python client's ``search`` against a real server."""

import httpx
import numpy as np
import pytest

from kotoba_client import AsyncClient, Edge, Forbidden, InvalidRequest, NotFound, Vector
from kotoba_server.gateway.access import digest_of
from tests.fuzz.runs import serving

READER = "r" * 64
SETUP = (
    "CREATE (:Note {text: 'moon and tide', v: [1.0, 0.0]})"
    "-[:CITES {text: 'see the bridge', v: [1.0, 1.0]}]->(:Note {text: 'moon', v: [0.0, 1.0]})",
    "CREATE FULLTEXT INDEX notes FOR (n:Note) ON EACH [n.text]",
    "CREATE FULLTEXT INDEX citations FOR ()-[r:CITES]-() ON EACH [r.text]",
    "CREATE VECTOR INDEX near FOR (n:Note) ON n.v OPTIONS {indexConfig: {`vector.dimensions`: 2}}",
    "CREATE VECTOR INDEX along FOR ()-[r:CITES]-() ON r.v",
    "CALL db.awaitIndexes()",
)


@pytest.fixture
async def server():
    async with serving(keys=True) as (cluster, address):
        await cluster.create_key("shop", "reader", digest_of(READER))
        for statement in SETUP:
            await cluster.execute_cypher(statement)
        yield cluster, address


def texts(hits):
    return [hit.entity.properties["text"] for hit in hits]


async def test_a_reader_searches_nodes_and_edges_by_text_query_and_vector(server):
    cluster, address = server
    async with AsyncClient(address, api_key=READER) as db:
        assert texts(await db.search("notes", "moon")) == ["moon", "moon and tide"]
        assert texts(await db.search("notes", "moon", limit=1)) == ["moon"]
        assert texts(await db.search("notes", query="moon -tide")) == ["moon"]
        hits = await db.search("near", vector=np.array([1, 0], dtype=np.float32))
        assert texts(hits) == ["moon and tide", "moon"]
        assert [hit.score for hit in hits] == pytest.approx([1.0, 0.5])
        for hits in await db.search("citations", "bridge"), await db.search("along", vector=[1, 1]):
            assert [type(hit.entity) for hit in hits] == [Edge]
        await cluster.execute_cypher("MATCH (n {text: 'moon'}) DETACH DELETE n")
        assert texts(await db.search("notes", "moon")) == ["moon and tide"]


async def test_a_filter_chooses_what_is_searched_and_vectors_can_be_left_out(server):
    cluster, address = server
    await cluster.execute_cypher("MATCH (n:Note) SET n.w = vector([1], 1, INTEGER), n.list = [1.0]")
    cited = {"filter": "EXISTS { ({text: $by})-->(hit) }", "parameters": {"by": "moon and tide"}}
    async with AsyncClient(address, api_key=READER) as db:
        assert texts(
            await db.search("near", vector=Vector([1, 0], "INTEGER8"), limit=1, **cited)
        ) == ["moon"]
        long = "size(hit.text) > 4 // a comment"
        assert texts(await db.search("notes", "moon", limit=1, filter=long)) == ["moon and tide"]
        assert texts(await db.search("notes", "moon", filter="score > 99")) == []
        (hit,) = await db.search("notes", "tide", include_vectors=False)
        assert hit.entity.properties == {"text": "moon and tide", "list": [1.0]}
        ends = "endNode(hit).text = 'moon'"
        (hit,) = await db.search("along", vector=[1, 1], filter=ends, include_vectors=False)
        assert hit.entity.properties == {"text": "see the bridge"}


async def test_a_bad_filtered_search_names_its_wrong_argument(server):
    mistakes = [
        ("moon", "true DETACH DELETE hit", "filter"),
        ("moon", "true RETURN 1 AS hit, 1 AS score UNION MATCH (hit) WITH *, 1 AS score", "filter"),
        ("moon", "node.text = 'a'", "filter"),
        ("moon", "hit.text = $absent", "filter"),
        ("moon", "1 / (size(hit.text) * 0) = 1", "filter"),
        ("moon", " " * 5_000 + "true", "filter"),
        ("(moon", "hit.text = 'a'", "query"),
    ]
    async with AsyncClient(server[1], api_key=READER) as db:
        for query, condition, where in mistakes:
            with pytest.raises(InvalidRequest) as raised:
                await db.search("notes", query=query, filter=condition)
            assert [it.where for it in raised.value.problem.errors] == [where], condition


async def test_a_filter_needs_the_privileges_of_its_cypher(server):
    async with AsyncClient(server[1], api_key=READER) as db:
        for clause in (
            "LOAD CSV FROM 'file:///a.csv' AS value",
            "CALL apoc.load.json('file:///a.json') YIELD value",
            "CALL dbms.listConfig() YIELD value",
        ):
            with pytest.raises(Forbidden):
                await db.search("notes", "moon", filter=f"EXISTS {{ {clause} RETURN value }}")


async def test_plain_text_is_never_query_syntax(server):
    cluster, _ = server
    for text in "moon -tide", "moon NOT tide", "moon AND tide", '"moon', "(moon", "x:y moon\\":
        assert len((await cluster.search("notes", text=text)).hits) == 2, text
    for text in "", " ", "*", "*:*", "mo*", "mood~", "/m.*/", "[a TO z]", "OR", "||":
        assert (await cluster.search("notes", text=text)).hits == [], text


async def test_a_bad_search_is_refused_with_its_reason(server):
    _, address = server
    refusals = [
        ({"index": "notes"}, 422, "exactly one"),
        ({"index": "notes", "text": "a", "vector": [1, 0]}, 422, "exactly one"),
        ({"index": "notes", "text": "a", "limit": 10_001}, 422, "limit"),
        ({"index": "near", "vector": [1, "0"]}, 422, "vector.1"),
        ({"index": "near", "vector": [1, 0, 0]}, 422, "dimension"),
        ({"index": "near", "text": "moon"}, 404, "no fulltext index `near`"),
    ]
    async with httpx.AsyncClient(headers={"authorization": f"Bearer {READER}"}) as http:
        for body, status, reason in refusals:
            answer = await http.post(f"http://{address}/v1/search", json=body, timeout=60)
            assert (answer.status_code, reason in answer.text) == (status, True), answer.text
    async with AsyncClient(address, api_key=READER) as db:
        with pytest.raises(NotFound):
            await db.search("missing", vector=[1, 0])
        with pytest.raises(ValueError, match="query vector must not contain NaN"):
            await db.search("near", vector=[1, float("nan")])
        with pytest.raises(InvalidRequest) as raised:
            await db.search("notes", query="(moon")
        assert [it.where for it in raised.value.problem.errors] == ["query"]


async def test_search_indexes_are_listed_with_the_progress_of_this_server(server, monkeypatch):
    cluster, address = server
    async with AsyncClient(address, api_key=READER) as db:
        listed = {one.name: (one.kind, one.properties, one.state) for one in await db.indexes()}
        assert listed == {
            "notes": ("fulltext", ["text"], "ready"),
            "citations": ("fulltext", ["text"], "ready"),
            "near": ("vector", ["v"], "ready"),
            "along": ("vector", ["v"], "ready"),
        }
        monkeypatch.setattr(
            cluster.node.default.searches, "population", lambda _: ("building", 40.0, "")
        )
        progress = {(one.state, one.population_percent) for one in await db.indexes()}
        assert progress == {("building", 40.0)}
