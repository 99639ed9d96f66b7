"""Tests the gateway's OpenTelemetry spans with an in-memory exporter."""

import httpx
import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from cluster_core.graph.model.cid import cid_text
from kotoba_server.gateway.main import create_app
from tests.app.fake_database import FakeDatabase
from tests.app.sample_graph import digest_of

ALICE = cid_text(digest_of("alice"))
TRACE, PARENT = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
IN_A_TRACE = {"traceparent": f"00-{TRACE}-{PARENT}-01"}


@pytest.fixture
async def traced(spans: InMemorySpanExporter, database: FakeDatabase) -> httpx.AsyncClient:
    transport = httpx.ASGITransport(create_app(database))
    return httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1:8080")


@pytest.mark.parametrize(
    ("method", "path", "route", "status"),
    [
        ("GET", f"/v1/nodes/{ALICE}", "/v1/nodes/{cid}", 404),
        ("GET", "/v1/status", "/v1/status", 200),
        ("POST", "/v1/query", "/v1/query", 415),
    ],
)
async def test_fast_and_regular_routes_add_one_span_to_the_client_trace(
    traced: httpx.AsyncClient,
    spans: InMemorySpanExporter,
    method: str,
    path: str,
    route: str,
    status: int,
) -> None:
    answer = await traced.request(method, path, headers=IN_A_TRACE)
    assert answer.status_code == status
    (span,) = spans.get_finished_spans()
    assert (span.name, span.kind) == (f"{method} {route}", trace.SpanKind.SERVER)
    assert parent_of(span) == (TRACE, PARENT)
    assert span.attributes is not None
    assert span.attributes["http.route"] == route
    assert span.attributes["http.response.status_code"] == status
    assert span.status.is_unset


async def test_a_server_error_marks_the_span_as_failed(
    traced: httpx.AsyncClient, spans: InMemorySpanExporter, database: FakeDatabase
) -> None:
    database.failure = KeyError("a bug")
    assert (await traced.get(f"/v1/nodes/{ALICE}")).status_code == 500
    (span,) = spans.get_finished_spans()
    assert span.status.status_code is trace.StatusCode.ERROR


async def test_health_checks_are_not_traced(
    traced: httpx.AsyncClient, spans: InMemorySpanExporter
) -> None:
    for path in ("/livez", "/readyz", "/metrics"):
        await traced.get(path)
    assert not spans.get_finished_spans()


def parent_of(span: ReadableSpan) -> tuple[str, str]:
    assert span.parent is not None
    return trace.format_trace_id(span.parent.trace_id), trace.format_span_id(span.parent.span_id)
