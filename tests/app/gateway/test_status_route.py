"""Tests the status, health, partition and metrics endpoints."""

from typing import Any

import httpx
import pytest

from cluster_core.errors import Unavailable
from cluster_core.graph.model.cid import cid_text
from kotoba_server.gateway.main import Gateway
from kotoba_server.gateway.schemas import status as schemas
from kotoba_server.gateway.schemas.usage import ClusterUsage
from kotoba_server.gateway.schemas.values import ResponseModel
from tests.app.asgi import http_scope, send_http
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import digest_of

KEY = cid_text(digest_of("alice"))


@pytest.mark.parametrize(
    ("path", "model"),
    [
        ("/", schemas.Root),
        ("/v1/status", schemas.ClusterStatus),
        ("/v1/health", schemas.Health),
        ("/v1/usage", ClusterUsage),
        ("/livez", schemas.Live),
        ("/readyz", schemas.Ready),
        ("/readyz/caught-up", schemas.Ready),
        ("/v1/partitions", schemas.PartitionsAnswer),
        ("/v1/partitions/7", schemas.Partition),
        (f"/v1/partitions/of?key={KEY}", schemas.PartitionOfKey),
    ],
)
async def test_an_answer_has_exactly_the_documented_fields(
    client: httpx.AsyncClient, path: str, model: type[ResponseModel]
) -> None:
    answer = await client.get(path)
    assert answer.status_code == 200
    assert answer.headers["cache-control"] == "no-store"
    document: dict[str, Any] = answer.json()
    assert model.model_validate(document).model_dump(mode="json") == document


