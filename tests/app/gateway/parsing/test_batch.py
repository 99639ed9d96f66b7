"""Tests the batch endpoint and the parsing of batch and transaction bodies."""

import asyncio
import json
from itertools import pairwise
from typing import Any

import httpx
import pytest

from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, TooLarge
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    OperationResult,
)
from kotoba_server.gateway.main import create_app
from kotoba_server.gateway.parsing import batch
from kotoba_server.gateway.parsing.batch import (
    BYTES_PER_TURN,
    SHORT_BYTES,
    Batch,
    Malformed,
    read_json_batch,
    read_ndjson_batch,
    read_transaction,
)
from kotoba_server.gateway.parsing.bodies import OPERATIONS_PER_SLICE
from kotoba_server.gateway.parsing.json_checks import (
    VALUES_MAX,
    refuse_repeated_keys,
    refuse_very_many_values,
)
from kotoba_server.gateway.rendering.responses import batch_response
from kotoba_server.gateway.schemas.operations import BatchCreateNode
from kotoba_server.gateway.schemas.values import LIMITS
from tests.app.asgi import while_others_run
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import TIMESTAMP, TIMESTAMP_TEXT, digest_of

BATCH = "/v1/operations/batch"
NDJSON = {"content-type": "application/x-ndjson"}
NODE: dict[str, Any] = {"op": "create_node"}
A = cid_text(digest_of("alice"))


def edge(source: str, target: str) -> dict[str, Any]:
    return {"op": "create_edge", "label": "KNOWS", "source_cid": source, "target_cid": target}


async def send(client: httpx.AsyncClient, *operations: Any) -> dict[str, Any]:
    answer = await client.post(BATCH, json={"operations": operations})
    assert answer.status_code == 200, answer.text
    document: dict[str, Any] = answer.json()
    assert document["succeeded"] + document["failed"] == len(document["results"])
    return document


def alone() -> TimeSlice:
    """With nobody else at work."""
    return TimeSlice(OPERATIONS_PER_SLICE)


def codes(document: dict[str, Any]) -> list[str]:
    return [r["error"]["code"] if "error" in r else "ok" for r in document["results"]]


