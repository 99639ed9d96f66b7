"""Tests authentication, roles, rate limits and audit, for every documented route and role."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import httpx
import pytest
from fastapi import APIRouter
from starlette.routing import compile_path

from cluster_core.catalog.access.api_keys import ApiKey, Role
from cluster_core.common.config import LimitConfig
from kotoba_server import audit
from kotoba_server.gateway import access
from kotoba_server.gateway.access import ROLES, digest_of, websockets
from kotoba_server.gateway.main import Gateway, create_app
from tests.app.asgi import Socket, http_scope, send_http
from tests.app.conftest import SMALL
from tests.app.fake_database import FakeDatabase
from tests.app.openapi import openapi_document

ROLES_OF_KEYS: tuple[Role, ...] = ("reader", "writer", "admin")
OPERATIONS = [
    (method.upper(), path)
    for path, operations in openapi_document()["paths"].items()
    for method in operations
    if not path.startswith("/v1/databases/{database}/")  # test_database_isolation.py has these
]
CREATE = {"op": "create_node", "labels": ["Person"]}


def bearer(key: str) -> dict[str, str]:
    return {"authorization": f"Bearer {key}"}


def add_key(database: FakeDatabase, key: str, role: Role, name: str = "") -> ApiKey:
    digest = digest_of(key)
    made = ApiKey(digest[:8].hex(), name or key, role, digest, 1)
    database.api_keys[digest] = made
    return made


@pytest.fixture
def database(database: FakeDatabase) -> FakeDatabase:
    """With a key for each role, of the role's name."""
    for role in ROLES_OF_KEYS:
        add_key(database, role, role)
    return database


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path"), OPERATIONS)
async def test_every_route_admits_its_role_and_higher_roles(
    client: httpx.AsyncClient, method: str, path: str
) -> None:
    wanted = ROLES[method, path]
    answers = {
        role: (await client.request(method, path, headers=bearer(role))).status_code
        for role in ROLES_OF_KEYS
    }
    without = await client.request(method, path)
    if wanted is None:
        assert without.status_code == 200
        return
    if path == "/":
        assert (without.status_code, "node_id" in without.json()) == (200, False)
        without = await client.get(path, headers=bearer("unknown"))
    assert without.status_code == 401
    assert without.headers["www-authenticate"].startswith("Bearer")
    if path.startswith("/db/"):
        assert without.json()["errors"][0]["code"] == "Neo.ClientError.Security.Unauthorized"
    else:
        assert without.json()["code"] == "unauthorized"
    assert (await client.request(method, path, headers=bearer("unknown"))).status_code == 401
    too_small = ROLES_OF_KEYS.index(wanted)
    for place, role in enumerate(ROLES_OF_KEYS):
        assert (answers[role] == 403) == (place < too_small), role
        assert answers[role] != 401


def test_the_documented_routes_and_the_table_are_the_same() -> None:
    pages = {
        *("/dashboard", "/dashboard/{file}", "/docs", "/redoc", "/docs-static/{file}"),
        *("/openapi.json", "/asyncapi.json"),
    }
    documented = {*OPERATIONS, ("WEBSOCKET", "/v1/events"), *(("GET", page) for page in pages)}
    assert set(ROLES) == documented


def test_route_patterns_cannot_backtrack_quadratically() -> None:
    """It is looked for before the key is. Two parts that stop at the same character and go on over
    slashes take the square of the length: minutes for a path of 64 KiB."""
    for _, route in access.ROUTES:
        pattern = compile_path(route)[0].pattern
        assert pattern.count(".*") < 2, route


