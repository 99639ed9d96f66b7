"""Tests the JSON query and explain endpoints."""

import asyncio
import json
from collections import Counter
from itertools import pairwise
from typing import Any

import httpx
import pytest

from cluster_core.common.hlc import format_timestamp
from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.values import Link
from cluster_core.scan.plan import (
    AllOf,
    AnyOf,
    Comparison,
    Count,
    FindEdges,
    FindNodes,
    Get,
    Negation,
    OrderBy,
    Query,
    ShortestPath,
    Traverse,
)
from cluster_core.scan.results import (
    CountRow,
    GraphRow,
    PathRow,
    Row,
    TraversedEdge,
    TraversedVertex,
)
from kotoba_server.gateway.main import create_app
from kotoba_server.gateway.parsing import bodies
from kotoba_server.gateway.parsing.bodies import OPERATIONS_PER_SLICE
from kotoba_server.gateway.rendering import responses as rendering
from kotoba_server.gateway.rendering.responses import query_response
from kotoba_server.gateway.schemas.queries import QUERY_REQUEST
from tests.app.asgi import while_others_run
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import TIMESTAMP, TIMESTAMP_TEXT, digest_of, edge, vertex

ALICE, BOB = digest_of("alice"), digest_of("bob")
A, B = cid_text(ALICE), cid_text(BOB)
QUERY = "/v1/query"

ACCEPTED: list[tuple[dict[str, Any], Query]] = [
    ({"kind": "get", "cids": [A, B]}, Get(cids=(ALICE, BOB))),
    (
        {
            "kind": "find_nodes",
            "labels": ["Person"],
            "where": {"property": "age", "op": "ge", "value": 30},
            "order_by": [{"property": "age", "descending": True}],
            "limit": 10,
            "cursor": None,
        },
        FindNodes(
            labels=("Person",),
            where=Comparison("age", "ge", 30),
            order_by=(OrderBy("age", True),),
            limit=10,
        ),
    ),
    (
        {"kind": "find_edges", "label": "KNOWS", "where": None, "limit": 100},
        FindEdges(label="KNOWS", limit=100),
    ),
    (
        {
            "kind": "find_nodes",
            "where": {
                "and": [
                    {"or": [{"property": "a", "op": "exists"}]},
                    {"not": {"property": "b", "op": "in", "value": [1, {"/": {"bytes": "AA"}}]}},
                ]
            },
        },
        FindNodes(
            where=AllOf(
                (
                    AnyOf((Comparison("a", "exists"),)),
                    Negation(Comparison("b", "in", [1, b"\x00"])),
                )
            )
        ),
    ),
    (
        {"kind": "count", "of": "nodes", "labels": ["Person"], "where": None, "group_by": "@label"},
        Count(of="nodes", labels=("Person",), group_by="@label"),
    ),
    (
        {
            "kind": "traverse",
            "start": [A],
            "direction": "both",
            "edge_labels": ["KNOWS"],
            "min_depth": 1,
            "max_depth": 3,
            "where_node": {"property": "a", "op": "eq", "value": 1},
            "where_edge": {"property": "b", "op": "ne", "value": None},
            "limit": 1000,
            "return": "edges",
            "via": True,
        },
        Traverse(
            start=(ALICE,),
            direction="both",
            edge_labels=("KNOWS",),
            min_depth=1,
            max_depth=3,
            where_node=Comparison("a", "eq", 1),
            where_edge=Comparison("b", "ne", None),
            limit=1000,
            return_="edges",
            via=True,
        ),
    ),
    (
        {
            "kind": "shortest_path",
            "source": A,
            "target": B,
            "direction": "both",
            "edge_labels": None,
            "max_depth": 15,
            "weight": "km",
        },
        ShortestPath(source=ALICE, target=BOB, direction="both", weight="km"),
    ),
]


@pytest.mark.parametrize(("body", "query"), ACCEPTED, ids=[body["kind"] for body, _ in ACCEPTED])
async def test_a_query_reaches_the_database_unchanged(
    client: httpx.AsyncClient, database: FakeDatabase, body: dict[str, Any], query: Query
) -> None:
    answer = await client.post(QUERY, json={"query": body})
    assert answer.status_code == 200, answer.text
    assert database.call[0] == query


