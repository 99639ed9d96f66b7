"""Tests the fast path, and that the FastAPI endpoints of its routes respond in the same way."""

import asyncio
import json
from typing import Any

import httpx
import pytest

from cluster_core.common.hlc import format_timestamp
from cluster_core.graph.model.cid import cid_text
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.plan import Query
from cluster_core.scan.results import QueryResult
from kotoba_server.gateway.fast_path import FastPath
from kotoba_server.gateway.main import Gateway, create_app
from kotoba_server.gateway.status_handlers import StatusHandlers
from tests.app.asgi import http_scope, send_http
from tests.app.conftest import SMALL
from tests.app.fake_database import FakeDatabase
from tests.app.openapi import openapi_document
from tests.app.sample_graph import TIMESTAMP, TIMESTAMP_TEXT, digest_of
from tests.waiting import idle

CREATE = b'{"op": "create_node"}'
NODE = f"/v1/nodes/{cid_text(digest_of('alice'))}"

Sent = list[dict[str, Any]]


def body(content: bytes, *, more: bool = False) -> dict[str, Any]:
    return {"type": "http.request", "body": content, "more_body": more}


FAST_REQUESTS = [
    ("POST", "/v1/operations", CREATE),
    ("POST", "/v1/operations", b"{"),
    ("POST", "/v1/operations/batch", b'{"operations": [{"op": "create_node"}]}'),
    ("POST", "/v1/transactions", b'{"operations": [{"op": "create_node"}]}'),
    ("POST", "/v1/query", b'{"query": {"kind": "find_nodes"}}'),
    ("POST", "/v1/query", b'{"query": {"kind": "nothing"}}'),
    ("POST", "/v1/cypher", b'{"statement": "RETURN 1"}'),
    ("POST", "/v1/cypher", b'{"statement": 1}'),
    ("GET", NODE, b""),
    ("GET", "/v1/nodes/nonsense", b""),
]


@pytest.mark.parametrize(("method", "path", "content"), FAST_REQUESTS)
async def test_the_router_gives_the_same_answer_behind_a_path_prefix(
    gateway: Gateway, method: str, path: str, content: bytes
) -> None:
    named = [*http_scope(method, path)["headers"], (b"x-request-id", b"17")]
    hot = await send_http(gateway, http_scope(method, path, headers=named), body(content))
    prefixed = http_scope(method, "/kotoba" + path, root_path="/kotoba", headers=named)
    assert await send_http(gateway, prefixed, body(content)) == hot
    assert prefixed["route"].endpoint.__module__.startswith("kotoba_server.gateway.routes.")
    assert hot[0]["status"] in (200, 201, 404, 422)


@pytest.mark.parametrize(
    ("path", "content"),
    [
        ("/v1/operations", {"op": "create_node"}),
        ("/v1/operations/batch", {"operations": [{"op": "create_node"}]}),
        ("/v1/operations/batch", {"operations": []}),
        ("/v1/transactions", {"operations": [{"op": "create_node"}]}),
    ],
)
async def test_a_write_never_moves_the_session_token_backwards(
    client: httpx.AsyncClient, path: str, content: dict[str, Any]
) -> None:
    later = format_timestamp(TIMESTAMP + 1)
    answer = await client.post(path, json=content, headers={"Kotoba-Session": later})
    assert answer.is_success
    assert answer.headers["kotoba-session"] == later


async def test_a_write_advances_an_earlier_session_token(client: httpx.AsyncClient) -> None:
    earlier = format_timestamp(TIMESTAMP - 1)
    answer = await client.post(
        "/v1/operations", json={"op": "create_node"}, headers={"Kotoba-Session": earlier}
    )
    assert answer.headers["kotoba-session"] == TIMESTAMP_TEXT


async def test_any_asgi_server_may_start_and_stop_the_gateway(gateway: Gateway) -> None:
    messages = [{"type": "lifespan.startup"}, {"type": "lifespan.shutdown"}]
    sent = await send_http(gateway, {"type": "lifespan", "asgi": {}, "state": {}}, *messages)
    assert [message["type"] for message in sent] == [
        "lifespan.startup.complete",
        "lifespan.shutdown.complete",
    ]