async def test_a_route_without_a_role_is_refused_also_to_an_admin(database: FakeDatabase) -> None:
    router = APIRouter()

    @router.get("/v1/forgotten")
    async def forgotten() -> str:
        raise AssertionError("it was reached")

    gateway = create_app(database)
    gateway.api.include_router(router)
    transport = httpx.ASGITransport(gateway)
    async with httpx.AsyncClient(transport=transport, base_url="http://n") as client:
        answer = await client.get("/v1/forgotten", headers=bearer("admin"))
        assert answer.status_code == 403
        database.api_keys.clear()
        assert (await client.get("/v1/forgotten")).status_code == 403


async def test_not_found_is_revealed_only_with_a_key(client: httpx.AsyncClient) -> None:
    assert (await client.get("/v1/nothing")).status_code == 401
    assert (await client.get("/v1/nothing", headers=bearer("reader"))).status_code == 404
    assert (await client.put("/v1/query", headers=bearer("reader"))).status_code == 405


@pytest.mark.parametrize(
    "path",
    [
        "/dashboard",
        "/docs",
        "/redoc",
        "/openapi.json",
        "/asyncapi.json",
        "/livez",
        "/readyz",
        "/readyz/caught-up",
    ],
)
async def test_pages_need_no_key(client: httpx.AsyncClient, path: str) -> None:
    assert (await client.get(path)).status_code == 200
    assert (await client.head(path)).status_code == 200
    assert (await client.post(path)).status_code == 405


@pytest.mark.parametrize(("path", "makes_room"), [("/docs", True), ("/v1/status", False)])
async def test_only_a_request_that_needs_no_key_can_be_evicted_while_it_is_served(
    gateway: Gateway, path: str, makes_room: bool
) -> None:
    made: list[bool] = []
    headers = [(b"authorization", b"Bearer reader")]
    scope = http_scope("GET", path, headers=headers, mark_evictable=lambda: made.append(True))
    await send_http(gateway, scope)
    assert bool(made) is makes_room


async def test_a_server_that_requires_keys_admits_nobody_before_any_exist() -> None:
    """Where other machines reach it, and its cluster was founded without one."""
    transport = httpx.ASGITransport(create_app(FakeDatabase(SMALL), wants_keys=True))
    async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1:8080") as client:
        answer = await client.post("/v1/keys", json={"name": "mine", "role": "admin"})
        assert answer.status_code == 401
        assert "has no API keys yet" in answer.json()["detail"]
        assert (await client.get("/livez")).status_code == 200


async def test_access_is_checked_before_the_body_is_read(gateway: Gateway) -> None:
    async def receive() -> Any:
        raise AssertionError("the body was read")

    for method, path in OPERATIONS:
        if method == "POST":
            sent: list[Any] = []

            async def send(message: Any, sent: list[Any] = sent) -> None:
                sent.append(message)

            await gateway(http_scope(method, path), receive, send)
            assert sent[0]["status"] == 401


@pytest.mark.parametrize(
    "given",
    [
        [(b"authorization", b"Basic cmVhZGVyOg==")],
        [(b"authorization", b"reader")],
        [(b"authorization", b"Bearer ")],
        [(b"authorization", b"Bearer " + b"r" * 300)],
        [(b"authorization", b"Bearer reader"), (b"authorization", b"Bearer admin")],
    ],
)
async def test_anything_but_a_single_bearer_key_is_unauthenticated(
    gateway: Gateway, given: Any
) -> None:
    sent = await send_http(gateway, http_scope("GET", "/v1/status", headers=given))
    assert sent[0]["status"] == 401


@pytest.mark.parametrize("path", sorted({path for method, path in OPERATIONS if method == "POST"}))
@pytest.mark.parametrize("is_first", [False, True])
async def test_a_delayed_body_does_not_outlast_its_key(
    gateway: Gateway,
    database: FakeDatabase,
    caplog: pytest.LogCaptureFixture,
    path: str,
    is_first: bool,
) -> None:
    """Neither the one that was revoked, nor the time when nobody needed one."""
    if is_first:
        database.api_keys.clear()
    path = path.replace("{partition}", "1")
    given = [(b"content-type", b"application/json"), (b"authorization", b"Bearer admin")]
    scope = http_scope("POST", path, headers=given[:1] if is_first else given)

    async def receive() -> Any:
        database.api_keys.clear()
        add_key(database, "another", "admin")
        return {"type": "http.request", "body": b"{}", "more_body": False}

    sent: list[Any] = []

    async def send(message: Any) -> None:
        sent.append(message)

    await gateway(scope, receive, send)
    assert sent[0]["status"] == 401
    assert not database.calls
    assert lines(caplog)[0]["outcome"] == "unauthorized"


