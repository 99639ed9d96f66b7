"""Tests a server behind a reverse proxy."""

import re

import httpx
import pytest
from pydantic import ValidationError

from kotoba_server.gateway.access import ROUTES
from kotoba_server.gateway.access.proxies import ReverseProxy
from kotoba_server.gateway.main import create_app
from kotoba_server.settings import NodeSettings
from tests.app.asgi import http_scope
from tests.app.openapi import openapi_document


def client_of(gateway):
    return httpx.AsyncClient(transport=httpx.ASGITransport(gateway), base_url="http://localhost")


@pytest.mark.slow
@pytest.mark.parametrize("kept", ["/graph", ""], ids=["prefix kept", "prefix stripped"])
async def test_links_include_the_root_path_and_resolve(database, kept):
    async with client_of(create_app(database, root_path="/graph")) as client:
        links = list((await client.get(f"{kept}/")).json()["links"].values())
        for page in ("docs", "redoc"):
            html = (await client.get(f"{kept}/{page}")).text
            links += re.findall(r"""["'](/[\w./-]+)["']""", html)
        assert "/graph/docs-static/swagger-ui.css" in links
        for link in set(links) - {"/graph/v1/status"}:
            assert link.startswith("/graph/")
            assert (await client.get(kept + link.removeprefix("/graph"))).status_code == 200
        assert (await client.get(f"{kept}/openapi.json")).json()["servers"] == [{"url": "/graph"}]


async def test_the_dashboard_is_at_the_root_path_with_a_slash(database):
    async with client_of(create_app(database, root_path="/graph")) as client:
        answer = await client.get("/graph", headers={"accept": "text/html"})
        assert (answer.status_code, answer.headers["location"]) == (307, "/graph/")
        answer = await client.get("/graph/", headers={"accept": "text/html"})
        assert answer.headers["content-type"].startswith("text/html")
        assert (await client.get("/graphs/livez")).status_code == 404


@pytest.mark.parametrize(
    ("sender", "forwarded", "client"),
    [
        ("192.0.2.1", ["198.51.100.1"], ("192.0.2.1", 5)),
        ("10.0.0.1", [], ("10.0.0.1", 5)),
        ("10.0.0.1", ["198.51.100.1"], ("198.51.100.1", 0)),
        ("::ffff:10.0.0.1", ["198.51.100.1:443"], ("198.51.100.1", 0)),
        ("10.0.0.1", ["203.0.113.9, 198.51.100.1", "10.0.0.2"], ("198.51.100.1", 0)),
        ("10.0.0.1", ["[2001:db8::1%any text]:443"], ("2001:db8::1", 0)),
        ("10.0.0.1", ["198.51.100.1, unknown"], ("10.0.0.1", 5)),
    ],
)
def test_the_client_is_the_nearest_hop_that_is_not_trusted(sender, forwarded, client):
    headers = [(b"x-forwarded-for", value.encode()) for value in forwarded]
    scope = http_scope("GET", "/", client=(sender, 5), headers=headers)
    assert ReverseProxy("", ["10.0.0.0/8"]).rewritten(scope)["client"] == client


@pytest.mark.parametrize(("trusted", "logged"), [((), "127.0.0.1"), (["127.0.0.1"], "192.0.2.7")])
async def test_the_audit_log_accepts_forwarded_addresses_only_from_a_trusted_proxy(
    database, caplog, trusted, logged
):
    caplog.set_level("INFO")
    async with client_of(create_app(database, wants_keys=True, trusted_proxies=trusted)) as client:
        await client.get("/v1/status", headers={"x-forwarded-for": "192.0.2.7"})
    clients = [record.client for record in caplog.records if hasattr(record, "client")]
    assert [client.partition(":")[0] for client in clients] == [logged]


@pytest.mark.parametrize("root", ["/db", "/db/neo4j"])
def test_a_root_path_may_begin_like_the_routes_of_neo4j(root):
    proxy = ReverseProxy(NodeSettings(root_path=root).root_path, ())
    routes = [path for _, path in ROUTES if path.startswith("/db/")]
    paths = [route.format(database=it, id=42) for route in routes for it in ("neo4j", "db", "tx")]
    for path in (*paths, "/v1/query"):
        for given in path, root + path:
            assert proxy.rewritten({"path": given})["path"] == path


@pytest.mark.slow
def test_ambiguous_or_malformed_proxy_settings_are_refused():
    assert NodeSettings(root_path="/a/b/").root_path == "/a/b"
    routes = [f"/{path.split('/')[1]}" for path in openapi_document()["paths"] if path != "/"]
    for path in ("graph", "/a b", "//host", "/a/..", "/docs/a", *set(routes) - {"/db"}):
        with pytest.raises(ValidationError, match="root_path"):
            NodeSettings(root_path=path)
    with pytest.raises(ValidationError, match="trusted_proxies"):
        NodeSettings(trusted_proxies="10.0.0.1, proxy.example")