async def test_all_operations_go_in_one_call_and_come_back_in_order(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.failing[1] = NotFound("gone")
    document = await send(client, NODE, {"op": "delete_node", "cid": A}, NODE)
    assert codes(document) == ["ok", "not_found", "ok"]
    assert document["results"][0] == {
        "cid": cid_text(digest_of("new")),
        "version": cid_text(digest_of("version")),
        "partition": 17,
        "timestamp": TIMESTAMP_TEXT,
    }
    assert document["results"][1]["error"]["detail"] == "gone"
    assert (document["succeeded"], document["failed"]) == (2, 1)
    assert len(database.call[0]) == 3


async def test_the_session_token_is_that_of_the_last_write(client: httpx.AsyncClient) -> None:
    answer = await client.post(BATCH, json={"operations": [NODE]})
    assert answer.headers["kotoba-session"] == TIMESTAMP_TEXT


async def test_options_reach_the_database(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    headers = {"Idempotency-Key": "k"}
    await client.post(
        f"{BATCH}?consistency=eventual&timeout_ms=9", json={"operations": [NODE]}, headers=headers
    )
    assert database.call[1] == {
        "consistency": "eventual",
        "idempotency_key": "k",
        "principal": "",
        "timeout_ms": 9,
    }


async def test_an_empty_batch_does_nothing(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    assert await send(client) == {"results": [], "succeeded": 0, "failed": 0}
    assert not database.calls


async def test_references_are_left_for_the_database_to_fill_in(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    document = await send(client, {**NODE, "ref": "a"}, {**NODE, "ref": "b"}, edge("$a", "$b"))
    assert codes(document) == ["ok", "ok", "ok"]
    assert database.call[0] == [
        BatchOperation(CreateNode((), {}), "a", {}),
        BatchOperation(CreateNode((), {}), "b", {}),
        BatchOperation(
            CreateEdge("KNOWS", b"", b"", {}), None, {"source_cid": "a", "target_cid": "b"}
        ),
    ]


async def test_a_malformed_operation_fails_alone(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    document = await send(client, NODE, {"op": "drop"}, {**NODE, "properties": {"a": {}}}, 5, NODE)
    assert codes(document) == ["ok", "invalid_request", "invalid_request", "invalid_request", "ok"]
    assert document["results"][1]["error"]["errors"][0]["where"] == "op"
    assert document["results"][2]["error"]["errors"][0]["where"] == "properties.a"
    assert len(database.call[0]) == 2


async def test_a_reference_to_a_malformed_operation_fails(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    bad = {**NODE, "ref": "a", "labels": 5}
    document = await send(
        client, bad, {**edge("$a", A), "ref": "e"}, {"op": "delete_edge", "cid": "$e"}
    )
    assert codes(document) == ["invalid_request", "dependency_failed", "dependency_failed"]
    assert document["results"][2]["error"]["ref"] == "e"
    assert not database.calls


async def test_a_reference_to_an_operation_that_the_database_refuses_fails(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.failing[0] = NotFound("gone")
    document = await send(client, {**NODE, "ref": "a"}, edge("$a", A))
    assert codes(document) == ["not_found", "dependency_failed"]


async def test_a_reference_must_name_an_earlier_operation(client: httpx.AsyncClient) -> None:
    document = await send(client, edge("$a", A), {**NODE, "ref": "a"})
    assert codes(document) == ["invalid_request", "ok"]
    assert "$a names no earlier operation" in document["results"][0]["error"]["detail"]


async def test_a_duplicate_reference_name_stays_with_its_first_operation(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    document = await send(client, {**NODE, "ref": "a"}, {**NODE, "ref": "a"}, edge("$a", "$a"))
    assert codes(document) == ["ok", "invalid_request", "ok"]


async def test_a_batch_can_be_sent_as_ndjson(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    lines = [json.dumps({**NODE, "ref": "a"}), "", json.dumps(edge("$a", A)) + "\r", "  "]
    answer = await client.post(BATCH, content="\n".join(lines), headers=NDJSON)
    assert codes(answer.json()) == ["ok", "ok"]
    assert len(database.call[0]) == 2


async def test_blank_space_between_lines_is_ignored_at_any_length() -> None:
    blank = b" \r\n" * BYTES_PER_TURN
    line = json.dumps(NODE).encode()
    lines = await read_ndjson_batch(
        blank + line + blank + line + b"\n" + line + blank, 3, BYTES_MAX, alone()
    )
    assert [isinstance(each, BatchCreateNode) for each in lines] == [True] * 3
    assert await read_ndjson_batch(blank, 3, BYTES_MAX, alone()) == []


async def test_lines_are_counted_before_any_is_parsed(client: httpx.AsyncClient) -> None:
    answer = await client.post(BATCH, content=b"{\n" * 6, headers=NDJSON)
    assert answer.status_code == 413
    assert (answer.json()["name"], answer.json()["limit"]) == ("batch_operations_max", 5)


async def test_large_batches_yield_the_event_loop() -> None:
    """So does the search for their lines, and the writing of their answer."""
    done = OperationResult(digest_of("a"), digest_of("a'"), 1, TIMESTAMP, True)
    results: list[OperationResult | KotobaError] = [done] * 5_000
    answer = await while_others_run(batch_response([*results, NotFound("gone")], 0, alone()))
    document = json.loads(answer.body)
    assert (document["succeeded"], document["failed"]) == (5_000, 1)
    assert document["results"][4_999]["cid"] == cid_text(digest_of("a"))
    assert document["results"][5_000]["error"]["code"] == "not_found"
    await while_others_run(read_ndjson_batch(b"\n" * (20 * BYTES_PER_TURN), 5, BYTES_MAX, alone()))


LONG = b" " * SHORT_BYTES
BYTES_MAX = 1_000_000


async def test_parsing_a_long_document_yields_the_event_loop() -> None:
    """So that nobody waits for all of it, whether it is fine or refused."""
    body = json.dumps({"operations": [NODE] * 10_000}).encode()
    lines = await while_others_run(read_json_batch(body, 10_000, BYTES_MAX, alone()), turns_min=30)
    assert len(lines) == 10_000
    large = {**NODE, "properties": {"text": "x" * 100_000}}
    body = json.dumps({"operations": [large] * 100}).encode()
    assert len(await while_others_run(read_json_batch(body, 100, BYTES_MAX, alone()))) == 100


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        (BATCH, "application/json"),
        (BATCH, "application/x-ndjson"),
        ("/v1/transactions", "application/json"),
    ],
)
async def test_concurrent_long_operations_are_parsed_one_at_a_time(
    monkeypatch: pytest.MonkeyPatch, path: str, kind: str
) -> None:
    turn, parsed = 0, []

    def parse(text: bytes) -> Malformed:
        parsed.append(turn)
        return Malformed(InvalidRequest("no operation", errors=[]))

    monkeypatch.setattr(batch, "_line", parse)
    scheduler().steady_s = lambda: len(parsed) * 0.02
    operation = json.dumps({**NODE, "properties": {"text": "x" * 3_000_000}}).encode()
    body = operation if "ndjson" in kind else b'{"operations": [%b]}' % operation
    transport = httpx.ASGITransport(create_app(FakeDatabase()))
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as http:
        headers = {"content-type": kind}
        asking = asyncio.gather(*(http.post(path, content=body, headers=headers) for _ in range(5)))
        while not asking.done():
            turn += 1
            await asyncio.sleep(0)
    assert len(parsed) == 5
    assert all(later > earlier for earlier, later in pairwise(parsed))


@pytest.mark.parametrize("garbage", [b"1,", b"{},", b"[],", b'"",'])
async def test_parsing_stops_at_the_operation_limit(garbage: bytes) -> None:
    body = b'{"operations": [' + garbage * 1_000_000
    with pytest.raises(TooLarge, match="batch_operations_max"):
        await read_json_batch(body, 5, BYTES_MAX, alone())


@pytest.mark.parametrize(
    "operations",
    [
        b"",
        b'{"op": "create_node"}',
        b'{"op": "create_node"} , {"op": "create_node", "properties": {"a": "}, {\\"]"}}\n',
        b'5, "a,b", null, [1, [2]], {"op": "drop"}, {"op": "create_node"}',
        '{"op": "create_node", "properties": {"ä": "😀"}}'.encode(),
        b'{"op": "create_node", "op": "create_node"}',
        b'{"op": "create_node"},',
        b'{"op": "create_node"} {"op": "create_node"}',
        b'{"op": }',
        b'{"op": "create_node"}], "operations": [',
        b'{"op": "create_node"}], "more": [',
        b"[" * 5_000,
        b'"\xff"',
    ],
)
async def test_long_and_short_documents_parse_identically(operations: bytes) -> None:
    short = b'{"operations": [' + operations + b"]}"
    long = LONG + b'{ "operations" : [ ' + operations + b" ] } "
    assert await outcome(short) == await outcome(long)


async def outcome(body: bytes) -> Any:
    try:
        lines = await read_json_batch(body, 10, BYTES_MAX, alone())
    except InvalidRequest as error:
        return type(error)
    return [type(line.error) if isinstance(line, Malformed) else line for line in lines]


async def test_an_operation_in_a_long_document_has_a_size_limit() -> None:
    body = json.dumps({"operations": [{**NODE, "properties": {"text": "x" * BYTES_MAX}}]})
    with pytest.raises(TooLarge, match="1000000 bytes"):
        await read_json_batch(body.encode(), 5, BYTES_MAX, alone())


async def test_an_oversized_line_fails_alone() -> None:
    long = json.dumps(NODE).encode() + b" " * BYTES_MAX
    first, second = await read_ndjson_batch(long + b"\n{}", 5, BYTES_MAX, alone())
    assert isinstance(first, Malformed)
    assert isinstance(first.error, TooLarge)
    assert isinstance(second, Malformed)
    assert isinstance(second.error, InvalidRequest)


@pytest.mark.parametrize("item", ["1", '""', "[]", "{}", '{"a":{"b":"c"}}', '"\\\\"', '",\\"["'])
def test_very_many_values_are_refused_before_they_are_parsed(item: str) -> None:
    with pytest.raises(TooLarge):
        refuse_very_many_values(f"[{','.join([item] * VALUES_MAX)},1]".encode())


def test_very_many_fields_are_refused_before_they_are_parsed() -> None:
    many = ", ".join(f'"{n}": 1' for n in range(50_000))
    for text in (f'{{"op": "create_node", {many}}}', f'{{"properties": {{{many}}}}}'):
        with pytest.raises(TooLarge):
            refuse_very_many_values(text.encode())


async def test_operations_with_many_values_yield_the_event_loop() -> None:
    operations = [{**NODE, "properties": {"a": [1] * 9_000}}] * 20
    body = json.dumps({"operations": operations}).encode()
    lines = await while_others_run(read_json_batch(body, 20, BYTES_MAX, alone()), turns_min=20)
    await while_others_run(Batch(LIMITS.entity_items_max).add_all(lines, alone()), turns_min=20)
    await while_others_run(read_transaction(body, LIMITS, BYTES_MAX, alone()), turns_min=40)


def test_a_string_may_contain_any_number_of_commas_and_brackets() -> None:
    text = 'a, "b" [c], {d}\\' * VALUES_MAX
    refuse_very_many_values(json.dumps({**NODE, "properties": {"a": text, text: text}}).encode())


def test_the_maximum_links_and_bytes_of_an_entity_are_within_the_value_limit() -> None:
    items = [{"/": {"bytes": "AA"}}] * 30_000
    refuse_very_many_values(json.dumps({**NODE, "properties": {"a": items}}).encode())


@pytest.mark.parametrize("item", [[], {}, {"/": {"bytes": "AA"}}])
def test_very_many_objects_in_a_list_are_refused_before_they_are_parsed(item) -> None:
    with pytest.raises(TooLarge, match="64000 JSON objects"):
        refuse_very_many_values(json.dumps({**NODE, "properties": {"a": [item] * 64_000}}).encode())


def test_only_property_lists_may_be_long() -> None:
    items = ['{["', 1] * 100_000
    with pytest.raises(TooLarge):
        refuse_very_many_values(json.dumps({"labels": items, "properties": {"a": items}}).encode())
    refuse_very_many_values(json.dumps({**NODE, "properties": {"a": items}}).encode())


async def test_a_malformed_line_fails_alone(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    good = json.dumps(NODE).encode()
    lines = [good, b'{"op": ', b"\xff", b'{"op": "create_node", "op": "create_node"}', good]
    answer = await client.post(BATCH, content=b"\n".join(lines), headers=NDJSON)
    assert codes(answer.json()) == ["ok", *["invalid_request"] * 3, "ok"]
    assert len(database.call[0]) == 2


async def test_a_duplicate_json_key_rejects_the_whole_document(client: httpx.AsyncClient) -> None:
    body = b'{"operations": [{"op": "create_node", "properties": {"a": 1, "a": 2}}]}'
    answer = await client.post(BATCH, content=body, headers={"content-type": "application/json"})
    assert answer.status_code == 422
    assert "'a' appears twice" in answer.json()["detail"]


def test_a_duplicate_json_key_is_detected_among_many() -> None:
    """Of so many, comparing each with each other would not end."""
    keys = ", ".join(f'"{n}": 1' for n in range(200_000))
    with pytest.raises(InvalidRequest, match="'199999' appears twice"):
        refuse_repeated_keys(f'{{{keys}, "199999": 1}}'.encode())