async def test_an_unhealthy_cluster_does_not_cause_503(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.health.is_healthy = False
    database.health.failed_nodes_count = 1
    database.health.reasons = ["node3 has failed"]
    answer = await client.get("/v1/health")
    assert answer.status_code == 200
    assert answer.json() == {
        "is_healthy": False,
        "failed_nodes_count": 1,
        "reasons": ["node3 has failed"],
    }


async def test_a_server_that_cannot_serve_says_so(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.health.can_serve = False
    database.ready.is_ready = False
    database.ready.missing = ["no leader for 40 of 64 partitions"]
    for path in ("/v1/health", "/readyz", "/readyz/caught-up"):
        answer = await client.get(path)
        assert answer.status_code == 503
        assert answer.headers["retry-after"] == "1"
    assert answer.json()["missing"] == ["no leader for 40 of 64 partitions"]
    assert (await client.get("/livez")).status_code == 200


async def test_a_failing_status_call_returns_a_problem_document(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.failure = Unavailable("not a member yet")
    answer = await client.get("/v1/status")
    assert (answer.status_code, answer.json()["code"]) == (503, "unavailable")
    assert answer.headers["retry-after"] == "1"


async def test_an_internal_error_in_a_framework_route_is_logged_once(
    client: httpx.AsyncClient, database: FakeDatabase, caplog: pytest.LogCaptureFixture
) -> None:
    database.failure = KeyError("secret")
    answer = await client.get("/v1/status")
    assert (answer.status_code, answer.json()["code"]) == (500, "internal")
    assert "secret" not in answer.text
    [record] = [r for r in caplog.records if r.name == "kotoba.gateway"]
    assert answer.json()["id"] in record.getMessage()


async def test_the_partition_of_a_key_lists_its_servers(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.get(f"/v1/partitions/of?key={KEY}")
    assert database.call[0] == digest_of("alice")
    document = answer.json()
    assert (document["key"], document["partition"], document["nodes"]) == (KEY, 5, ["node1"])


async def test_metrics_count_requests_and_cluster_work(
    client: httpx.AsyncClient,
) -> None:
    await client.post("/v1/operations", json={"op": "create_node"})
    await client.post("/v1/operations", json={"op": "nothing"})
    await client.get("/livez")
    await client.get(f"/v1/nodes/{KEY}")
    await client.get("/nowhere")
    answer = await client.get("/metrics")
    assert answer.headers["content-type"].startswith("text/plain")
    lines = answer.text.splitlines()
    for line in (
        'kotoba_http_requests_total{method="POST",route="/v1/operations",status="201"} 1.0',
        'kotoba_http_requests_total{method="POST",route="/v1/operations",status="422"} 1.0',
        'kotoba_http_requests_total{method="GET",route="/livez",status="200"} 1.0',
        'kotoba_http_requests_total{method="GET",route="/v1/nodes/{cid}",status="404"} 1.0',
        'kotoba_http_requests_total{method="GET",route="other",status="404"} 1.0',
        'kotoba_http_request_duration_seconds_count{route="/v1/operations"} 2.0',
        "kotoba_operations_processed_total 10452.0",
        'kotoba_operations_failed_total{code="conflict"} 2.0',
        "kotoba_ready 1.0",
        "kotoba_health_reasons 0.0",
        'kotoba_node_info{node_id="node1",version="0.1.0"} 1.0',
        'kotoba_sync_duration_seconds_bucket{le="0.002"} 0.0',
        'kotoba_sync_duration_seconds_bucket{le="0.005"} 1.0',
        "kotoba_clock_ahead_seconds -0.012",
        "kotoba_partitions_led 21.0",
        "kotoba_meta_leader 1.0",
        'kotoba_replication_lag_seconds{peer="node2"} 0.0031',
    ):
        assert line in lines


async def test_prometheus_discovery_lists_all_members_except_lost_ones(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.listed["node2"].state = "lost"
    answer = await client.get("/metrics/targets")
    assert answer.headers["content-type"] == "application/json"
    assert answer.json() == [{"targets": ["node1:8080"]}]


async def test_each_answered_request_is_counted_once(
    client: httpx.AsyncClient, gateway: Gateway
) -> None:
    """Also where the framework hands it to a hot route."""
    await client.post("/v1/keys", json={"name": "a", "role": "boss"})
    await client.post("/v1/operations", json={"op": "create_node"})
    await send_http(gateway, http_scope("POST", "/kotoba/v1/operations", root_path="/kotoba"))
    await send_http(gateway, http_scope("POST", "/v1/keys"))  # the client is gone
    counts = [
        line
        for line in (await client.get("/metrics")).text.splitlines()
        if line.startswith("kotoba_http_requests_total{")
    ]
    assert counts == [
        'kotoba_http_requests_total{method="POST",route="/v1/keys",status="422"} 1.0',
        'kotoba_http_requests_total{method="POST",route="/v1/operations",status="201"} 1.0',
    ]


async def test_a_server_without_status_still_has_metrics(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    database.failure = Unavailable("not a member yet")
    answer = await client.get("/metrics")
    assert answer.status_code == 200
    assert "kotoba_http_requests" in answer.text
    assert "kotoba_ready 0.0" in answer.text


async def test_a_partition_leader_can_be_chosen(
    client: httpx.AsyncClient, database: FakeDatabase
) -> None:
    answer = await client.post("/v1/partitions/7/leader", json={"node_id": "node2"})
    assert answer.status_code == 200
    assert (answer.json()["partition"], answer.json()["leader"]) == (7, "node2")
    assert database.calls[-1] == (7, {"node_id": "node2"})


@pytest.mark.parametrize(
    ("path", "body", "status", "where"),
    [
        ("/v1/partitions/first/leader", {"node_id": "node2"}, 422, "path.partition"),
        ("/v1/partitions/7/leader", {"node_id": 2}, 422, "node_id"),
        ("/v1/partitions/7/leader", {"node_id": "node2", "force": True}, 422, "force"),
        ("/v1/partitions/7/leader", {}, 422, "node_id"),
        ("/v1/partitions/7/leader?wait=1", {"node_id": "node2"}, 422, "query.wait"),
        ("/v1/partitions/64/leader", {"node_id": "node2"}, 404, ""),
    ],
)
async def test_an_invalid_leader_choice_is_refused(
    client: httpx.AsyncClient, path: str, body: dict[str, Any], status: int, where: str
) -> None:
    answer = await client.post(path, json=body)
    assert answer.status_code == status
    if where:
        assert where in [error["where"] for error in answer.json()["errors"]]
