"""The nginx of ``deployment.md`` serves ``/v1`` and Bolt. See also ``test_http_drivers.py``."""

import json
from base64 import b64encode

import httpx
import neo4j
import pytest
from websockets.sync.client import connect

from tests.libraries.nginx import PASSWORD, nginx, upstream_cluster

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

LARGE = "UNWIND range(1, 6000) AS i RETURN apoc.text.repeat('x', 10000) + i AS text"
"""Its result does not fit into the buffers of the sockets."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with upstream_cluster(tmp_path_factory.mktemp("cluster")) as three:
        yield three


@pytest.fixture
def proxy(cluster, tmp_path):
    with nginx(cluster, tmp_path) as running:
        yield running


@pytest.fixture
def http(proxy):
    with proxy.client() as client:
        yield client


def rows(http, statement, root="/v1", **fields):
    response = http.post(f"{root}/cypher", json={"statement": statement, **fields})
    assert response.is_success, response.text
    return response.json()["rows"]


def stream(http, statement):
    headers = {"Accept": "application/x-ndjson"}
    return http.stream("POST", "/v1/cypher", json={"statement": statement}, headers=headers)


def events(proxy, types):
    credentials = b64encode(f"neo4j:{PASSWORD}".encode()).decode()
    return connect(
        f"wss://{proxy.address}/v1/events?types={types}",
        ssl=proxy.tls,
        origin=proxy.url,
        additional_headers={"Authorization": f"Basic {credentials}"},
        proxy=None,
        ping_interval=None,
        max_queue=None,
    )


@pytest.mark.parametrize("database", [None, "shop"])
def test_a_transaction_continues_at_any_server(proxy, http, database):
    root = f"/v1/databases/{database}" if database else "/v1"
    if database:
        rows(http, f"CREATE DATABASE {database} WAIT", "/v1/databases/system")
    number = http.post(f"{root}/cypher/transactions", json={}).raise_for_status().json()["id"]
    for _ in range(3):
        with proxy.client() as other:
            rows(other, "CREATE (:Order)", root, transaction=number)
    http.post(f"{root}/cypher/transactions/{number}/commit", json={}).raise_for_status()
    assert rows(http, "MATCH (n:Order) RETURN count(n)", root) == [[3]]


def test_writes_are_not_redirected_and_a_websocket_reports_them(proxy, http):
    with events(proxy, "Change") as feed:
        feed.recv(60)  # The feed has begun.
        for _ in range(8):
            http.post(
                "/v1/operations", json={"op": "create_node", "labels": ["Letter"]}
            ).raise_for_status()
            assert any(json.loads(event).get("labels") == ["Letter"] for event in feed)


def test_large_requests_pass_and_those_for_peers_do_not(http):
    http.headers["Cookie"] = "x" * 20_000
    texts = ["x" * 100_000] * 20
    assert rows(http, "RETURN size($texts)", parameters={"texts": texts}) == [[20]]
    assert "nginx" in http.get("/internal/link").text


def test_a_long_statement_and_a_slow_reader_outlast_the_default_timeouts(http):
    with stream(http, LARGE) as response:
        lines = response.iter_lines()
        assert json.loads(next(lines))["columns"] == ["text"]
        assert rows(http, "CALL apoc.util.sleep(65000) RETURN 1", timeout_ms=600_000) == [[1]]
        *records, summary = lines
    assert len(records) == 6000
    assert "statistics" in json.loads(summary)


def test_a_driver_is_routed_only_to_the_proxy(proxy):
    url, auth = f"neo4j://{proxy.bolt_address}", ("neo4j", PASSWORD)
    with neo4j.GraphDatabase.driver(url, auth=auth, ssl_context=proxy.tls) as driver:
        for statement, mode in ("CREATE (:Parcel)", "w"), ("MATCH (n) RETURN count(n)", "r"):
            summary = driver.execute_query(statement, routing_=mode).summary
            assert str(summary.server.address) == proxy.bolt_address


def test_a_failed_server_breaks_its_stream_and_another_takes_its_clients(cluster, http):
    unending = f"{LARGE} UNION ALL CALL apoc.util.sleep(600000) RETURN '' AS text"
    with stream(http, unending) as response:
        lines = response.iter_lines()
        assert any(line.startswith('["xxx') for line in lines)
        running = http.get("/v1/cypher/transactions").json()["transactions"]
        (serving,) = (entry["server"] for entry in running if entry["statement"] == unending)
        cluster.kill(serving)
        with pytest.raises(httpx.TransportError):
            list(lines)
    assert http.get("/v1/status").json()["node_id"] != serving
    cluster.start(serving)
    cluster.wait_ready(120)
