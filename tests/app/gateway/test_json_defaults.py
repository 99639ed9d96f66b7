"""Tests the defaults of the JSON API on a real server: ``via``, and the limits on lists."""

import httpx
import pytest

from cluster_core import ClusterConfig, CreateEdge, CreateNode, KotobaCluster, Traverse, cid_text
from kotoba_server import create_app

EMBEDDING = [0.5] * 1_536


@pytest.fixture
async def cluster():
    cluster = KotobaCluster("node1", ClusterConfig(partition_count=2))
    await cluster.start("127.0.0.1:8080")
    await cluster.ready()
    yield cluster
    await cluster.stop()


@pytest.fixture
async def client(cluster):
    transport = httpx.ASGITransport(create_app(cluster))
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        yield client


async def write(client, path, body):
    response = await client.post(path, params={"timeout_ms": 60_000}, json=body)
    assert response.is_success, response.text
    return response.json()


async def test_traversal_rows_have_via_unless_the_query_declines(cluster, client):
    start, end = [(await cluster.execute_operation(CreateNode())).digest for _ in range(2)]
    edge = (await cluster.execute_operation(CreateEdge("KNOWS", start, end))).digest
    assert (await cluster.execute_query(Traverse(start=(start,)))).rows[0].via == edge
    query = {"kind": "traverse", "start": [cid_text(start)]}
    (row,) = (await client.post("/v1/query", json={"query": query})).json()["rows"]
    assert row["via"] == cid_text(edge)
    (row,) = (await client.post("/v1/query", json={"query": query | {"via": False}})).json()["rows"]
    assert "via" not in row


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/v1/operations", "/v1/operations/batch", "/v1/transactions"])
@pytest.mark.parametrize(
    "properties",
    [{"a": [1] * 300_000}, {f"v{number}": EMBEDDING for number in range(8)}],
    ids=["one long list", "eight embeddings"],
)
async def test_only_its_size_limits_the_lists_of_an_entity(client, path, properties):
    operation = {"op": "create_node", "properties": properties}
    if path == "/v1/operations":
        cid = (await write(client, path, operation))["cid"]
    else:
        cid = (await write(client, path, {"operations": [operation]}))["results"][0]["cid"]
    await write(client, "/v1/operations", {"op": "update_node", "cid": cid, "properties": {"b": 1}})
    assert (await client.get(f"/v1/nodes/{cid}")).json()["properties"] == properties | {"b": 1}


@pytest.mark.slow
async def test_only_its_size_limits_the_values_of_a_transaction(client):
    operations = [{"op": "create_node", "properties": {"v": EMBEDDING}}] * 200
    answer = await write(client, "/v1/transactions", {"operations": operations})
    assert len(answer["results"]) == 200
