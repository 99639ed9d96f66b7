"""Tests the Host and Origin checks that protect a server from foreign web pages."""

import re
from base64 import b64encode
from hashlib import sha256
from typing import Any

import httpx
import pytest

from cluster_core.graph.model.cid import cid_text
from kotoba_server.gateway.access.origin_checks import CACHED_MAX, OriginChecks
from kotoba_server.gateway.main import Gateway
from tests.app.asgi import http_scope, send_http
from tests.app.fake_database import FakeDatabase
from tests.app.openapi import openapi_document
from tests.app.sample_graph import digest_of

EVIL = "http://evil.example"
ROUTES = [
    (method.upper(), path)
    for path, methods in openapi_document()["paths"].items()
    for method in methods
] + [("GET", path) for path in ("/", "/docs", "/redoc", "/openapi.json", "/docs-static/a.js")]


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path"), ROUTES)
@pytest.mark.parametrize(
    "headers",
    [
        {"host": "evil.example"},
        {"host": "evil.example", "origin": EVIL},  # equal, as after DNS rebinding
        {"origin": EVIL},
        {"origin": "null"},
    ],
)
async def test_every_route_refuses_a_cross_origin_request(
    client: httpx.AsyncClient,
    database: FakeDatabase,
    method: str,
    path: str,
    headers: dict[str, str],
) -> None:
    answer = await client.request(method, path, headers=headers)
    assert answer.status_code == 403
    if path.startswith("/db/"):
        assert answer.json()["errors"][0]["code"] == "Neo.ClientError.Security.Forbidden"
    else:
        assert answer.json()["code"] == "forbidden"
    assert not database.calls


@pytest.mark.parametrize("extensions", [{}, {"websocket.http.response": {}}])
async def test_a_cross_origin_websocket_is_refused_before_it_is_accepted(
    gateway: Gateway, database: FakeDatabase, extensions: dict[str, Any]
) -> None:
    headers = [(b"host", b"localhost:8080"), (b"origin", EVIL.encode())]
    scope = http_scope("GET", "/v1/events", type="websocket", headers=headers)
    sent = await send_http(gateway, {**scope, "extensions": extensions})
    assert sent[0].get("status") == (403 if extensions else None)
    assert sent[0]["type"] != "websocket.accept"
    assert not database.calls


@pytest.mark.parametrize(
    ("host", "is_ours"),
    [
        ("localhost", True),
        ("LOCALHOST:1", True),
        ("kotoba.localhost:8080", True),
        ("127.0.0.1:8080", True),
        ("127.8.0.1", True),
        ("[::1]:8080", True),
        ("node1:8080", True),
        ("192.0.2.7:8080", True),
        ("192.0.2.8:8080", False),
        ("127.0.0.1.evil.example", False),
        ("localhost.evil.example", False),
        ("evil.example#localhost", False),
        ("evil.example/localhost", False),
        ("localhost@evil.example", False),
        ("node1:8080:8080", False),
        ("", False),
    ],
)
def test_a_server_recognizes_its_own_host_names(host: str, is_ours: bool) -> None:
    """``192.0.2.7`` is where the request came to."""
    browsers = OriginChecks(("Node1",))
    for headers in ([(b"host", host.encode())], [(b"origin", b"http://" + host.encode())]):
        scope = {"headers": headers, "server": ("192.0.2.7", 8080)}
        for _ in range(2):
            assert browsers.is_foreign(scope) is not is_ours


def test_the_origin_cache_is_bounded() -> None:
    browsers = OriginChecks(())
    assert not browsers.is_foreign({"headers": [(b"host", b"a" * 60_000 + b".localhost")]})
    assert not browsers._known
    for port in range(2 * CACHED_MAX):
        assert not browsers.is_foreign({"headers": [(b"host", b"localhost:%d" % port)]})
    assert len(browsers._known) == CACHED_MAX


@pytest.mark.parametrize("path", ["/docs", "/redoc"])
async def test_a_page_may_run_only_its_own_scripts(client: httpx.AsyncClient, path: str) -> None:
    page = await client.get(path)
    policy = dict(
        part.split(" ", 1) for part in page.headers["content-security-policy"].split("; ")
    )
    assert "unsafe" not in policy["script-src"]
    for script in re.findall(r"<script>(.*?)</script>", page.text, re.DOTALL):
        assert b64encode(sha256(script.encode()).digest()).decode() in policy["script-src"]
    assert not re.search(r"\son[a-z]+=", page.text)
    assert policy["frame-ancestors"] == "'none'"
    assert page.headers["x-frame-options"] == "DENY"
    assert page.headers["x-content-type-options"] == "nosniff"
    assert page.headers["referrer-policy"] == "same-origin"


@pytest.mark.slow
@pytest.mark.parametrize("path", [path for method, path in ROUTES if method == "GET"])
async def test_get_requests_have_no_side_effects(
    client: httpx.AsyncClient, database: FakeDatabase, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    """Browsers send GET across origins without asking, and without an Origin."""
    effects = [
        name
        for name in vars(FakeDatabase)
        if name.startswith(("execute_", "declare_", "drop_", "transfer_"))
        and name != "execute_query"
    ]
    assert len(effects) >= 6
    for name in effects:
        monkeypatch.delattr(FakeDatabase, name)
    values = {"cid": cid_text(digest_of("a")), "partition": 1, "name": "a", "database": "neo4j"}
    answer = await client.get(path.format_map(values))
    assert answer.status_code < 500
