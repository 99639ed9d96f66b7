"""Tests that real servers export traces to the collector set by the OpenTelemetry variables."""

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import httpx
import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.waiting import eventually

START_S = 60.0
TRACE = "0af7651916cd43dd8448eb211c80319c"

pytestmark = pytest.mark.process


class Collector(BaseHTTPRequestHandler):
    spans: set[tuple[str, str]]
    """(server name, span name) for each span of the trace."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        for of_node in ExportTraceServiceRequest.FromString(body).resource_spans:
            about = {one.key: one.value.string_value for one in of_node.resource.attributes}
            assert about["service.name"] == "kotoba"
            node = about["service.instance.id"]
            for scope in of_node.scope_spans:
                self.spans |= {
                    (node, span.name) for span in scope.spans if span.trace_id.hex() == TRACE
                }
        self.send_response(200)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[type[Collector]]:
    Collector.spans = set()
    with HTTPServer(("127.0.0.1", 0), Collector) as server:
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
        yield Collector
        server.shutdown()
        thread.join()


@pytest.mark.slow
def test_a_write_and_its_forwarding_to_the_leader_are_one_trace(collector: type[Collector]) -> None:
    with LocalCluster(3) as cluster:
        cluster.wait_settled(START_S)
        headers = {"traceparent": f"00-{TRACE}-b7ad6b7169203331-01"}
        made = {"op": "create_node", "labels": ["Person"]}
        with httpx.Client(headers=headers, trust_env=False) as client:
            answer = client.post(f"{cluster.urls[0]}/v1/operations", json=made).raise_for_status()
            change = {"op": "update_node", "cid": answer.json()["cid"], "properties": {"age": 30}}
            for url in cluster.urls:
                forwarded = client.post(f"{url}/v1/operations?forward=true", json=change)
                forwarded.raise_for_status()
        expected = {(node, "POST /v1/operations") for node in cluster.nodes}
        expected.add(("node1", "kotoba execute"))  # node1 leads the partition of its new node
        eventually(lambda: expected <= collector.spans, START_S, "all spans arrive")