async def test_the_default_consistency_is_strong(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    await client.post(QUERY, json={"query": {"kind": "find_nodes"}})
    assert database.call[1] == {
        "consistency": "strong",
        "as_of": None,
        "session": None,
        "max_staleness_ms": None,
        "timeout_ms": None,
    }


async def test_options_reach_the_database(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    body = {
        "query": {"kind": "find_nodes"},
        "consistency": "read_your_writes",
        "as_of": "1970-01-01T00:00:01Z",
        "session": TIMESTAMP_TEXT,
        "max_staleness_ms": 0,
        "timeout_ms": 5000,
    }
    await client.post(QUERY, json=body)
    how = database.call[1]
    assert how["as_of"] >> 16 == 1000
    assert how | {"as_of": 0} == {
        "consistency": "read_your_writes",
        "as_of": 0,
        "session": TIMESTAMP,
        "max_staleness_ms": 0,
        "timeout_ms": 5000,
    }


async def test_the_session_may_come_in_the_header(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    headers = {"Kotoba-Session": TIMESTAMP_TEXT}
    await client.post(QUERY, json={"query": {"kind": "find_nodes"}}, headers=headers)
    assert database.call[1]["session"] == TIMESTAMP


async def test_the_later_of_two_session_tokens_is_used(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    earlier = format_timestamp(TIMESTAMP - 1)
    for header, session in ((TIMESTAMP_TEXT, earlier), (earlier, TIMESTAMP_TEXT)):
        body = {"query": {"kind": "find_nodes"}, "session": session}
        await client.post(QUERY, json=body, headers={"Kotoba-Session": header})
    assert [how["session"] for _, how in database.calls] == [TIMESTAMP, TIMESTAMP]


async def test_the_response_matches_the_api_contract(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    link = Link(b"\x01\x71\x12\x20" + ALICE)
    database.rows = [vertex("alice", age=30, key=b"\x00", friend=link, many=[1, link])]
    database.cursor = "next"
    answer = await client.post(QUERY, json={"query": {"kind": "find_nodes"}})
    assert answer.headers["kotoba-session"] == TIMESTAMP_TEXT
    assert answer.headers["cache-control"] == "no-store"
    assert answer.json() == {
        "rows": [
            {
                "cid": A,
                "version": cid_text(digest_of("alice'")),
                "labels": ["Person"],
                "properties": {
                    "age": 30,
                    "key": {"/": {"bytes": "AA"}},
                    "friend": {"/": A},
                    "many": [1, {"/": A}],
                },
                "created_at": TIMESTAMP_TEXT,
                "updated_at": TIMESTAMP_TEXT,
            }
        ],
        "cursor": "next",
        "truncated": False,
        "bound": None,
        "timestamp": TIMESTAMP_TEXT,
        "statistics": {
            "partitions": 64,
            "cluster_nodes": 3,
            "scanned": 9,
            "elapsed_ms": 1.235,
            "consistency": "strong",
            "staleness_ms": None,
            "index": None,
        },
    }


KNOWS = edge("knows", "alice", "bob", since=2020)

ROWS: list[tuple[Row, dict[str, Any]]] = [
    (CountRow(count=3, group=b"\x00"), {"count": 3, "group": {"/": {"bytes": "AA"}}}),
    (
        KNOWS,
        {
            "cid": cid_text(KNOWS.digest),
            "version": cid_text(KNOWS.version),
            "label": "KNOWS",
            "source_cid": A,
            "target_cid": B,
            "properties": {"since": 2020},
            "created_at": TIMESTAMP_TEXT,
            "updated_at": TIMESTAMP_TEXT,
        },
    ),
]


@pytest.mark.parametrize(("row", "document"), ROWS)
async def test_other_row_kinds_are_encoded(
    client: httpx.AsyncClient, database: FakeDatabase, row: Row, document: dict[str, Any]
) -> None:
    database.rows = [row]
    answer = await client.post(QUERY, json={"query": {"kind": "find_edges"}})
    assert answer.json()["rows"] == [document]


async def test_traversal_rows_are_encoded(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    alice, bob = vertex("alice"), vertex("bob")
    database.rows = [
        TraversedVertex(node=alice, depth=0, via=None),
        TraversedVertex(node=bob, depth=1, via=KNOWS.digest),
        TraversedEdge(edge=KNOWS, depth=1),
        PathRow(nodes=[alice, bob], edges=[KNOWS], length=1.5),
    ]
    rows = (await client.post(QUERY, json={"query": {"kind": "find_nodes"}})).json()["rows"]
    assert [row.get("via") for row in rows[:2]] == [None, cid_text(KNOWS.digest)]
    assert rows[1]["node"]["cid"] == B
    assert rows[2]["edge"]["source_cid"] == A
    assert [node["cid"] for node in rows[3]["nodes"]] == [A, B]
    assert rows[3]["length"] == 1.5


async def test_a_graph_is_one_row(client: httpx.AsyncClient, database: FakeDatabase) -> None:
    alice, bob = vertex("alice"), vertex("bob")
    database.rows = [GraphRow(nodes=[alice, bob], edges=[KNOWS])]
    (row,) = (await client.post(QUERY, json={"query": {"kind": "find_nodes"}})).json()["rows"]
    assert row.keys() == {"nodes", "edges"}
    assert [node["cid"] for node in row["nodes"]] == [A, B]
    assert [edge["source_cid"] for edge in row["edges"]] == [A]


async def test_a_large_graph_yields_the_event_loop() -> None:
    database = FakeDatabase()
    database.rows = [GraphRow(nodes=[vertex("alice")] * 2_500, edges=[KNOWS] * 2_500)]
    result = await database.execute_query(FindNodes())
    await while_others_run(query_response(result, TimeSlice(OPERATIONS_PER_SLICE)), turns_min=20)


@pytest.mark.parametrize("rows", [[vertex("alice")] * 5_000, [vertex("a", a="x" * 300_000)] * 20])
async def test_many_or_large_rows_yield_the_event_loop(rows: list[Vertex]) -> None:
    database = FakeDatabase()
    database.rows = list(rows)
    result = await database.execute_query(FindNodes())
    answer = await while_others_run(query_response(result, TimeSlice(OPERATIONS_PER_SLICE)))
    document = json.loads(answer.body)
    assert len(document["rows"]) == len(rows)
    assert document["rows"][-1]["cid"] == cid_text(rows[-1].digest)
    assert document["timestamp"] == TIMESTAMP_TEXT


async def test_concurrent_responses_are_encoded_one_chunk_at_a_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    turn, written = 0, list[int]()

    def write(row: object) -> dict[str, Any]:
        written.append(turn)
        return {}

    monkeypatch.setattr(rendering, "_row_json", write)
    scheduler().steady_s = lambda: len(written) * 10e-6
    database = FakeDatabase()
    database.rows = [vertex("alice")] * 1_000
    http = httpx.AsyncClient(
        transport=httpx.ASGITransport(create_app(database)), base_url="http://localhost"
    )
    async with http:
        find = {"query": {"kind": "find_nodes"}}
        edges = http.get(f"/v1/nodes/{A}/edges")
        asking = asyncio.gather(edges, *(http.post(QUERY, json=find) for _ in range(4)))
        while not asking.done():
            turn += 1
            await asyncio.sleep(0)
    assert len(written) == 5_000
    crowded = [n for n in Counter(written).values() if n > 2 * rendering.ROWS_PER_TURN]
    assert len(crowded) <= 1  # nobody asks before his first piece


async def test_large_queries_are_parsed_one_after_another(monkeypatch: pytest.MonkeyPatch) -> None:
    turn, parsed = 0, []

    def parse(adapter: object, body: bytes) -> None:
        parsed.append(turn)
        raise InvalidRequest("no query", errors=[])

    monkeypatch.setattr(bodies, "request_of", parse)
    scheduler().steady_s = lambda: len(parsed) * 0.02
    gateway = create_app(FakeDatabase())
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(gateway), base_url="http://localhost"
    ) as http:
        body = b" " * (bodies.PARSED_AT_ONCE_BYTES_MAX + 1)
        headers = {"content-type": "application/json"}
        asking = asyncio.gather(
            *(http.post(QUERY, content=body, headers=headers) for _ in range(5))
        )
        while not asking.done():
            turn += 1
            await asyncio.sleep(0)
    assert {answer.status_code for answer in asking.result()} == {422}
    assert len(parsed) == 5
    assert all(later - earlier > 5 for earlier, later in pairwise(parsed))


async def test_thousands_of_cids_yield_the_event_loop() -> None:
    cids = [cid_text(digest_of(str(number))) for number in range(10_000)]
    for query in ({"kind": "get", "cids": cids}, {"kind": "traverse", "start": cids}):
        request = QUERY_REQUEST.validate_json(json.dumps({"query": query}))
        await while_others_run(request.to_plan(), turns_min=20)