async def test_an_isolated_server_still_reports_its_problems(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.cut_off = True
    assert (await client.get("/v1/status", headers=bearer("reader"))).status_code == 200
    answer = await client.post("/v1/operations", json=CREATE, headers=bearer("writer"))
    assert answer.status_code == 503
    assert "retry-after" in answer.headers


# Whose a request is


async def test_the_principal_is_the_key_name_so_that_keys_can_be_rotated(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    add_key(database, "old", "writer", "shop")
    add_key(database, "new", "writer", "shop")
    for key in ("old", "new"):
        headers = {**bearer(key), "idempotency-key": "1"}
        await client.post("/v1/operations", json=CREATE, headers=headers)
        await client.post("/v1/operations/batch", json={"operations": [CREATE]}, headers=headers)
        await client.post("/v1/transactions", json={"operations": [CREATE]}, headers=headers)
    assert [how["principal"] for _, how in database.calls] == ["shop"] * 6


async def test_with_keys_writes_are_forwarded_unless_the_client_says_otherwise(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    for query in ("", "?forward=false"):
        await client.post(f"/v1/operations{query}", json=CREATE, headers=bearer("writer"))
    database.api_keys.clear()
    await client.post("/v1/operations", json=CREATE)
    assert [how["forward"] for _, how in database.calls] == [True, False, False]


# The routes of keys


async def test_a_key_is_shown_once_and_only_its_hash_is_stored(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    admin = bearer("admin")
    body = {"name": "shop", "role": "writer", "expires_at": "2100-01-01T00:00:00Z"}
    made = await client.post("/v1/keys", json=body, headers=admin)
    assert made.status_code == 201
    key = made.json().pop("key")
    assert len(key) >= 43
    assert digest_of(key) in database.api_keys
    assert made.json()["expires_at"] == "2100-01-01T00:00:00.000Z"
    listed = await client.get("/v1/keys", headers=admin)
    assert key not in listed.text
    assert made.json()["id"] in [one["id"] for one in listed.json()["keys"]]
    assert (await client.get("/v1/status", headers=bearer(key))).status_code == 200
    gone = await client.delete(f"/v1/keys/{made.json()['id']}", headers=admin)
    assert gone.status_code == 200
    assert (await client.get("/v1/status", headers=bearer(key))).status_code == 401


async def test_a_key_needs_a_name_and_a_role(client: httpx.AsyncClient) -> None:
    for body in (
        {"name": "shop"},
        {"name": "two words", "role": "writer"},
        {"name": "shop", "role": "owner"},
        {"name": "shop", "role": "reader", "scope": "all"},
    ):
        answer = await client.post("/v1/keys", json=body, headers=bearer("admin"))
        assert answer.status_code == 422


# Limits

FEW = LimitConfig(
    key_requests_per_s_max=5, key_reads_max=2, key_subscribers_max=1, key_idempotency_max=10
)


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The time of the limits; it stands still."""
    time = [1_000.0]
    monkeypatch.setattr(access.rate_limits, "monotonic", lambda: time[0])
    return time


def limited(limits: LimitConfig = FEW) -> tuple[FakeDatabase, httpx.AsyncClient]:
    database = FakeDatabase(limits)
    for role in ROLES_OF_KEYS:
        add_key(database, role, role)
    transport = httpx.ASGITransport(create_app(database))
    return database, httpx.AsyncClient(transport=transport, base_url="http://n")


async def test_one_key_at_its_rate_limit_does_not_affect_another(now: list[float]) -> None:
    _, client = limited()
    async with client:
        statuses = [
            (await client.get("/v1/status", headers=bearer("reader"))).status_code for _ in range(6)
        ]
        assert statuses == [200] * 5 + [429]
        assert (await client.get("/v1/status", headers=bearer("writer"))).status_code == 200
        now[0] += 0.2
        last = [await client.get("/v1/status", headers=bearer("reader")) for _ in range(2)]
        assert [answer.status_code for answer in last] == [200, 429]
        assert last[1].headers["retry-after"] == "1"
        problem = last[1].json()
        assert (problem["code"], problem["limit"]) == ("rate_limited", 5)
        assert problem["setting"] == "--key-requests-per-s-max"


async def pieces(*sizes: int) -> AsyncIterator[bytes]:
    """A body whose length nobody knows before its end."""
    for size in sizes:
        yield b" " * size


async def test_bytes_are_bounded_for_each_key_before_a_body_is_read(now: list[float]) -> None:
    database, client = limited(replace(SMALL, key_bytes_per_s_max=4_000))
    body = json.dumps(CREATE).ljust(3_000).encode()
    json_of = {role: {**bearer(role), "content-type": "application/json"} for role in ROLES_OF_KEYS}
    async with client:

        async def send(role: Role, content: bytes | AsyncIterator[bytes] = body) -> httpx.Response:
            return await client.post("/v1/operations", content=content, headers=json_of[role])

        assert [(await send("writer")).status_code for _ in range(3)] == [201, 201, 429]
        refused = await send("writer")
        assert refused.headers["retry-after"] == "1"
        assert refused.json()["setting"] == "--key-bytes-per-s-max"
        assert len(database.calls) == 2
        assert (await send("admin")).status_code == 201
        now[0] += 2
        assert (await send("writer")).status_code == 201
        now[0] += 2
        assert (await send("writer", pieces(3_000, 1_000, 50))).status_code == 429


@pytest.mark.parametrize(("method", "path"), [("GET", "/v1/status"), ("POST", "/v1/query")])
async def test_response_bytes_count_against_the_rate_limit(
    now: list[float], method: str, path: str
) -> None:
    _, client = limited(replace(SMALL, key_bytes_per_s_max=100))
    count = {"query": {"kind": "count", "of": "nodes"}}
    async with client:

        async def ask(role: str) -> int:
            answer = await client.request(method, path, json=count, headers=bearer(role))
            assert len(answer.content) > 100
            return answer.status_code

        assert await ask("reader") == 200
        assert (await client.post("/v1/query", json=count, headers=bearer("reader"))).is_error
        assert await ask("writer") == 200


async def test_reads_in_flight_are_bounded_for_each_key(
    now: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    database, client = limited()
    goes_on = asyncio.Event()
    answer_query = database.execute_query
    begun = asyncio.Semaphore(0)

    async def slow(query: Any, **how: Any) -> Any:
        begun.release()
        await goes_on.wait()
        return await answer_query(query, **how)

    monkeypatch.setattr(database, "execute_query", slow)
    count = {"query": {"kind": "count", "of": "nodes"}}
    async with client:

        async def ask(key: str) -> int:
            return (await client.post("/v1/query", json=count, headers=bearer(key))).status_code

        asking = [asyncio.ensure_future(ask("reader")) for _ in range(2)]
        async with asyncio.timeout(10):
            for _ in asking:
                await begun.acquire()
            assert await ask("reader") == 429
            other = asyncio.ensure_future(ask("writer"))
            await begun.acquire()
        goes_on.set()
        assert await asyncio.gather(*asking, other) == [200] * 3
        assert await ask("reader") == 200


async def test_idempotency_records_are_bounded_per_key_and_a_batch_counts_as_one(
    now: list[float],
) -> None:
    _, client = limited()
    async with client:

        async def write(number: int) -> httpx.Response:
            now[0] += 1
            headers = {**bearer("writer"), "idempotency-key": str(number)}
            body = {"operations": [CREATE] * 20}
            return await client.post("/v1/operations/batch", json=body, headers=headers)

        assert [(await write(number)).status_code for number in range(10)] == [200] * 10
        refused = await write(10)
        assert refused.status_code == 429
        assert refused.headers["retry-after"] == "350"
        now[0] += 350
        assert (await write(10)).status_code == 200


# WebSockets


def header(key: str) -> list[tuple[bytes, bytes]]:
    return [(b"authorization", f"Bearer {key}".encode())]


async def test_a_socket_with_a_key_in_its_header_is_accepted(gateway: Gateway) -> None:
    socket = Socket(gateway, headers=header("reader"))
    assert (await socket.next())["type"] == "websocket.accept"
    await socket.leave()


async def test_a_websocket_with_a_bad_key_gets_an_http_error(gateway: Gateway) -> None:
    socket = Socket(gateway, headers=header("unknown"))
    assert (await socket.next())["status"] == 401


async def test_a_browser_sends_its_key_in_the_first_message(
    gateway: Gateway, database: FakeDatabase
) -> None:
    socket = Socket(gateway)
    assert (await socket.next())["type"] == "websocket.accept"
    assert not database.calls
    socket.say({"type": "websocket.receive", "text": '{"key": "reader"}'})
    async with asyncio.timeout(60):
        while not database.calls:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    await socket.leave()


@pytest.mark.parametrize("text", ['{"key": "unknown"}', "{}", "[1]", '{"key": 1}', "", "x" * 9999])
async def test_a_first_message_without_a_valid_key_closes_the_websocket(
    gateway: Gateway, caplog: pytest.LogCaptureFixture, text: str
) -> None:
    socket = Socket(gateway)
    await socket.next()
    socket.say({"type": "websocket.receive", "text": text})
    assert (await socket.next())["code"] == 4401
    assert [line["outcome"] for line in lines(caplog)] == ["unauthorized"]


async def test_a_silent_client_is_disconnected(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(websockets, "FIRST_MESSAGE_S", 0.01)
    socket = Socket(gateway)
    await socket.next()
    assert (await socket.next())["code"] == 4401


async def test_revoking_a_key_closes_its_sockets(gateway: Gateway, database: FakeDatabase) -> None:
    socket = Socket(gateway, headers=header("reader"))
    await socket.next()
    await database.revoke_key(digest_of("reader")[:8].hex())
    assert (await socket.next())["code"] == 4401
    assert database.subscription.closed


async def test_creating_the_first_key_closes_unauthenticated_websockets(
    gateway: Gateway, database: FakeDatabase
) -> None:
    keys = dict(database.api_keys)
    database.api_keys.clear()
    socket = Socket(gateway)
    await socket.next()
    database.api_keys.update(keys)
    assert (await socket.next())["code"] == 4401


async def test_subscribers_are_bounded_for_each_key() -> None:
    database, client = limited()
    await client.aclose()
    gateway = create_app(database)
    first = Socket(gateway, headers=header("reader"))
    await first.next()
    assert (await Socket(gateway, headers=header("reader")).next())["status"] == 429
    other = Socket(gateway, headers=header("writer"))
    assert (await other.next())["type"] == "websocket.accept"
    await first.leave()
    await other.leave()


# The audit log


def lines(caplog: pytest.LogCaptureFixture) -> list[dict[str, Any]]:
    return [vars(record) for record in caplog.records if record.name == audit.AUDIT_LOG]


async def test_refusals_and_admin_actions_are_audited(
    client: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    forwarded = {"x-forwarded-for": "8.8.8.8", "x-real-ip": "8.8.8.8"}
    await client.get("/v1/status", headers={**bearer("secret-of-somebody"), **forwarded})
    await client.post("/v1/operations", json=CREATE, headers=bearer("reader"))
    body = {"name": "shop", "role": "reader"}
    made = (await client.post("/v1/keys", json=body, headers=bearer("admin"))).json()
    await client.get("/v1/status", headers=bearer("admin"))
    await client.get("/livez", headers={"host": "evil.example"})
    seen = [(one["msg"], one["outcome"], one["key_id"], one["path"]) for one in lines(caplog)]
    assert seen == [
        ("refused", "unauthorized", None, "/v1/status"),
        ("refused", "forbidden", digest_of("reader")[:8].hex(), "/v1/operations"),
        ("administration", "201", digest_of("admin")[:8].hex(), "/v1/keys"),
        ("refused", "forbidden", None, "/livez"),
    ]
    text = repr(lines(caplog))
    assert "8.8.8.8" not in text
    assert "secret-of-somebody" not in text
    assert made["key"] not in text


async def test_late_refusals_and_those_on_a_socket_are_audited_too(
    caplog: pytest.LogCaptureFixture,
) -> None:
    database, client = limited(LimitConfig(key_subscribers_max=1, key_idempotency_max=1))
    gateway = create_app(database)
    silent = Socket(gateway)
    await silent.next()
    silent.say({"type": "websocket.receive", "text": "{}"})
    await silent.next()
    first = Socket(gateway, headers=header("reader"))
    await first.next()
    await Socket(gateway, headers=header("reader")).next()
    await Socket(gateway, headers=[(b"host", b"evil.example")]).next()
    await database.revoke_key(digest_of("reader")[:8].hex())
    await first.next()
    async with client:
        for number in range(2):
            headers = {**bearer("writer"), "idempotency-key": str(number)}
            await client.post("/v1/operations", json=CREATE, headers=headers)
        await client.get("/livez", headers={"host": "evil.example"})
    reader, writer = (digest_of(key)[:8].hex() for key in ("reader", "writer"))
    assert [(one["outcome"], one["key_id"], one["path"]) for one in lines(caplog)] == [
        ("unauthorized", None, "/v1/events"),
        ("rate_limited", reader, "/v1/events"),
        ("forbidden", None, "/v1/events"),
        ("unauthorized", reader, "/v1/events"),
        ("rate_limited", writer, "/v1/operations"),
        ("forbidden", None, "/livez"),
    ]


async def test_a_change_without_a_response_is_audited(gateway, caplog, monkeypatch):
    async def disconnected(scope, receive, send):
        pass

    monkeypatch.setattr(gateway, "_serve", disconnected)
    await gateway(http_scope("DELETE", "/v1/keys/1", headers=header("admin")), None, None)
    assert [(line["outcome"], line["path"]) for line in lines(caplog)] == [("504", "/v1/keys/1")]


async def test_audit_log_lines_cannot_be_injected(
    gateway: Gateway, caplog: pytest.LogCaptureFixture
) -> None:
    await send_http(gateway, http_scope("GET", "/a\n2026 refused \x1b[2J\u202e" + "b" * 9999))
    (line,) = lines(caplog)
    assert line["path"].isascii()
    assert line["path"].isprintable()
    assert len(line["path"]) < 500


async def test_a_flood_of_refusals_is_summarized_in_the_audit_log(
    client: httpx.AsyncClient, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    timers: list[tuple[float, Any]] = []
    with caplog.at_level(logging.INFO), monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "call_later", lambda *timer: timers.append(timer))
        for _ in range(100):
            await client.get("/v1/status")
        ((delay_s, end_window),) = timers
        assert delay_s == audit.WINDOW_S
        end_window()
    assert len(lines(caplog)) == audit.LINES_MAX + 1
    assert lines(caplog)[-1]["count"] == 100 - audit.LINES_MAX
