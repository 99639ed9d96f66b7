"""Tests ``POST /v1/cypher`` against a fake database that echoes the parameters."""

import json
import logging
from typing import Any
from unittest import mock

import httpx
import pytest

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import TooLarge
from kotoba_server.audit import AUDIT_LOG
from kotoba_server.gateway.main import Gateway, create_app
from kotoba_server.gateway.rendering.cypher_results import JsonEncoder
from kotoba_server.gateway.schemas.cypher import DEPTH_MAX, CypherAnswer
from kotoba_server.gateway.schemas.values import CID_EXAMPLE
from tests.app.asgi import while_others_run
from tests.app.fake_database import FakeDatabase
from tests.app.gateway.test_access import ROLES_OF_KEYS, add_key, bearer

PATH = "/v1/cypher"
VALUES: dict[str, Any] = {
    "plain": [None, True, -(1 << 63), 1.0, 1e300, "é\n"],
    "maps": {"a": {"b": [[], {}]}, "/": 1},
    "a map that looks typed": {"/": {"map": {"/": {"bytes": "no bytes"}}}},
    "no numbers": [{"/": {"float": name}} for name in ("NaN", "Infinity", "-Infinity")],
    "of properties": [{"/": {"bytes": "AAE"}}, {"/": CID_EXAMPLE}, {"/": {"date": "1984-10-11"}}],
}


async def test_values_round_trip_unchanged(client: httpx.AsyncClient) -> None:
    answer = await client.post(PATH, json={"statement": "RETURN", "parameters": VALUES})
    table = CypherAnswer.model_validate_json(answer.content)
    assert repr(dict(zip(table.columns, table.rows[0], strict=True))) == repr(VALUES)
    assert answer.headers["kotoba-session"] == table.timestamp


async def test_results_are_returned_as_ndjson_on_request(client: httpx.AsyncClient) -> None:
    asked = {"statement": "RETURN", "parameters": {"a": "1\n2"}}
    answer = await client.post(PATH, json=asked, headers={"accept": "application/x-ndjson"})
    columns, row, rest = map(json.loads, answer.text.splitlines())
    assert answer.headers["content-type"] == "application/x-ndjson"
    assert {**columns, "rows": [row], **rest} == (await client.post(PATH, json=asked)).json()


@pytest.mark.parametrize(
    ("value", "why"),
    [
        (str(1 << 63), "outside of 64 bits"),
        ("[NaN]", "not finite"),
        ('{"/": {"float": "1"}}', "parameters.a"),
        ('{"/": {"node": {}}}', "cannot be a parameter"),
        ('{"b": 1, "b": 2}', "appears twice"),
        ("[" * (DEPTH_MAX + 1) + "]" * (DEPTH_MAX + 1), "nested"),
        (f'[{{"b": 1}}, {{"b": {1 << 63}}}]', "parameters.a.1.b"),
        ('[{"b": 1.5}, {"b": NaN}]', "not finite"),
        ('[{"b": 1}, {"/": "no CID"}]', "parameters.a.1"),
        ("[" * (DEPTH_MAX - 1) + '{"b": 1}' + "]" * (DEPTH_MAX - 1), "nested"),
    ],
)
async def test_invalid_parameters_are_refused(
    client: httpx.AsyncClient, database: FakeDatabase, value: str, why: str
) -> None:
    body = f'{{"statement": "RETURN", "parameters": {{"a": {value}}}}}'
    answer = await client.post(PATH, content=body, headers={"content-type": "application/json"})
    assert (answer.status_code, database.calls) == (422, [])
    assert why in answer.json()["detail"]


@pytest.mark.parametrize(
    "body",
    [
        '{"statement": "RETURN", "statement": "RETURN"}',
        '{"statement": "MATCH (:A)", "parameters": {"a": 1, "a": 2}}',
        r'{"statement": "MATCH (\u003aA)", "parameters": {"a": 1, "a": 2}}',
        r'{"statement": "MATCH (\u003AA)", "timeout_ms": 5, "timeout_ms": 5}',
    ],
)
async def test_a_repeated_field_or_parameter_is_refused(client, body):
    answer = await client.post(PATH, content=body, headers={"content-type": "application/json"})
    assert "appears twice" in answer.json()["detail"]


async def test_parsing_many_parameters_yields_the_event_loop() -> None:
    transport = httpx.ASGITransport(create_app(FakeDatabase()))
    asked = {"statement": "CREATE", "parameters": {"a": [[]] * 10_000}, "session": "1.00000"}
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        answer = await while_others_run(client.post(PATH, json=asked))
    assert answer.json()["detail"] == "session: applies only to read-only statements"


async def test_an_invalid_statement_reports_the_error_position(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.failure = syntax_error("UndefinedVariable", "`m` is not defined", 7).locate("RETURN m")
    problem = (await client.post(PATH, json={"statement": "RETURN m"})).json()
    assert (problem["status"], problem["code"]) == (422, "invalid_request")
    assert (problem["cypher"]["detail"], problem["cypher"]["column"]) == ("UndefinedVariable", 8)


async def test_a_statement_requires_the_role_for_its_access_mode(
    client: httpx.AsyncClient, database: FakeDatabase, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.INFO, AUDIT_LOG):
        for rank, role in enumerate(ROLES_OF_KEYS):
            add_key(database, role, role)
            for needed, statement in enumerate(("RETURN", "CREATE", "DROP")):
                database.calls.clear()
                answer = await client.post(
                    PATH, json={"statement": statement}, headers=bearer(role)
                )
                wanted = (200, 1) if rank >= needed else (403, 0)
                assert (answer.status_code, len(database.calls)) == wanted
    assert [one.message for one in caplog.records] == ["refused"] * 3 + ["administration"]


async def test_only_writes_are_recorded_under_an_idempotency_key(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    add_key(database, "secret", "writer", name="shop")
    headers = {**bearer("secret"), "idempotency-key": "once"}
    for statement, key in (("CREATE", "once"), ("RETURN", None)):
        await client.post(PATH, json={"statement": statement}, headers=headers)
        how = database.calls[-1][1]
        assert (how["idempotency_key"], how["principal"]) == (key, "shop")


@pytest.mark.parametrize("is_fast", [True, False])
async def test_a_revoked_key_gets_no_further_part_of_a_stream(client, gateway, database, is_fast):
    add_key(database, "secret", "reader")
    add_key(database, "other", "reader")
    rest = mock.Mock()
    part = CypherResult(columns=["a"], rows=[[1]], access="read", timestamp=1, rest=rest)

    async def revoke():
        del database.api_keys[next(iter(database.api_keys))]
        return part

    rest.next, database.execute_cypher = revoke, mock.AsyncMock(return_value=part)
    if not is_fast:
        gateway._hot.clear()
    headers = {**bearer("secret"), "accept": "application/x-ndjson"}
    answer = await client.post(PATH, json={"statement": "RETURN"}, headers=headers)
    _, *rows, last = map(json.loads, answer.text.splitlines())
    assert (rows, last["error"]["code"]) == ([[1], [1]], "unauthorized")
    rest.close.assert_called_once()


async def test_encoding_a_response_yields_the_event_loop_and_is_bounded(gateway: Gateway) -> None:
    doubled: list[Any] = ["a"]
    for _ in range(1_000):
        doubled = [doubled, doubled]
    result = CypherResult(columns=["a"], rows=[[doubled]], access="read", timestamp=1)
    with pytest.raises(TooLarge, match=r"response exceeds.*\(cypher_response_bytes_max\)"):
        await while_others_run(JsonEncoder(gateway.time_slice(), 200_000).encode(result))