async def test_a_body_may_come_in_pieces(gateway: Gateway) -> None:
    pieces = [body(bytes([byte]), more=True) for byte in CREATE]
    sent = await send_http(gateway, http_scope("POST", "/v1/operations"), *pieces, body(b""))
    assert sent[0]["status"] == 201


async def test_a_body_with_an_excessive_content_length_is_not_read(
    gateway: Gateway, database: FakeDatabase
) -> None:
    headers = [(b"content-type", b"application/json"), (b"content-length", b"5000")]
    sent = await send_http(gateway, http_scope("POST", "/v1/operations", headers=headers))
    assert sent[0]["status"] == 413


@pytest.mark.parametrize("path", ["/v1/operations", "/v1/keys", "/v1/follow/promote"])
async def test_an_endless_body_is_refused_at_the_size_limit(gateway: Gateway, path: str) -> None:
    pieces = [body(b"x" * 1_000, more=True)] * 5
    sent = await send_http(gateway, http_scope("POST", path), *pieces)
    assert sent[0]["status"] == 413


@pytest.mark.parametrize("path", ["/v1/operations", "/v1/keys", "/v1/follow/promote"])
@pytest.mark.parametrize("messages", [[], [body(b'{"op"', more=True)]])
async def test_a_client_that_leaves_early_is_not_answered(
    gateway: Gateway,
    database: FakeDatabase,
    path: str,
    messages: list[dict[str, Any]],
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert await send_http(gateway, http_scope("POST", path), *messages) == []
    assert not database.calls
    assert not caplog.records


async def test_the_query_of_a_client_that_leaves_is_cancelled() -> None:
    ended: list[BaseException] = []

    class Slow(FakeDatabase):
        async def execute_query(self, query: Query | KeyedQuery, **how: Any) -> QueryResult:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError as error:
                ended.append(error)
                raise
            raise AssertionError

    question = body(b'{"query": {"kind": "find_nodes"}}')
    scope = http_scope("POST", "/v1/query")
    assert await send_http(create_app(Slow(SMALL)), scope, question) == []
    await asyncio.sleep(0)
    assert len(ended) == 1


async def test_every_fast_route_is_documented_and_tested_through_the_router(
    gateway: Gateway,
) -> None:
    status = StatusHandlers(gateway.database, tuple)
    fast_path = FastPath(gateway.api.state.handlers, status, gateway.access, gateway.metrics)
    paths = openapi_document()["paths"]
    for method, path in fast_path.by_method_and_path:
        assert method.lower() in paths[path]
        assert (method, path) in {request[:2] for request in FAST_REQUESTS}


async def test_no_response_allows_cross_origin_access(client: httpx.AsyncClient) -> None:
    answer = await client.get("/v1/status", headers={"origin": "http://evil.example"})
    assert not [name for name in answer.headers if name.startswith("access-control-allow")]


@pytest.mark.parametrize(
    ("method", "path", "content", "status", "code"),
    [
        ("POST", "/v1/operations", CREATE, 504, "timeout"),
        ("POST", "/v1/query", b'{"query": {"kind": "find_nodes"}}', 503, "unavailable"),
        ("GET", "/v1/status", b"", 503, "unavailable"),
        ("GET", "/v1/keys", b"", 503, "unavailable"),
    ],
)
async def test_a_request_cancelled_by_shutdown_is_told_whether_to_retry(
    method: str, path: str, content: bytes, status: int, code: str
) -> None:
    """A failed write has an unknown outcome, which a bare 500 would not tell the client."""

    class Stuck(FakeDatabase):
        async def execute_operation(self, *_: Any, **how: Any) -> Any:
            await asyncio.Event().wait()

        execute_query = get_status = keys = execute_operation

    async def receive() -> dict[str, Any]:
        if asked.pop():
            return body(content)
        await asyncio.Event().wait()
        raise AssertionError

    async def send(message: Any) -> None:
        sent.append(message)

    asked, sent = [False, True], Sent()
    serving = asyncio.ensure_future(
        create_app(Stuck(SMALL))(http_scope(method, path), receive, send)
    )
    await idle(0.01)
    assert not sent
    serving.cancel()
    await serving
    assert sent[0]["status"] == status
    assert (b"connection", b"close") in sent[0]["headers"]
    assert json.loads(sent[1]["body"])["code"] == code
