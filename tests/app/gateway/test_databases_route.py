"""Tests the routes that manage databases, and the path prefix."""

import pytest

from cluster_core.common.hlc import last_of_ms
from cluster_core.errors import NotLeader
from kotoba_server.gateway.access import ROLES
from kotoba_server.gateway.databases import has_prefix_form
from tests.app.openapi import openapi_document

CREATE = {"op": "create_node", "labels": ["Person"]}


async def test_a_database_is_created_listed_shown_and_dropped(client):
    created = await client.post("/v1/databases", json={"name": "shop", "partition_count": 2})
    assert (created.status_code, created.json()["partition_count"]) == (201, 2)
    default, shop = (await client.get("/v1/databases")).json()["databases"]
    assert (default["name"], default["created_at"], shop) == ("neo4j", None, created.json())
    assert (await client.get("/v1/databases/SHOP")).json() == shop
    assert (await client.get("/v1/databases/Shop/status")).status_code == 200
    assert (await client.delete("/v1/databases/shop")).json() == shop
    assert (await client.get("/v1/databases/shop/status")).status_code == 404


async def test_a_clone_is_accepted_as_a_restore(client, database):
    await database.create_database("shop")
    body = {"name": "copy", "as_of": "1970-01-01T00:00:01Z", "partition_count": 2}
    response = await client.post("/v1/databases/Shop/clone", json=body)
    assert (response.status_code, response.json()["state"]) == (202, "preparing")
    for mistake in {"as_of": "yesterday"}, {"partition_count": 0}, {"name": None}:
        response = await client.post("/v1/clone", json=body | mistake)
        assert response.json()["code"] == "invalid_request"
    options = {"as_of": last_of_ms(1_000), "partition_count": 2}
    assert database.calls == [(("clone_database", "shop", "copy"), options)]


@pytest.mark.parametrize(
    "rest", ["neo4j/keys", "neo4j/databases/neo4j/status", "/status", "neo4j/"]
)
async def test_routes_of_the_cluster_and_malformed_prefixes_are_not_found(client, rest):
    assert (await client.get(f"/v1/databases/{rest}")).status_code == 404


async def test_a_redirect_keeps_the_prefix(client, database):
    await database.create_database("shop")
    database.failure = NotLeader("", leader={"node_id": "node2", "address": "127.0.0.1:8081"})
    response = await client.post("/v1/databases/shop/operations?forward=false", json=CREATE)
    assert response.status_code == 307
    assert ":8081/v1/databases/shop/operations?" in response.headers["location"]


async def test_metrics_count_a_prefixed_request_under_its_plain_route(client, database):
    await database.create_database("shop")
    for name in ("shop", "absent"):
        await client.post(f"/v1/databases/{name}/operations", json=CREATE)
    text = (await client.get("/metrics")).text
    assert 'route="/v1/operations"' in text
    assert "/v1/databases" not in text


@pytest.mark.slow
def test_the_document_has_the_prefixed_form_of_each_route_of_a_database():
    paths = openapi_document()["paths"]
    for (method, path), role in ROLES.items():
        if has_prefix_form(path) and method != "WEBSOCKET":
            operation = paths[f"/v1/databases/{{database}}{path[3:]}"][method.lower()]
            assert (operation["parameters"][0]["name"], operation["x-kotoba-role"]) == (
                "database",
                role,
            )
